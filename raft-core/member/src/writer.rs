//! Retries a write until it has run once. A [`Member`](crate::Member) and a
//! [`Client`](crate::Client) differ only in their [`Route`].
//!
//! All attempts of a write have the same [`Ticket`], so the [`ControlState`](crate::control) runs
//! only the first one that arrives. A write gets another ticket only when no attempt with the old
//! one can still run.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::NodeId;
use serde::de::DeserializeOwned;

use crate::answer::{Effect, Failure, Outcome};
use crate::calls::Link;
use crate::control::{MAX_WRITERS, WINDOW};
use crate::entry::{Command, Entry, Session, Ticket};
use crate::{Error, codec, lock};

/// Further writes of a handle are refused at once.
pub(crate) const MAX_OPEN_WRITES: usize = 4_096;
/// How long the first attempt waits for another process. Each attempt without an answer doubles the
/// time.
const FIRST_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// How an entry reaches the log: through the local node, or through a call to a member.
pub(crate) trait Route: Sync {
    /// Proposes the entry at most once, and waits for at most `patience`.
    fn attempt(
        &self,
        entry: &Entry,
        patience: Duration,
    ) -> impl Future<Output = Result<Effect, Missed>> + Send;
}

/// Why an attempt has no answer.
pub(crate) enum Missed {
    /// It had no effect.
    NotDone(String),
    /// It may have had its effect.
    Unknown(String),
    /// It had no effect, and a retry does not help.
    Final(Error),
}

impl Missed {
    /// For a step that changes nothing.
    pub(crate) fn without_effect(self) -> Self {
        match self {
            Self::Unknown(why) => Self::NotDone(why),
            other => other,
        }
    }
}

/// The deadline and the pauses of one call.
pub(crate) struct Retries<'a> {
    link: &'a Link,
    timeout: Duration,
    deadline: Instant,
    patience: Duration,
    pause: Duration,
    /// Whether an earlier attempt may have run, or may still run.
    is_in_doubt: bool,
}

impl<'a> Retries<'a> {
    pub(crate) fn within(link: &'a Link, timeout: Duration) -> Self {
        Self {
            link,
            timeout,
            deadline: link.env.now().saturating_add(timeout),
            patience: FIRST_TIMEOUT,
            pause: FIRST_PAUSE,
            is_in_doubt: false,
        }
    }

    /// For calls to the node in this process, whose attempts wait until the deadline. The node
    /// fails an attempt itself if a retry can help. Otherwise, a copy would only queue behind the
    /// first.
    pub(crate) fn local(link: &'a Link, timeout: Duration) -> Self {
        Self {
            patience: timeout,
            ..Self::within(link, timeout)
        }
    }

    pub(crate) const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Repeats a call whose effect does not matter if its answer is lost.
    pub(crate) async fn repeat<T, F: Future<Output = Result<T, Missed>>>(
        &mut self,
        mut attempt: impl FnMut(Duration) -> F,
    ) -> Result<T, Error> {
        loop {
            match attempt(self.patience()).await {
                Ok(done) => return Ok(done),
                Err(Missed::Final(error)) => return Err(error),
                Err(Missed::NotDone(why)) => self.pause(why).await?,
                Err(Missed::Unknown(why)) => {
                    self.patience = self.patience.saturating_mul(2);
                    self.pause(why).await?;
                }
            }
        }
    }

    fn patience(&self) -> Duration {
        self.patience.min(self.deadline.since(self.link.env.now()))
    }

    /// Fails if no time is left for another attempt.
    async fn pause(&mut self, why: String) -> Result<(), Error> {
        let env = &self.link.env;
        if self.deadline.since(env.now()) <= self.pause {
            return Err(self.given_up(why));
        }
        env.sleep(self.pause).await;
        self.pause = MAX_PAUSE.min(self.pause * 2);
        Ok(())
    }

    fn given_up(&self, why: String) -> Error {
        let why = format!("gave up after {:?}; last, {why}", self.timeout);
        Error::unfinished(self.is_in_doubt, why)
    }
}

/// The session of a handle, and its open writes.
#[derive(Default)]
pub(crate) struct Writer {
    state: Mutex<State>,
    /// Lets one caller open the session for all.
    opening: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    session: Option<Session>,
    /// The next sequence number. It does not restart in a new session.
    next: u64,
    /// The numbers of the unfinished writes, in ascending order.
    open: VecDeque<u64>,
}

/// The number of an open write. A drop acknowledges it, also if the caller drops the future.
struct Sequence<'a> {
    writer: &'a Writer,
    number: u64,
}

impl Drop for Sequence<'_> {
    fn drop(&mut self) {
        let open = &mut lock(&self.writer.state).open;
        debug_assert!(open.binary_search(&self.number).is_ok());
        if let Ok(at) = open.binary_search(&self.number) {
            open.remove(at);
        }
    }
}

impl Writer {
    /// Returns the encoded response.
    pub(crate) async fn write(
        &self,
        mut retries: Retries<'_>,
        route: &impl Route,
        command: Command,
    ) -> Result<Bytes, Error> {
        debug_assert!(command.stamp.is_none(), "each attempt has its own stamp");
        let mut silent = Vec::new();
        loop {
            let outcome = match self.settle(route, &command, &mut retries).await {
                Err(Error::NotDone(_)) if !silent.is_empty() => Err(Error::NeedsUpgrade(silent))?,
                settled => settled?,
            };
            let older = match outcome.open().map_err(Error::Unknown)? {
                Ok(response) => return Ok(response),
                // The members announce their versions within a second after a start or an election.
                Err(Failure::NeedsUpgrade(older)) if older.iter().all(|(_, told)| *told == 0) => {
                    older
                }
                Err(failure) => return Err(error_of(failure)),
            };
            // The session has recorded the refusal, so no attempt of that number can run.
            retries.is_in_doubt = false;
            silent = ids(&older);
            let why = "the members have not announced their versions".to_owned();
            match retries.pause(why).await {
                Err(_) if !silent.is_empty() => return Err(Error::NeedsUpgrade(silent)),
                paused => paused?,
            }
        }
    }

    /// Sends a command under one sequence number until the control state has settled it.
    ///
    /// Invariant: once an attempt may have run (`is_in_doubt`), every retry has the same session
    /// and number, and a failure is [`Error::Unknown`] (thesis §6.3).
    async fn settle(
        &self,
        route: &impl Route,
        command: &Command,
        retries: &mut Retries<'_>,
    ) -> Result<Outcome, Error> {
        debug_assert!(!retries.is_in_doubt, "a new number could run it twice");
        // The number stays open until `sequence` is dropped. Until then, no other write of this
        // handle acknowledges it, so the session keeps its outcome for a retry.
        let (sequence, known) = self.begin()?;
        let mut session = match known {
            Some(session) => session,
            None => Box::pin(self.open(route, retries)).await?,
        };
        loop {
            // Each attempt acknowledges all numbers below `first_open`, and the session drops their
            // outcomes.
            let first_open = lock(&self.state)
                .open
                .front()
                .map_or(sequence.number, |first| *first);
            // The session would refuse a number this far ahead.
            if sequence.number - first_open >= WINDOW {
                let why = "an earlier write was still open".to_owned();
                retries.pause(why).await?;
                continue;
            }
            let ticket = Ticket {
                session,
                sequence: sequence.number,
                first_open,
            };
            let entry = Entry::Write(ticket, command.clone());
            let why = match route.attempt(&entry, retries.patience()).await {
                Ok(Effect::Settled(outcome)) => return Ok(outcome),
                // Forget the session, unless another write has already replaced it.
                Ok(Effect::NoSession) => {
                    lock(&self.state)
                        .session
                        .take_if(|current| *current == session);
                    // Only the old session knew whether an earlier attempt has run. In a new
                    // session, the command could run again.
                    if retries.is_in_doubt {
                        let why = "an answer was lost, and the session has ended since";
                        return Err(Error::Unknown(why.to_owned()));
                    }
                    // Pause first, or other writers could push the new session out meanwhile.
                    retries.pause("the session had ended".to_owned()).await?;
                    session = Box::pin(self.open(route, retries)).await?;
                    continue;
                }
                Ok(Effect::Busy | Effect::Number(_)) => "the sessions had no room".to_owned(),
                Err(Missed::NotDone(why)) => why,
                Err(Missed::Unknown(why)) => {
                    // The entry may still be committed, also after later attempts were refused. So
                    // the doubt stays until the session answers with an outcome.
                    retries.is_in_doubt = true;
                    retries.patience = retries.patience.saturating_mul(2);
                    why
                }
                Err(Missed::Final(error)) if retries.is_in_doubt => {
                    return Err(Error::Unknown(format!("an answer was lost; then, {error}")));
                }
                Err(Missed::Final(error)) => return Err(error),
            };
            retries.pause(why).await?;
        }
    }

    fn begin(&self) -> Result<(Sequence<'_>, Option<Session>), Error> {
        let mut state = lock(&self.state);
        if state.open.len() >= MAX_OPEN_WRITES {
            return Err(Error::NotDone(format!(
                "{MAX_OPEN_WRITES} writes are open, which is the limit. Retry later"
            )));
        }
        let number = state.next;
        state.next += 1;
        state.open.push_back(number);
        Ok((
            Sequence {
                writer: self,
                number,
            },
            state.session,
        ))
    }

    /// Opens a session, unless another caller has done so meanwhile. If the answer is lost, the
    /// retry opens a second session, and the first one expires.
    async fn open(&self, route: &impl Route, retries: &mut Retries<'_>) -> Result<Session, Error> {
        debug_assert!(!retries.is_in_doubt, "a new session could run it twice");
        let env = &retries.link.env;
        let Ok(_turn) = env.timeout_at(retries.deadline, self.opening.lock()).await else {
            return Err(retries.given_up("no majority had answered".to_owned()));
        };
        if let Some(session) = lock(&self.state).session {
            return Ok(session);
        }
        let key = env.files().random();
        let entry = &Entry::Open { key };
        let id = retries.repeat(|patience| async move {
            match route.attempt(entry, patience).await? {
                Effect::Number(id) => Ok(id),
                _ => Err(Missed::NotDone("the sessions had no room".to_owned())),
            }
        });
        let id = id.await?;
        Ok(*lock(&self.state).session.insert(Session { id, key }))
    }
}

pub(crate) fn read_response<R: DeserializeOwned>(response: &[u8]) -> Result<R, Error> {
    codec::read(response)
        .map_err(|error| Error::ResponseLost(format!("this program cannot read it: {error}")))
}

pub(crate) fn error_of(failure: Failure) -> Error {
    match failure {
        Failure::ResponseDropped => {
            Error::ResponseLost("it has over 4 KiB, so it was not kept for its writer".to_owned())
        }
        Failure::ResponseNotEncoded(why) => Error::ResponseLost(format!("cannot encode it: {why}")),
        Failure::Forgotten => {
            Error::Unknown("an answer was lost, and the session had no room to keep it".to_owned())
        }
        Failure::Fenced => {
            Error::Refused("the task's term has ended, and a newer leader has a token".to_owned())
        }
        Failure::NeedsUpgrade(older) => Error::NeedsUpgrade(ids(&older)),
        Failure::NumberUsed(newest) => Error::NumberUsed(newest),
        Failure::TooManyWriters => Error::Refused(format!(
            "`App::number` has named {MAX_WRITERS} writers, which is the limit. Use one of their \
             ids"
        )),
    }
}

fn ids(older: &[(NodeId, u32)]) -> Vec<NodeId> {
    older.iter().map(|(id, _)| *id).collect()
}
