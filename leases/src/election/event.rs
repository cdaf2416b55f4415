//! Events of a candidate.

use alloc::sync::Arc;
use core::fmt;

use crate::{EndReason, FencingToken, SafeUntil};

/// What a candidate should know or do.
///
/// Each [`Elected`](Self::Elected) is followed by the [`Deposed`](Self::Deposed) of that term. A
/// term that ended before its start was polled has no events.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{Incarnation, Instant};
/// use quorate_leases::{Candidate, CandidateConfig, ElectionEvent, FencingToken};
///
/// let now = Instant::from_millis(0);
/// let ttl = Duration::from_secs(10);
/// let mut ann = Candidate::new(CandidateConfig::new("ann", ttl), Incarnation(1), 7)?;
/// ann.campaign(now);
/// let request = ann.poll_transmit(now).expect("a request");
/// ann.handle_granted(request.ticket, FencingToken(33), ttl, now);
///
/// let events: Vec<_> = core::iter::from_fn(|| ann.poll_event()).collect();
/// let [ElectionEvent::Elected { term, .. }, ElectionEvent::LeaderChanged { leader, .. }] = &events[..]
///     else { panic!("{events:?}") };
/// assert_eq!((*term, &**leader), (FencingToken(33), "ann"));
/// # Ok::<(), quorate_leases::HolderConfigError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ElectionEvent {
    /// This candidate leads. [Raise](crate::Fence::raise) the term at every resource, then start to
    /// work.
    Elected {
        /// Send it with every write. It is larger than all terms before.
        term: FencingToken,
        /// The deadline of the term, unless the lease is renewed. For the current one see
        /// [`Candidate::standing`](crate::Candidate::standing).
        safe_until: SafeUntil,
    },
    /// This candidate does not lead any more. Stop the work of this term. When nothing of it runs
    /// any more, call [`Candidate::handle_stopped`](crate::Candidate::handle_stopped). Until then
    /// the candidate does not campaign again.
    Deposed {
        term: FencingToken,
        why: DeposedReason,
    },
    /// The lease of a term that was [resigned](crate::Candidate::resign) is released or has
    /// expired. The next leader need not wait.
    Resigned {
        term: FencingToken,
        /// The candidate that should lead next. Tell the others, which call
        /// [`Candidate::handle_hand_over`](crate::Candidate::handle_hand_over).
        preferred: Option<Arc<str>>,
    },
    /// There is a leader of a newer term: this candidate or another.
    LeaderChanged {
        /// The name of the leader.
        leader: Arc<str>,
        term: FencingToken,
    },
    /// The newest known term has ended.
    Vacant {
        /// That term.
        after: FencingToken,
    },
}

/// Why a candidate does not lead any more.
///
/// ```
/// use quorate_leases::{DeposedReason, EndReason, FencingToken};
///
/// let why = DeposedReason::Superseded { newest: FencingToken(34) };
/// assert_eq!(why.to_string(), "there is a newer term, #34");
/// let why = DeposedReason::Lease(EndReason::Lapsed);
/// assert_eq!(why.to_string(), "no renewal was answered in time");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum DeposedReason {
    /// It called [`resign`](crate::Candidate::resign).
    Resigned,
    /// It called [`yield_to`](crate::Candidate::yield_to).
    Yielded,
    /// There is a newer term, or this one was reported to have ended.
    Superseded {
        /// The newest known term.
        newest: FencingToken,
    },
    /// Its lease ended.
    Lease(EndReason),
}

impl fmt::Display for DeposedReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resigned => f.write_str("it resigned"),
            Self::Yielded => f.write_str("it handed over to another candidate"),
            Self::Superseded { newest } => write!(f, "there is a newer term, {newest}"),
            Self::Lease(why) => why.fmt(f),
        }
    }
}
