//! Retries the writes of one bundle until each has run once.
//!
//! All attempts of a write have the same [`Ticket`], so the [`ControlState`](crate::control) runs
//! only the first one that arrives. A write gets another ticket only when no attempt with the old
//! one can still run. Each caller gets its result as soon as an attempt has decided it.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::NodeId;
use tokio::sync::oneshot;

use super::{Effects, MAX_BUNDLE_BYTES, MAX_BUNDLE_WRITES, Missed, Retries, Route, error_of, ids};
use crate::answer::{Effect, Failure, Outcome};
use crate::entry::{Command, Session, Ticket};
use crate::{Error, lock};

const NO_ROOM: &str = "the sessions had no room";

/// Receives the encoded response. Dropping it ends the retries of the write.
pub(super) type Answer = oneshot::Receiver<(Result<Bytes, Error>, Unclaimed)>;

/// Counts the results that their callers have not returned yet. Each one holds a clone.
#[derive(Clone, Default)]
pub(super) struct Unclaimed(Arc<()>);

impl Unclaimed {
    pub(super) fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

/// The results of one call, in the order of its commands.
#[derive(Default)]
pub(super) struct Results {
    pub(super) all: Vec<Result<Bytes, Error>>,
    pub(super) unclaimed: Vec<Unclaimed>,
}

impl Results {
    pub(super) fn with_capacity(count: usize) -> Self {
        Self {
            all: Vec::with_capacity(count),
            unclaimed: Vec::with_capacity(count),
        }
    }
}

/// Where the result of a write goes.
enum Caller {
    Channel(oneshot::Sender<(Result<Bytes, Error>, Unclaimed)>),
    /// This place in [`Delivery::results`].
    Place(usize),
}

pub(super) struct Write {
    command: Command,
    caller: Caller,
    sequence: u64,
    /// Whether an earlier attempt may have run, or may still run.
    is_in_doubt: bool,
    /// The members whose unknown versions have caused a refusal.
    silent: Vec<NodeId>,
}

impl Write {
    pub(super) fn new(command: Command) -> (Self, Answer) {
        let (caller, answer) = oneshot::channel();
        (Self::of(command, Caller::Channel(caller)), answer)
    }

    const fn of(command: Command, caller: Caller) -> Self {
        Self {
            command,
            caller,
            sequence: 0,
            is_in_doubt: false,
            silent: Vec::new(),
        }
    }

    fn is_abandoned(&self) -> bool {
        matches!(&self.caller, Caller::Channel(caller) if caller.is_closed())
    }
}

/// Returns when each write has its result, or has lost its caller. Writes that exceed one bundle
/// wait until that is settled, which keeps their order.
pub(super) async fn deliver(route: Arc<impl Route>, writes: Vec<Write>, timeout: Duration) {
    let mut delivery = Delivery::new(&route, writes, Results::default(), timeout);
    delivery.answer_all().await;
}

/// Like [`deliver`], for the commands of one call. A command that is an error keeps it as its
/// result.
pub(super) async fn deliver_call(
    route: Arc<impl Route>,
    commands: Vec<Result<Command, Error>>,
    timeout: Duration,
    caller: oneshot::Sender<Results>,
) {
    let mut writes = Vec::with_capacity(commands.len());
    let mut results = Results::with_capacity(commands.len());
    for (at, command) in commands.into_iter().enumerate() {
        let error = match command {
            Ok(command) => {
                writes.push(Write::of(command, Caller::Place(at)));
                // The delivery replaces this.
                Error::Unknown(String::new())
            }
            Err(refused) => refused,
        };
        results.all.push(Err(error));
    }
    let mut delivery = Delivery::new(&route, writes, results, timeout);
    delivery.answer_all().await;
    let _ = caller.send(delivery.results);
}

struct Delivery<'a, R> {
    route: &'a Arc<R>,
    retries: Retries<'a>,
    waiting: VecDeque<Write>,
    /// The rest of the current bundle.
    open: Vec<Write>,
    /// The session has recorded a passing refusal for these, so they need new numbers.
    deferred: Vec<Write>,
    results: Results,
}

impl<'a, R: Route> Delivery<'a, R> {
    fn new(route: &'a Arc<R>, writes: Vec<Write>, results: Results, timeout: Duration) -> Self {
        Self {
            route,
            retries: route.retries(timeout),
            waiting: writes.into(),
            open: Vec::new(),
            deferred: Vec::new(),
            results,
        }
    }

    async fn answer_all(&mut self) {
        if let Err(error) = self.run().await {
            let open = mem::take(&mut self.open).into_iter();
            let rest = open.chain(mem::take(&mut self.waiting));
            for write in rest.chain(mem::take(&mut self.deferred)) {
                self.fail(write, error.clone());
            }
        }
    }

    async fn run(&mut self) -> Result<(), Error> {
        while !self.waiting.is_empty() {
            self.open = self.next_bundle();
            self.settle().await?;
            if self.waiting.is_empty() {
                self.waiting = mem::take(&mut self.deferred).into();
                if !self.waiting.is_empty() && !self.retries.pause().await {
                    return Err(self.given_up("the members have not announced their versions"));
                }
            } else if self.retries.patience().is_zero() {
                return Err(self.given_up("an earlier command was still open"));
            }
        }
        Ok(())
    }

    fn next_bundle(&mut self) -> Vec<Write> {
        let mut bytes = 0;
        let first = self.waiting.iter().take(MAX_BUNDLE_WRITES);
        let fitting = first.take_while(|write| {
            bytes += write.command.bytes.len();
            bytes <= MAX_BUNDLE_BYTES
        });
        match fitting.count().max(1) {
            all if all == self.waiting.len() => mem::take(&mut self.waiting).into(),
            count => self.waiting.drain(..count).collect(),
        }
    }

    /// Sends each open write under one sequence number until the control state has settled it.
    ///
    /// Invariant: once an attempt of a write may have run, every retry has the same session and
    /// number, and a failure is [`Error::Unknown`] (thesis §6.3).
    async fn settle(&mut self) -> Result<(), Error> {
        let route = self.route;
        // Until `numbers` is dropped, no write acknowledges them, so the session keeps their
        // outcomes for a retry.
        let numbers = route.writer().window.take(self.open.len() as u64);
        for (write, sequence) in self.open.iter_mut().zip(numbers.range.clone()) {
            debug_assert!(!write.is_in_doubt, "a new number could run it twice");
            write.sequence = sequence;
        }
        let room = poll_fn(|cx| numbers.poll_room(cx));
        let room = route.link().env.timeout_at(self.retries.deadline(), room);
        (room.await).map_err(|_| self.given_up("an earlier write was still open"))?;
        let mut known = *lock(&route.writer().session);
        while !self.open.is_empty() {
            let session = match known {
                Some(session) => session,
                None => *known.insert(Box::pin(self.open_session()).await?),
            };
            let effects = self.attempt(session, numbers.first_open()).await;
            let has_ended = effects.iter().any(|it| matches!(it, Ok(Effect::NoSession)));
            let why = self.sort(effects);
            if has_ended {
                self.leave(session);
                known = None;
            }
            // A new session comes after the pause, or other writers could push it out meanwhile.
            if !self.open.is_empty() && !self.retries.pause().await {
                return Err(self.given_up(&why));
            }
        }
        Ok(())
    }

    /// Also acknowledges all numbers below `first_open`, whose outcomes the session then drops.
    async fn attempt(&mut self, session: Session, first_open: u64) -> Effects {
        self.open.retain(|write| !write.is_abandoned());
        if self.open.is_empty() {
            return Vec::new();
        }
        let writes = Vec::from_iter(self.open.iter().map(|write| {
            let ticket = Ticket {
                session,
                sequence: write.sequence,
                first_open,
            };
            (ticket, write.command.clone())
        }));
        let effects = self.route.attempt(writes, &self.retries).await;
        effects.unwrap_or_else(|missed| vec![Err(missed); self.open.len()])
    }

    /// Answers the writes that an attempt has decided. Returns why others stay open.
    fn sort(&mut self, effects: Effects) -> String {
        debug_assert_eq!(effects.len(), self.open.len());
        if effects
            .iter()
            .any(|it| matches!(it, Err(Missed::Unknown(_))))
        {
            self.retries.double_patience();
        }
        let mut reason = String::new();
        for (mut write, effect) in mem::take(&mut self.open).into_iter().zip(effects) {
            reason = match effect {
                Ok(Effect::Settled(outcome)) => {
                    self.finish(write, outcome);
                    continue;
                }
                Err(Missed::Final(error)) => {
                    self.fail(write, error);
                    continue;
                }
                Ok(Effect::NoSession) => "the session had ended".to_owned(),
                Ok(Effect::Busy | Effect::Number(_) | Effect::Bundle(_)) => NO_ROOM.to_owned(),
                Err(Missed::NotDone(why)) => why,
                // The entry may still be committed, also after later attempts were refused. So the
                // doubt stays until the session answers with an outcome.
                Err(Missed::Unknown(why)) => {
                    write.is_in_doubt = true;
                    why
                }
            };
            self.open.push(write);
        }
        reason
    }

    fn finish(&mut self, mut write: Write, outcome: Outcome) {
        match outcome.into_result() {
            // The members announce their versions within a second after a start or an election.
            Ok(Err(Failure::NeedsUpgrade(older))) if older.iter().all(|(_, told)| *told == 0) => {
                // The session has recorded the refusal, so no attempt of that number can run.
                write.is_in_doubt = false;
                write.silent = ids(&older);
                self.deferred.push(write);
            }
            Ok(result) => self.answer(write, result.map_err(error_of)),
            Err(unreadable) => self.answer(write, Err(Error::Unknown(unreadable))),
        }
    }

    /// For a failure that knows nothing about earlier attempts.
    fn fail(&mut self, mut write: Write, error: Error) {
        let error = match error {
            Error::NotDone(why) if write.is_in_doubt => Error::Unknown(why),
            _ if write.is_in_doubt => Error::Unknown(format!("an answer was lost; then, {error}")),
            Error::NotDone(_) if !write.silent.is_empty() => {
                Error::NeedsUpgrade(mem::take(&mut write.silent))
            }
            _ => error,
        };
        self.answer(write, Err(error));
    }

    #[inline]
    fn answer(&mut self, write: Write, result: Result<Bytes, Error>) {
        let unclaimed = self.route.writer().unclaimed.clone();
        match write.caller {
            Caller::Channel(caller) => drop(caller.send((result, unclaimed))),
            Caller::Place(at) => {
                self.results.all[at] = result;
                self.results.unclaimed.push(unclaimed);
            }
        }
    }

    /// Forgets a session that has ended, unless another bundle has replaced it. Only that session
    /// knew whether a write in doubt has run. In a new one, it could run again.
    fn leave(&mut self, ended: Session) {
        lock(&self.route.writer().session).take_if(|current| *current == ended);
        for write in mem::take(&mut self.open) {
            if write.is_in_doubt {
                let why = "an answer was lost, and the session has ended since";
                self.answer(write, Err(Error::Unknown(why.to_owned())));
            } else {
                self.open.push(write);
            }
        }
    }

    /// Opens a session, unless another bundle has done so meanwhile. If the answer is lost, the
    /// retry opens a second session, and the first one expires.
    async fn open_session(&mut self) -> Result<Session, Error> {
        let route = self.route;
        let writer = route.writer();
        let env = &route.link().env;
        let turn = env.timeout_at(self.retries.deadline(), writer.opening.lock());
        let _turn = (turn.await).map_err(|_| self.given_up("no majority had answered"))?;
        if let Some(session) = *lock(&writer.session) {
            return Ok(session);
        }
        let key = env.files().random();
        let id = self.retries.repeat(|patience| async move {
            match route.open_session(key, patience).await? {
                Effect::Number(id) => Ok(id),
                _ => Err(Missed::NotDone(NO_ROOM.to_owned())),
            }
        });
        let id = id.await?;
        Ok(*lock(&writer.session).insert(Session { id, key }))
    }

    fn given_up(&self, why: &str) -> Error {
        Error::NotDone(self.retries.given_up(why))
    }
}
