//! The trace of a run: a hash of all events, and the last ones as text.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::{self, Debug};
use core::hash::{Hash, Hasher};

use quorate_clocks::{Instant, NodeId};
use quorate_transport::Receipt;

use crate::draws::Rolling;

/// The number of events that a [`Failure`](crate::Failure) shows.
const LAST_LINES: usize = 60;
/// Longer lines are cut.
const LINE_CHARS: usize = 220;

/// An event of the trace. The order of the variants and the texts of `Harmed` are part of the hash,
/// so they must stay.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Happening<M> {
    Started(NodeId, u64),
    Delivered {
        from: NodeId,
        to: NodeId,
        message: M,
    },
    Timeout(NodeId),
    Written(NodeId, Receipt),
    Unreachable(NodeId, NodeId),
    Called(NodeId),
    Crashed(NodeId, usize),
    Paused(NodeId),
    Resumed(NodeId),
    Cut(Vec<(NodeId, NodeId)>),
    Mended,
    /// The damage to the disk, and whether the node can start from it.
    Harmed(NodeId, &'static str, bool),
    SyncFailed(NodeId),
    DiskFull(NodeId, bool),
    ClockSet(NodeId, Instant),
    ClockFrozen(NodeId, bool),
    Joined(NodeId),
    Left(NodeId),
}

impl<M: Debug> fmt::Display for Happening<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started(id, incarnation) => write!(f, "{id} starts, life {incarnation}"),
            Self::Delivered { from, to, message } => write!(f, "{to} <- {from} {message:?}"),
            Self::Timeout(id) => write!(f, "{id} timeout"),
            Self::Written(id, receipt) => write!(f, "{id} has write {} on disk", receipt.0),
            Self::Unreachable(id, to) => write!(f, "{id} is told that {to} cannot be reached"),
            Self::Called(id) => write!(f, "{id} is called"),
            Self::Crashed(id, lost) => write!(f, "{id} crashes, {lost} writes lost"),
            Self::Paused(id) => write!(f, "{id} pauses"),
            Self::Resumed(id) => write!(f, "{id} resumes"),
            Self::Cut(links) => {
                f.write_str("cut")?;
                links
                    .iter()
                    .try_for_each(|(from, to)| write!(f, " {from}->{to}"))
            }
            Self::Mended => write!(f, "links mended"),
            Self::Harmed(id, what, starts) => {
                let end = if *starts { "" } else { " and refuses to start" };
                write!(f, "{id} has {what} on its disk{end}")
            }
            Self::SyncFailed(id) => write!(f, "a sync of {id} fails"),
            Self::DiskFull(id, true) => write!(f, "the disk of {id} is full"),
            Self::DiskFull(id, false) => write!(f, "the disk of {id} has space again"),
            Self::ClockSet(id, shown) => write!(f, "the clock of {id} is set to {shown}"),
            Self::ClockFrozen(id, true) => write!(f, "the clock of {id} freezes"),
            Self::ClockFrozen(id, false) => write!(f, "the clock of {id} runs again"),
            Self::Joined(id) => write!(f, "{id} is added"),
            Self::Left(id) => write!(f, "{id} is removed"),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Trace<M> {
    hash: Rolling,
    /// A ring buffer of the last events.
    last: Vec<Traced<M>>,
    next: usize,
    all: Option<Vec<String>>,
}

#[derive(Clone, Debug)]
struct Traced<M> {
    at: Instant,
    step: u64,
    happening: Happening<M>,
}

impl<M: Clone + Debug + Hash> Trace<M> {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            hash: Rolling(seed),
            last: Vec::with_capacity(LAST_LINES),
            next: 0,
            all: None,
        }
    }

    pub(crate) fn record_all(&mut self) {
        self.all.get_or_insert_default();
    }

    pub(crate) fn push(&mut self, at: Instant, step: u64, happening: Happening<M>) {
        self.hash.write_u64(at.as_nanos());
        happening.hash(&mut self.hash);
        if let Some(all) = &mut self.all {
            all.push(line(at, step, &happening));
        }
        let event = Traced {
            at,
            step,
            happening,
        };
        match self.last.get_mut(self.next) {
            Some(oldest) => *oldest = event,
            None => self.last.push(event),
        }
        self.next = (self.next + 1) % LAST_LINES;
    }

    /// Adds data to the hash that has no event of its own.
    pub(crate) fn note(&mut self, what: &impl Hash) {
        what.hash(&mut self.hash);
    }

    pub(crate) fn hash(&self) -> u64 {
        self.hash.finish()
    }

    pub(crate) fn last_lines(&self) -> Vec<String> {
        let (newer, older) = self.last.split_at(self.next.min(self.last.len()));
        let in_order = older.iter().chain(newer);
        in_order
            .map(|event| line(event.at, event.step, &event.happening))
            .collect()
    }

    pub(crate) fn all_lines(&self) -> &[String] {
        self.all.as_deref().unwrap_or_default()
    }
}

fn line<M: Debug>(at: Instant, step: u64, happening: &Happening<M>) -> String {
    let text = happening.to_string();
    match text.char_indices().nth(LINE_CHARS) {
        None => format!("{at} #{step} {text}"),
        Some((end, _)) => format!("{at} #{step} {}...", text.get(..end).unwrap_or_default()),
    }
}
