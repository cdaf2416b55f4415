//! The certificates of a node that expire soon.

use quorate_clocks::WallTime;
use quorate_raft_node::NodeId;
use serde::{Deserialize, Serialize};

use crate::calls::Link;

const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
/// The alert `QuorateCertificateExpires` has the same margin.
const WARN_BEFORE: u64 = 7 * DAY;

/// The seconds until each certificate of a node expires, by the node's own clock. Only those with
/// less than a week are listed.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct Expiring {
    node: Option<u64>,
    https: Option<u64>,
    /// 0 once it has expired. The other two are then a condition of the node.
    authority: Option<u64>,
}

impl Expiring {
    /// The arguments are Unix times: those of the node's certificate and its CAs, and that of its
    /// certificate for HTTPS.
    pub fn of([node, authority]: [Option<u64>; 2], https: Option<u64>, now: WallTime) -> Self {
        let now = now.as_millis() / 1_000;
        let left = |end: Option<u64>| end?.checked_sub(now).filter(|it| *it < WARN_BEFORE);
        Self {
            node: left(node),
            https: left(https),
            authority: left(authority.map(|end| end.max(now))),
        }
    }

    /// Whether no certificate expires soon.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The warnings for an operator.
    pub fn findings(self, NodeId(id): NodeId) -> impl Iterator<Item = String> {
        let own = |what: &str, left| {
            let when = expires(left);
            format!("the {what} of node {id} {when}. Renew it, for example with `quorate certs`")
        };
        // One file often serves both ports.
        let https = self.https.filter(|_| self.https != self.node);
        let authority = self.authority.map(|left| {
            let when = expires(left);
            format!("a CA of node {id} {when}. Replace it, and remove it from the file of the CAs")
        });
        let node = self.node.map(|left| own("certificate", left));
        let https = https.map(|left| own("HTTPS certificate", left));
        [node, https, authority].into_iter().flatten()
    }
}

impl Link {
    /// The certificates of this member or host.
    pub(crate) fn expiring(&self) -> Expiring {
        Expiring::of(self.calls.certificate_expiries(), None, self.env.wall())
    }
}

fn expires(seconds: u64) -> String {
    match seconds {
        0 => "has expired".to_owned(),
        1..=HOUR => "expires within an hour".to_owned(),
        _ if seconds <= DAY => format!("expires within {} hours", seconds.div_ceil(HOUR)),
        _ => format!("expires within {} days", seconds.div_ceil(DAY)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_000 * DAY;

    /// The first sentence of each warning.
    fn findings(node: u64, https: u64, authority: u64) -> Vec<String> {
        let now = WallTime::from_millis(NOW * 1_000);
        let expiring = Expiring::of([Some(node), Some(authority)], Some(https), now);
        let first = |it: String| it.split_once(". ").unwrap().0.to_owned();
        expiring.findings(NodeId(2)).map(first).collect()
    }

    #[test]
    fn each_certificate_is_named_in_its_last_week() {
        let later = NOW + WARN_BEFORE;
        assert_eq!(findings(later, later, later), [""; 0]);
        assert_eq!(
            findings(later - 1, NOW + HOUR + 1, NOW + 1),
            [
                "the certificate of node 2 expires within 7 days",
                "the HTTPS certificate of node 2 expires within 2 hours",
                "a CA of node 2 expires within an hour",
            ]
        );
        assert_eq!(findings(NOW + DAY, NOW + DAY, later).len(), 1);
    }

    #[test]
    fn after_the_end_only_the_ca_is_named_because_a_condition_names_the_others() {
        let past = NOW - 1;
        assert_eq!(findings(past, past, past), ["a CA of node 2 has expired"]);
    }

    #[test]
    fn a_node_without_certificates_has_nothing_to_report() {
        assert!(Expiring::of([None; 2], None, WallTime::from_millis(NOW)).is_empty());
    }
}
