//! The calls that serve a Raft core. `transport/compose` tests them with peers and snapshots.

use quorate_raft_core::{Config, Event, Instant, NodeId, Payload, Raft, Recovered};
use quorate_raft_log::files::{Fate, Simulated};
use quorate_raft_log::{ClaimError, Log, LogOptions};

const ID: NodeId = NodeId(1);
const NOW: Instant = Instant::from_millis(60_000);

fn open(disk: &Simulated) -> (Log, Recovered) {
    // The core has to load each entry.
    let options = LogOptions {
        tail_bytes: 0,
        ..LogOptions::default()
    };
    let files = disk.start(|_, _| Fate::Succeeds);
    let (log, opened) = Log::open_in(files, "/log".as_ref(), options).unwrap();
    (log, opened.recovered)
}

fn start(disk: &Simulated, seed: u64) -> (Log, Raft) {
    let (mut log, recovered) = open(disk);
    let config = Config::new(ID, [ID]);
    let identity = log.claim_identity(&config).unwrap();
    let raft = Raft::new(config, recovered, identity, seed, Instant::ORIGIN).unwrap();
    (log, raft)
}

/// Drives the core until it is idle, and returns the number of committed commands.
fn drive(log: &mut Log, raft: &mut Raft) -> usize {
    let mut commands = 0;
    loop {
        raft.handle_timeout(NOW);
        while let Some(event) = raft.poll_event() {
            log.answer_event(raft, &event, NOW).unwrap();
            if let Event::Committed { entries } = event {
                for entry in entries {
                    commands += usize::from(matches!(entry.payload, Payload::Command(_)));
                }
            }
        }
        if !log.save_writes(raft, NOW).unwrap() {
            return commands;
        }
    }
}

#[test]
fn commands_share_a_sync_and_survive_power_failures() {
    let disk = Simulated::new(1);
    for round in 0..10 {
        let (mut log, mut raft) = start(&disk, round as u64);
        assert_eq!(drive(&mut log, &mut raft), 2 * round);
        let syncs = log.stats().syncs;
        raft.propose("a".into(), NOW).unwrap();
        raft.propose("b".into(), NOW).unwrap();
        assert_eq!(drive(&mut log, &mut raft), 2);
        assert_eq!(log.stats().syncs, syncs + 1);
        disk.lose_power();
    }
}

#[test]
fn a_failed_write_is_not_confirmed() {
    let disk = Simulated::new(1);
    let (mut log, mut raft) = start(&disk, 1);
    drive(&mut log, &mut raft);
    let position = raft.propose("a".into(), NOW).unwrap();
    disk.kill();
    log.save_writes(&mut raft, NOW).unwrap_err();
    assert!(raft.durable() < position.index);
}

#[test]
fn a_directory_keeps_its_identity_and_refuses_other_members() {
    let disk = Simulated::new(1);
    let claim = |config| open(&disk).0.claim_identity(&config);
    let first = claim(Config::new(ID, [ID])).unwrap();
    claim(Config::joining(NodeId(2))).unwrap_err();
    claim(Config::new(ID, [ID, NodeId(2)])).unwrap_err();
    assert_eq!(claim(Config::new(ID, [ID])).unwrap(), first);
}

#[test]
fn wrong_settings_do_not_claim_a_directory() {
    let disk = Simulated::new(1);
    let claim = |config| open(&disk).0.claim_identity(&config);
    let refused = claim(Config::new(NodeId(2), [ID]));
    assert!(matches!(refused, Err(ClaimError::Settings(_))));
    claim(Config::new(ID, [ID])).unwrap();
}

#[test]
fn the_record_and_a_snapshot_are_durable_when_they_are_confirmed() {
    let disk = Simulated::new(1);
    let (mut log, mut raft) = start(&disk, 1);
    assert_ne!(raft.disk_record(), Some(&log.disk_record().unwrap()));
    drive(&mut log, &mut raft);
    let position = raft.propose("a".into(), NOW).unwrap();
    drive(&mut log, &mut raft);
    assert!(raft.save_snapshot(position.index, "state".into(), NOW));
    drive(&mut log, &mut raft);
    disk.lose_power();
    let (mut log, _) = open(&disk);
    assert_eq!(raft.disk_record(), Some(&log.disk_record().unwrap()));
    let snapshot = log.latest_snapshot().unwrap().unwrap();
    assert_eq!(
        (snapshot.position, snapshot.data),
        (position, "state".into())
    );
}
