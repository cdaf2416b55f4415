//! Copies of a world: find the first bad step, and continue in other ways.

use alloc::string::String;

use quorate_clocks::Instant;

use crate::{Failure, Knob, Process, World};

const BRANCH: Knob = Knob::named("branch");

impl<P: Process + Clone> World<P> {
    /// Like [`run_until`](Self::run_until), for a slow check. Calls `check` only after every
    /// `every` steps. If it fails, a binary search finds the failing step.
    ///
    /// The result is a step after which the check fails and before which it passed. It is the first
    /// such step if the check keeps failing once it has failed.
    ///
    /// # Errors
    ///
    /// The failure after that step. The world is left in the state after it.
    pub fn run_and_bisect(
        &mut self,
        until: Instant,
        every: u64,
        mut check: impl FnMut(&Self) -> Result<(), String>,
    ) -> Result<(), Failure> {
        loop {
            let mut held = self.clone();
            let mut taken = 0;
            while taken < every.max(1) && self.next_at().is_some_and(|next| next <= until) {
                self.run_one()?;
                taken += 1;
            }
            if taken == 0 {
                return self.run_until(until, |_| Ok(()));
            }
            let Err(mut what) = check(self) else { continue };
            // The check passes in `held` and fails `taken` steps later.
            while taken > 1 {
                let half = taken / 2;
                let mut middle = held.clone();
                for _ in 0..half {
                    middle.step();
                }
                match check(&middle) {
                    Ok(()) => {
                        held = middle;
                        taken -= half;
                    }
                    Err(earlier) => {
                        *self = middle;
                        what = earlier;
                        taken = half;
                    }
                }
            }
            return Err(self.failure(what));
        }
    }

    /// Copies the world and continues it with other random decisions, which depend on `number`.
    /// Messages in flight still arrive as scheduled.
    ///
    /// A failure of the copy names the original seed and [where it branched](Failure::branches), so
    /// you can reproduce it.
    #[must_use]
    pub fn branch(&self, number: u64) -> Self {
        let mut branch = self.clone();
        let step = self.fabric.stats.steps;
        branch.fabric.branches.push((step, number));
        let seed = self.fabric.draws.bits(BRANCH, step, 0, number);
        branch.fabric.reseed(seed);
        branch.begin_nemesis_anew();
        branch
    }
}
