//! Events of a lease holder.

use core::fmt;

use crate::{FencingToken, SafeUntil};

/// An uninterrupted time of holding the lease: a *stretch*.
///
/// If a lease is renewed too late, the grant and its token are the same, but a new stretch begins.
/// Work belongs to one stretch. Work that was told to stop must not continue because the lease came
/// back.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Standing {
    /// The number of the stretch. It grows with each new one.
    pub stretch: u64,
    /// The token of the grant. Send it with every write.
    pub token: FencingToken,
    /// Until when the holder may act.
    pub safe: SafeUntil,
}

/// What the holder should do.
///
/// An event that starts a stretch is always followed by the [`Ended`](Self::Ended) of that stretch.
/// A stretch that ended before its start was polled has no events.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum HolderEvent {
    /// The lease was granted. [Raise the fence](crate::Fence::raise), then start to work.
    Acquired(Standing),
    /// The grant had lapsed, but was renewed, and nobody else held the lease in between. Start the
    /// work again from the beginning.
    Resumed(Standing),
    /// Stop the work of this stretch. When nothing of it runs any more, call
    /// [`handle_stopped`](crate::LeaseHolder::handle_stopped).
    #[allow(missing_docs)]
    Ended {
        stretch: u64,
        token: FencingToken,
        why: EndReason,
    },
}

/// Why a stretch of holding the lease ended.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum EndReason {
    /// No renewal was answered in time. The lease may come back, with [`HolderEvent::Resumed`].
    Lapsed,
    /// The lock service said that the grant has ended, or made a newer one.
    Lost,
    /// The holder called [`release`](crate::LeaseHolder::release).
    Released,
    /// There was no [`Progress`](crate::Progress) within
    /// [`progress_within`](crate::HolderConfig::progress_within).
    Stalled,
    /// Two clocks disagree on how much time has passed: the machine was suspended, or a clock was
    /// set.
    ClocksDisagree,
    /// The clock went back by more than [`clock_tolerance`](crate::HolderConfig::clock_tolerance).
    ClockWentBack,
    /// The machine was restored from a snapshot, cloned or moved.
    Disrupted,
}

impl fmt::Display for EndReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lapsed => "no renewal was answered in time",
            Self::Lost => "the lock service ended the grant",
            Self::Released => "the lease was released",
            Self::Stalled => "there was no progress in time",
            Self::ClocksDisagree => "two clocks disagree on how much time has passed",
            Self::ClockWentBack => "the clock went back",
            Self::Disrupted => "the machine was restored, cloned or moved",
        })
    }
}

/// A number that grows when work gets done.
///
/// The thread that renews the lease can be healthy while the worker hangs on a disk, a lock or a
/// full queue. Then the lease is kept by a holder that does nothing (LavinMQ #2151). To prevent
/// that, set [`progress_within`](crate::HolderConfig::progress_within) and report progress. Only a
/// number *larger* than all before counts. Take it from the end of the work, for example the last
/// position that was synced. An idle worker should write something small.
///
/// ```
/// use quorate_leases::Progress;
///
/// let synced_up_to = 4_096;
/// assert!(Progress(synced_up_to) > Progress(1_024));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Progress(pub u64);
