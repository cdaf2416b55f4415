//! The vector clock of one process.

use super::{Amnesia, CounterExhausted, Dot, VersionVector};
use crate::Actor;

/// The vector clock of one process (Fidge 1988, Mattern 1989).
///
/// Call [`tick`](Self::tick) for each event, send the [`vector`](Self::vector) with every message,
/// and pass received vectors to [`receive`](Self::receive). The vectors of two events then tell
/// with certainty whether one happened before the other.
///
/// Save the clock before you send its vector. With the feature `serde`, its fields are `actor` and
/// `vector`. A clock that restarts from an older state reuses numbers. It reports [`Amnesia`] only
/// if it hears of a lost event before it has reused that number.
///
/// ```
/// use quorate_clocks::{Actor, Incarnation, NodeId, Relation, VectorClock};
///
/// let clock = |node| VectorClock::new(Actor::new(NodeId(node), Incarnation(1)));
/// let (mut ann, mut bob, mut cid) = (clock(1), clock(2), clock(3));
///
/// ann.tick()?; // Ann asks a question.
/// let question = ann.vector().clone();
/// bob.receive(&question)?; // Bob receives it.
/// cid.tick()?; // Cid does something unrelated.
/// assert_eq!(bob.vector().relation(&question), Relation::After);
/// assert_eq!(cid.vector().relation(&question), Relation::Concurrent);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct VectorClock {
    actor: Actor,
    vector: VersionVector,
}

/// # Starting and saving
impl VectorClock {
    /// Creates a clock that has seen no events. After a restart, use it with a new
    /// [incarnation](Actor#restarts) of the actor, or call [`resume`](Self::resume).
    pub fn new(actor: Actor) -> Self {
        Self::resume(actor, VersionVector::new())
    }

    /// Continues after a restart. `vector` must include every event that others can know of, so
    /// store it before sending it.
    pub const fn resume(actor: Actor, vector: VersionVector) -> Self {
        Self { actor, vector }
    }

    /// The actor whose events the clock counts.
    pub const fn actor(&self) -> Actor {
        self.actor
    }

    /// The events that were seen: the stamp of the latest event.
    pub const fn vector(&self) -> &VersionVector {
        &self.vector
    }
}

/// # Counting events
impl VectorClock {
    /// Counts an event, such as a write or an outgoing message.
    ///
    /// # Errors
    ///
    /// [`CounterExhausted`] if the counter is at its maximum. The clock is unchanged.
    pub fn tick(&mut self) -> Result<Dot, CounterExhausted> {
        self.vector.increment(self.actor)
    }

    /// Receives the vector of a message, and counts its arrival as an event.
    ///
    /// # Errors
    ///
    /// [`VectorReceiveError`] if the sender knows more of our events than we do, or the counter is
    /// at its maximum. The clock is unchanged.
    pub fn receive(&mut self, seen: &VersionVector) -> Result<Dot, VectorReceiveError> {
        let ours = self.vector.get(self.actor);
        Amnesia::check(self.actor, ours, seen.get(self.actor))
            .map_err(VectorReceiveError::Amnesia)?;
        // Count first, because this can fail.
        let dot = self.tick().map_err(VectorReceiveError::Exhausted)?;
        self.vector.merge(seen);
        Ok(dot)
    }

    /// Adds events that another replica has seen, without counting an event. Use it to synchronise
    /// state.
    ///
    /// # Errors
    ///
    /// [`Amnesia`] if the other replica knows more of our events than we do. The clock is
    /// unchanged.
    pub fn merge(&mut self, seen: &VersionVector) -> Result<(), Amnesia> {
        let ours = self.vector.get(self.actor);
        Amnesia::check(self.actor, ours, seen.get(self.actor))?;
        self.vector.merge(seen);
        Ok(())
    }
}

/// A vector clock cannot receive a message. The clock is unchanged.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum VectorReceiveError {
    /// The sender knows more of our events than we do.
    #[error("{0}")]
    Amnesia(#[source] Amnesia),
    /// The counter is at its maximum.
    #[error("{0}")]
    Exhausted(#[source] CounterExhausted),
}
