//! The state machine that asks the sources and combines their answers.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::source::Source;
use super::{TimeEvent, TimeMessage, TimeSyncConfig};
use crate::SplitMix64;
use crate::{Disagreement, Instant, IntervalClock, NodeId, NotSynchronised, TimeInterval};

/// Keeps an [`IntervalClock`] synchronised by asking several sources, some of which may be wrong.
///
/// NTP returns a date and an error estimate that most programs ignore. This returns an interval
/// that contains the true time, provided that at most `faulty` sources are wrong and no clock
/// drifts by more than the limit. Lost, late, duplicated and reordered messages only make the
/// interval wider.
///
/// The answers of each source are intersected, and the results of all sources combined with
/// [`TimeInterval::agreement`], so that a wrong minority does no harm. An [event](TimeEvent) names
/// each source that contradicts the others or itself.
///
/// # Driving it
///
/// This is a state machine without I/O. Its driver:
///
/// - calls [`handle_timeout`](Self::handle_timeout) at the instant that
///   [`poll_timeout`](Self::poll_timeout) returns;
/// - sends the messages from [`poll_transmit`](Self::poll_transmit), over any network;
/// - passes received messages to [`handle_message`](Self::handle_message), and reports
///   [`poll_event`](Self::poll_event).
///
/// `now` is the machine's monotonic clock. It must count suspended time and have a fine resolution:
/// the interval can be wrong by one tick.
///
/// There is nothing to save. After a restart, create a new synchroniser with a [new
/// seed](TimeSyncConfig::new).
///
/// # Security
///
/// Nonces match answers to requests, but do not stop forgers, because each reveals the next. A
/// source that can forge the sender's address could answer for others and become a majority. If
/// that matters, use a transport that authenticates the sender.
///
/// # Chains
///
/// It also answers requests from its own clock. Answers include the error, so chains of machines
/// work. But two machines that synchronise with each other are not independent sources.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{
///     DriftRate, Instant, NodeId, TimeInterval, TimeMessage, TimeSyncConfig, TimeSynchroniser,
///     WallTime, random_seed,
/// };
///
/// let drift = DriftRate::from_ppm(200).expect("less than 100 %");
/// let config = TimeSyncConfig::new([1, 2, 3].map(NodeId), drift, random_seed())?;
/// let mut machine = TimeSynchroniser::new(config);
///
/// // Ask three sources. Two answer after 4 ms, and a third one, an hour off, after 1 ms.
/// let noon = WallTime::from_millis(1_700_000_000_000);
/// machine.handle_timeout(Instant::ORIGIN);
/// while let Some((to, TimeMessage::Request { nonce })) = machine.poll_transmit() {
///     let lie = Duration::from_secs(if to == NodeId(3) { 3_600 } else { 0 });
///     let sent = TimeInterval::around(noon.saturating_add(lie), Duration::from_micros(100));
///     let response = TimeMessage::Response { nonce, sent, held: Duration::ZERO };
///     let late = if to == NodeId(3) { 1 } else { 4 };
///     machine.handle_message(to, response, Instant::from_millis(late));
/// }
/// let now = machine.now(Instant::from_millis(4))?;
/// assert!(now.contains(noon.saturating_add(Duration::from_millis(2))));
/// assert!(now.width() < Duration::from_millis(5));
/// let events: Vec<_> = core::iter::from_fn(|| machine.poll_event()).collect();
/// assert!(events.iter().any(|event| event.to_string().starts_with("n3 says")));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct TimeSynchroniser {
    config: TimeSyncConfig,
    clock: IntervalClock,
    sources: Vec<Source>,
    random: SplitMix64,
    next_round: Instant,
    /// Whether the sources agreed on no time in the last round.
    disagree: bool,
    contradicted: Contradicted,
    out: VecDeque<(NodeId, TimeMessage)>,
    events: VecDeque<TimeEvent>,
}

/// When the sources contradicted our clock.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct Contradicted {
    in_this_round: bool,
    /// The number of consecutive rounds before this one in which they did.
    rounds_before: u32,
}

/// Maximum number of queued messages, and of queued events. When it is reached, new messages are
/// dropped, like messages that the network loses, and so are the oldest events.
const MAX_QUEUED: usize = 4 * TimeSyncConfig::MAX_SOURCES;

/// Maximum number of queued messages at which requests of others are still answered. The rest of
/// the queue is reserved for our own requests.
const MAX_QUEUED_TO_ANSWER: usize = MAX_QUEUED / 2;

/// # Starting and reading the time
impl TimeSynchroniser {
    /// Creates a synchroniser that asks all sources at the first
    /// [`handle_timeout`](Self::handle_timeout).
    pub fn new(config: TimeSyncConfig) -> Self {
        let sources = config.sources.iter();
        let free_running = config.period.saturating_mul(4);
        Self {
            clock: IntervalClock::new(config.drift)
                .with_max_error(config.max_error)
                .with_free_running_after(free_running),
            sources: sources
                .map(|node| Source::new(*node, config.drift))
                .collect(),
            random: SplitMix64::new(config.seed),
            next_round: Instant::ORIGIN,
            disagree: false,
            contradicted: Contradicted::default(),
            out: VecDeque::new(),
            events: VecDeque::new(),
            config,
        }
    }

    /// The interval that contains the true time.
    ///
    /// # Errors
    ///
    /// [`NotSynchronised`] if too few sources have answered, or the error exceeds the maximum.
    pub fn now(&self, now: Instant) -> Result<TimeInterval, NotSynchronised> {
        self.clock.now(now)
    }

    /// The clock that is kept synchronised.
    pub const fn clock(&self) -> &IntervalClock {
        &self.clock
    }
}

/// # Driving
impl TimeSynchroniser {
    /// Handles a received message. Drops answers that match no open request.
    pub fn handle_message(&mut self, from: NodeId, message: TimeMessage, now: Instant) {
        match message {
            TimeMessage::Request { nonce } => self.answer(from, nonce, now),
            TimeMessage::Response { nonce, sent, held } => {
                self.handle_response(from, nonce, sent, held, now)
            }
        }
    }

    /// Asks the sources if it is time to. Early, late and repeated calls are harmless.
    pub fn handle_timeout(&mut self, now: Instant) {
        if now < self.next_round {
            return;
        }
        self.next_round = now.saturating_add(self.config.period);
        self.contradicted = if self.contradicted.in_this_round {
            Contradicted {
                in_this_round: false,
                rounds_before: self.contradicted.rounds_before.saturating_add(1),
            }
        } else {
            Contradicted::default()
        };
        for at in 0..self.sources.len() {
            let Some(source) = self.sources.get_mut(at) else {
                continue;
            };
            let node = source.node;
            // With `now`, nonces differ after most restarts even if the seed is repeated.
            let nonce = self.random.next_u64() ^ now.as_nanos();
            source.set_request(nonce, now);
            let lost = source.forget(self.config.forget_after, now);
            self.send(node, TimeMessage::Request { nonce });
            if lost {
                self.report(TimeEvent::Lost { source: node });
            }
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next. Changes with each round.
    pub const fn poll_timeout(&self) -> Instant {
        self.next_round
    }

    /// The next message to send, and its receiver. Call it until it returns `None` after
    /// [`handle_timeout`](Self::handle_timeout) and [`handle_message`](Self::handle_message).
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<(NodeId, TimeMessage)> {
        self.out.pop_front()
    }

    /// The next event for an operator.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<TimeEvent> {
        self.events.pop_front()
    }

    /// Answers a request, unless our clock is unsynchronised.
    fn answer(&mut self, to: NodeId, nonce: u64, now: Instant) {
        if self.out.len() >= MAX_QUEUED_TO_ANSWER {
            return;
        }
        if let Ok(sent) = self.clock.now(now) {
            let held = Duration::ZERO;
            self.send(to, TimeMessage::Response { nonce, sent, held });
        }
    }

    fn handle_response(
        &mut self,
        from: NodeId,
        nonce: u64,
        sent: TimeInterval,
        held: Duration,
        now: Instant,
    ) {
        let mut sources = self.sources.iter_mut();
        let source = sources.find(|source| source.node == from);
        let Some(told) = source.and_then(|source| source.handle_answer(nonce, sent, held, now))
        else {
            return;
        };
        if let Err(disagreement) = told {
            self.report(TimeEvent::Inconsistent {
                source: from,
                disagreement,
            });
        }
        self.combine_answers(now);
    }

    /// Combines the answers of all sources, and synchronises our clock with the result.
    fn combine_answers(&mut self, now: Instant) {
        let intervals: Vec<_> = self
            .sources
            .iter()
            .filter_map(|source| source.now(now))
            .collect();
        let faulty = self.config.faulty;
        if intervals.len() <= faulty {
            return;
        }
        let Some(agreed) = TimeInterval::agreement(&intervals, faulty) else {
            if !core::mem::replace(&mut self.disagree, true) {
                let answered = intervals.len();
                self.report(TimeEvent::NoAgreement { answered, faulty });
            }
            return;
        };
        self.disagree = false;
        self.report_falsetickers(agreed, now);
        let first = self.clock.now(now) == Err(NotSynchronised::Never);
        match self.clock.synchronise(now, agreed) {
            Ok(()) if first => self.report(TimeEvent::Synchronised { interval: agreed }),
            Ok(()) => self.contradicted = Contradicted::default(),
            Err(disagreement) => self.handle_disagreement(disagreement, now),
        }
    }

    /// Reports the sources that contradict the agreement.
    fn report_falsetickers(&mut self, agreed: TimeInterval, now: Instant) {
        for at in 0..self.sources.len() {
            let Some(source) = self.sources.get_mut(at) else {
                continue;
            };
            let Some(says) = source.now(now) else {
                continue;
            };
            let wrong = says.intersect(agreed).is_none();
            let known = core::mem::replace(&mut source.reported, wrong);
            let source = source.node;
            if wrong && !known {
                self.report(TimeEvent::Falseticker {
                    source,
                    says,
                    agreed,
                });
            }
        }
    }

    /// Reports that the sources contradict our clock, or lets the clock jump.
    fn handle_disagreement(&mut self, disagreement: Disagreement, now: Instant) {
        let told = self.contradicted.in_this_round;
        let rounds = self.contradicted.rounds_before;
        self.contradicted.in_this_round = true;
        if self.config.step_after.is_some_and(|limit| rounds >= limit) {
            self.clock.step(now, disagreement.theirs);
            self.contradicted = Contradicted::default();
            self.report(TimeEvent::Stepped(disagreement));
        } else if !told && rounds == 0 {
            self.report(TimeEvent::Disagreement(disagreement));
        }
    }

    fn send(&mut self, to: NodeId, message: TimeMessage) {
        if self.out.len() < MAX_QUEUED {
            self.out.push_back((to, message));
        }
    }

    fn report(&mut self, event: TimeEvent) {
        if self.events.len() >= MAX_QUEUED {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }
}
