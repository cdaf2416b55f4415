//! Subscriptions to the applied commands.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::{Index, ReadLevel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::answer::Outcome;
use crate::audience::{Audience, Permission};
use crate::client::Feed;
use crate::entry::Command;
use crate::local::Local;
use crate::writer::Missed;
use crate::{App, Error, Stored, codec};

const MAX_SUBSCRIBERS: usize = 1_024;
/// The bytes that may wait for one subscriber.
const MAX_WAITING_BYTES: usize = 16 << 20;
/// The overhead of a change in bytes, besides its command and its response.
const CHANGE_BYTES: usize = 256;

/// The commands that a member applies, in order and each once. From
/// [`Member::changes`](crate::Member::changes) or [`Client::changes`](crate::Client::changes).
pub struct Changes<A> {
    source: Source,
    /// That of the member in this process. The stream ends with it.
    permission: Option<AssertUnwindSafe<Permission>>,
    app: PhantomData<fn() -> A>,
}

enum Source {
    Member(mpsc::UnboundedReceiver<Item>),
    Client(AssertUnwindSafe<Feed>),
    Ended(AssertUnwindSafe<Error>),
}

/// A change, or the reason why none follows.
type Item = Result<Waiting, &'static str>;

/// A command that has run.
#[non_exhaustive]
pub struct Change<A: App> {
    /// Its [`Context::index`](crate::Context::index), which is the same on all members. The indexes
    /// grow, with gaps.
    pub index: Index,
    /// The command.
    pub command: A::Command,
    /// What [`App::apply`] returned.
    pub response: A::Response,
}

struct Waiting {
    index: Index,
    command: Bytes,
    outcome: Outcome,
    _room: OwnedSemaphorePermit,
}

impl<A: App> Changes<A> {
    pub(crate) const fn of(feed: Feed) -> Self {
        Self {
            source: Source::Client(AssertUnwindSafe(feed)),
            permission: None,
            app: PhantomData,
        }
    }

    /// Waits for the next command. The future can be dropped without a loss.
    ///
    /// Returns `None` for good as soon as a change would be missing: too many have waited, a
    /// [migration](App::upgrade) has run, the member has caught up from a snapshot, has
    /// [diverged](crate::Member::verify) or has stopped, or the client has reached no member until
    /// its timeout. [`error`](Self::error) says which. Then call `changes` again, and continue from
    /// the state that it shows.
    ///
    /// The stream also ends, with a warning in the log, at a command or a response that this
    /// program cannot read. If a newer program has written it, upgrade this one.
    pub async fn next(&mut self) -> Option<Change<A>> {
        let next = match &mut self.source {
            Source::Member(waiting) => receive(waiting, self.permission.as_deref_mut())
                .await
                .map(|it| (it.index, it.command, it.outcome)),
            Source::Client(feed) => Box::pin(feed.next()).await,
            Source::Ended(_) => return None,
        };
        let change = next.and_then(|(index, command, outcome)| {
            Change::read(index, &command, &outcome).map_err(|error| {
                tracing::warn!(
                    index = index.0,
                    error,
                    "a stream of changes ends at one that this program cannot read"
                );
                Error::Refused(format!("this program cannot read change {index}: {error}"))
            })
        });
        let end = |error| self.source = Source::Ended(AssertUnwindSafe(error));
        change.map_err(end).ok()
    }

    /// Why the stream has ended. `None` until [`next`](Self::next) has returned `None`.
    ///
    /// [`Error::Refused`] means that a change is missing or unreadable. After any other error,
    /// not all members have answered, and the text has the reasons of those that have.
    /// [`Client::changes_after`](crate::Client::changes_after) may then still continue after the
    /// last index.
    pub fn error(&self) -> Option<&Error> {
        match &self.source {
            Source::Ended(error) => Some(error),
            Source::Member(_) | Source::Client(_) => None,
        }
    }
}

async fn receive(
    waiting: &mut mpsc::UnboundedReceiver<Item>,
    permission: Option<&mut Permission>,
) -> Result<Waiting, Error> {
    let marked = || Error::NotDone("the member is marked as diverged. Use another one".to_owned());
    let next = match permission {
        None => waiting.recv().await,
        Some(permission) => tokio::select! {
            biased;
            next = waiting.recv() => permission.holds().then_some(next).ok_or_else(marked)?,
            () = permission.revoked() => return Err(marked()),
        },
    };
    let next = next.ok_or_else(|| Error::NotDone("the member has stopped".to_owned()))?;
    next.map_err(|why| Error::Refused(format!("{why}. Begin again with `Member::changes`")))
}

impl Local {
    /// Runs `view` on the state, and follows all commands after that state.
    pub(crate) async fn subscribe<A: Stored, R: Send + 'static>(
        &self,
        audience: Audience,
        view: impl FnOnce(&A) -> R + Send + 'static,
        timeout: Duration,
    ) -> Result<(R, Changes<A>), Error> {
        self.catch_up(audience, timeout).await?;
        let permission = (audience == Audience::User).then(|| Permission::of(self));
        let read = self.read_once(ReadLevel::Local, |replica, _| {
            permission.as_ref().is_none_or(Permission::holds).then(|| {
                let mut changes = replica.subscribers.add()?;
                changes.permission = permission.map(AssertUnwindSafe);
                Ok((view(replica.app()), changes))
            })
        });
        let missed = match read.await {
            Ok(Some(subscribed)) if self.may_answer(audience) => return subscribed,
            Ok(_) => self.refusal().await,
            Err(failed) => self.missed_read(failed, timeout).await,
        };
        Err(match missed {
            Missed::Final(error) => error,
            Missed::NotDone(why) | Missed::Unknown(why) => Error::NotDone(why),
        })
    }
}

impl<A: App> Change<A> {
    fn read(index: Index, command: &[u8], outcome: &Outcome) -> Result<Self, String> {
        let command = Command::read::<A>(command)?;
        let response = outcome.open().ok().and_then(Result::ok);
        let response = response.ok_or("the member could not encode the response")?;
        Ok(Self {
            index,
            command,
            response: codec::read(&response)?,
        })
    }
}

impl<A> fmt::Debug for Changes<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").finish_non_exhaustive()
    }
}

impl<A: App<Command: fmt::Debug, Response: fmt::Debug>> fmt::Debug for Change<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Change")
            .field("index", &self.index)
            .field("command", &self.command)
            .field("response", &self.response)
            .finish()
    }
}

/// A `RefCell`, because subscribing happens inside a read, which has only a shared reference to the
/// state.
#[derive(Default)]
pub(crate) struct Subscribers(RefCell<Vec<Subscriber>>);

struct Subscriber {
    waiting: mpsc::UnboundedSender<Item>,
    room: Arc<Semaphore>,
}

impl Subscribers {
    pub(crate) fn add<A>(&self) -> Result<Changes<A>, Error> {
        let mut subscribers = self.0.borrow_mut();
        subscribers.retain(|subscriber| !subscriber.waiting.is_closed());
        if subscribers.len() >= MAX_SUBSCRIBERS {
            return Err(Error::NotDone(format!(
                "this member has {MAX_SUBSCRIBERS} subscribers, which is the limit. Let several \
                 readers share one"
            )));
        }
        let (waiting, receiver) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(MAX_WAITING_BYTES));
        subscribers.push(Subscriber { waiting, room });
        Ok(Changes {
            source: Source::Member(receiver),
            permission: None,
            app: PhantomData,
        })
    }

    /// Ends all streams.
    pub(crate) fn end(&mut self, why: &'static str) {
        for subscriber in self.0.take() {
            let _ = subscriber.waiting.send(Err(why));
        }
    }

    /// Never waits. A subscriber without room is dropped, which ends its stream.
    #[inline]
    pub(crate) fn publish(&mut self, index: Index, command: &[u8], outcome: &Outcome) {
        if self.0.get_mut().is_empty() {
            return;
        }
        let bytes = (CHANGE_BYTES + command.len() + outcome.0.len()).min(MAX_WAITING_BYTES);
        // The command is a slice of a larger message, which a slow subscriber must not keep.
        let mut copy = None;
        self.0.get_mut().retain(|subscriber| {
            let room = Arc::clone(&subscriber.room).try_acquire_many_owned(bytes as u32);
            let Ok(room) = room else {
                let _ = subscriber
                    .waiting
                    .send(Err("16 MiB of changes have waited for the reader"));
                return false;
            };
            let command = copy.get_or_insert_with(|| Bytes::copy_from_slice(command));
            let change = Waiting {
                index,
                command: command.clone(),
                outcome: outcome.clone(),
                _room: room,
            };
            subscriber.waiting.send(Ok(change)).is_ok()
        });
    }
}
