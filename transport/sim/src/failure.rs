use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::Write;

use quorate_clocks::Instant;

use crate::Faults;

/// A check failed, or a machine violated its contract. The seed and the faults reproduce it.
///
/// Its text has the seed, the step, the time, what is wrong, the faults, and the last events.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_sim::{Failure, Faults};
///
/// let what = "two leaders in term 3".to_owned();
/// let at = Instant::from_millis(1_500);
/// let faults = Box::new(Faults::NONE);
/// let failure = Failure { seed: 7, branches: Vec::new(), step: 12, at, what, faults, trace: Vec::new() };
/// assert!(failure.to_string().starts_with("seed 7, step 12, 1.500000s: two leaders in term 3"));
/// ```
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("{}", self.report())]
pub struct Failure {
    /// The seed of the run. The same seed and faults fail at the same step.
    pub seed: u64,
    /// The steps after which the run [branched](crate::World::branch), each with the number of the
    /// branch. Empty for a run without branches.
    pub branches: Vec<(u64, u64)>,
    /// The step after which the failure was noticed.
    pub step: u64,
    /// The true time.
    pub at: Instant,
    /// What is wrong. Begins with the [`kind`](Self::kind) of the failure.
    pub what: String,
    /// The faults with which the world was created.
    pub faults: Box<Faults>,
    /// The last events, one per line.
    pub trace: Vec<String>,
}

impl Failure {
    /// The kind of the failure, such as the name of a check: the text before the first colon.
    ///
    /// When you make a failing run smaller, keep the kind, or you may end with a different bug.
    ///
    /// ```
    /// # use quorate_clocks::Instant;
    /// # use quorate_sim::{Failure, Faults};
    /// # let at = Instant::ORIGIN;
    /// # let faults = Box::new(Faults::NONE);
    /// let what = "reads: n1 returned 3, but 4 was acknowledged".to_owned();
    /// # let failure = Failure { seed: 7, branches: Vec::new(), step: 12, at, what, faults, trace: Vec::new() };
    /// assert_eq!(failure.kind(), "reads");
    /// ```
    pub fn kind(&self) -> &str {
        self.what.split(':').next().unwrap_or_default()
    }

    fn report(&self) -> String {
        let mut text = format!("seed {}", self.seed);
        for (step, number) in &self.branches {
            let _ = write!(text, ", branch {number} at step {step}");
        }
        let _ = writeln!(text, ", step {}, {}: {}", self.step, self.at, self.what);
        let _ = writeln!(text, "faults: {}", self.faults);
        for line in &self.trace {
            let _ = writeln!(text, "  {line}");
        }
        text
    }
}
