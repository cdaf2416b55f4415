//! The records of all clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_clocks::SystemClock;
use quorate_consistency::Level;

use super::plan::Phase;
pub(crate) use super::span::Span;
use super::tally::{Row, Tally};
use super::timeline::{Request, Timeline};
use crate::api::CounterValue;
use crate::sync::{Lock, lock};

/// Maximum number of recorded operations. Clients send slower in long runs to stay below it. The
/// report counts the operations beyond it.
pub(super) const MAX_OPERATIONS: usize = 600_000;

/// Stands for a value that is not a number, which no client ever wrote.
pub(super) const GARBAGE: u64 = u64::MAX;

/// One operation on a key. Operations that certainly failed are not recorded.
#[derive(Clone, Debug)]
pub(crate) struct Op {
    /// The number of the client. Each client is one session.
    pub(crate) session: u64,
    pub(crate) phase: Phase,
    pub(crate) span: Span,
    pub(crate) key: Arc<str>,
    pub(crate) action: Action,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Action {
    /// A read that got an answer.
    Read {
        level: Level,
        /// The level that the service reported.
        served: Option<Level>,
        /// `None` if the key was absent.
        value: Option<u64>,
        /// Zero if the key was absent.
        revision: u64,
        /// The node that answered.
        node: Option<u64>,
    },
    Put {
        value: u64,
        result: Change,
    },
    Delete {
        result: Change,
    },
    /// A compare-and-set. `expected` is a revision, or zero for an absent key.
    Swap {
        expected: u64,
        value: u64,
        result: Change,
    },
}

/// The result of a change.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Change {
    /// Made, at this revision.
    Made(u64),
    /// Refused, because the key has this revision, or zero if it is absent.
    Mismatch(u64),
    /// No answer.
    Unknown,
}

/// A value and its revision. Both are `0` if the key is absent.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Content {
    pub(crate) value: u64,
    pub(crate) revision: u64,
}

/// An increment that was sent until it got an answer, always with the same idempotency key.
#[derive(Clone, Debug)]
pub(crate) struct Addition {
    pub(crate) session: u64,
    pub(crate) span: Span,
    pub(crate) counter: Arc<str>,
    pub(crate) amount: i64,
    /// The sum and its revision.
    pub(crate) acknowledged: Option<CounterValue>,
    pub(crate) attempts: u32,
    /// Set if the increment was repeated after its answer: whether it got the same answer again.
    pub(crate) replay: Option<bool>,
}

/// An acknowledged write under a lease.
#[derive(Clone, Debug)]
pub(crate) struct GuardedWrite {
    pub(crate) key: Arc<str>,
    pub(crate) token: u64,
    pub(crate) revision: u64,
}

/// A lease holder was paused until its lease ended. Another one got a lease and wrote. Then the
/// first wrote again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    pub(super) phase: Phase,
    pub(super) succession: Succession,
    pub(super) old_token: u64,
    pub(super) new_token: u64,
    pub(super) stale_write: StaleWrite,
    /// Whether the second holder got the lease while it was still safe for the first.
    pub(super) overlapped: bool,
}

/// The state of the second holder when the first one continues.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Succession {
    /// It holds the lease that the first one had.
    Holding,
    /// It has released this lease.
    Released,
    /// It holds a lease with another name that protects the same key.
    OtherLease,
}

/// The result of the write with the old token.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum StaleWrite {
    Refused,
    Accepted,
    /// No answer before the end of the run.
    Unanswered,
}

/// Reads that a node must refuse or delay: it was cut off, and missed the write that they had to
/// show. Without such reads, a run does not test the weaker levels.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Trials {
    /// Bounded reads of a write that was acknowledged longer ago than the bound.
    pub(super) bounded: usize,
    /// Session reads of a write of the same session.
    pub(super) session: usize,
}

/// A node that is cut off from all other nodes, but not from the clients.
#[derive(Debug)]
struct CutOff {
    node: usize,
    from: u64,
    /// The keys that were written after the cut.
    missed: BTreeMap<Arc<str>, MissedWrites>,
}

/// The writes to one key after the cut.
#[derive(Debug)]
struct MissedWrites {
    /// When the first write was acknowledged.
    acknowledged: u64,
    /// The sessions that wrote.
    writers: BTreeSet<u64>,
}

#[derive(Debug, Default)]
pub(super) struct Recorded {
    pub(super) ops: Vec<Op>,
    pub(super) additions: Vec<Addition>,
    pub(super) guarded: Vec<GuardedWrite>,
    pub(super) pauses: Vec<Pause>,
    pub(super) tally: Tally,
    pub(super) timeline: Timeline,
    pub(super) trials: Trials,
    /// The index of the node under attack.
    victim: Option<usize>,
    cut_off: Option<CutOff>,
    /// Keys that were ever deleted, so a read may find them absent.
    deleted: BTreeSet<Arc<str>>,
    /// The start of each phase.
    phases: Vec<(u64, Phase)>,
    /// Number of operations beyond [`MAX_OPERATIONS`].
    pub(super) dropped: u64,
}

/// All clients record here. Clones share the records.
#[derive(Clone, Debug)]
pub(super) struct Recorder {
    clock: SystemClock,
    recorded: Arc<Lock<Recorded>>,
}

impl Recorder {
    pub(super) fn new(clock: SystemClock) -> Self {
        Self {
            clock,
            recorded: Arc::default(),
        }
    }

    /// Nanoseconds since the start of the run.
    pub(super) fn now(&self) -> u64 {
        self.clock.now().as_nanos()
    }

    /// The time from `call` until now.
    pub(super) fn since(&self, call: u64) -> Span {
        let ret = self.now();
        Span { call, ret }
    }

    pub(super) fn clock(&self) -> SystemClock {
        self.clock
    }

    pub(super) fn begin(&self, phase: Phase) {
        let now = self.now();
        lock(&self.recorded).phases.push((now, phase));
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase_at(u64::MAX)
    }

    /// The phase at an earlier time.
    pub(super) fn phase_at(&self, nanos: u64) -> Phase {
        let recorded = lock(&self.recorded);
        let last = recorded.phases.iter().rfind(|(from, _)| *from <= nanos);
        last.map_or(Phase::Healthy, |(_, phase)| *phase)
    }

    pub(super) fn set_victim(&self, node: Option<usize>) {
        lock(&self.recorded).victim = node;
    }

    pub(super) fn is_victim(&self, node: usize) -> bool {
        lock(&self.recorded).victim == Some(node)
    }

    /// Sets the node that is cut off from the other nodes.
    pub(super) fn set_cut_off(&self, node: Option<usize>) {
        let from = self.now();
        lock(&self.recorded).cut_off = node.map(|node| CutOff {
            node,
            from,
            missed: BTreeMap::new(),
        });
    }

    /// Counts a read that is about to be sent, if the node could answer it wrongly.
    pub(super) fn count_trial(&self, session: u64, key: &Arc<str>, level: Level, node: usize) {
        let now = self.now();
        let mut recorded = lock(&self.recorded);
        let Some(cut_off) = &recorded.cut_off else {
            return;
        };
        let Some(MissedWrites {
            acknowledged,
            writers,
        }) = cut_off.missed.get(key)
        else {
            return;
        };
        if cut_off.node != node || recorded.deleted.contains(key) {
            return;
        }
        let since = u128::from(now.saturating_sub(*acknowledged));
        match level {
            Level::Bounded(bound) if since > bound.as_nanos() => recorded.trials.bounded += 1,
            Level::Session if writers.contains(&session) => recorded.trials.session += 1,
            _ => (),
        }
    }

    pub(super) fn trials(&self) -> Trials {
        lock(&self.recorded).trials
    }

    /// Number of requests sent.
    pub(super) fn attempts(&self) -> u64 {
        lock(&self.recorded).timeline.requests.len() as u64
    }

    /// Counts a request that was sent in `phase`. `answered` means that its answer was definite.
    pub(super) fn attempt(
        &self,
        phase: Phase,
        row: Row,
        span: Span,
        answered: bool,
        at_victim: bool,
    ) {
        // The first attack may hit requests that were sent just before it.
        let phase = match phase {
            Phase::Healthy => self.phase(),
            attacked => attacked,
        };
        let mut recorded = lock(&self.recorded);
        recorded
            .tally
            .attempt(phase, row, span, answered, at_victim);
        recorded.timeline.requests.push(Request {
            row,
            span,
            answered,
            at_victim,
        });
    }

    pub(super) fn op(&self, op: Op) {
        let mut recorded = lock(&self.recorded);
        recorded.note_missed(&op);
        if recorded.ops.len() < MAX_OPERATIONS {
            recorded.ops.push(op);
        } else {
            recorded.dropped += 1;
        }
    }

    pub(super) fn addition(&self, addition: Addition) {
        // Never dropped, because the check of a counter needs every increment. The pace of the
        // clients limits them.
        lock(&self.recorded).additions.push(addition);
    }

    pub(super) fn guarded(&self, write: GuardedWrite) {
        lock(&self.recorded).guarded.push(write);
    }

    pub(super) fn pause(&self, pause: Pause) {
        lock(&self.recorded).pauses.push(pause);
    }

    pub(super) fn take(&self) -> Recorded {
        std::mem::take(&mut *lock(&self.recorded))
    }
}

impl Recorded {
    /// Records a write that the cut-off node has missed.
    fn note_missed(&mut self, op: &Op) {
        let result = match op.action {
            Action::Read { .. } => return,
            Action::Delete { .. } => {
                self.deleted.insert(op.key.clone());
                return;
            }
            Action::Put { result, .. } | Action::Swap { result, .. } => result,
        };
        if let Some(cut_off) = &mut self.cut_off
            && op.span.call > cut_off.from
            && matches!(result, Change::Made(_))
        {
            let missed = cut_off.missed.entry(op.key.clone());
            let missed = missed.or_insert(MissedWrites {
                acknowledged: op.span.ret,
                writers: BTreeSet::new(),
            });
            missed.writers.insert(op.session);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::demo::verdict::tests::{delete, put};
    use std::time::Duration;

    /// Records a write of session 1 that was sent after all earlier records.
    fn write(recorder: &Recorder, key: &str) {
        recorder.op(put(key, 1, 1, recorder.now() + 1, recorder.now() + 2));
    }

    #[test]
    fn only_what_a_node_cannot_have_puts_it_to_the_test() {
        let recorder = Recorder::new(SystemClock::new());
        let ask = |session, key: &str, level, node| {
            // The clock may be coarse, so wait until it is later than the write.
            let written = recorder.now() + 2;
            while recorder.now() <= written {}
            let before = recorder.trials();
            recorder.count_trial(session, &key.into(), level, node);
            let after = recorder.trials();
            (
                after.bounded - before.bounded,
                after.session - before.session,
            )
        };
        let at_once = Level::Bounded(Duration::ZERO);
        let patient = Level::Bounded(Duration::from_secs(3_600));
        write(&recorder, "before");
        recorder.set_cut_off(Some(2));
        write(&recorder, "a");
        assert_eq!(ask(1, "a", Level::Session, 2), (0, 1));
        assert_eq!(ask(7, "a", at_once, 2), (1, 0));
        // Another node, another session, a write before the cut, a long bound, a level that allows
        // stale reads.
        assert_eq!(ask(1, "a", Level::Session, 1), (0, 0));
        assert_eq!(ask(7, "a", Level::Session, 2), (0, 0));
        assert_eq!(ask(1, "before", Level::Session, 2), (0, 0));
        assert_eq!(ask(7, "a", patient, 2), (0, 0));
        assert_eq!(ask(1, "a", Level::Eventual, 2), (0, 0));
        // A deleted key may be absent.
        recorder.op(delete("a", Some(3), recorder.now(), recorder.now()));
        assert_eq!(ask(1, "a", Level::Session, 2), (0, 0));
        recorder.set_cut_off(None);
        write(&recorder, "b");
        assert_eq!(ask(1, "b", Level::Session, 2), (0, 0));
    }

    #[test]
    fn the_phase_at_a_time_is_the_one_that_had_begun() {
        let recorder = Recorder::new(SystemClock::new());
        recorder.begin(Phase::Healthy);
        let healthy = recorder.now();
        while recorder.now() == healthy {}
        recorder.begin(Phase::LeaderFrozen);
        assert_eq!(recorder.phase_at(0), Phase::Healthy);
        assert_eq!(recorder.phase_at(healthy), Phase::Healthy);
        assert_eq!(recorder.phase_at(recorder.now()), Phase::LeaderFrozen);
        assert_eq!(recorder.phase(), Phase::LeaderFrozen);
    }
}
