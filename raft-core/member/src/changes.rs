//! Subscriptions to the applied commands.

use std::cell::RefCell;
use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_node::Index;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::answer::Outcome;
use crate::entry::Command;
use crate::{App, Error, codec};

const MAX_SUBSCRIBERS: usize = 1_024;
/// The bytes that may wait for one subscriber.
const MAX_WAITING_BYTES: usize = 16 << 20;
/// The overhead of a change in bytes, besides its command and its response.
const CHANGE_BYTES: usize = 256;

/// The commands that a member applies, in order and each once. From
/// [`Member::changes`](crate::Member::changes).
pub struct Changes<A> {
    waiting: mpsc::UnboundedReceiver<Waiting>,
    app: PhantomData<fn() -> A>,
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
    /// Waits for the next command. The future can be dropped without a loss.
    ///
    /// Returns `None` for good as soon as a command would be missing: 16 MiB of changes have
    /// waited, the member has caught up from a snapshot, or it has stopped. Then call
    /// [`Member::changes`](crate::Member::changes) again, and continue from the state that it
    /// shows.
    pub async fn next(&mut self) -> Option<Change<A>> {
        let waiting = self.waiting.recv().await?;
        let read = || {
            Some(Change {
                index: waiting.index,
                command: Command::read::<A>(&waiting.command).ok()?,
                response: codec::read(&waiting.outcome.open().ok()?.ok()?).ok()?,
            })
        };
        let change = read();
        if change.is_none() {
            // A change that cannot be decoded would be a gap in the stream, so the stream ends.
            self.waiting = mpsc::unbounded_channel().1;
        }
        change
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
                "this member has {MAX_SUBSCRIBERS} subscribers, which is the limit. Let several readers share one"
            )));
        }
        let (waiting, receiver) = mpsc::unbounded_channel();
        let room = Arc::new(Semaphore::new(MAX_WAITING_BYTES));
        subscribers.push(Subscriber { waiting, room });
        Ok(Changes {
            waiting: receiver,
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
