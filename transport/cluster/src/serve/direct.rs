//! Finds the leader when its advertised address is unreachable.
//!
//! The members record only one address for clients. It may be that of a proxy, which a new node
//! cannot use. So a member tells where else the leader may listen, and the new node checks who
//! answers there.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use http_body_util::{BodyExt, Limited};
use hyper::HeaderMap;
use serde::{Deserialize, Serialize};

use super::answer::{Answered, json};
use super::app::App;
use crate::api::{Members, header as names};
use crate::client::{Client, Failure, Outcome, Route};

/// Maximum number of addresses that one search tries.
const MAX_TRIED: usize = 16;
/// Maximum size of the answer of a member.
const MAX_BYTES: usize = 64 << 10;
/// How long the body of that answer may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize, Serialize)]
struct Candidates {
    addresses: Vec<String>,
}

/// `GET /v1/direct`: where the leader may listen for clients, the most likely address first.
pub(super) async fn candidates(State(app): State<Arc<App>>) -> Answered {
    let raft = app.node.status().raft;
    let known = &app.addresses;
    let hints = &app.hints;
    let scheme = if known.is_https { "https" } else { "http" };
    let of_peer = raft
        .leader
        .and_then(|leader| known.peers.get(&leader)?.http.as_ref());
    let of_peer = of_peer.map(|address| format!("{scheme}://{address}"));
    let on_its_host = raft.leader.and_then(|leader| {
        let address = known.raft(&raft.membership, leader)?;
        let (host, _) = address.rsplit_once(':')?;
        Some(format!("{scheme}://{host}:{}", hints.http.port()))
    });
    let addresses = of_peer.into_iter().chain(on_its_host);
    let addresses = addresses.chain(hints.joined_through.clone()).collect();
    Ok(json(&Candidates { addresses }))
}

/// Returns a client for the leader. `member` is a client for the node that returned `members`.
/// `anonymous` has no token. The search begins at `first`.
pub(super) async fn find_leader(
    mut member: Client,
    members: &Members,
    anonymous: &Client,
    first: Option<String>,
) -> Option<Client> {
    let mut addresses = Vec::from_iter(first);
    addresses.extend(ask(&mut member).await.unwrap_or_default());
    for tried in 0..MAX_TRIED {
        let address = addresses.get(tried)?;
        // Another program or cluster may listen there, and must not get the token.
        let health = health(anonymous, address).await;
        let id = member_id(&health, members.cluster_id.as_deref());
        let Some((id, mut node)) = id.zip(member.only_for(address)) else {
            continue;
        };
        // Two clusters without an id may have the same name and members, but not the same
        // addresses.
        let told = node.members(Route::Only(0)).await.ok();
        let address_in = |members: &Members| {
            let mut members = members.members.iter();
            members.find(|member| member.id == id)?.address.clone()
        };
        if told.is_none_or(|told| address_in(&told) != address_in(members)) {
            continue;
        }
        if members.leader == Some(id) {
            return Some(node);
        }
        for further in ask(&mut node).await.unwrap_or_default() {
            if !addresses.contains(&further) {
                addresses.push(further);
            }
        }
    }
    None
}

/// `None` if the member does not answer, or its version lacks the route.
async fn ask(member: &mut Client) -> Option<Vec<String>> {
    let (_, answer) = member.open("/v1/direct", Route::Leader).await.ok()?;
    let body = Limited::new(answer.into_body(), MAX_BYTES).collect();
    let body = member.env.timeout(BODY_TIMEOUT, body).await?.ok()?;
    let candidates: Candidates = serde_json::from_slice(&body.to_bytes()).ok()?;
    Some(candidates.addresses)
}

/// The headers of `/healthz` at an address. Empty without an answer.
pub(super) async fn health(anonymous: &Client, address: &str) -> HeaderMap {
    probe(anonymous, address).await.unwrap_or_default()
}

/// Like [`health`], but tells why there is no answer.
pub(super) async fn probe(anonymous: &Client, address: &str) -> Result<HeaderMap, Failure> {
    let Some(probe) = anonymous.only_for(address) else {
        return Ok(HeaderMap::new());
    };
    match probe.unpinned().open("/healthz", Route::Only(0)).await {
        Outcome::Ok((_, answer)) => Ok(answer.headers().clone()),
        Outcome::Refused(_) => Ok(HeaderMap::new()),
        Outcome::Unknown(failure) | Outcome::Failed(failure) => Err(failure),
    }
}

/// The id of the node that has answered, unless it is of another cluster.
pub(super) fn member_id(headers: &HeaderMap, cluster: Option<&str>) -> Option<u64> {
    let header = |name| headers.get(name)?.to_str().ok();
    let is_same = header(names::CLUSTER_ID) == cluster;
    header(names::NODE).filter(|_| is_same)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use hyper::header::HeaderValue;

    use super::*;

    #[test]
    fn a_node_of_another_cluster_is_no_member() {
        let mut headers = HeaderMap::new();
        headers.insert(names::NODE, 1.into());
        assert_eq!(member_id(&headers, Some("ours")), None);
        for (cluster, id) in [("theirs", None), ("ours", Some(1))] {
            headers.insert(names::CLUSTER_ID, HeaderValue::from_static(cluster));
            assert_eq!(member_id(&headers, Some("ours")), id);
        }
    }
}
