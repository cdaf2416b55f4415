//! Entries behave like a plain list.

use proptest::prelude::*;

use super::*;
use crate::Term;
use crate::wire::ENTRY_HEADER_BYTES;

fn entry(term: u64, index: u64, len: usize) -> Entry {
    Entry {
        position: Position {
            term: Term(term),
            index: Index(index),
        },
        payload: match len {
            0 => Payload::Empty,
            _ => Payload::Command(vec![7; len].into()),
        },
    }
}

prop_compose! {
    /// Entries of ascending terms, sometimes with a gap.
    fn any_entries()(steps in prop::collection::vec((0_u64..5, 0_u64..6, 0_usize..3), 0..16)) -> Vec<Entry> {
        let mut term = 1;
        let mut index = 0;
        steps.into_iter().map(|(newer, further, len)| {
            term += newer / 4;
            index += 1 + further / 5;
            entry(term, index, len)
        }).collect()
    }
}

proptest! {
    #[test]
    fn they_are_what_they_were_made_of(plain in any_entries()) {
        let entries: Entries = plain.iter().cloned().collect();
        prop_assert_eq!(Vec::from(entries.clone()), plain.clone());
        prop_assert_eq!(entries.iter().len(), plain.len());
        prop_assert_eq!(entries.len(), plain.len());
        prop_assert_eq!(entries.first().map(EntryRef::to_owned), plain.first().cloned());
        prop_assert_eq!(entries.last().map(EntryRef::to_owned), plain.last().cloned());
        prop_assert_eq!(entries.last_position(), plain.last().map(|last| last.position));
        // Only the first of consecutive empty entries is encoded.
        let is_encoded = |at: usize| {
            let [before, here] = [&plain[at.saturating_sub(1)], &plain[at]];
            at == 0
                || here.payload != Payload::Empty
                || before.payload != Payload::Empty
                || here.position.term != before.position.term
                || here.position.index != before.position.index.next()
        };
        let encoded = (0..plain.len()).filter(|at| is_encoded(*at));
        let encoded: usize = encoded.map(|at| ENTRY_HEADER_BYTES + plain[at].payload.len()).sum();
        prop_assert_eq!(entries.encoded_len(), encoded);
        let ends = entries.stretches().map(|(first, last)| last.index.0 - first.index.0 + 1);
        prop_assert_eq!(ends.sum::<u64>(), plain.len() as u64);
    }

    #[test]
    fn equality_does_not_depend_on_how_entries_were_joined(plain in any_entries(), cuts in prop::collection::vec(0_usize..17, 0..5)) {
        let whole: Entries = plain.iter().cloned().collect();
        let mut parts = Entries::new();
        let mut from = 0;
        let mut ends = cuts.into_iter().map(|cut| cut.min(plain.len())).collect::<Vec<_>>();
        ends.push(plain.len());
        ends.sort_unstable();
        for end in ends {
            let part: Entries = plain[from..end].iter().cloned().collect();
            part.into_batches().for_each(|batch| parts.push(batch));
            from = end;
        }
        prop_assert_eq!(parts.encoded_len(), whole.encoded_len());
        prop_assert_eq!(parts, whole);
    }

    #[test]
    fn cut_as_a_list_is(plain in any_entries(), index in 0_u64..30) {
        let mut entries: Entries = plain.iter().cloned().collect();
        entries.truncate(Index(index));
        let kept: Vec<Entry> = plain.into_iter().filter(|entry| entry.position.index.0 < index).collect();
        prop_assert_eq!(&Vec::from(entries.clone()), &kept);
        prop_assert_eq!(entries, Entries::from(kept));
    }

    #[test]
    fn a_part_of_a_batch_is_that_part(has_payloads in any::<bool>(), count in 1_usize..9, skip in 0_usize..10, take in 0_usize..10, skip_again in 0_usize..4) {
        let plain: Vec<Entry> = (0..count).map(|at| entry(1, 5 + at as u64, (at + 1) * usize::from(has_payloads))).collect();
        let entries: Entries = plain.iter().cloned().collect();
        let batch = entries.batches().next().unwrap().clone();
        let part = batch.slice(skip, take);
        let expected: Vec<Entry> = plain.iter().skip(skip).take(take).cloned().collect();
        let list = |part: &Option<Batch>| -> Vec<Entry> {
            part.iter().flat_map(Batch::iter).map(EntryRef::to_owned).collect()
        };
        prop_assert_eq!(&list(&part), &expected);
        let again = part.as_ref().and_then(|part| part.slice(skip_again, 99));
        prop_assert_eq!(list(&again), expected.iter().skip(skip_again).cloned().collect::<Vec<_>>());
        if let Some(part) = part {
            let bytes: usize = expected.iter().map(|entry| entry.payload.len()).sum();
            let counted = if has_payloads { expected.len() } else { 1 };
            prop_assert_eq!(part.cost(), bytes + counted * ENTRY_OVERHEAD);
            prop_assert_eq!(part.last(), expected.last().unwrap().position);
        }
    }
}

/// A run holds at most 2^32 - 1 entries.
#[test]
fn a_run_that_is_full_is_followed_by_another() {
    let at = |index| Position {
        term: Term(1),
        index: Index(index),
    };
    let most = u64::from(u32::MAX);
    let mut entries = Entries::of_batch(Batch::run(at(1), 5));
    entries.push(Batch::run(at(6), u32::MAX - 2));
    let stretches: Vec<_> = entries.stretches().collect();
    assert_eq!(stretches, [(at(1), at(most)), (at(most + 1), at(most + 3))]);
    assert_eq!(entries.len() as u64, most + 3);
    entries.truncate(Index(most + 2));
    assert_eq!(entries.last_position(), Some(at(most + 1)));
    let rest = Batch::run(at(1), u32::MAX).from(Index(most)).unwrap();
    assert_eq!((rest.first(), rest.len()), (at(most), 1));
}
