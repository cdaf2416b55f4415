//! One client: its connection, its random choices, and its records.

use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_consistency::Level;
use tokio::time::sleep;

use super::request::{Changed, Put, Request};
use super::{Context, REQUEST_TIMEOUT};
use crate::api::ProblemKind;
use crate::client::{Client, Outcome, Read, Route, WriteOptions};
use crate::tools::demo::plan::Phase;
use crate::tools::demo::random;
use crate::tools::demo::record::{Action, Change, GARBAGE, Op, Recorder, Span};
use crate::tools::demo::tally::Row;

/// The pause after a request without an answer, so that clients do not overload the service after
/// an outage.
const AFTER_FAILURE: Duration = Duration::from_millis(20);
/// Each client writes its own range of this many values.
pub(in crate::tools::demo) const VALUES_PER_SESSION: u64 = 1 << 32;

pub(super) struct Session {
    pub(super) client: Client,
    pub(super) random: SplitMix64,
    pub(super) recorder: Recorder,
    /// The number of this client in the records.
    pub(super) number: u64,
    context: Context,
    next: u64,
}

/// A value and its revision. `None` if the key was absent.
pub(super) type Seen = Option<(u64, u64)>;

impl Session {
    pub(super) fn new(context: Context, number: u64) -> Self {
        Self {
            client: Client::new(context.addresses.clone(), REQUEST_TIMEOUT),
            random: random::stream(context.seed, number),
            recorder: context.recorder.clone(),
            number,
            context,
            next: 0,
        }
    }

    /// Whether to start no new request.
    pub(super) fn is_at_end(&self) -> bool {
        self.context.end.has_come()
    }

    /// Whether to give up on requests without an answer.
    pub(super) fn is_over(&self) -> bool {
        self.context.end.is_over(self.recorder.clock())
    }

    /// Waits between two requests.
    pub(super) async fn think(&mut self) {
        let mean = self.context.pause.as_micros() as u64;
        let micros = mean / 2 + self.random.below(mean + 1);
        sleep(Duration::from_micros(micros)).await;
    }

    /// Waits after a request without an answer.
    pub(super) async fn recover(&mut self) {
        sleep(AFTER_FAILURE).await;
    }

    /// A value that is written only once in the run.
    pub(super) fn fresh_value(&mut self) -> u64 {
        self.next += 1;
        self.number * VALUES_PER_SESSION + self.next
    }

    /// Options with a fresh idempotency key, so that a retry takes effect only once.
    pub(super) fn once(&mut self) -> WriteOptions {
        self.next += 1;
        let key = format!("demo-{:x}-{}-{}", self.context.seed, self.number, self.next);
        WriteOptions::default().idempotency_key(key)
    }

    pub(super) fn any_node(&mut self) -> usize {
        self.random.index(self.client.nodes())
    }

    /// Reads a key, and records the answer. Returns `None` if there was no answer.
    pub(super) async fn read(
        &mut self,
        key: &Arc<str>,
        level: Level,
        route: Route,
    ) -> Option<Seen> {
        let phase = self.recorder.phase();
        let call = self.recorder.now();
        let mut at_victim = false;
        if let Route::Node(node) | Route::Only(node) = route {
            self.recorder.count_trial(self.number, key, level, node);
            at_victim = self.recorder.is_victim(node);
        }
        let outcome = self.client.get(key, level, route).await;
        let span = self.recorder.since(call);
        let answered = outcome.is_definite();
        self.recorder
            .attempt(phase, Row::of(&level), span, answered, at_victim);
        let Outcome::Ok(read) = outcome else {
            return None;
        };
        let seen = seen(&read);
        let action = Action::Read {
            level,
            served: read.served,
            value: seen.map(|(value, _)| value),
            revision: seen.map_or(0, |(_, revision)| revision),
            node: read.node,
        };
        self.record(phase, span, key, action);
        Some(seen)
    }

    /// Writes a fresh value to a key. Returns whether the change has a known result.
    pub(super) async fn put(&mut self, key: &Arc<str>) -> bool {
        let value = self.fresh_value();
        let options = self.once();
        let put = Put {
            key,
            value,
            options,
        };
        self.change(key, &put, |result| Action::Put { value, result })
            .await
    }

    /// Sends a change of a key until its result is known, and records it. Returns false if it
    /// failed, or if the result stays unknown at the end of the run.
    pub(super) async fn change<R: Request<Answer: Changed>>(
        &mut self,
        key: &Arc<str>,
        request: &R,
        action: impl FnOnce(Change) -> Action,
    ) -> bool {
        let phase = self.recorder.phase();
        let call = self.recorder.now();
        let (outcome, _) = self.until_settled(request).await;
        self.record_change(phase, call, key, &outcome, action)
    }

    /// Records a change that was sent at `call`. Returns whether the change has a known result.
    pub(super) fn record_change<T: Changed>(
        &self,
        phase: Phase,
        call: u64,
        key: &Arc<str>,
        outcome: &Outcome<T>,
        action: impl FnOnce(Change) -> Action,
    ) -> bool {
        let span = self.recorder.since(call);
        let Some(result) = result_of(outcome) else {
            return false;
        };
        self.record(phase, span, key, action(result));
        result != Change::Unknown
    }

    /// Sends a write once, and counts it as answered if the answer is definite.
    pub(super) async fn attempt<R: Request>(&mut self, request: &R) -> Outcome<R::Answer> {
        let phase = self.recorder.phase();
        let call = self.recorder.now();
        let outcome = request.send(&mut self.client).await;
        let span = self.recorder.since(call);
        self.recorder
            .attempt(phase, Row::Write, span, outcome.is_definite(), false);
        outcome
    }

    /// Retries a write until its result is known or the run ends. The write must have an
    /// idempotency key. Also returns the number of attempts.
    pub(super) async fn until_settled<R: Request>(
        &mut self,
        request: &R,
    ) -> (Outcome<R::Answer>, u32) {
        let mut attempts = 0;
        let mut in_doubt = false;
        loop {
            let outcome = self.attempt(request).await;
            attempts += 1;
            if is_settled(&outcome) {
                return (outcome, attempts);
            }
            // If this attempt certainly failed, an earlier one may still have succeeded.
            in_doubt |= !matches!(outcome, Outcome::Failed(_));
            if self.is_over() {
                let outcome = match outcome {
                    Outcome::Failed(failure) if in_doubt => Outcome::Unknown(failure),
                    other => other,
                };
                return (outcome, attempts);
            }
            self.recover().await;
        }
    }

    fn record(&self, phase: Phase, span: Span, key: &Arc<str>, action: Action) {
        self.recorder.op(Op {
            session: self.number,
            phase,
            span,
            key: key.clone(),
            action,
        });
    }
}

/// Whether the result of a write is known. It is not while an earlier attempt with the same key
/// still runs.
pub(in crate::tools::demo) fn is_settled<T>(outcome: &Outcome<T>) -> bool {
    outcome.is_definite() && outcome.refusal() != Some(ProblemKind::KeyInFlight)
}

/// The result of a change. `None` if it certainly was not made.
fn result_of<T: Changed>(outcome: &Outcome<T>) -> Option<Change> {
    match outcome {
        Outcome::Ok(made) => Some(Change::Made(made.revision())),
        Outcome::Refused(problem) => match problem.kind() {
            Some(ProblemKind::RevisionMismatch) => {
                Some(Change::Mismatch(problem.revision.unwrap_or_default()))
            }
            Some(ProblemKind::KeyInFlight) => Some(Change::Unknown),
            _ => None,
        },
        Outcome::Unknown(_) => Some(Change::Unknown),
        Outcome::Failed(_) => None,
    }
}

pub(in crate::tools::demo) fn seen(read: &Read) -> Seen {
    let found = read.found.as_ref()?;
    let text = std::str::from_utf8(&found.value).ok();
    let value = text.and_then(|text| text.parse().ok()).unwrap_or(GARBAGE);
    Some((value, found.revision))
}
