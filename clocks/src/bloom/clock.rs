//! The Bloom clock of one process.

use super::BloomStamp;
use super::counters::Counters;
use crate::Actor;

/// A clock whose stamps have a fixed size for any number of nodes, and find conflicts with a known
/// chance of error.
///
/// With ten thousand clients that write, a version vector has ten thousand entries, and no exact
/// stamp can be smaller (Charron-Bost, 1991). A Bloom clock instead counts all events in `ROWS` ×
/// `WIDTH` counters: each event raises one counter in each row, and receiving a stamp takes the
/// maximum of each counter. Comparing two stamps then says:
///
/// - They are **concurrent**. This is always right.
/// - One **knew of the other**. This may be wrong, and the [verdict](BloomStamp::verdict) gives the
///   chance that concurrent events look this way. Do not discard a version unless you accept that
///   chance.
///
/// # Choosing the size
///
/// The error depends on how many events the later stamp has seen that the earlier one has not. This
/// table shows the average chance that two concurrent events look ordered:
///
/// | `ROWS` × `WIDTH` | bytes, at least | 1 ahead | 10 | 30 | 100 | 300 |
/// |---|---|---|---|---|---|---|
/// | 2 × 64 | 134 | 0.0002 | 0.021 | 0.14 | 0.63 | 0.98 |
/// | 4 × 64, the default | 262 | 6 × 10⁻⁸ | 0.0004 | 0.020 | 0.39 | 0.96 |
/// | 4 × 256 | 1,031 | 2 × 10⁻¹⁰ | 2 × 10⁻⁶ | 0.0002 | 0.011 | 0.23 |
/// | 8 × 256 | 2,055 | 5 × 10⁻²⁰ | 5 × 10⁻¹² | 2 × 10⁻⁸ | 0.0001 | 0.052 |
///
/// So use it for recent events of many writers, for example to find concurrent updates or to debug
/// a run. For up to a hundred actors, a [`VersionVector`](crate::VersionVector) is as small and
/// always right. The clock and each stamp store the counters inline, eight bytes each, so box them
/// if there are many.
///
/// # Trust
///
/// Peers must be trusted. A malicious one can use up the counters of all nodes. It can also choose
/// an actor identity whose events look like old ones, because the chance of error only holds for
/// identities that are chosen independently.
///
/// ```
/// use quorate_clocks::{Actor, BloomClock, Incarnation, NodeId, Relation};
///
/// let clock = |node| -> BloomClock { BloomClock::new(Actor::new(NodeId(node), Incarnation(1))) };
/// let (mut ann, mut bob) = (clock(1), clock(2));
/// let draft = ann.tick()?;
/// bob.receive(&draft)?;
///
/// // Both continue from the draft, without knowing of each other.
/// let (anns, bobs) = (ann.tick()?, bob.tick()?);
/// assert_eq!(anns.verdict(&bobs).within(0.001), Some(Relation::Concurrent));
/// assert_eq!(bobs.verdict(&draft).within(0.001), Some(Relation::After));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct BloomClock<const ROWS: usize = 4, const WIDTH: usize = 64> {
    actor: Actor,
    number: u64,
    known: Counters<ROWS, WIDTH>,
}

impl<const ROWS: usize, const WIDTH: usize> BloomClock<ROWS, WIDTH> {
    /// Creates a clock that has seen no events. After a restart, use it with a new
    /// [incarnation](Actor#restarts) of the actor, or call [`resume`](Self::resume).
    ///
    /// `ROWS` and `WIDTH` must be at least one, or the code does not compile.
    pub const fn new(actor: Actor) -> Self {
        Self {
            actor,
            number: 0,
            known: Counters::zero(),
        }
    }

    /// Continues after a restart. `last` must be the clock's latest stamp, so store each stamp
    /// before sending it.
    pub fn resume(last: &BloomStamp<ROWS, WIDTH>) -> Self {
        Self {
            actor: last.actor(),
            number: last.number(),
            known: last.with_itself(),
        }
    }

    /// The actor whose events the clock counts.
    pub const fn actor(&self) -> Actor {
        self.actor
    }

    /// Stamps an event of this actor, such as a write or an outgoing message.
    ///
    /// # Errors
    ///
    /// [`BloomExhausted`] if a counter is at its maximum. The clock is unchanged.
    pub fn tick(&mut self) -> Result<BloomStamp<ROWS, WIDTH>, BloomExhausted> {
        self.tick_knowing(self.known.clone())
    }

    /// Learns what the sender of a message knew, and stamps the arrival.
    ///
    /// # Errors
    ///
    /// [`BloomReceiveError`] if the stamp has our identity but is not ours, or a counter is at its
    /// maximum. The clock is unchanged.
    pub fn receive(
        &mut self,
        stamp: &BloomStamp<ROWS, WIDTH>,
    ) -> Result<BloomStamp<ROWS, WIDTH>, BloomReceiveError> {
        let mut known = stamp.with_itself();
        known.merge(&self.known);
        // Our own stamps contain nothing that we do not know.
        if stamp.actor() == self.actor && (stamp.number() > self.number || known != self.known) {
            return Err(BloomReceiveError::NotOurs {
                actor: self.actor,
                ours: self.number,
                theirs: stamp.number(),
            });
        }
        let stamp = self.tick_knowing(known);
        stamp.map_err(BloomReceiveError::Exhausted)
    }

    /// Stamps an event that knows `known`, which must include everything that the clock knows.
    fn tick_knowing(
        &mut self,
        known: Counters<ROWS, WIDTH>,
    ) -> Result<BloomStamp<ROWS, WIDTH>, BloomExhausted> {
        let actor = self.actor;
        let number = self.number.checked_add(1);
        let stamp = number.and_then(|number| BloomStamp::new(actor, number, known));
        let stamp = stamp.ok_or(BloomExhausted { actor })?;
        *self = Self::resume(&stamp);
        Ok(stamp)
    }
}

/// A counter of a Bloom clock is at its maximum. The clock is unchanged.
///
/// No clock can count that far, so a peer must have sent an invalid stamp.
///
/// ```
/// use quorate_clocks::{Actor, BloomClock, BloomReceiveError, BloomStamp, Incarnation, NodeId};
///
/// // One row with one counter, which is at 2⁶⁴ - 2.
/// let bytes = [1, 1, 9, 1, 1, 0xFE, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 1, 0];
/// let forged = BloomStamp::<1, 1>::from_bytes(&bytes)?;
/// let mut clock = BloomClock::new(Actor::new(NodeId(1), Incarnation(1)));
/// assert!(matches!(clock.receive(&forged), Err(BloomReceiveError::Exhausted(_))));
/// assert_eq!(clock.tick()?.number(), 1); // the clock is unchanged
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "the Bloom clock of {actor} cannot count past {}: a peer sent an invalid stamp; drop the \
     message",
    u64::MAX
)]
#[non_exhaustive]
pub struct BloomExhausted {
    /// The actor whose clock refused the stamp.
    pub actor: Actor,
}

/// A Bloom clock cannot receive a message. The clock is unchanged.
///
/// ```
/// use quorate_clocks::{Actor, BloomClock, BloomReceiveError, Incarnation, NodeId};
///
/// let actor = Actor::new(NodeId(3), Incarnation(1));
/// let mut before: BloomClock = BloomClock::new(actor);
/// let stamp = before.tick()?;
///
/// // The disk is lost. The process must continue as the actor's next incarnation.
/// let mut after: BloomClock = BloomClock::new(actor);
/// let refused = after.receive(&stamp).unwrap_err();
/// assert_eq!(refused, BloomReceiveError::NotOurs { actor, ours: 0, theirs: 1 });
/// let mut after: BloomClock = BloomClock::new(actor.next_life().expect("not the last"));
/// assert!(after.receive(&stamp).is_ok());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum BloomReceiveError {
    /// The stamp has our identity, but we did not issue it: we lost our state, or another process
    /// uses our identity. If we continued to count, the events of both would look the same.
    #[error(
        "{actor} has stamped {ours} events, and received a stamp for its event {theirs} that it \
         did not issue: it lost its state, or another process uses its identity; continue as its \
         next incarnation"
    )]
    NotOurs {
        /// Our identity.
        actor: Actor,
        /// The number of events that we have stamped.
        ours: u64,
        /// The number of the event in the received stamp.
        theirs: u64,
    },
    /// A counter is at its maximum.
    #[error("{0}")]
    Exhausted(#[source] BloomExhausted),
}
