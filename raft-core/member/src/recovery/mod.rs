//! The plan of a recovery, and its guards. The service uses them, too.
//!
//! The Raft core checks a recovery with the members that get its messages. But a member can be cut
//! off from those, and still answer an operator. So the member that recovers, and the operator's
//! process, first make a [`Survey`] with the calls of an operator.

mod answer;
mod disks;
mod guards;
mod plan;
mod survey;
mod text;

use std::time::Duration;

use quorate_raft_node::{NodeId, RecoverError, RecoverFailed, Recovery};
use quorate_tcp::CallError;

pub use self::answer::{Answer, Details, Listed};
pub use self::guards::{Refusal, check_clock};
pub use self::plan::RecoveryPlan;
pub use self::survey::{Sighting, Survey};
use crate::admin::ask_status;
use crate::calls::Link;
use crate::start::peers::Peers;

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
    if lost.is_none() && survey.protected().is_empty() {
        return attempt(None).await.map_err(Failed::Node);
    }
    // Without a list, the core would give up all members that it does not reach. With a list, it
    // refuses before any vote if others are silent, and names them.
    let is_allowed = |silent: &[NodeId]| {
        let named = lost.as_deref();
        named.is_none_or(|named| survey.explains_difference(named, silent))
    };
    match attempt(Some(lost.clone().unwrap_or_else(|| survey.lost()))).await {
        Err(RecoverFailed::Refused(RecoverError::OthersAreSilent { silent }))
            if is_allowed(&silent) =>
        {
            survey.check(Some(&silent)).map_err(Failed::Guard)?;
            attempt(Some(silent)).await.map_err(Failed::Node)
        }
        result => result.map_err(Failed::Node),
    }
}

/// Asks the members of a cluster or group over their port.
pub(crate) async fn survey(link: &Link, own: Answer, addresses: Vec<String>) -> Survey {
    let asking = &own.clone();
    let ours = asking.cluster();
    let ask = |address: String| async move {
        let answer = match ask_status(link, &address).await {
            Ok(report) => Some(Box::new(Answer::from(report))),
            // A member has no report before the start of its Raft core.
            Err(CallError::NotSent(_)) => None,
            // It is too old to send a report, but it runs, and may have a majority with others.
            Err(CallError::Unsupported(_)) => {
                let mut members = asking.members.iter();
                let member = members.find(|it| it.address.as_ref() == Some(&address));
                return member.map_or(Sighting::Silent, |it| Sighting::Unreadable(it.id));
            }
            Err(_) => return Sighting::Silent,
        };
        match answer {
            Some(answer) if !answer.is_of_another_cluster(ours) || answer.is_kin_of(asking) => {
                return Sighting::Member(answer);
            }
            // The card of a copy in a group does not tell whether there is a leader.
            Some(answer) if answer.leader.is_none() => return Sighting::OtherCluster,
            _ => {}
        }
        let card = link.card(&address).await;
        card.map_or(Sighting::Silent, |card| Sighting::of_card(&card, ours))
    };
    let resolve =
        |name: String| async move { link.env.timeout(PATIENCE, link.resolve(&name)).await.ok() };
    Survey::make(own, addresses, resolve, ask).await
}
