//! Sets of small numbers, with one bit for each number and without trailing zero words.

/// Whether the set has the number.
#[inline]
pub fn contains(set: &[u64], number: u32) -> bool {
    let word = set.get(number as usize / 64);
    word.is_some_and(|word| word >> (number % 64) & 1 == 1)
}

/// Whether `large` has every number of `small`.
#[inline]
pub fn is_subset(small: &[u64], large: &[u64]) -> bool {
    let mut words = small.iter().zip(large);
    small.len() <= large.len() && words.all(|(small, large)| small & !large == 0)
}

/// Adds a number, and returns whether it is new.
#[inline]
pub fn add(set: &mut Vec<u64>, number: u32) -> bool {
    let word = number as usize / 64;
    let bit = 1 << (number % 64);
    set.resize(set.len().max(word + 1), 0);
    let is_new = set[word] & bit == 0;
    set[word] |= bit;
    is_new
}

/// The numbers that are in both `one` and `other`, but not in `except`.
#[inline]
pub fn iter(one: &[u64], other: &[u64], except: &[u64]) -> impl Iterator<Item = u32> {
    let except = except.iter().copied().chain(std::iter::repeat(0));
    let words = one.iter().zip(other).zip(except);
    let words = words.map(|((one, other), except)| one & other & !except);
    (0_u32..).zip(words).flat_map(|(at, mut word)| {
        std::iter::from_fn(move || {
            let bit = word.trailing_zeros();
            word &= word.wrapping_sub(1);
            (bit < 64).then_some(at * 64 + bit)
        })
    })
}
