//! What the workers of a member tell its driver. The disk, which the members of a host share,
//! reports through the [mailbox](crate::mailbox).

use std::time::Duration;

use quorate_raft_core::{Index, Position};

use crate::Fault;
use crate::read::{ReadReply, ReadWork};
use crate::snapshots::{SaveReport, SnapshotJob, TransferReport};
use crate::work::Ended;

pub(crate) enum Report<V> {
    Apply(ApplyReport<V>),
    Save(SaveReport),
    Transfer(TransferReport),
    Ended(Ended),
}

/// An applied batch has no report: see
/// [`Published::note_batch`](crate::published::Published::note_batch).
pub(crate) enum ApplyReport<V> {
    Restored {
        position: Position,
        state_bytes: u64,
    },
    Saved {
        position: Position,
        what: SnapshotJob,
        took: Duration,
    },
    /// The state machine has begun a copy for a follower. `Saved` follows.
    CopyBegun,
    Digest {
        index: Index,
        digest: u64,
    },
    /// The lease expired before the closure ran.
    LeaseExpiredBefore(Box<dyn ReadWork<V>>),
    /// The lease expired while the closure ran.
    LeaseExpiredDuring(ReadReply),
    /// The last report.
    Failed(Fault),
}
