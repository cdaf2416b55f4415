//! When elements are certainly inside.

use alloc::vec;
use alloc::vec::Vec;

use super::{Element, Elements, Empty, Found};

impl Element {
    /// Whether the element is certainly inside at this time.
    pub(super) const fn is_inside(&self, time: u32) -> bool {
        self.put_ret < time && time < self.take_call
    }
}

impl Elements<'_> {
    /// Returns a moment for each take that found nothing, sorted by time. Fails if a take has none.
    ///
    /// Nothing is certainly inside at these moments.
    pub(super) fn empty_moments(&self) -> Result<Vec<(u32, Empty)>, Found> {
        if self.empties.is_empty() {
            return Ok(Vec::new());
        }
        let empty_from = empty_from(self.elements, self.end);
        let mut moments = Vec::with_capacity(self.empties.len());
        for &empty in self.empties {
            match empty_from.get(empty.call as usize) {
                Some(&time) if time <= empty.ret => moments.push((time, empty)),
                _ => return Err(self.never_empty(empty)),
            }
        }
        moments.sort_unstable_by_key(|&(time, empty)| (time, empty.operation));
        Ok(moments)
    }

    /// Reports a take that found nothing, although something was inside all the time.
    pub(super) fn never_empty(&self, empty: Empty) -> Found {
        Found::Broken {
            elements: cover(self.elements.iter().copied(), empty.call, empty.ret),
            empty: Some(empty),
        }
    }
}

/// Replaces each number by the sum of all numbers up to it.
pub(super) fn sum_up(numbers: &mut [u32]) {
    let mut sum = 0_u32;
    for number in numbers {
        sum = sum.wrapping_add(*number);
        *number = sum;
    }
}

/// For each time up to `end`, returns how many of these times are not later. Equal times count
/// once.
pub(super) fn count_until(times: impl IntoIterator<Item = u32>, end: u32) -> Vec<u32> {
    let mut counts = vec![0; end as usize + 1];
    for time in times {
        if let Some(count) = counts.get_mut(time as usize) {
            *count = 1;
        }
    }
    sum_up(&mut counts);
    counts
}

/// For each time, returns how many elements have an earlier one: where its elements begin in the
/// order of time.
pub(super) fn begins(elements: &[Element], end: u32, time: impl Fn(&Element) -> u32) -> Vec<u32> {
    let mut begins = vec![0; end as usize + 2];
    for element in elements {
        if let Some(begin) = begins.get_mut(time(element) as usize + 1) {
            *begin += 1;
        }
    }
    sum_up(&mut begins);
    begins
}

/// For each time up to `end`, returns how many elements are certainly inside.
pub(super) fn count_inside(elements: &[Element], end: u32) -> Vec<u32> {
    let mut inside = vec![0_u32; end as usize + 2];
    for element in elements {
        if element.put_ret < element.take_call {
            if let Some(enters) = inside.get_mut(element.put_ret as usize + 1) {
                *enters = enters.wrapping_add(1);
            }
            if let Some(leaves) = inside.get_mut(element.take_call as usize) {
                *leaves = leaves.wrapping_sub(1);
            }
        }
    }
    sum_up(&mut inside);
    inside
}

/// For each time up to `end`, returns the first time from it on when nothing is certainly inside.
fn empty_from(elements: &[Element], end: u32) -> Vec<u32> {
    let mut next = count_inside(elements, end);
    let mut first = end + 1;
    for (at, next) in next.iter_mut().enumerate().rev() {
        if *next == 0 {
            first = at as u32;
        }
        *next = first;
    }
    next
}

/// Returns as few elements as possible, of which at least one is certainly inside at each time from
/// `from` to `to`, inclusive. All `elements` together must fulfil this.
pub(super) fn cover(elements: impl Iterator<Item = Element>, from: u32, to: u32) -> Vec<Element> {
    let mut elements: Vec<_> = elements
        .filter(|element| element.put_ret < to && from < element.take_call)
        .filter(|element| element.put_ret < element.take_call)
        .collect();
    elements.sort_unstable_by_key(|element| element.put_ret);
    let mut chosen: Vec<Element> = Vec::new();
    let mut elements = elements.into_iter().peekable();
    let mut time = from;
    while time <= to {
        // Of the elements that are inside now, take the one that stays longest.
        let mut best: Option<Element> = None;
        while let Some(element) = elements.next_if(|element| element.put_ret < time) {
            if best.is_none_or(|best| best.take_call < element.take_call) {
                best = Some(element);
            }
        }
        match best {
            Some(element) if element.is_inside(time) => {
                chosen.push(element);
                time = element.take_call;
            }
            _ => break,
        }
    }
    chosen
}
