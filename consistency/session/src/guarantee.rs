//! The four session guarantees.

use core::fmt;

/// A session guarantee (Terry et al., "Session Guarantees for Weakly Consistent Replicated Data",
/// 1994).
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub enum Guarantee {
    /// A read shows the session's last write, or something newer.
    ReadYourWrites,
    /// A read shows what the session read before, or something newer.
    MonotonicReads,
    /// A write comes after the session's earlier writes.
    MonotonicWrites,
    /// A write comes after everything that the session read before.
    WritesFollowReads,
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadYourWrites => "read your writes",
            Self::MonotonicReads => "monotonic reads",
            Self::MonotonicWrites => "monotonic writes",
            Self::WritesFollowReads => "writes follow reads",
        })
    }
}
