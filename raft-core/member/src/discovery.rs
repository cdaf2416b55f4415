//! Asking an address who runs there, and the answer of a member. That needs no leader.

use std::time::Duration;

use quorate_raft_node::{ClusterId, NodeId, ReadLevel};
use quorate_tcp::CallError;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::admin::request_init;
use crate::calls::{Boxed, Link, Topic, is_too_new, too_old};
use crate::local::Local;
use crate::roster::is_empty;
use crate::serve::{Ask, Reply};
use crate::start::machine::{self, Cluster, InitAnswer, InitRequest, Phase, short_id};
use crate::start::peers::{CARD_TIMEOUT, Peers};

/// What a member says about itself to one that joins. A copy in a group also sends it in place of
/// a [`machine::Card`].
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Card {
    id: Option<NodeId>,
    /// The id of its cluster, and the one before the last recovery.
    clusters: Vec<u128>,
    is_empty: bool,
    /// The [`App::VERSION`](crate::App::VERSION) that its state has reached, or 0 if it is busy.
    version: u32,
    /// Identifies the first state with which this empty initial member waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first: Option<u32>,
    /// True if a Raft node runs there, since 0.1.4. Without it, 0.1.4 sends no [`Ask::Tie`].
    #[serde(default)]
    reads_ties: bool,
}

impl Card {
    pub(crate) async fn of(local: &Local) -> Self {
        // A member that applies slowly must not pass for a silent one.
        let version = local.read_once(ReadLevel::Local, |replica, _| replica.control.version());
        let version = local.link.env.timeout(CARD_TIMEOUT / 4, version).await;
        let first = match local.roster.desk().map(|desk| desk.card().phase) {
            Some(Phase::Empty { first_state }) => first_state,
            _ => None,
        };
        Self {
            first,
            reads_ties: true,
            id: Some(local.roster.id()),
            clusters: local.roster.clusters().into_iter().flatten().collect(),
            is_empty: is_empty(&local.roster.status()) || first.is_some(),
            version: version.map_or(0, Result::unwrap_or_default),
        }
    }

    /// The card of a member that waits without a Raft node.
    pub(crate) fn empty(id: NodeId) -> Self {
        Self {
            id: Some(id),
            is_empty: true,
            ..Self::default()
        }
    }

    async fn ask(link: &Link, address: &str) -> Result<Self, CallError> {
        match link
            .ask(address, Topic::Commands, &Ask::Card, CARD_TIMEOUT)
            .await?
        {
            Reply::Card(card) => Ok(card),
            _ => Err(no_card(address)),
        }
    }

    fn for_start(&self) -> machine::Card {
        let id = |at: usize| self.clusters.get(at).map(|id| short_id(ClusterId(*id)));
        let first_state = self.first;
        machine::Card {
            id: self.id,
            process: None,
            seats: None,
            phase: if self.is_empty {
                Phase::Empty { first_state }
            } else {
                Phase::Member(Cluster::of_older_release(id(0), id(1)))
            },
        }
    }
}

fn no_card(address: &str) -> CallError {
    CallError::Refused(format!("{address} has sent no start-up status"))
}

impl Peers for Link {
    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
        self.calls.resolve(address)
    }

    fn card<'a>(&'a self, address: &'a str) -> Boxed<'a, Result<machine::Card, String>> {
        Box::pin(async move {
            let reply = self.ask(address, Topic::Commands, &Ask::StartCard, CARD_TIMEOUT);
            match reply.await {
                Ok(Reply::StartCard(card)) => Ok(*card),
                // A copy in a group has no start machine.
                Ok(Reply::Card(card)) => Ok(card.for_start()),
                Ok(_) => Err(no_card(address).to_string()),
                Err(error) if is_too_new(&error) => Ok(machine::Card::TOO_OLD),
                Err(error) => Err(error.to_string()),
            }
        })
    }

    fn init<'a>(
        &'a self,
        address: &'a str,
        request: &'a InitRequest,
    ) -> Boxed<'a, Result<InitAnswer, CallError>> {
        Box::pin(request_init(self, address, request))
    }
}

/// The version that the first member with data has reached, or 0. Fails if Raft cannot connect to
/// the release of that member.
pub(crate) async fn reached_version(link: &Link, addresses: &[String]) -> Result<u32, Error> {
    for address in addresses {
        match Card::ask(link, address).await {
            Ok(card) if card.is_empty => {}
            Ok(card) if card.reads_ties => return Ok(card.version),
            Ok(_) | Err(CallError::Unsupported(_)) => {
                return Err(Error::Refused(too_old(address)));
            }
            Err(_) => {}
        }
    }
    Ok(0)
}

/// Fails with [`CallError::Unsupported`] if Raft cannot connect to the release of the member that
/// runs at `address`. The hello of calls is the same in those releases.
pub(crate) async fn check_release(
    link: &Link,
    address: &str,
    timeout: Duration,
) -> Result<(), CallError> {
    let ping = Ask::Pinned(None, Box::new(Ask::Ping));
    match link.ask(address, Topic::Commands, &ping, timeout).await {
        Ok(Reply::Pong) | Err(CallError::Unsupported(_)) => {
            Err(CallError::Unsupported(too_old(address)))
        }
        answer => answer.map(drop),
    }
}
