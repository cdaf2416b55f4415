//! Several proposals in one call.

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::command::Command;
use crate::{Applied, Node, ProposeFailed, Replicated};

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
        let inbox = self.inbox();
        async move {
            let proposals = commands.into_iter().map(|command| {
                let (reply, answer) = oneshot::channel();
                ((command, reply), answer)
            });
            let (proposals, answers): (_, Vec<_>) = proposals.unzip();
            // A reply that is dropped after the node took the commands may belong to one that it
            // proposed.
            let unanswered = match inbox.send(Command::ProposeMany { proposals }).await {
                Ok(()) => ProposeFailed::Unknown,
                Err(_) => ProposeFailed::Stopped,
            };
            // The commands are applied in order. So the caller wakes up once if it waits for the
            // last one first.
            let mut results = Vec::with_capacity(answers.len());
            for answer in answers.into_iter().rev() {
                results.push(answer.await.unwrap_or_else(|_| Err(unanswered.clone())));
            }
            results.reverse();
            results
        }
    }
}
