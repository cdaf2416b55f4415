//! The time that a request took.

/// Nanoseconds since the start of the run.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Span {
    /// Before the client sent the request.
    pub(crate) call: u64,
    /// After the client got the answer or gave up.
    pub(crate) ret: u64,
}

impl Span {
    pub(super) fn nanos(self) -> u64 {
        self.ret.saturating_sub(self.call)
    }
}
