//! Every request of a run with its time, for the pictures.

use super::span::Span;
use super::tally::Row;

#[derive(Clone, Debug, Default)]
pub(super) struct Timeline {
    pub(super) requests: Vec<Request>,
    pub(super) stale_reads: Vec<StaleRead>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) row: Row,
    pub(super) span: Span,
    /// Whether the answer was definite.
    pub(super) answered: bool,
    /// Whether it was sent to the node under attack.
    pub(super) at_victim: bool,
}

/// A read that missed an acknowledged write.
#[derive(Clone, Copy, Debug)]
pub(super) struct StaleRead {
    pub(super) row: Row,
    /// The id of the node that answered.
    pub(super) node: Option<u64>,
    pub(super) span: Span,
    /// The time since the acknowledgement of the first write that the read missed.
    pub(super) staleness_nanos: u64,
}

/// How many of some requests were answered.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Share {
    pub(super) sent: usize,
    pub(super) answered: usize,
}

impl Share {
    pub(super) fn of<'a>(requests: impl Iterator<Item = &'a Request>) -> Self {
        requests.fold(Self::default(), |share, request| Self {
            sent: share.sent + 1,
            answered: share.answered + usize::from(request.answered),
        })
    }

    /// Between 0 and 1. `None` if nothing was sent.
    pub(super) fn fraction(self) -> Option<f64> {
        (self.sent > 0).then(|| self.answered as f64 / self.sent as f64)
    }
}
