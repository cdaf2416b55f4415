//! Events of a time synchroniser.

use core::fmt;

use crate::{Disagreement, NodeId, TimeInterval};

/// An event of a [`TimeSynchroniser`](crate::TimeSynchroniser) that an operator should know about.
///
/// ```
/// use quorate_clocks::{NodeId, TimeEvent};
///
/// let event = TimeEvent::Lost { source: NodeId(3) };
/// assert!(event.to_string().contains("n3"));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum TimeEvent {
    /// The clock knows the time for the first time.
    Synchronised {
        /// The current time.
        interval: TimeInterval,
    },
    /// A source contradicts the agreement of the others. Reported once, until it agrees again.
    Falseticker {
        /// The source.
        source: NodeId,
        /// The time according to the source.
        says: TimeInterval,
        /// The time that the others agree on.
        agreed: TimeInterval,
    },
    /// A source contradicts its own earlier answers: its clock was set, or drifts by more than the
    /// limit.
    Inconsistent {
        /// The source.
        source: NodeId,
        /// The earlier and the new time.
        disagreement: Disagreement,
    },
    /// More sources are wrong than configured, so they do not agree on any time. Reported once,
    /// until they agree again.
    NoAgreement {
        /// The number of sources that answered.
        answered: usize,
        /// The number of sources that may be wrong.
        faulty: usize,
    },
    /// The sources agree on a time that contradicts this clock. The clock did not follow them.
    Disagreement(Disagreement),
    /// The clock jumped, because the sources contradicted it for the configured number of rounds.
    Stepped(Disagreement),
    /// A source did not answer for so long that its answers were forgotten.
    Lost {
        /// The source.
        source: NodeId,
    },
}

impl fmt::Display for TimeEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Synchronised { interval } => write!(f, "synchronised: the time is {interval}"),
            Self::Falseticker {
                source,
                says,
                agreed,
            } => write!(f, "{source} says {says}, but the others agree on {agreed}"),
            Self::Inconsistent {
                source,
                disagreement,
            } => write!(
                f,
                "{source} contradicts its earlier answers by {:?}: its clock was set, or drifts \
                 by more than the limit",
                disagreement.distance()
            ),
            Self::NoAgreement { answered, faulty } => write!(
                f,
                "{answered} time sources answered, but more than {faulty} of them are wrong: \
                 check their clocks"
            ),
            Self::Disagreement(disagreement) => disagreement.fmt(f),
            Self::Stepped(disagreement) => write!(
                f,
                "the clock jumped by {:?} to the time that the sources agree on",
                disagreement.distance()
            ),
            Self::Lost { source } => write!(f, "{source} stopped answering"),
        }
    }
}
