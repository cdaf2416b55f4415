//! Subscriptions to the applied commands.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_node::Index;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::answer::Outcome;
use crate::client::Feed;
use crate::entry::Command;
use crate::{App, Error, codec};

const MAX_SUBSCRIBERS: usize = 1_024;
/// The bytes that may wait for one subscriber.
const MAX_WAITING_BYTES: usize = 16 << 20;
/// The overhead of a change in bytes, besides its command and its response.
const CHANGE_BYTES: usize = 256;

/// The commands that a member applies, in order and each once. From
/// [`Member::changes`](crate::Member::changes) or [`Client::changes`](crate::Client::changes).
pub struct Changes<A> {
    source: Source,
    app: PhantomData<fn() -> A>,
}

enum Source {
    Member(mpsc::UnboundedReceiver<Waiting>),
    Client(AssertUnwindSafe<Feed>),
    Ended,
}

/// A command that has run.
#[non_exhaustive]
pub struct Change<A: App> {
    /// Its place in the log, which is the same on all members. The indexes grow, with gaps.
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
            app: PhantomData,
        }
    }

    /// Waits for the next command. The future can be dropped without a loss.
    ///
    /// Returns `None` for good as soon as a change would be missing: too many have waited, a
    /// [migration](App::upgrade) has run, the member has caught up from a snapshot or has stopped,
    /// or the client has reached no member until its timeout. Then call `changes` again, and
    /// continue from the state that it shows.
    ///
    /// The stream also ends, with a warning in the log, at a command or a response that this
    /// program cannot read. If a newer program has written it, upgrade this one.
    pub async fn next(&mut self) -> Option<Change<A>> {
        let next = match &mut self.source {
            Source::Member(waiting) => waiting
                .recv()
                .await
                .map(|it| (it.index, it.command, it.outcome)),
            Source::Client(feed) => feed.next().await,
            Source::Ended => None,
        };
        let change = next.and_then(|(index, command, outcome)| {
            let warn = |error: &String| {
                tracing::warn!(
                    index = index.0,
                    error,
                    "a stream of changes ends at one that this program cannot read"
                );
            };
            Change::read(index, &command, &outcome)
                .inspect_err(warn)
                .ok()
        });
        if change.is_none() {
            // A change that cannot be decoded would be a gap in the stream, too.
            self.source = Source::Ended;
        }
        change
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
    waiting: mpsc::UnboundedSender<Waiting>,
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
            app: PhantomData,
        })
    }

    /// Never waits. A subscriber without room is dropped, which ends its stream.
    pub(crate) fn publish(&mut self, index: Index, command: &Bytes, outcome: &Outcome) {
        let bytes = (CHANGE_BYTES + command.len() + outcome.0.len()).min(MAX_WAITING_BYTES);
        // The command is a slice of a larger message, which a slow subscriber must not keep.
        let mut copy = None;
        self.0.get_mut().retain(|subscriber| {
            let room = Arc::clone(&subscriber.room).try_acquire_many_owned(bytes as u32);
            room.is_ok_and(|room| {
                let command = copy.get_or_insert_with(|| Bytes::copy_from_slice(command));
                let change = Waiting {
                    index,
                    command: command.clone(),
                    outcome: outcome.clone(),
                    _room: room,
                };
                subscriber.waiting.send(change).is_ok()
            })
        });
    }
}
