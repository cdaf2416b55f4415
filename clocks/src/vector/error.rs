//! Results and errors of version vectors.

use super::DotRange;
use crate::Actor;

/// The counter of an actor is at its maximum. Nothing was changed.
///
/// ```
/// use quorate_clocks::{Actor, Dot, Incarnation, NodeId, VersionVector};
///
/// let actor = Actor::new(NodeId(3), Incarnation(1));
/// let mut vector = VersionVector::from(Dot { actor, counter: u64::MAX });
/// let refused = vector.increment(actor).unwrap_err();
/// assert_eq!(refused.actor, actor);
/// // The next incarnation of the node has its own counter.
/// assert!(vector.increment(actor.next_life().expect("not the last")).is_ok());
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "{actor} cannot count past {} events: continue as its next incarnation",
    u64::MAX
)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct CounterExhausted {
    pub actor: Actor,
}

impl CounterExhausted {
    pub(super) const fn of(actor: Actor) -> Self {
        Self { actor }
    }
}

/// The result of [`VersionVector::apply`](crate::VersionVector::apply).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Applied {
    /// The event is the next one of its actor, and was added.
    New,
    /// The event is a duplicate.
    Known,
}

/// An event cannot be applied yet, because earlier events of its actor are missing. The vector is
/// unchanged.
///
/// ```
/// use quorate_clocks::{Actor, Dot, Incarnation, NodeId, VersionVector};
///
/// let actor = Actor::new(NodeId(3), Incarnation(1));
/// let mut vector = VersionVector::from(Dot { actor, counter: 3 });
/// let gap = vector.apply(Dot { actor, counter: 6 }).unwrap_err();
/// assert_eq!((gap.missing.first(), gap.missing.last()), (4, 5));
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("earlier events are missing: request {missing} first")]
#[non_exhaustive]
pub struct Gap {
    /// The missing events.
    pub missing: DotRange,
}

impl Gap {
    pub(super) const fn before(missing: DotRange) -> Self {
        Self { missing }
    }
}

/// Somebody knows more of our events than we do. Nothing was changed.
///
/// Either we lost our state, or another process uses our identity. If we continued to count, new
/// events would get the names of old ones, and others would ignore them as duplicates. Continue as
/// a new [incarnation](Actor#restarts), which has its own counter.
///
/// Do not rely on this error: an actor that has already reused the lost numbers does not get it.
///
/// ```
/// use quorate_clocks::{Actor, Incarnation, NodeId, VectorClock};
///
/// let actor = Actor::new(NodeId(3), Incarnation(1));
/// let mut before = VectorClock::new(actor);
/// before.tick()?;
///
/// // The disk is lost. The process must continue as the actor's next incarnation.
/// let mut after = VectorClock::new(actor);
/// assert!(after.receive(before.vector()).is_err());
/// let mut after = VectorClock::new(actor.next_life().expect("not the last"));
/// assert!(after.receive(before.vector()).is_ok());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "{actor} knows {ours} of its own events, but others know {theirs}: it lost its state, or \
     another process uses its identity; continue as its next incarnation"
)]
#[non_exhaustive]
pub struct Amnesia {
    /// Our identity.
    pub actor: Actor,
    /// The number of our events that we know.
    pub ours: u64,
    /// The number of our events that somebody else knows.
    pub theirs: u64,
}

impl Amnesia {
    /// Fails if others know more of our events than we do.
    pub(super) const fn check(actor: Actor, ours: u64, theirs: u64) -> Result<(), Self> {
        if theirs <= ours {
            return Ok(());
        }
        Err(Self {
            actor,
            ours,
            theirs,
        })
    }
}
