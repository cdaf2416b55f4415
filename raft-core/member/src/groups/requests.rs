//! What hosts ask each other about a group.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::{GroupId, NodeId};
use quorate_tcp::CallError;
use serde::{Deserialize, Serialize};

use super::table::Table;
use crate::calls::{Link, Topic, reply};
use crate::settings::RAISE_VERSION;
use crate::{Error, Stored};

/// The time between two attempts.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// Each attempt of a request can cost a read, so its pauses double up to this.
pub(super) const MAX_PAUSE: Duration = Duration::from_millis(400);

/// A host that has not answered after this time is asked again.
const PATIENCE: Duration = Duration::from_secs(10);

/// The body of a call with [`Topic::Groups`]. `host` is the id that the caller expects at the
/// address.
#[derive(Deserialize, Serialize)]
pub(super) enum HostRequest {
    /// Keeps an unused id for `founder`, whose first state has this
    /// [`App::VERSION`](crate::App::VERSION).
    Reserve {
        host: NodeId,
        founder: NodeId,
        version: u32,
    },
    /// Starts a member that joins. The group runs at some of the `addresses`.
    Invite {
        host: NodeId,
        addresses: Vec<String>,
    },
    /// The answer is a [`Standing`](super::moves::Standing), or `None` if this host cannot tell.
    Standing { of: NodeId },
    /// The answer lists those of the groups of which the host has no copy, or only an invited one.
    Missing { host: NodeId, ids: Vec<GroupId> },
    /// The host is a member of the group, which runs at some of the `addresses`, but has listed it
    /// as missing.
    Lost {
        host: NodeId,
        addresses: Vec<String>,
        is_voter: bool,
    },
    /// The answer has the id and the card of each recovered group on the host.
    Recovered,
    /// The answer lists the running groups in which a host has taken part, each with whether it
    /// votes.
    Expected { of: NodeId },
}

impl<A: Stored> Table<A> {
    /// An older host would become a voter, and then stop at the group's state.
    pub(super) fn check_version(&self, id: GroupId, needed: u32) -> Result<(), Error> {
        let me = self.host.id();
        let own = self.settings.version::<A>();
        if needed > own {
            return Err(Error::Refused(format!(
                "{id} needs `App::VERSION` {needed}, but {me} has {own}. {RAISE_VERSION}"
            )));
        }
        Ok(())
    }

    pub(super) async fn answer(
        self: &Arc<Self>,
        id: GroupId,
        ask: HostRequest,
    ) -> Result<Bytes, CallError> {
        let me = self.host.id();
        let done = match ask {
            HostRequest::Standing { of } => return reply(&self.standing_of(id, of).await),
            HostRequest::Recovered => return reply(&self.recovered_cards()),
            HostRequest::Expected { of } => return reply(&self.groups_of(of).await?),
            HostRequest::Reserve { host, .. }
            | HostRequest::Invite { host, .. }
            | HostRequest::Missing { host, .. }
            | HostRequest::Lost { host, .. }
                if host != me =>
            {
                Err(Error::Refused(format!(
                    "this is {me}, not {host}. Correct the address"
                )))
            }
            HostRequest::Reserve {
                founder, version, ..
            } => self.reserve(id, founder, version).await,
            HostRequest::Invite { addresses, .. } => self.accept(id, &addresses).await,
            HostRequest::Missing { ids, .. } => return reply(&self.missing_among(ids)),
            HostRequest::Lost {
                addresses,
                is_voter,
                ..
            } => self.hear_loss(id, addresses, is_voter).await,
        };
        match done {
            Ok(()) => reply(&()),
            Err(Error::NotDone(why) | Error::Unknown(why)) => Err(CallError::NotSent(why)),
            Err(Error::Refused(why)) => Err(CallError::Refused(why)),
            Err(error) => Err(CallError::Refused(error.to_string())),
        }
    }
}

/// Repeats a request until the host agrees or refuses, or until the deadline. It changes no group,
/// so a failure is `NotDone` or `Refused`.
pub(super) async fn retry(
    link: &Link,
    address: &str,
    ask: impl Fn() -> HostRequest,
    deadline: Instant,
) -> Result<(), Error> {
    let mut pause = PAUSE;
    loop {
        let patience = deadline
            .since(link.env.now())
            .clamp(PATIENCE / 10, PATIENCE);
        let why = match link.ask(address, Topic::Groups, &ask(), patience).await {
            Ok(()) => return Ok(()),
            Err(CallError::Refused(why) | CallError::Unsupported(why)) => {
                return Err(Error::Refused(why));
            }
            Err(error) => error,
        };
        link.env.sleep(pause).await;
        pause = (2 * pause).min(MAX_PAUSE);
        if link.env.now() >= deadline {
            let timeout = link.timeout;
            return Err(Error::NotDone(format!(
                "the host at {address} has not agreed within {timeout:.1?}: {why}"
            )));
        }
    }
}
