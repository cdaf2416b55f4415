//! Tests of the gate.

use alloc::vec;
use alloc::vec::Vec;

use super::*;
use crate::{Entry, Membership, Payload, Position, Recovered, Snapshot, Term};

fn entry(index: u64, term: u64) -> Entry {
    Entry {
        position: Position {
            term: Term(term),
            index: Index(index),
        },
        payload: Payload::Empty,
    }
}

/// A gate with its log.
struct Member {
    gate: Gate,
    log: Log,
}

impl Member {
    fn new() -> Self {
        Self {
            gate: Gate::new(Index(0), 16),
            log: Log::recover(&Recovered::default(), &Membership::default()).unwrap(),
        }
    }

    /// Removes the entries from this index on, then appends a new one.
    fn append(&mut self, index: u64, term: u64) {
        if Index(index) <= self.log.last().index {
            self.log.truncate(Index(index));
            self.gate.replace_from(Index(index));
        }
        let entries = Entries::from(vec![entry(index, term)]);
        for batch in entries.into_batches() {
            self.gate.write_entries(&batch);
            self.log.append(batch);
        }
    }

    fn poll(&mut self) -> Option<Write<Persist>> {
        let Write { receipt, what } = self.gate.poll_write(&self.log)?;
        let Save::Log(what) = what else {
            panic!("{what:?} is no change of the log");
        };
        Some(Write { receipt, what })
    }
}

/// The append ABA race of etcd-raft: writing entries that were replaced does not make
/// the new entries at the same indexes durable.
#[test]
fn a_write_of_replaced_entries_does_not_make_their_successors_durable() {
    let mut member = Member::new();
    member.append(1, 1);
    let first = member.poll().unwrap().receipt;
    member.append(1, 2);
    let second = member.poll().unwrap().receipt;
    member.append(1, 3);
    let third = member.poll().unwrap().receipt;
    member.gate.written(first);
    member.gate.written(second);
    assert_eq!(member.gate.durable_index(), Index(0));
    member.gate.written(third);
    assert_eq!(member.gate.durable_index(), Index(1));
}

#[test]
fn a_receipt_for_an_unpolled_write_is_ignored() {
    let mut member = Member::new();
    member.append(1, 1);
    member.gate.written(Receipt(99));
    assert_eq!(member.gate.durable_index(), Index(0));
}

#[test]
fn an_older_receipt_after_a_newer_one_changes_nothing() {
    let mut member = Member::new();
    member.append(1, 1);
    let first = member.poll().unwrap().receipt;
    member.append(2, 1);
    let second = member.poll().unwrap().receipt;
    member.gate.written(second);
    member.gate.written(first);
    assert_eq!(member.gate.durable_index(), Index(2));
    assert_eq!(member.gate.waiting_bytes(), 0);
}

#[test]
fn writes_between_two_polls_are_one_write() {
    let mut member = Member::new();
    member.gate.write_hard_state(HardState {
        term: Term(1),
        vote: None,
    });
    member.append(1, 1);
    member.append(2, 1);
    member.append(2, 2);
    let write = member.poll().unwrap().what;
    assert_eq!(Vec::from(write.entries), [entry(1, 1), entry(2, 2)]);
    assert!(write.hard_state.is_some());
    assert_eq!(member.poll(), None);
}

/// Entries from before a snapshot are written before it, although the log no longer has them.
#[test]
fn a_snapshot_closes_the_write_before_it() {
    let mut member = Member::new();
    member.append(1, 1);
    member.append(2, 1);
    let snapshot = Snapshot {
        position: entry(7, 1).position,
        membership: Membership::default(),
        data: bytes::Bytes::new(),
    };
    let receipt = member.gate.write_snapshot(snapshot.clone(), &member.log);
    member.log.reset(snapshot.position, Membership::default());
    member.append(8, 2);
    let before = member.poll().unwrap();
    assert!(before.receipt < receipt && before.what.snapshot.is_none());
    assert_eq!(Vec::from(before.what.entries), [entry(1, 1), entry(2, 1)]);
    let write = member.poll().unwrap();
    assert_eq!(
        (write.receipt, write.what.snapshot),
        (receipt, Some(snapshot))
    );
    assert_eq!(Vec::from(write.what.entries), [entry(8, 2)]);
    assert_eq!(member.poll(), None);
}

#[test]
fn a_record_follows_the_log_and_counts_only_with_its_own_receipt() {
    let record = |disk| DiskRecord::new(crate::DiskId(disk));
    let mut member = Member::new();
    member.gate.write_record(&record(1), 1);
    member.append(1, 1);
    member.gate.write_record(&record(2), 2);
    let entries = member.poll().unwrap().receipt;
    // The next entry does not delay the record.
    member.append(2, 1);
    let write = member.gate.poll_write(&member.log).unwrap();
    assert_eq!(write.what, Save::Record(record(2).into()));
    assert_eq!(write.receipt, entries.next());
    assert_eq!(member.poll().unwrap().receipt, write.receipt.next());

    member.gate.written(entries);
    assert_eq!(member.gate.poll_saved_record(), None);
    member.gate.written(write.receipt);
    assert_eq!(member.gate.poll_saved_record(), Some(2));
    assert_eq!(member.gate.durable_index(), Index(1));
}
