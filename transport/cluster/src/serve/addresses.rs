//! Where others reach a node: what the node tells them, and what it knows of them.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use axum::http::Uri;
use quorate_clocks::NodeId;
use quorate_raft::seam::{host_and_port, within_limit};
use quorate_raft_core::Membership;

use super::PeerAddresses;

/// What a node tells the others. A text is empty if it has no address that others could use.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Advertised {
    /// `host:port` for other nodes.
    pub(super) raft: String,
    /// For clients: a URL, or `host:port` if other nodes may know better where clients reach this
    /// one. That is the case if the node only knows where it listens, and the initial members name
    /// each other's addresses with `--peer`.
    pub(super) http: String,
}

impl Advertised {
    /// `raft` and `http` are the addresses on which the node listens. `has_peers` says whether it
    /// was started with `--peer`.
    pub(super) fn new(
        advertise: Option<&str>,
        advertise_http: Option<&str>,
        raft: SocketAddr,
        http: SocketAddr,
        has_peers: bool,
    ) -> Result<Self, String> {
        let raft = match advertise {
            Some(address) => {
                host_and_port(address).map_err(|what| format!("--advertise {what}"))?
            }
            None => specified(raft).unwrap_or_default(),
        };
        let listens = match raft.rsplit_once(':') {
            Some((host, _)) if http.ip().is_unspecified() => {
                Some(format!("{host}:{}", http.port()))
            }
            _ => specified(http),
        };
        let http = match (advertise_http, listens) {
            (Some(address), _) => {
                url(address).map_err(|what| format!("--advertise-http {what}"))?
            }
            (None, Some(address)) if !has_peers => format!("http://{address}"),
            (None, address) => address.unwrap_or_default(),
        };
        Ok(Self { raft, http })
    }

    /// `recorded` is what this node has told before. A node that has moved tells a URL, which wins
    /// over the old `--peer` of the others.
    pub(super) fn note_move(&mut self, recorded: &str) {
        let has_moved =
            !recorded.is_empty() && recorded.trim_start_matches("https://") != self.http;
        if has_moved && !self.http.is_empty() && !self.http.contains("://") {
            self.http = within_limit(format!("http://{}", self.http)).unwrap_or_default();
        }
    }

    /// Whether the address for clients is the one on which the node `listens`, or has that port and
    /// the node's host for other nodes.
    pub(super) fn is_own_socket(&self, listens: SocketAddr) -> bool {
        let address = self.http.rsplit("://").next();
        let own = self.raft.rsplit_once(':');
        address == Some(&listens.to_string())
            || own.is_some_and(|(host, _)| address == Some(&format!("{host}:{}", listens.port())))
    }

    /// For a node with `--http-cert`. The node tells the scheme, because other nodes may still
    /// speak plain HTTP.
    pub(super) fn use_https(&mut self) -> Result<(), String> {
        if !self.http.is_empty() && !self.http.starts_with("https://") {
            let address = self.http.trim_start_matches("http://");
            self.http = within_limit(format!("https://{address}"))
                .map_err(|what| format!("--advertise-http {what}"))?;
        }
        Ok(())
    }
}

fn specified(address: SocketAddr) -> Option<String> {
    (!address.ip().is_unspecified()).then(|| address.to_string())
}

/// Checks a `host:port` or URL that clients shall use, and returns the URL without a final slash.
pub(super) fn url(text: &str) -> Result<String, String> {
    if !text.contains("://") {
        return within_limit(format!("http://{}", host_and_port(text)?));
    }
    let is_usable = |url: &Uri| {
        let scheme = url.scheme_str();
        matches!(scheme, Some("http" | "https")) && url.host().is_some() && url.query().is_none()
    };
    match text.parse::<Uri>() {
        Ok(url) if is_usable(&url) => within_limit(text.trim_end_matches('/').to_owned()),
        _ => Err(format!(
            "{text:?} is not HOST:PORT or a URL such as https://api.example.com"
        )),
    }
}

/// What the options of a node say about the sockets of the other members.
#[derive(Clone, Debug)]
pub(super) struct Hints {
    /// The addresses of `--join`, or those of the peers with `--replaces-itself`.
    pub(super) joined_through: Vec<String>,
    /// Where this node listens for clients. Members on different machines usually have the same
    /// port.
    pub(super) http: SocketAddr,
}

/// The addresses of all nodes, as this node knows them.
#[derive(Debug)]
pub(super) struct Addresses {
    pub(super) id: NodeId,
    pub(super) own: Advertised,
    /// From `--peer`.
    pub(super) peers: BTreeMap<NodeId, PeerAddresses>,
    /// Whether this node speaks HTTPS. Then it expects the same of a peer that has told no address.
    pub(super) is_https: bool,
}

impl Addresses {
    /// `host:port` for other nodes.
    pub(super) fn raft(&self, members: &Membership, id: NodeId) -> Option<String> {
        let advertised = if id == self.id {
            Some(&self.own.raft)
        } else {
            members.contact(id).map(|contact| &contact.address)
        };
        let advertised = advertised.filter(|advertised| !advertised.is_empty());
        let address = advertised.or_else(|| Some(&self.peers.get(&id)?.raft));
        address.cloned()
    }

    /// `host:port` or a URL for clients.
    pub(super) fn http(&self, members: &Membership, id: NodeId) -> Option<String> {
        let advertised = if id == self.id {
            Some(&self.own.http)
        } else {
            members.contact(id).map(|contact| &contact.client_address)
        };
        let advertised = advertised.filter(|advertised| !advertised.is_empty());
        let peer = self.peers.get(&id).and_then(|peer| peer.http.as_ref());
        let address = match (advertised, peer) {
            (Some(url), Some(peer)) if is_name_for(url, peer) => format!("https://{peer}"),
            (Some(url), _) if url.contains("://") => url.clone(),
            // Another node with HTTPS would have told a URL.
            (None, Some(peer)) if self.is_https => format!("https://{peer}"),
            _ => peer.or(advertised)?.clone(),
        };
        Some(address.trim_start_matches("http://").to_owned())
    }

    /// Where another node may answer `/healthz`. Its address for clients can be that of a proxy,
    /// so the one in `--peer` counts, too.
    pub(super) fn for_cards(&self, members: &Membership, id: NodeId) -> Vec<String> {
        let of_peer = self.http(&Membership::default(), id);
        let mut addresses = Vec::from_iter(self.http(members, id).into_iter().chain(of_peer));
        addresses.dedup();
        addresses
    }

    /// Whether this node knows nothing of another one. It has joined or was away, and will get the
    /// addresses with the log.
    pub(super) fn is_stranger(&self, members: &Membership, id: NodeId) -> bool {
        // The contact of an initial member has only its disk at first.
        let contact = members.contact(id);
        contact.is_none_or(|it| it.address.is_empty() && it.client_address.is_empty())
            && !self.peers.contains_key(&id)
    }

    /// The URL for clients, without a final slash.
    pub(super) fn url(&self, members: &Membership, id: NodeId) -> Option<String> {
        let address = self.http(members, id)?;
        if address.contains("://") {
            Some(address)
        } else {
            Some(format!("http://{address}"))
        }
    }
}

/// Whether `url` is an IP address with HTTPS, and `peer` is a host name with the same port.
/// Certificates usually have only the name.
fn is_name_for(url: &str, peer: &str) -> bool {
    let advertised = url.strip_prefix("https://").map(str::parse::<SocketAddr>);
    let has_port = |advertised: SocketAddr| peer.ends_with(&format!(":{}", advertised.port()));
    advertised.is_some_and(|advertised| advertised.is_ok_and(has_port))
        && peer.parse::<SocketAddr>().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advertised(
        advertise: Option<&str>,
        advertise_http: Option<&str>,
        raft: &str,
        http: &str,
    ) -> Result<(String, String), String> {
        let raft = raft.parse().unwrap();
        let http = http.parse().unwrap();
        let told = Advertised::new(advertise, advertise_http, raft, http, true)?;
        Ok((told.raft, told.http))
    }

    #[test]
    fn a_node_never_tells_an_unspecified_address() {
        for (advertise, advertise_http, raft, http, told) in [
            (
                None,
                None,
                "10.0.0.1:1",
                "10.0.0.1:2",
                ("10.0.0.1:1", "10.0.0.1:2"),
            ),
            (None, None, "0.0.0.0:1", "0.0.0.0:2", ("", "")),
            (None, None, "[::]:1", "127.0.0.1:2", ("", "127.0.0.1:2")),
            (None, None, "[::1]:1", "[::]:2", ("[::1]:1", "[::1]:2")),
            (
                Some("n1:7"),
                None,
                "0.0.0.0:1",
                "0.0.0.0:2",
                ("n1:7", "n1:2"),
            ),
            (
                None,
                Some("https://api.example.com/"),
                "0.0.0.0:1",
                "0.0.0.0:2",
                ("", "https://api.example.com"),
            ),
            (
                None,
                Some("n1:8"),
                "10.0.0.1:1",
                "0.0.0.0:2",
                ("10.0.0.1:1", "http://n1:8"),
            ),
        ] {
            let found = advertised(advertise, advertise_http, raft, http).unwrap();
            assert_eq!((&found.0[..], &found.1[..]), told);
        }
        for wrong in [
            "0.0.0.0:7101",
            "[::]:7101",
            "n1",
            "n1:0",
            ":7101",
            "http://n1:7101",
        ] {
            let error = advertised(Some(wrong), None, "10.0.0.1:1", "10.0.0.1:2").unwrap_err();
            assert!(error.starts_with("--advertise "), "{error}");
        }
        for wrong in [
            "0.0.0.0:8101",
            "ftp://n1",
            "https://",
            "n1",
            "https://n1/?a=b",
        ] {
            let error = advertised(None, Some(wrong), "10.0.0.1:1", "10.0.0.1:2").unwrap_err();
            assert!(error.starts_with("--advertise-http "), "{error}");
        }
        let long = format!("{}:7101", "n".repeat(255));
        assert!(advertised(Some(&long), None, "10.0.0.1:1", "10.0.0.1:2").is_err());
    }

    #[test]
    fn an_address_on_which_the_node_listens_is_no_proxy() {
        let raft = "10.0.0.1:1".parse().unwrap();
        for (advertise_http, listens, is_own) in [
            (None, "127.0.0.1:2", true),
            (None, "0.0.0.0:2", true),
            (Some("https://10.1.0.1:2"), "10.1.0.1:2", true),
            (Some("127.0.0.1:3"), "127.0.0.1:2", false),
            (Some("proxy:2"), "0.0.0.0:2", false),
        ] {
            let listens = listens.parse().unwrap();
            let own = Advertised::new(None, advertise_http, raft, listens, false).unwrap();
            assert_eq!(own.is_own_socket(listens), is_own, "{own:?}");
        }
    }

    #[test]
    fn clients_are_sent_to_known_addresses_only() {
        let own = Advertised {
            raft: String::new(),
            http: "https://one.example".to_owned(),
        };
        let peer = |http: Option<&str>| PeerAddresses {
            raft: "n:1".to_owned(),
            http: http.map(str::to_owned),
        };
        let mut addresses = Addresses {
            is_https: false,
            id: NodeId(1),
            own,
            peers: [(NodeId(2), peer(Some("n2:8"))), (NodeId(3), peer(None))].into(),
        };
        let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
        let url = |id| addresses.url(&members, NodeId(id));
        assert_eq!(url(1).as_deref(), Some("https://one.example"));
        assert_eq!(url(2).as_deref(), Some("http://n2:8"));
        assert_eq!(url(3), None);
        assert_eq!(addresses.http(&members, NodeId(2)).as_deref(), Some("n2:8"));
        assert_eq!(addresses.raft(&members, NodeId(1)), None);
        assert_eq!(addresses.raft(&members, NodeId(3)).as_deref(), Some("n:1"));

        addresses.is_https = true;
        let url = addresses.url(&members, NodeId(2));
        assert_eq!(url.as_deref(), Some("https://n2:8"));
        assert!(is_name_for("https://10.0.0.2:8", "n2:8"));
        assert!(!is_name_for("https://10.0.0.2:9", "n2:8"));
        assert!(!is_name_for("https://proxy:8", "n2:8"));
    }
}
