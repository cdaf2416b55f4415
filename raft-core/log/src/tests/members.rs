//! The memberships that are recovered when a log is opened.

use quorate_clocks::NodeId;
use quorate_raft_core::{Entry, Index, Membership, Payload, Persist};

use super::{TestDisk, at, entries, open, snapshot};
use crate::Log;

fn alone(id: u64) -> Membership {
    Membership::of_voters([NodeId(id)]).unwrap()
}

/// An entry of this term that makes `index` the only member.
fn change(term: u64, index: u64) -> Persist {
    let entry = Entry {
        position: at(term, index),
        payload: Payload::Membership(alone(index)),
    };
    Persist {
        entries: vec![entry].into(),
        ..Persist::default()
    }
}

fn write(log: &mut Log, persist: &Persist) {
    log.write(persist).unwrap();
    log.sync().unwrap();
}

fn reopened(disk: &TestDisk, log: Log) -> (Log, Vec<(Index, Membership)>) {
    drop(log);
    let (log, opened) = open(disk).unwrap();
    (log, opened.recovered.memberships)
}

#[test]
fn memberships_are_recovered_from_the_snapshot_and_the_entries_after_it() {
    let disk = TestDisk::default();
    let (mut log, opened) = open(&disk).unwrap();
    assert_eq!(opened.recovered.memberships, []);
    for index in 1..=6 {
        write(&mut log, &change(1, index));
    }
    // Replacing an entry removes its membership.
    write(&mut log, &entries(2, 5..=7));
    let known = |of: &[u64]| -> Vec<_> { of.iter().map(|&id| (Index(id), alone(id))).collect() };
    let (mut log, recovered) = reopened(&disk, log);
    assert_eq!(recovered, known(&[1, 2, 3, 4]));
    let taken = snapshot(at(1, 3), 40);
    log.save_snapshot(&taken).unwrap();
    let (log, recovered) = reopened(&disk, log);
    let mut expected = vec![(Index(3), taken.membership.clone())];
    expected.extend(known(&[4]));
    assert_eq!(recovered, expected);
    assert_eq!(log.latest_snapshot().unwrap(), Some(taken));
}

#[test]
fn an_installed_snapshot_has_its_membership() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    write(&mut log, &change(1, 1));
    let taken = snapshot(at(2, 9), 10);
    let installed = Persist {
        snapshot: Some(taken.clone()),
        ..Persist::default()
    };
    write(&mut log, &installed);
    write(&mut log, &change(2, 10));
    let (_, recovered) = reopened(&disk, log);
    assert_eq!(
        recovered,
        [(Index(9), taken.membership), (Index(10), alone(10))]
    );
}
