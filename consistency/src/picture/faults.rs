//! Selects the faults that a drawing shows.

use alloc::string::String;
use alloc::vec::Vec;

/// The maximum number of faults that are shown from before a drawing, and from within it.
const MAX_EARLIER: usize = 4;
const MAX_WITHIN: usize = 40;

/// Something that a test did to the system, such as the start or the end of a network partition.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Fault {
    /// When it happened, by the clock of the operations.
    pub time: u64,
    /// What happened, such as "kill n1".
    pub text: String,
}

/// The faults of one drawing, by time.
pub(super) struct Shown<'a> {
    /// The last ones before the drawing begins. They may still be in effect.
    pub(super) earlier: Vec<&'a Fault>,
    /// The last ones within the drawing.
    pub(super) within: Vec<&'a Fault>,
    /// The number of other faults within the drawing.
    pub(super) left_out: usize,
}

impl<'a> Shown<'a> {
    /// Selects the faults for a drawing from the time `first` to the time `last`.
    pub(super) fn new(faults: &'a [Fault], first: u64, last: u64) -> Self {
        let mut earlier = Vec::from_iter(faults.iter().filter(|fault| fault.time <= last));
        earlier.sort_by_key(|fault| fault.time);
        let mut within = earlier.split_off(earlier.partition_point(|fault| fault.time <= first));
        let left_out = within.len().saturating_sub(MAX_WITHIN);
        Self {
            earlier: earlier.split_off(earlier.len().saturating_sub(MAX_EARLIER)),
            within: within.split_off(left_out),
            left_out,
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.earlier.is_empty() && self.within.is_empty()
    }
}
