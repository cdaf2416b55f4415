//! A process fails or is killed, the next one starts on its cache, and then the power fails.
//!
//! The second process sees bytes and names that are not durable. It must sync them before it relies
//! on them.

use std::fmt::Debug;

use quorate_clocks::NodeId;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Index, Membership, Persist};
use quorate_test_kit::bound;

use super::shared::open_shared;
use super::{TestDisk, all, at, entries, hard_state, open, snapshot};
use crate::{LogStore, StoreError};

/// Stops `work` at each of its operations, and then stops the next start at each of its operations.
///
/// `work` notes the last index that was acknowledged. `start` returns the last index, and
/// everything else that it has found.
fn at_every_operation<T: Debug + PartialEq>(
    work: impl Fn(&TestDisk, &mut u64) -> Result<(), StoreError>,
    start: impl Fn(&TestDisk) -> Result<(u64, T), StoreError>,
) {
    for first in 0.. {
        let killed = TestDisk::new(first);
        let mut acknowledged = 0;
        killed.fail_after(first);
        if work(&killed, &mut acknowledged).is_ok() {
            assert!(first > 40, "only {first} operations");
            return;
        }
        for second in 0.. {
            let restarted = killed.fork(first << 8 | second);
            restarted.fail_after(second);
            let seen = start(&restarted);
            for seed in 0..bound(1, 8) {
                let when = format!("operations {first} and {second}, seed {seed}");
                let crashed = restarted.crash(first << 16 | second << 8 | seed);
                if seen.is_ok() {
                    assert_eq!(snapshots(&crashed), snapshots(&restarted), "{when}");
                }
                let found = start(&crashed).expect(&when);
                assert!(found.0 >= acknowledged, "{when}");
                if let Ok(seen) = &seen {
                    assert_eq!(found, *seen, "{when}");
                }
            }
            if restarted.operations() <= second {
                seen.unwrap();
                break;
            }
        }
    }
}

/// A snapshot that a start has removed must not come back: the log may grow to its position.
fn snapshots(disk: &TestDisk) -> Vec<String> {
    let names = disk.files().into_keys();
    names.filter(|name| name.ends_with(".snapshot")).collect()
}

#[test]
fn a_log_relies_only_on_what_is_durable() {
    let work = |disk: &TestDisk, acknowledged: &mut u64| {
        let (mut log, _) = open(disk)?;
        log.disk_record()?;
        log.claim(NodeId(1), &Membership::default())?;
        // Each round fills a segment.
        for last in [40, 80, 120] {
            log.write(&entries(1, last - 39..=last))?;
            log.sync()?;
            *acknowledged = last;
            log.save_snapshot(&snapshot(at(1, last - 1), 600))?;
            log.purge(Index(last))?;
        }
        log.write(&Persist {
            hard_state: Some(hard_state(2, 1)),
            snapshot: Some(snapshot(at(2, 200), 600)),
            ..entries(2, 201..=206)
        })?;
        log.sync()?;
        *acknowledged = 206;
        Ok(log.purge(Index(200))?)
    };
    at_every_operation(work, |disk| {
        let (log, opened) = open(disk)?;
        let identity = (log.owner.clone(), log.disk_record.clone());
        let found = (opened.recovered, opened.snapshot, all(&log), identity);
        Ok((log.last().index.0, found))
    });
}

#[test]
fn a_shared_log_relies_only_on_what_is_durable() {
    let work = |disk: &TestDisk, acknowledged: &mut u64| {
        let log = open_shared(disk)?;
        let mut quiet = log.group(GroupId(1))?;
        let mut busy = log.group(GroupId(2))?;
        quiet.write(&entries(1, 1..=3))?;
        for last in (40..=280).step_by(40) {
            busy.write(&entries(1, last - 39..=last))?;
            busy.save_snapshot(&snapshot(at(1, last), 50))?;
            busy.purge(Index(last))?;
            *acknowledged = last;
            while busy.free_space()? {}
        }
        let files = disk.files();
        assert!(
            !files.contains_key(&crate::format::segment_name(3)),
            "no second compaction"
        );
        Ok(())
    };
    at_every_operation(work, |disk| {
        let log = open_shared(disk)?;
        let recover = |id| <dyn LogStore>::recover(&mut log.group(GroupId(id))?);
        let quiet = recover(1)?;
        let busy = recover(2)?;
        let last = busy.recovered.last.0;
        assert!(last == 0 || quiet.recovered.tail == entries(1, 1..=3).entries);
        Ok((last, (quiet, busy)))
    });
}
