//! Sorts keys and scopes with few cache misses.
//!
//! A sort that compares the texts visits each item about twenty times among a million, and most
//! visits miss the cache. This one copies eight bytes of each text into a list, and sorts the list.
//! Only items that agree in these bytes are visited again, for the next eight.

use alloc::vec::Vec;

const WORD_BYTES: usize = size_of::<u64>();

/// Sorts items by their first text, then by their second, and so on. No text may contain a zero.
pub(super) fn sorted<'a, T: 'a, const TEXTS: usize>(
    items: impl Iterator<Item = &'a T>,
    texts: impl Fn(&T) -> [&[u8]; TEXTS],
) -> Vec<&'a T> {
    let mut list: Vec<_> = items.map(|item| (0, item)).collect();
    // Keys that begin with a time or a counter often arrive in order.
    if !list.is_sorted_by_key(|(_, item)| texts(item)) {
        sort_from(&mut list, 0, 0, &texts);
    }
    list.into_iter().map(|(_, item)| item).collect()
}

/// Sorts items that agree up to `offset` in the text with the number `text`.
///
/// It calls itself once for each word of a text, so a key needs at most 64 levels.
fn sort_from<T, const TEXTS: usize>(
    list: &mut [(u64, &T)],
    text: usize,
    offset: usize,
    texts: &impl Fn(&T) -> [&[u8]; TEXTS],
) {
    if list.len() < 2 || text >= TEXTS {
        return;
    }
    for (word, item) in &mut *list {
        *word = word_at(texts(item)[text], offset);
    }
    list.sort_unstable_by_key(|(word, _)| *word);
    for equal in list.chunk_by_mut(|(one, _), (next, _)| one == next) {
        match equal {
            [_] => {}
            // The word ends with padding, so these texts are equal.
            [(word, _), ..] if *word as u8 == 0 => sort_from(equal, text + 1, 0, texts),
            _ => sort_from(equal, text, offset + WORD_BYTES, texts),
        }
    }
}

/// Eight bytes of a text, padded with zeros, as a number that is ordered like them.
fn word_at(text: &[u8], offset: usize) -> u64 {
    let rest = text.get(offset..).unwrap_or_default();
    if let Some(word) = rest.first_chunk() {
        return u64::from_be_bytes(*word);
    }
    let bytes = rest.iter().rev();
    bytes.fold(0, |word, byte| word >> 8 | u64::from(*byte) << 56)
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use core::cell::Cell;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use quorate_clocks::internal::mix;

    use super::*;

    proptest! {
        /// The texts share long beginnings, and end before, at and after the end of a word.
        #[test]
        fn it_sorts_like_a_comparison(
            mut pairs in vec(("(a{7}|a{15})?[ ~]{0,2}", "(a{6}|a{14})?[ a~]{0,3}"), 0..40)
        ) {
            let ours = sorted(pairs.iter(), |(scope, name)| [scope.as_bytes(), name.as_bytes()]);
            let ours: Vec<_> = ours.into_iter().cloned().collect();
            pairs.sort();
            prop_assert_eq!(ours, pairs);
        }
    }

    #[test]
    fn the_visits_of_an_item_do_not_grow_with_the_number_of_items() {
        for len in [100, 10_000] {
            let names = (0..len).map(|number| format!("order-{:016x}", mix(number)));
            let names: Vec<_> = names.collect();
            let visits = Cell::new(0);
            let in_order = sorted(names.iter(), |name| {
                visits.update(|visits| visits + 1);
                [b"tenant", name.as_bytes()]
            });
            assert!(in_order.is_sorted());
            // One for the scope, and two for the name. A few show that the names are not in order.
            assert!(visits.get() <= 3 * len + 10, "{visits:?} for {len}");
        }
    }
}
