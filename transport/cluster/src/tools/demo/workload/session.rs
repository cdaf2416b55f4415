//! One client of the demo or of `quorate sim --real`: its requests and their records.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_consistency::Level;

use crate::api::ProblemKind::{self, RevisionMismatch, StaleToken, StorageFull};
use crate::client::seam::Observer;
use crate::client::{Client, Condition, Failure, Outcome, Read, Route, WriteOptions};
use crate::tools::demo::plan::Phase;
use crate::tools::demo::record::{Action, Addition, Change, Content, GARBAGE, Op, Span};

/// Where the clients of a run record what they see.
pub(crate) trait Records: std::fmt::Debug + Send + Sync {
    /// Nanoseconds since the start of the run.
    fn now(&self) -> u64;
    /// A positive number that no other call returns.
    fn fresh_number(&self) -> u64;
    fn phase_at(&self, _nanos: u64) -> Phase {
        Phase::Healthy
    }
    /// A read is about to go to this node. Returns whether the node is under attack.
    fn aim(&self, _session: u64, _key: &Arc<str>, _level: Level, _node: usize) -> bool {
        false
    }
    /// A request was sent once. `level` is `None` for a write.
    fn attempt(&self, _level: Option<Level>, _span: Span, _answered: bool, _at_victim: bool) {}
    fn op(&self, op: Op, detail: Detail);
    fn addition(&self, addition: Addition);
    /// No correct node gives this answer.
    fn unexpected(&self, answer: String);
}

/// What an answer tells beyond its [`Op`].
pub(crate) enum Detail {
    None,
    Staleness(Duration),
    /// A deletion has found the key.
    Existed,
}

pub(crate) struct Session {
    pub(crate) client: Client,
    pub(crate) random: SplitMix64,
    /// The number of this client in the records.
    pub(crate) number: u64,
    /// The bound of bounded reads.
    pub(crate) bound: Duration,
    /// Whether writes get an idempotency key.
    pub(crate) uses_keys: bool,
    pub(super) records: Arc<dyn Records>,
    attempts: Arc<Attempts>,
}

/// Records and counts the attempts of writes.
#[derive(Debug)]
struct Attempts {
    records: Arc<dyn Records>,
    count: AtomicU32,
}

impl Observer for Attempts {
    fn attempted(&self, took: Duration, is_answered: bool) {
        let ret = self.records.now();
        let call = ret.saturating_sub(took.as_nanos() as u64);
        self.records
            .attempt(None, Span { call, ret }, is_answered, false);
        self.count.fetch_add(1, Ordering::Relaxed);
    }
}

/// The bound of the demo's bounded reads.
pub(in crate::tools::demo) const BOUND: Duration = Duration::from_millis(500);

impl Session {
    pub(crate) fn new(
        mut client: Client,
        records: Arc<dyn Records>,
        number: u64,
        random: SplitMix64,
    ) -> Self {
        let attempts = Arc::new(Attempts {
            records: records.clone(),
            count: AtomicU32::new(0),
        });
        client.observer = Some(attempts.clone());
        Self {
            client,
            random,
            number,
            bound: BOUND,
            uses_keys: true,
            records,
            attempts,
        }
    }

    /// The options of the next write.
    pub(crate) fn options(&self) -> WriteOptions {
        let key = || format!("demo-{}", self.records.fresh_number());
        let mut options = WriteOptions::default();
        options.idempotency_key = self.uses_keys.then(key);
        options
    }

    /// The number of attempts of all writes.
    pub(super) fn attempts(&self) -> u32 {
        self.attempts.count.load(Ordering::Relaxed)
    }

    /// Reads a key, without retries. Returns its revision, which is 0 if the key does not exist.
    pub(crate) async fn read(&mut self, key: &Arc<str>, level: Level, route: Route) -> Option<u64> {
        let call = self.records.now();
        let at_victim = matches!(route, Route::Node(node) | Route::Only(node) if self.records.aim(self.number, key, level, node));
        let patience = self.client.patience.take();
        let outcome = self.client.get(key, level, route).await;
        self.client.patience = patience;
        self.records.attempt(
            Some(level),
            self.since(call),
            outcome.is_definite(),
            at_victim,
        );
        let read = self.expect(outcome, &[]).ok()?;
        let content = seen(&read);
        let value = content.map(|content| content.value);
        let revision = content.unwrap_or_default().revision;
        let action = Action::Read {
            level,
            served: read.served,
            value,
            revision,
            node: read.node,
        };
        let detail = read.staleness.map_or(Detail::None, Detail::Staleness);
        self.record(call, key, action, detail);
        Some(revision)
    }

    /// Writes a new value, and returns its revision.
    pub(crate) async fn put(&mut self, key: &Arc<str>, options: WriteOptions) -> Option<u64> {
        let call = self.records.now();
        let value = self.records.fresh_number();
        let outcome = self.client.put(key, value.to_string(), &options).await;
        let (expected, refusal) = match options.condition {
            Condition::Revision(revision) => (Some(revision), Some(RevisionMismatch)),
            Condition::Absent => (Some(0), Some(RevisionMismatch)),
            _ => (None, options.guard.map(|_| StaleToken)),
        };
        let outcome = self.expect(outcome.map(|it| it.revision), refusal.as_slice());
        let result = result_of(&outcome)?;
        let action = match expected {
            Some(expected) => Action::Swap {
                expected,
                value,
                result,
            },
            None => Action::Put { value, result },
        };
        self.record(call, key, action, Detail::None);
        outcome.ok()
    }

    /// Returns the revision of the deletion.
    pub(crate) async fn delete(&mut self, key: &Arc<str>) -> Option<u64> {
        let call = self.records.now();
        let outcome = self.client.delete(key, &self.options()).await;
        let detail = match &outcome {
            Outcome::Ok(deleted) if deleted.existed => Detail::Existed,
            _ => Detail::None,
        };
        let outcome = self.expect(outcome.map(|it| it.revision), &[]);
        let result = result_of(&outcome)?;
        self.record(call, key, Action::Delete { result }, detail);
        outcome.ok()
    }

    /// Reports an answer that cannot be read, or a refusal other than these.
    pub(crate) fn expect<T>(&self, outcome: Outcome<T>, refusals: &[ProblemKind]) -> Outcome<T> {
        let is_expected = |kind: ProblemKind| {
            kind.is_worth_a_retry() || kind == StorageFull || refusals.contains(&kind)
        };
        match &outcome {
            Outcome::Refused(problem) | Outcome::Unknown(Failure::Unavailable(problem))
                if !problem.kind().is_some_and(is_expected) =>
            {
                self.records.unexpected(problem.detail.clone());
            }
            Outcome::Unknown(failure) | Outcome::Failed(failure)
                if matches!(failure, Failure::Unintelligible { .. }) =>
            {
                self.records.unexpected(failure.to_string());
            }
            _ => {}
        }
        outcome
    }

    pub(super) fn since(&self, call: u64) -> Span {
        let ret = self.records.now();
        Span { call, ret }
    }

    fn record(&self, call: u64, key: &Arc<str>, action: Action, detail: Detail) {
        let op = Op {
            session: self.number,
            phase: self.records.phase_at(call),
            span: self.since(call),
            key: key.clone(),
            action,
        };
        self.records.op(op, detail);
    }
}

/// The result of a change. `None` if it certainly was not made.
fn result_of(outcome: &Outcome<u64>) -> Option<Change> {
    match outcome {
        Outcome::Ok(revision) => Some(Change::Made(*revision)),
        Outcome::Refused(problem) => problem.revision.map(Change::Mismatch),
        Outcome::Unknown(_) => Some(Change::Unknown),
        Outcome::Failed(_) => None,
    }
}

/// A value and its revision. `None` if the key was absent.
pub(in crate::tools::demo) fn seen(read: &Read) -> Option<Content> {
    let found = read.found.as_ref()?;
    let text = std::str::from_utf8(&found.value).ok();
    let value = text.and_then(|text| text.parse().ok()).unwrap_or(GARBAGE);
    Some(Content {
        value,
        revision: found.revision,
    })
}
