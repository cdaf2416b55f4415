//! Reduces a violation to the few operations that it needs.

use super::Quick;
use super::fuel::Fuel;
use super::part::{Decision, Judge, Part};
use super::verdict::Core;
use crate::Model;

/// If the model's rules refute a core, they alone judge its parts above this size. A search would
/// spend all the fuel on the first ones.
const MAX_SEARCHED: usize = 64;

/// Reduces violations; see [`Core`].
pub(super) struct Minimizer<'a, M: Model> {
    judge: &'a Judge<'a, M>,
    /// The maximum number of steps of an attempt.
    attempt: u64,
    is_deduced: bool,
}

/// The fuel ran out before the violation was minimal.
struct Stopped;

impl<'a, M: Model> Minimizer<'a, M> {
    /// Removes operations. The rest is always a violation, even if the fuel runs out.
    pub(super) fn shrink(
        judge: &'a Judge<'a, M>,
        core: &Core,
        attempt: u64,
        fuel: &mut Fuel,
    ) -> Core {
        let mut left = Part {
            kept: judge.by_return(&core.kept),
            perhaps: core.perhaps.clone(),
        };
        let minimizer = Self {
            judge,
            attempt,
            is_deduced: matches!(judge.deduce(&left), Quick::Violated { .. }),
        };
        let is_minimal = minimizer.shrink_all(&mut left, fuel).is_ok();
        left.into_core(is_minimal)
    }

    fn shrink_all(&self, left: &mut Part, fuel: &mut Fuel) -> Result<(), Stopped> {
        // The checker has cut a deduced violation already.
        if !self.is_deduced || left.len() <= MAX_SEARCHED {
            self.cut(left, fuel)?;
        }
        loop {
            let before = left.kept.len();
            self.leave_out_values(left, fuel)?;
            let is_sure = self.relax(left, fuel)?;
            if left.kept.len() == before {
                return if is_sure { Ok(()) } else { Err(Stopped) };
            }
        }
    }

    /// Ends the history at the first return after which it has no valid order. Every prefix of a
    /// linearizable history is linearizable (Herlihy and Wing 1990, section 2).
    fn cut(&self, left: &mut Part, fuel: &mut Fuel) -> Result<(), Stopped> {
        // The first `high` returns have no valid order. The first `low` have one, or that is not
        // known.
        let mut low = 0;
        let mut high = left.kept.len();
        let mut shortest = None;
        while low + 1 < high {
            let middle = low.midpoint(high);
            let attempt = self.judge.relaxed(left, |number| number >= middle);
            if self.is_violation(&attempt, fuel)? == Some(true) {
                high = middle;
                shortest = Some(attempt);
            } else {
                low = middle;
            }
        }
        if let Some(shortest) = shortest {
            *left = shortest;
        }
        Ok(())
    }

    /// Removes all operations on values that the violation does not need.
    fn leave_out_values(&self, left: &mut Part, fuel: &mut Fuel) -> Result<(), Stopped> {
        let Some(mut groups) = self.judge.groups(left) else {
            return Ok(());
        };
        let mut size = groups.len().div_ceil(2);
        while size > 0 && groups.len() > 1 {
            let mut at = 0;
            while at < groups.len() {
                let end = (at + size).min(groups.len());
                let dropped = groups.get(at..end).unwrap_or(&[]).iter();
                let attempt = left.without(dropped.flat_map(|group| &group.members));
                if !attempt.kept.is_empty() && self.is_violation(&attempt, fuel)? == Some(true) {
                    *left = attempt;
                    groups.drain(at..end);
                } else {
                    at = end;
                }
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
        Ok(())
    }

    /// Ignores answers, in chunks and then one by one. Returns whether each remaining answer is
    /// known to be needed.
    fn relax(&self, left: &mut Part, fuel: &mut Fuel) -> Result<bool, Stopped> {
        let mut is_sure = true;
        let mut size = left.kept.len().div_ceil(2);
        while size > 0 && left.kept.len() > 1 {
            let mut at = 0;
            while at < left.kept.len() {
                let end = at + size;
                let attempt = self
                    .judge
                    .relaxed(left, |number| (at..end).contains(&number));
                match self.is_violation(&attempt, fuel)? {
                    Some(true) => *left = attempt,
                    known => {
                        is_sure &= known.is_some() || size > 1;
                        at = end;
                    }
                }
            }
            size = if size == 1 { 0 } else { size.div_ceil(2) };
        }
        Ok(is_sure)
    }

    /// Returns whether the operations have no valid order; `None` if the attempt ends without a
    /// result.
    fn is_violation(&self, left: &Part, fuel: &mut Fuel) -> Result<Option<bool>, Stopped> {
        // Preparing the operations takes time too.
        if !fuel.spend(left.len() as u64) {
            return Err(Stopped);
        }
        let searches = !self.is_deduced || left.len() <= MAX_SEARCHED;
        let given = if searches {
            self.attempt.min(fuel.left())
        } else {
            0
        };
        let mut attempt = Fuel::new(given);
        let found = self.judge.decide(left, &mut attempt);
        fuel.spend(given - attempt.left());
        match found {
            None if fuel.left() == 0 => Err(Stopped),
            found => Ok(found.map(|found| !matches!(found, Decision::Order(_)))),
        }
    }
}
