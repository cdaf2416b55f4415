//! Reaching all members through one of them.
//!
//! Only the program can connect to members on its own [`Connections`](crate::Connections). So a
//! member that gets a stream of [`Origin::Admin`] relays the operator's calls to the others. They
//! see ordinary calls of a node.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::env::Env;
use quorate_raft_node::small::SmallMap;
use quorate_tcp::{CallError, Origin};
use serde::{Deserialize, Serialize};

use super::MAX_RTT;
use super::requests::{Ask, Envelope};
use crate::calls::{self, Boxed, Calls, Limit, Link, Request, Topic, reply};
use crate::{lock, serve};

/// The body of a call with [`Topic::Admin`], in place of an [`Envelope`].
#[derive(Deserialize, Serialize)]
pub(crate) enum RelayAsk {
    /// Whether the member relays for this caller.
    Offer,
    /// The answer has the bytes of the other member's answer.
    Call {
        to: String,
        wait: Duration,
        request: Bytes,
    },
}

impl RelayAsk {
    /// `None` for any other request.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let is_admin = request.topic == Topic::Admin && request.group.is_none();
        is_admin.then(|| request.body().ok())?
    }

    /// No call goes anywhere but to the addresses of the `members` and the `seeds`.
    pub(crate) async fn answer(
        self,
        origin: Origin,
        link: &Link,
        members: &[String],
        seeds: &[String],
    ) -> Result<Bytes, CallError> {
        self.relay(origin, link, members, seeds, false).await
    }

    /// Like [`answer`](Self::answer), also for calls that name a group.
    pub(crate) async fn answer_as_host(
        self,
        origin: Origin,
        link: &Link,
        members: &[String],
        seeds: &[String],
    ) -> Result<Bytes, CallError> {
        self.relay(origin, link, members, seeds, true).await
    }

    async fn relay(
        self,
        origin: Origin,
        link: &Link,
        members: &[String],
        seeds: &[String],
        has_groups: bool,
    ) -> Result<Bytes, CallError> {
        let is_permitted = origin == Origin::Admin;
        match self {
            Self::Offer => reply(&is_permitted),
            Self::Call { .. } if !is_permitted => Err(CallError::Refused(
                "a member relays calls only for a stream of `Origin::Admin`".to_owned(),
            )),
            Self::Call { to, .. } if !members.contains(&to) && !seeds.contains(&to) => Err(
                CallError::NotSent(format!("{to} is neither a member nor a seed")),
            ),
            Self::Call { to, wait, request } => {
                let answer = calls::answer(origin, request.clone(), |decoded| async move {
                    let is_foreign = decoded.group.is_some() && !has_groups;
                    if is_foreign || !may_be_relayed(&decoded, members.contains(&to))? {
                        let why = "this call is not relayed. Send it to that member's admin port";
                        return Err(CallError::Refused(why.to_owned()));
                    }
                    link.calls.call_within(&link.env, &to, request, wait).await
                });
                reply(&answer.await)
            }
        }
    }
}

/// The other member grants a relayed call the permissions of a node, so only an operator's calls
/// may pass. For a restore or a recovery, the operator must name the member. A seed that is no
/// member may belong to another cluster, so it gets only the calls of a bootstrap.
fn may_be_relayed(request: &Request, is_to_member: bool) -> Result<bool, CallError> {
    Ok(match request.topic {
        Topic::Admin => match request.body::<Envelope>()?.ask {
            Ask::Init(init) => init.from.is_none(),
            Ask::Recover(_) => false,
            Ask::Status | Ask::Hosts | Ask::HostStatus => true,
            _ => is_to_member,
        },
        Topic::Commands => matches!(request.body()?, serve::Ask::StartCard),
        Topic::Members | Topic::Groups | Topic::Clock | Topic::Bundles => false,
    })
}

/// The operator's side. It calls the named addresses directly, and all others through a named
/// member that offers to relay.
pub(super) struct Routes {
    pub(super) direct: Link,
    /// Also has the IP addresses of the names, which `init` calls.
    named: Mutex<BTreeSet<String>>,
    /// Whether a named member relays, once it has said so.
    offers: Mutex<SmallMap<String, bool>>,
    /// The relaying member that has answered last.
    relay: Mutex<Option<String>>,
}

impl Routes {
    pub(super) fn new(direct: Link, named: Vec<String>) -> Self {
        Self {
            direct,
            named: Mutex::new(named.into_iter().collect()),
            offers: Mutex::default(),
            relay: Mutex::default(),
        }
    }

    pub(super) fn relay(&self) -> Option<String> {
        lock(&self.relay).clone()
    }

    /// Only a member that has just answered is asked for its offer, so a dead one costs no time.
    async fn note_answer_of(&self, address: &str) {
        if !lock(&self.offers).contains_key(address) {
            let link = &self.direct;
            let offer = link.ask(address, Topic::Admin, &RelayAsk::Offer, MAX_RTT / 2);
            let relays = match offer.await {
                Ok(relays) => relays,
                Err(CallError::Refused(_) | CallError::Unsupported(_)) => false,
                Err(_) => return,
            };
            lock(&self.offers).insert(address.to_owned(), relays);
        }
        if lock(&self.offers).get(address) == Some(&true) {
            *lock(&self.relay) = Some(address.to_owned());
        }
    }

    /// Between a relay and the other member, `limit` is fixed, whatever its `kind`.
    async fn call_by_route(
        &self,
        address: &str,
        request: Bytes,
        limit: Duration,
        kind: fn(Duration) -> Limit<'static>,
    ) -> Result<Bytes, CallError> {
        let link = &self.direct;
        let is_named = lock(&self.named).contains(address);
        if !is_named && let Some(relay) = self.relay() {
            let ask = RelayAsk::Call {
                to: address.to_owned(),
                // The relay gives up first, because it knows whether the request has left.
                wait: limit.saturating_sub(MAX_RTT / 8),
                request: request.clone(),
            };
            match link
                .ask_within(&relay, Topic::Admin, &ask, kind(limit))
                .await
            {
                // The relay has passed nothing on, and the address may work from here.
                Err(CallError::NotSent(_) | CallError::Refused(_) | CallError::Unsupported(_)) => {}
                answer => return answer,
            }
        }
        let answer = link.call(address, request, kind(limit)).await?;
        if is_named {
            self.note_answer_of(address).await;
        }
        Ok(answer)
    }
}

impl Calls for Routes {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        self.call_within(&self.direct.env, address, request, self.direct.timeout)
    }

    fn call_within<'a>(
        &'a self,
        _: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(self.call_by_route(address, request, limit, Limit::Fixed))
    }

    fn call_while_heard<'a>(
        &'a self,
        _: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(self.call_by_route(address, request, limit, Limit::Silence))
    }

    fn await_address<'a>(&'a self, address: &'a str, limit: Duration) -> Boxed<'a, ()> {
        Box::pin(async move {
            if self.relay().is_none() {
                self.direct.calls.await_address(address, limit).await;
            }
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
        Box::pin(async move {
            let found = self.direct.calls.resolve(address).await;
            let mut named = lock(&self.named);
            if named.contains(address) {
                named.extend(found.iter().cloned());
            }
            found
        })
    }
}
