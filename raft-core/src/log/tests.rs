//! Tests of the log.

use alloc::vec;

use proptest::prelude::*;
use quorate_clocks::NodeId;
use quorate_test_kit::scaled;

use super::*;
use crate::{Entry, StartError};

fn entry(index: u64, term: u64) -> Entry {
    Entry {
        position: Position {
            term: Term(term),
            index: Index(index),
        },
        payload: Payload::Command(bytes::Bytes::from_static(b"0123456789")),
    }
}

fn batch(index: u64, term: u64) -> Batch {
    let entries = Entries::from(vec![entry(index, term)]);
    entries.into_batches().next().unwrap()
}

fn log(terms: &[u64]) -> Log {
    let mut log = Log::recover(&Recovered::default(), &Membership::default()).unwrap();
    for (at, &term) in terms.iter().enumerate() {
        log.append(batch(at as u64 + 1, term));
    }
    log
}

#[test]
fn last_at_most_skips_a_whole_term() {
    let log = log(&[1, 1, 4, 4, 5, 5, 6]);
    let at = |index, term| {
        let found = log.last_at_most(Index(index), Term(term));
        (found.index.0, found.term.0)
    };
    assert_eq!(at(7, 6), (7, 6));
    assert_eq!(at(7, 5), (6, 5));
    assert_eq!(at(7, 3), (2, 1));
    assert_eq!(at(3, 4), (3, 4));
    assert_eq!(at(99, 4), (4, 4));
    assert_eq!(at(5, 0), (0, 0));
}

#[test]
fn only_the_next_index_of_a_term_that_is_not_older_follows() {
    let log = log(&[1, 2]);
    assert!(log.is_followed_by(&batch(3, 2)));
    for (index, term) in [(4, 2), (2, 2), (3, 1)] {
        assert!(!log.is_followed_by(&batch(index, term)));
    }
}

#[test]
fn entries_stop_at_the_byte_limit_but_give_one() {
    let log = log(&[1, 1, 1, 1]);
    assert_eq!(log.entries(Index(1), Index(4), 62).unwrap().len(), 2);
    assert_eq!(log.entries(Index(1), Index(4), 0).unwrap().len(), 1);
    assert_eq!(log.entries(Index(3), Index(3), 100).unwrap().len(), 1);
}

#[test]
fn loaded_entries_are_kept_only_if_they_belong_to_the_log() {
    let mut log = log(&[1, 1, 2, 2]);
    log.shrink_window(0, Index(2));
    assert_eq!(log.entries(Index(1), Index(4), 100), None);
    assert_eq!(log.entries(Index(3), Index(4), 100).unwrap().len(), 2);
    assert!(!log.keep_loaded(vec![entry(1, 2)].into()));
    assert!(!log.keep_loaded(vec![entry(1, 1), entry(3, 2)].into()));
    assert!(log.keep_loaded(vec![entry(1, 1), entry(2, 1)].into()));
    assert_eq!(log.entries(Index(2), Index(4), 100).unwrap().len(), 1);
}

/// Otherwise an older membership would decide, whose quorums may not overlap with those of the
/// newer one.
#[test]
fn recovery_refuses_a_membership_that_is_only_in_the_entries() {
    let of = |ids: &[u64]| Membership::of_voters(ids.iter().copied().map(NodeId)).unwrap();
    let founders = of(&[1, 2, 3]);
    let grown = of(&[1, 2, 3, 4]);
    let position = |index| Position {
        term: Term(1),
        index: Index(index),
    };
    let tail: Entries = [
        Payload::Empty,
        Payload::Membership(grown.clone()),
        Payload::Empty,
    ]
    .into_iter()
    .zip(1..)
    .map(|(payload, index)| Entry {
        position: position(index),
        payload,
    })
    .collect();
    let recover = |memberships: &[(u64, &Membership)], applied| {
        let memberships = memberships.iter();
        let recovered = Recovered {
            runs: vec![position(1)],
            last: Index(3),
            tail: tail.clone(),
            applied: Index(applied),
            memberships: memberships
                .map(|(at, it)| (Index(*at), Membership::clone(it)))
                .collect(),
            ..Recovered::default()
        };
        let log = Log::recover(&recovered, &founders)?;
        Ok(log.members().current().clone())
    };
    let missing = Err(StartError::MembershipMissing { index: Index(2) });
    assert_eq!(recover(&[], 0), missing);
    assert_eq!(recover(&[(2, &founders)], 0), missing);
    assert_eq!(recover(&[(3, &grown)], 0), missing);
    assert_eq!(recover(&[(2, &grown)], 0), Ok(grown.clone()));
    // The membership of a snapshot replaces the earlier ones.
    assert_eq!(recover(&[(3, &grown)], 3), Ok(grown.clone()));
}

/// A saved snapshot can lack the records of its membership, while the log still has the entry.
#[test]
fn recovery_takes_the_records_of_a_membership_from_its_entry() {
    let plain = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    let removing = |id| {
        plain.with_records(crate::membership::Records {
            removed: vec![NodeId(id)],
            ..Default::default()
        })
    };
    let tail = [1, 2].map(|index| Entry {
        payload: Payload::Membership(removing(10 + index)),
        ..entry(index, 1)
    });
    for (listed, applied) in [(&[2][..], 2), (&[1, 2], 1), (&[1], 1), (&[2], 0)] {
        let recovered = Recovered {
            runs: vec![tail[0].position],
            last: Index(2),
            tail: tail.iter().cloned().collect(),
            applied: Index(applied),
            memberships: listed
                .iter()
                .map(|at| (Index(*at), plain.clone()))
                .collect(),
            ..Recovered::default()
        };
        let log = Log::recover(&recovered, &plain).unwrap();
        assert_eq!(log.members().index(), Index(2));
        for index in applied.max(1)..=2 {
            let membership = log.members().at(Index(index)).unwrap();
            assert_eq!(membership.removed(), [NodeId(10 + index)], "{listed:?}");
        }
    }
}

#[test]
fn recovery_refuses_a_log_with_holes() {
    let run = |index, term| Position {
        term: Term(term),
        index: Index(index),
    };
    let recover = |runs, last| {
        let recovered = Recovered {
            runs,
            last: Index(last),
            ..Recovered::default()
        };
        Log::recover(&recovered, &Membership::default())
    };
    assert!(recover(vec![run(1, 1), run(4, 3)], 9).is_ok());
    assert!(recover(vec![run(2, 1)], 9).is_err());
    assert!(recover(vec![run(1, 3), run(4, 3)], 9).is_err());
    assert!(recover(vec![run(1, 1), run(10, 3)], 9).is_err());
    assert!(recover(vec![], 9).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(256)))]

    #[test]
    fn runs_agree_with_a_plain_list(
        steps in prop::collection::vec(0_u64..3, 1..40),
        cut in 0_u64..45,
        compact in 0_u64..45,
    ) {
        let mut terms = vec![0_u64];
        let mut term = 1;
        for step in steps {
            term += step / 2;
            terms.push(term);
        }
        let mut log = log(&terms[1..]);
        if cut > 0 {
            log.truncate(Index(cut));
            terms.truncate(cut as usize);
        }
        log.compact(Index(compact));
        let start = if (compact as usize) < terms.len() { compact } else { 0 };
        prop_assert_eq!(log.start().index.0, start);
        prop_assert_eq!(log.last().index.0 + 1, terms.len() as u64);
        for (index, &term) in terms.iter().enumerate() {
            let expected = (index as u64 >= start).then_some(Term(term));
            prop_assert_eq!(log.term_at(Index(index as u64)), expected);
        }
        for term in 0..6 {
            let naive = (start as usize..terms.len())
                .rfind(|&at| terms[at] <= term)
                .unwrap_or(start as usize) as u64;
            prop_assert_eq!(log.last_at_most(Index(99), Term(term)).index.0, naive);
        }
    }
}

fn members(id: u64) -> Membership {
    Membership::of_voters([quorate_clocks::NodeId(id)]).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(scaled(256)))]

    #[test]
    fn an_outline_has_every_position_and_membership(
        steps in prop::collection::vec((0_u64..5, 0_u64..5), 1..40),
        ends in (1_u64..45, 0_u64..45),
        max_bytes in 0_usize..300,
    ) {
        let mut log = log(&[]);
        let mut all = Vec::new();
        let mut term = 1;
        for (at, (newer, named)) in steps.into_iter().enumerate() {
            term += newer / 4;
            let mut entry = entry(at as u64 + 1, term);
            if named == 0 {
                entry.payload = Payload::Membership(members(at as u64));
            }
            let entries = Entries::from(vec![entry.clone()]);
            log.append(entries.into_batches().next().unwrap());
            if named != 0 {
                entry.payload = Payload::Empty;
            }
            all.push(entry);
        }
        let from = Index(ends.0);
        let to = Index(ends.1);
        let is_wanted = |entry: &Entry| entry.position.index >= from && entry.position.index <= to;
        let expected: Entries = all.into_iter().filter(is_wanted).collect();
        prop_assert_eq!(&log.outline(from, to, usize::MAX).unwrap(), &expected);
        let part = log.outline(from, to, max_bytes).unwrap();
        prop_assert!(part.count_records() <= 1 || part.encoded_len() <= max_bytes);
        prop_assert_eq!(part.is_empty(), expected.is_empty());
        prop_assert!(part.iter().eq(expected.iter().take(part.len())));
    }
}

/// A recovered log does not know the memberships before its snapshot.
#[test]
fn an_outline_does_not_start_before_the_snapshot() {
    let recovered = Recovered {
        start: Position {
            term: Term(1),
            index: Index(2),
        },
        applied: Index(5),
        runs: vec![Position {
            term: Term(1),
            index: Index(3),
        }],
        memberships: vec![(Index(5), members(1)), (Index(7), members(2))],
        last: Index(9),
        ..Recovered::default()
    };
    let log = Log::recover(&recovered, &members(0)).unwrap();
    assert_eq!(log.outline(Index(5), Index(9), 1000), None);
    let outline = log.outline(Index(6), Index(9), 1000).unwrap();
    assert_eq!((outline.len(), outline.count_records()), (4, 3));
}
