//! The rules of format 2.

use std::time::Duration;

use quorate_raft_node::StateMachine;

use super::notes::Disk;
use super::*;
use crate::context::Time;
use crate::entry::SessionLimits;
use crate::replica::Replica;
use crate::{Context, Index, NodeId};

const SECOND: u64 = 1_000_000;

pub(super) fn switch(encoding: Encoding) -> Entry {
    Entry::Format {
        encoding,
        stamp: 9,
        first: Bytes::new(),
    }
}

pub(super) fn stamped(stamp: u64) -> Command {
    Command {
        stamp: Some(stamp),
        ..plain()
    }
}

#[test]
fn a_session_that_writes_outlives_any_number_of_newer_ones() {
    for sessions in [2, 200] {
        let mut ledger = Ledger::new();
        let idle = Duration::from_secs(60);
        ledger.apply(&switch(Encoding::First));
        ledger.apply(&Entry::Lead {
            floor: 1,
            limits: SessionLimits { sessions, idle },
        });
        let busy = ledger.open(0);
        let silent = ledger.open(1);
        for sequence in 0..1_000 {
            assert_eq!(
                ledger.write(busy, sequence, stamped(0)),
                response(sequence + 1)
            );
            ledger.open(sequence);
            assert!(ledger.control.sessions() as u64 <= sessions);
        }
        assert_eq!(ledger.write(silent, 0, stamped(0)), Effect::NoSession);
    }
}

#[test]
fn a_write_runs_once_across_the_switch_and_only_with_a_stamp_after_it() {
    let mut disk = Disk::new();
    let session = disk.ledger.open(1);
    assert_eq!(disk.apply(&write(session, 0, plain())), response(1));
    disk.apply(&switch(Encoding::Second));
    disk.apply(&switch(Encoding::First));
    assert_eq!(disk.apply(&write(session, 0, stamped(20))), response(1));
    assert_eq!(disk.apply(&write(session, 1, plain())), Effect::Busy);
    assert_eq!(disk.apply(&write(session, 1, stamped(30))), response(2));
    disk.restart();
    assert_eq!(disk.ledger.control.encoding(), Encoding::Second);
    assert_eq!(
        Vec::from_iter(disk.saved.iter().map(|note| note[0])),
        [1, 2, 2, 2, 2, 2]
    );
}

#[test]
fn the_time_never_goes_back_and_runs_slowly_until_the_clocks_catch_up() {
    let mut time = Time::default();
    let times = [100, 95, 0, 101, 1_000, 102, 0, 302, 202, 902, 1_500].map(|stamp| {
        time.advance(stamp * SECOND);
        time.now / SECOND
    });
    assert_eq!(
        times,
        [
            100, 100, 100, 101, 1_000, 1_000, 1_000, 1_100, 1_100, 1_400, 1_500
        ]
    );
}

#[test]
fn a_stamp_of_another_calendar_moves_the_time_by_at_most_five_minutes() {
    let mut time = Time::default();
    for stamp in [90_000, 1_000, 50_000] {
        time.advance(stamp * SECOND);
    }
    assert_eq!(time.now / SECOND, 90_300);
}

#[test]
fn seeds_are_those_of_splitmix64() {
    let seeds = [1, 2].map(|index| Context::of(Index(index), 1, 0).seed());
    assert_eq!(seeds, [0xe220_a839_7b1d_cdaf, 0x6e78_9e6a_a1b9_65f4]);
}

#[derive(Default, Deserialize, Serialize)]
struct Migrating(u64);

impl App for Migrating {
    type Command = u64;
    type Response = u64;
    const VERSION: u32 = 2;

    fn apply(&mut self, _: u64) -> Result<u64, StoreError> {
        Ok(self.0)
    }

    fn upgrade(&mut self, _: u32) -> Result<(), StoreError> {
        self.0 += 1;
        Ok(())
    }
}

/// The response that a subscriber gets after the cluster has reached version 2.
async fn across_an_upgrade<A: crate::Stored<Response = u64> + Default>(
    first: Entry,
) -> Option<u64> {
    let mut replica = Replica::first(A::default());
    let mut changes = replica.subscribers.add::<A>().unwrap();
    let write = write(Ledger::new().open(7), 0, stamped(0));
    let versions = Entry::Versions(vec![(NodeId(1), 2)]);
    for (index, entry) in (1..).zip([first, Entry::Open { key: 7 }, versions, write]) {
        replica.apply(Index(index), &entry.encode());
    }
    Some(changes.next().await?.response)
}

#[tokio::test]
async fn only_a_migration_ends_the_changes_and_none_runs_in_format_1() {
    #[derive(Default, Deserialize, Serialize)]
    struct Unchanged;
    impl App for Unchanged {
        type Command = u64;
        type Response = u64;
        const VERSION: u32 = 2;

        fn apply(&mut self, value: u64) -> Result<u64, StoreError> {
            Ok(value)
        }
    }
    assert_eq!(
        across_an_upgrade::<Migrating>(switch(Encoding::First)).await,
        None
    );
    assert_eq!(
        across_an_upgrade::<Unchanged>(switch(Encoding::First)).await,
        Some(5)
    );
    assert_eq!(
        across_an_upgrade::<Migrating>(crate::agreement::MARKER).await,
        Some(0)
    );
}

#[test]
fn a_window_with_a_command_of_an_open_upgrade_has_no_digest() {
    let mut replica = Replica::first(Migrating(0));
    let session = Ledger::new().open(7);
    let has_digest = [
        (1, Entry::Open { key: 7 }),
        (2, write(session, 0, plain())),
        (3, Entry::Versions(vec![(NodeId(1), 2)])),
        (1_024, write(session, 1, plain())),
        (1_025, write(session, 2, plain())),
    ]
    .map(|(index, entry)| {
        replica.apply(Index(index), &entry.encode());
        replica.digest().is_some()
    });
    assert_eq!(has_digest, [true, false, false, false, true]);
}

#[test]
fn a_mark_does_not_make_a_value_unwritable_that_changes_on_purpose() {
    #[derive(Debug, Deserialize, PartialEq, Serialize)]
    struct Cached {
        mark: Option<Option<u8>>,
        #[serde(skip_deserializing)]
        hits: u8,
    }
    let cached = |hits| Cached {
        mark: Some(None),
        hits,
    };
    let bytes = Outcome::of(&cached(5), Encoding::Second)
        .open()
        .unwrap()
        .unwrap();
    assert_eq!(crate::codec::read(&bytes), Ok(cached(0)));
}

#[test]
fn the_first_response_after_a_migration_or_a_snapshot_is_compared() {
    let session = Ledger::new().open(7);
    let digest = |first, restarts| {
        let mut replica = Replica::first(Migrating(first));
        let entries = [
            switch(Encoding::Second),
            Entry::Open { key: 7 },
            write(session, 0, stamped(0)),
            Entry::Versions(vec![(NodeId(1), 2)]),
            write(session, 1, stamped(0)),
            write(session, 2, stamped(0)),
        ];
        for (index, entry) in (1..).zip(entries) {
            if restarts {
                let snapshot = replica.snapshot();
                replica = Replica::first(Migrating(0));
                replica.restore(&snapshot).unwrap();
            }
            replica.apply(Index(index), &entry.encode());
        }
        replica.digest().unwrap()
    };
    assert_eq!(digest(0, false), digest(0, true));
    assert_ne!(digest(0, false), digest(1, true));
}
