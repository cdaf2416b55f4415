//! The limits of a check, and the counter of its steps.

use crate::Inconclusive;

/// The limits of a check.
///
/// Checking linearizability is NP-complete (Gibbons and Korach, 1997), so a check without a budget
/// may never end.
///
/// ```
/// use quorate_consistency::Budget;
///
/// let patient = Budget::steps(1_000_000_000);
/// assert!(patient.steps > Budget::default().steps);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Budget {
    /// The maximum number of steps of the whole check. Default: 50 million. A step tries an
    /// operation at a place, or compares a configuration with an earlier one. It takes some tens of
    /// nanoseconds, and more if [`Model::step`](crate::Model::step) is slow.
    pub steps: u64,
    /// The maximum memory for visited configurations, in bytes. Default: 512 MiB. Includes the
    /// states of the model, and what they own according to
    /// [`Model::owned_bytes`](crate::Model::owned_bytes).
    pub memory_bytes: u64,
}

impl Budget {
    /// Creates a budget with this number of steps and the default memory.
    pub const fn steps(steps: u64) -> Self {
        Self {
            steps,
            memory_bytes: 512 << 20,
        }
    }
}

impl Default for Budget {
    /// Allows 50 million steps and 512 MiB, which takes seconds.
    fn default() -> Self {
        Self::steps(50_000_000)
    }
}

/// The remaining steps of a check.
///
/// A step takes some tens of nanoseconds. See [`Budget::steps`](crate::Budget::steps). A model with
/// slow steps spends fuel in [`Model::step_within`](crate::Model::step_within), so that the check
/// stays within its budget.
///
/// ```
/// use quorate_consistency::Fuel;
///
/// let mut fuel = Fuel::new(10);
/// assert!(fuel.spend(10) && !fuel.has_run_out());
/// assert!(!fuel.spend(1) && fuel.has_run_out());
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Fuel {
    left: u64,
    has_run_out: bool,
    gave_up: Option<Inconclusive>,
}

impl Fuel {
    /// Creates fuel for this many steps.
    pub const fn new(steps: u64) -> Self {
        Self {
            left: steps,
            has_run_out: false,
            gave_up: None,
        }
    }

    /// Spends steps. Returns `false` if there were not enough; then none are left.
    pub const fn spend(&mut self, steps: u64) -> bool {
        match self.left.checked_sub(steps) {
            Some(left) => self.left = left,
            None => {
                self.left = 0;
                self.has_run_out = true;
            }
        }
        !self.has_run_out
    }

    /// Returns the number of remaining steps.
    pub const fn left(&self) -> u64 {
        self.left
    }

    /// Returns whether a [`spend`](Self::spend) failed.
    pub const fn has_run_out(&self) -> bool {
        self.has_run_out
    }

    /// Ends the check of the current object without a verdict, for this reason. For
    /// [models](crate::Model::step_within) that cannot give a correct answer.
    pub const fn give_up(&mut self, reason: Inconclusive) {
        self.has_run_out = true;
        self.gave_up = Some(reason);
    }

    /// Takes the reason of [`give_up`](Self::give_up), and resets the fuel to before that call.
    pub(super) const fn taken_reason(&mut self) -> Option<Inconclusive> {
        let reason = self.gave_up.take();
        if reason.is_some() {
            self.has_run_out = false;
        }
        reason
    }
}
