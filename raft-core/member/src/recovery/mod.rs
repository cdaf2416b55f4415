//! The plan of a recovery, and its guards. The service uses them, too.
//!
//! The Raft core checks a recovery with the members that get its messages. But a member can be cut
//! off from those, and still answer an operator. So the member that recovers, and the operator's
//! process, first make a [`Survey`] with the calls of an operator.

mod answer;
mod plan;
mod survey;
mod text;

use std::time::Duration;

use quorate_raft_node::{NodeId, RecoverError, RecoverFailed, Recovery};
use quorate_tcp::CallError;

pub use self::answer::{Answer, Details, Listed};
pub use self::plan::{RecoveryPlan, Refusal};
pub use self::survey::{Sighting, Survey};
use crate::admin::ask_status;
use crate::calls::Link;
use crate::discovery::Card;

/// How long each address has to answer.
pub const PATIENCE: Duration = Duration::from_secs(2);

/// Why a recovery has not succeeded.
#[derive(Debug)]
#[allow(missing_docs)]
pub enum Failed {
    Guard(Refusal),
    Node(RecoverFailed),
}

/// Recovers the cluster with `attempt`, but gives up no member that has answered the `survey`.
pub async fn run<F: Future<Output = Result<Recovery, RecoverFailed>>>(
    survey: &Survey,
    lost: Option<Vec<NodeId>>,
    attempt: impl Fn(Option<Vec<NodeId>>) -> F,
) -> Result<Recovery, Failed> {
    survey.check(lost.as_deref()).map_err(Failed::Guard)?;
    if lost.is_some() || survey.protected().is_empty() {
        return attempt(lost).await.map_err(Failed::Node);
    }
    // Without a list, the core would give up all members that it does not reach. With a list, it
    // refuses before any vote if others are silent, and names them.
    match attempt(Some(survey.lost())).await {
        Err(RecoverFailed::Refused(RecoverError::OthersAreSilent { silent })) => {
            survey.check(Some(&silent)).map_err(Failed::Guard)?;
            attempt(Some(silent)).await.map_err(Failed::Node)
        }
        result => result.map_err(Failed::Node),
    }
}

/// Asks the members of a cluster or group over their port.
pub(crate) async fn survey(link: &Link, own: Answer, addresses: Vec<String>) -> Survey {
    let ask = |address: String| async move {
        match ask_status(link, &address).await {
            Ok(report) => Sighting::Member(Box::new(Answer::from(report))),
            // An empty member may run no Raft core, and then has no report.
            Err(CallError::NotSent(_)) => match Card::at(link, &address).await {
                Some(card) if card.is_empty => Sighting::Empty,
                _ => Sighting::Silent,
            },
            Err(_) => Sighting::Silent,
        }
    };
    Survey::make(own, addresses, ask).await
}
