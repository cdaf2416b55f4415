//! The final value of a counter.

use quorate_consistency::{Counter, CounterInput, CounterOutput, Model};

use super::{Converges, Fault, Update};
use crate::tools::check::decide::Undecided;

/// The maximum number of separate ranges of sums that are tracked. Each takes 32 bytes.
const MAX_RANGES: usize = 1 << 18;
/// The maximum number of ranges for all amounts together, which bounds the time.
const MAX_WORK: usize = 1 << 25;

impl Converges for Counter {
    fn reads_all(input: &CounterInput) -> bool {
        matches!(input, CounterInput::Read)
    }

    fn compare(
        &self,
        updates: &[Update<'_, Self>],
        answer: &CounterOutput,
    ) -> Result<Option<Fault>, Undecided> {
        let CounterOutput::Value(found) = *answer else {
            return Ok(None);
        };
        let mut certain = i128::from(self.initial());
        let mut unknown = Vec::new();
        for update in updates {
            if let CounterInput::Add(by) | CounterInput::AddAndGet(by) = *update.input {
                if update.acknowledged.is_some() {
                    certain += i128::from(by);
                } else {
                    unknown.push(i128::from(by));
                }
            }
        }
        let least = certain + unknown.iter().filter(|by| **by < 0).sum::<i128>();
        let most = certain + unknown.iter().filter(|by| **by > 0).sum::<i128>();
        // Counted from `least`, a negative amount that is left out is a positive one that counts.
        let amounts = unknown.iter().map(|by| by.abs()).collect();
        if is_subset_sum(amounts, i128::from(found) - least)? {
            return Ok(None);
        }
        let mut text = format!(
            "a final read returned {found}, but the acknowledged additions lead to {certain}"
        );
        if (least..=most).contains(&found.into()) {
            text += ", and no choice of those without an answer makes up the difference";
        } else if least < most {
            text += &format!(", and those without an answer allow only {least} to {most}");
        }
        Ok(Some(Fault {
            text,
            updates: Vec::new(),
        }))
    }

    fn difference(_: &[Update<'_, Self>], _: &CounterOutput, _: &CounterOutput) -> Fault {
        Fault {
            text: "the final reads disagree".to_owned(),
            updates: Vec::new(),
        }
    }
}

/// Whether some of the amounts add up to `target`. No amount is negative.
fn is_subset_sum(mut amounts: Vec<i128>, target: i128) -> Result<bool, Undecided> {
    // The sums of multiples of one number would never merge.
    let divisor = amounts
        .iter()
        .copied()
        .fold(0, greatest_common_divisor)
        .max(1);
    if target % divisor != 0 {
        return Ok(false);
    }
    let target = target / divisor;
    amounts.iter_mut().for_each(|amount| *amount /= divisor);
    let mut work = 0;
    let mut remaining: i128 = amounts.iter().sum();
    // Small amounts come first, because their sums merge into few ranges.
    amounts.sort_unstable();
    let mut amounts = amounts.into_iter();
    // The sums so far from which the target may be reached, as ascending inclusive ranges.
    let mut sums = vec![(0, 0)];
    loop {
        sums.retain(|&(low, high)| low <= target && target <= high + remaining);
        if sums.iter().any(|&(_, high)| target <= high) {
            return Ok(true);
        }
        work += sums.len();
        if sums.len() > MAX_RANGES || work > MAX_WORK {
            return Err(Undecided::TooManySums);
        }
        let Some(amount) = amounts.next() else {
            return Ok(false);
        };
        remaining -= amount;
        let raised = Vec::from_iter(sums.iter().map(|(low, high)| (low + amount, high + amount)));
        sums.extend(raised);
        sums.sort();
        sums.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1 + 1;
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
    }
}

fn greatest_common_divisor(mut one: i128, mut other: i128) -> i128 {
    while other != 0 {
        (one, other) = (other, one % other);
    }
    one
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sums_agree_with_trying_every_subset(
            amounts in prop::collection::vec(0_i128..25, 0..8),
            target in -2_i128..90,
        ) {
            let sum = |subset: u32| -> i128 {
                let chosen = (0..amounts.len()).filter(|at| subset >> at & 1 == 1);
                chosen.map(|at| amounts[at]).sum()
            };
            let expected = (0..1 << amounts.len()).any(|subset| sum(subset) == target);
            prop_assert_eq!(is_subset_sum(amounts, target).unwrap(), expected);
        }
    }

    #[test]
    fn too_many_sums_are_undecided() {
        let amounts: Vec<i128> = (0..60).map(|at| (1 << 40) + (4 << (at % 30))).collect();
        let odd = (30 << 40) + 1;
        assert!(matches!(is_subset_sum(amounts.clone(), odd), Ok(false)));
        let result = is_subset_sum([amounts, vec![1 << 50 | 1]].concat(), odd);
        assert!(matches!(result, Err(Undecided::TooManySums)));
    }
}
