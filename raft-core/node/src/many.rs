//! Several proposals in one call.

use std::future::{pending, poll_fn};
use std::mem;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::task::Poll;

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::command::{Command, Outcome, Reply};
use crate::inbox::Inbox;
use crate::work::lock;
use crate::{Applied, Index, Node, ProposeFailed, Replicated};

type Proposals<R> = Vec<(Bytes, Reply<R>)>;

/// Collects the outcomes of one call. The caller gets them when the last [`Reply`] is gone.
pub(crate) struct Outcomes<R> {
    pub(crate) all: Mutex<Vec<Outcome<R>>>,
    caller: Option<oneshot::Sender<Vec<Outcome<R>>>>,
}

impl<R> Drop for Outcomes<R> {
    fn drop(&mut self) {
        if let Some(caller) = self.caller.take() {
            let _ = caller.send(mem::take(&mut lock(&self.all)));
        }
    }
}

impl<S: Replicated> Node<S> {
    /// Like [`propose`](Self::propose) for each command, but wakes the node's task once. Returns
    /// one result for each command, in the order of the commands, when all are known.
    ///
    /// The commands become consecutive entries. They are no transaction, but **the commands that
    /// run are always the first ones**:
    ///
    /// | if | then |
    /// |---|---|
    /// | the node does not lead, or has stopped | all commands fail with the same error |
    /// | a command exceeds a limit on waiting proposals | it and all later ones are [`Overloaded`](ProposeFailed::Overloaded) |
    /// | a command is [`TooLarge`](ProposeFailed::TooLarge) | all later ones are [`Skipped`](ProposeFailed::Skipped) |
    /// | a new leader keeps only the first commands | these return their responses, and the others are [`Lost`](ProposeFailed::Lost) |
    /// | the node stops, or receives a snapshot | the commands that it proposed but did not apply are [`Unknown`](ProposeFailed::Unknown) |
    ///
    /// Dropping the future does not cancel the commands.
    ///
    /// ```
    /// # use quorate_raft_node::{Bytes, Node, ProposeFailed, StateMachine};
    /// # async fn import(node: Node<impl StateMachine>, rows: Vec<Bytes>) -> Result<(), ProposeFailed> {
    /// for result in node.propose_many(rows).await {
    ///     println!("applied at {}", result?.position);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn propose_many(
        &self,
        commands: Vec<Bytes>,
    ) -> impl Future<Output = Vec<Result<Applied<S::Response>, ProposeFailed>>> + Send + use<S>
    {
        let call = |proposals| Command::ProposeMany { proposals };
        propose_all(self.inbox(), commands, call, pending())
    }

    /// Like [`propose_anywhere`](Self::propose_anywhere) for each command, in one call. The refusal
    /// of one command does not concern the later ones. After `expired`, the missing results are
    /// [`Unknown`](ProposeFailed::Unknown).
    #[doc(hidden)]
    pub async fn propose_each(
        &self,
        commands: Vec<Bytes>,
        expired: impl Future<Output = ()>,
    ) -> Vec<Result<Applied<S::Response>, ProposeFailed>> {
        let call = |proposals| Command::ProposeEach { proposals };
        propose_all(self.inbox(), commands, call, expired).await
    }

    /// The last command that the state machine has begun. Unlike the status, it also advances
    /// within a batch.
    #[doc(hidden)]
    pub fn applying(&self) -> Index {
        self.inbox().published.last_taken()
    }

    /// The size up to which an entry is accepted, and keeps each append within its usual size.
    #[doc(hidden)]
    pub fn max_packed_bytes(&self) -> usize {
        self.inbox().published.max_packed_bytes
    }

    /// Whether a round trip is so short that calls wait for the batch before them.
    #[doc(hidden)]
    pub fn is_near(&self) -> bool {
        self.inbox().published.is_near.load(Ordering::Relaxed)
    }
}

async fn propose_all<S: Replicated>(
    inbox: Arc<Inbox<S>>,
    commands: Vec<Bytes>,
    call: fn(Proposals<S::Response>) -> Command<S>,
    expired: impl Future<Output = ()>,
) -> Vec<Outcome<S::Response>> {
    let count = commands.len();
    let (caller, answer) = oneshot::channel();
    let all = |failed: ProposeFailed| (0..count).map(|_| Err(failed.clone())).collect();
    let outcomes = Arc::new(Outcomes {
        all: Mutex::new(all(ProposeFailed::Unknown)),
        caller: Some(caller),
    });
    let so_far = Arc::downgrade(&outcomes);
    let replies = (0..count).map(move |at| Reply::OfMany(Arc::clone(&outcomes), at));
    let proposals = commands.into_iter().zip(replies).collect();
    let complete = async {
        let Ok(_caller) = inbox.send(call(proposals)).await else {
            return all(ProposeFailed::Stopped);
        };
        let outcomes = answer.await.expect("dropped outcomes are sent");
        inbox.send_responses();
        outcomes
    };
    let partial = async {
        expired.await;
        // Without a reply left, the complete outcomes are on their way.
        let Some(so_far) = so_far.upgrade() else {
            return pending().await;
        };
        mem::replace(&mut *lock(&so_far.all), all(ProposeFailed::Unknown))
    };
    let mut complete = pin!(complete);
    let mut partial = pin!(partial);
    poll_fn(|cx| match complete.as_mut().poll(cx) {
        Poll::Pending => partial.as_mut().poll(cx),
        ready @ Poll::Ready(_) => ready,
    })
    .await
}
