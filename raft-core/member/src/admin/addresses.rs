//! Whether the address that each member advertises leads to that member.
//!
//! The operator may be behind a proxy, a port-forward or a firewall. So silence alone proves
//! nothing, and a loopback address may lead to another machine than the members mean.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft_node::NodeId;
use quorate_raft_node::small::SmallMap;
use quorate_transport::TrustedNetwork;

/// The addresses of one port of the members, and what is known about them.
#[derive(Clone, Debug, Default)]
pub struct AddressCheck {
    /// Only of members that run. A replacement can have the address of a dead member.
    pub advertised: BTreeMap<NodeId, String>,
    /// The members whose address has failed for a node that reaches them at another one.
    pub refuted: BTreeSet<NodeId>,
    /// The nodes that have answered at each address that was asked.
    answers: SmallMap<String, Option<NodeId>>,
    listed: BTreeSet<String>,
}

impl AddressCheck {
    /// `listed` has the addresses that the operator has named.
    pub fn new(listed: &[String]) -> Self {
        Self {
            listed: listed.iter().map(|it| plain(it).to_owned()).collect(),
            ..Self::default()
        }
    }

    /// Notes which node of the cluster has answered at an address.
    pub fn note(&mut self, address: &str, node: Option<NodeId>) {
        let known = self.answers.get_or_default(plain(address).to_owned());
        *known = known.or(node);
    }

    /// Whether a member has answered at the address that it advertises.
    pub fn leads_to(&self, id: NodeId) -> bool {
        (self.advertised.get(&id)).is_some_and(|it| self.node_at(it) == Some(id))
    }

    /// Whether the operator has named this address, and so expects to reach it.
    pub fn is_listed(&self, address: &str) -> bool {
        self.listed.contains(plain(address))
    }

    /// Whether the operator seems to list all `members` under other names, such as host names in
    /// place of IP addresses, and one of those names does not answer.
    pub fn has_silent_alias(&self, members: &[&str]) -> bool {
        let is_alias = |listed: &&String| members.iter().all(|it| plain(it) != *listed);
        let mut aliases = self.listed.iter().filter(is_alias);
        self.listed.len() >= members.len() && aliases.any(|it| self.node_at(it).is_none())
    }

    /// At most one finding for each member. `port` is `Raft` or `HTTP`, and `variable` sets its
    /// address.
    pub fn findings(&self, port: &str, variable: &str) -> BTreeMap<NodeId, String> {
        let findings = self.advertised.iter().filter_map(|(&id, address)| {
            let flaw = self.flaw(id, address)?;
            let finding = format!(
                "node {} advertises the {port} address {address}, {flaw}. Correct its {variable}, \
                 and restart it",
                id.0
            );
            Some((id, finding))
        });
        findings.collect()
    }

    fn flaw(&self, id: NodeId, address: &str) -> Option<String> {
        let is_loopback = TrustedNetwork::is_loopback;
        let all = || self.advertised.iter();
        if is_loopback(address) && all().any(|(_, it)| !is_loopback(it)) {
            return Some("which is loopback, so other machines cannot use it".to_owned());
        }
        let reached = all().filter(|(id, _)| self.leads_to(**id)).count();
        match self.node_at(address) {
            Some(other) if other != id && (reached > 0 || !is_loopback(address)) => {
                return Some(format!("which leads to node {}", other.0));
            }
            _ if self.refuted.contains(&id) => {
                return Some("at which another node does not reach it".to_owned());
            }
            Some(same) if same == id => return None,
            _ => {}
        }
        let mut twins = all().filter(|(other, it)| **other != id && plain(it) == plain(address));
        if let Some((twin, _)) = twins.find(|(other, _)| !self.refuted.contains(other)) {
            return Some(format!("and so does node {}", twin.0));
        }
        let should_answer = self.is_listed(address) || 2 * reached > self.advertised.len();
        (should_answer && self.answers_only_elsewhere(id, address))
            .then(|| "at which it does not answer this command".to_owned())
    }

    /// A machine often cannot reach its own outer address. So an answer on loopback counts only
    /// against another loopback address.
    fn answers_only_elsewhere(&self, id: NodeId, address: &str) -> bool {
        let is_loopback = TrustedNetwork::is_loopback;
        let others = || self.answers.iter().filter(|(_, it)| **it == Some(id));
        self.answers.get(plain(address)) == Some(&None)
            && others().next().is_some()
            && (is_loopback(address) || others().all(|(at, _)| !is_loopback(at)))
    }

    fn node_at(&self, address: &str) -> Option<NodeId> {
        *self.answers.get(plain(address))?
    }
}

/// An address without its scheme, which depends on the token of the operator.
fn plain(address: &str) -> &str {
    address.split_once("://").map_or(address, |(_, rest)| rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes 1 to 3 advertise these addresses. Each answer is `ADDRESS=ID`, or only the address
    /// if it was silent. A star marks a listed address.
    fn check(advertised: &str, answers: &str) -> AddressCheck {
        let listed = answers.split(' ').filter_map(|it| it.strip_prefix('*'));
        let listed = listed.map(|it| it.split('=').next().unwrap().to_owned());
        let mut check = AddressCheck::new(&Vec::from_iter(listed));
        let addresses = advertised.split(' ').map(str::to_owned);
        check.advertised = (1..).map(NodeId).zip(addresses).collect();
        for answer in answers.split_whitespace() {
            let mut parts = answer.trim_start_matches('*').split('=');
            let address = parts.next().unwrap();
            check.note(address, parts.next().map(|id| NodeId(id.parse().unwrap())));
        }
        check
    }

    fn findings(check: &AddressCheck) -> Vec<(u64, String)> {
        let findings = check.findings("Raft", "QUORATE_ADVERTISE").into_iter();
        findings.map(|(id, it)| (id.0, it)).collect()
    }

    #[test]
    fn a_finding_names_the_node_with_the_wrong_address() {
        for (advertised, answers, ids, words) in [
            ("a:1 a:1 c:1", "a:1=1 c:1=3", &[2][..], "leads to node 1"),
            ("b:1 a:1 c:1", "a:1=1 b:1=2 c:1=3", &[1, 2], "leads to node"),
            ("a:1 a:1 c:1", "", &[1, 2], "and so does node"),
            ("a:1 127.0.0.1:1 c:1", "127.0.0.1:1=2", &[2], "loopback"),
            ("a:1 b:1 http://[::1]:1/x", "", &[3], "loopback"),
            (
                "a:1 x:1 c:1",
                "a:1=1 *b:1=2 x:1 c:1=3",
                &[2],
                "does not answer",
            ),
            (
                "a:1 b:1 c:1",
                "*proxy:1=2 a:1 *b:1 c:1",
                &[2],
                "does not answer",
            ),
        ] {
            let found = findings(&check(advertised, answers));
            assert_eq!(
                Vec::from_iter(found.iter().map(|it| it.0)),
                ids,
                "{found:?}"
            );
            assert!(found.iter().all(|it| it.1.contains(words)), "{found:?}");
        }
        let mut shared = check("a:1 a:1 c:1", "");
        shared.refuted.insert(NodeId(2));
        assert!(matches!(&findings(&shared)[..], [(2, it)] if it.contains("does not reach it")));
    }

    #[test]
    fn the_way_of_the_operator_causes_no_finding() {
        let local = "localhost:1 localhost:2 localhost:3";
        for (advertised, answers) in [
            ("a:1 b:1 c:1", "*a:1=1 b:1=2 c:1=3"),
            ("a:1 b:1 c:1", "*proxy:1=2 a:1 b:1 c:1"),
            ("a:1 b:1 c:1", "*a:1=1 *x:1=2 *y:1=3 b:1 c:1"),
            ("a:1 b:1 c:1", "*127.0.0.1:1=1 a:1 b:1=2 c:1=3"),
            ("a:1 b:1 c:1", "*http://a:1=1 a:1 b:1=2 c:1=3"),
            (local, "localhost:1=1 localhost:2=2 localhost:3=3"),
            (local, "*localhost:1=2 localhost:2 localhost:3"),
        ] {
            assert_eq!(findings(&check(advertised, answers)), [], "{answers}");
        }
    }

    #[test]
    fn an_alias_counts_only_in_a_list_of_all_members() {
        for (answers, expected) in [
            ("*x:1=1 *y:1 *z:1", true),
            ("*x:1=1 *y:1", false),
            ("*x:1=1 *y:1=1 *c:1", false),
        ] {
            let check = check("", answers);
            assert_eq!(check.has_silent_alias(&["a:1", "b:1", "c:1"]), expected);
        }
    }
}
