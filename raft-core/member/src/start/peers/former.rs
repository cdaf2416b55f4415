//! The addresses in a damaged log. Another cluster may have taken them over.

use quorate_raft_node::Membership;

use crate::start::machine::{Answer, Card, Phase, short_id};

/// The addresses that a node knows only from its damaged log. They count only for the cluster of
/// that log. A seed counts for any cluster, because the operator has chosen it.
#[derive(Clone, Debug, Default)]
pub struct FormerMembers {
    addresses: Vec<String>,
    cluster: Option<u32>,
}

impl FormerMembers {
    /// Adds an address from `members`, which the settings do not have.
    pub fn add(&mut self, address: String, members: &Membership) {
        self.addresses.push(address);
        self.cluster = members.cluster().map(short_id);
    }

    /// Whether the node knows only the addresses in its settings.
    pub const fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    /// Whether the node with this card may be asked for a place. The error names the address.
    ///
    /// A restore begins another cluster, so only a recovery may have changed the id.
    pub fn check(&self, address: &str, card: &Card) -> Result<(), String> {
        if !self.addresses.iter().any(|it| it == address) {
            return Ok(());
        }
        let is_ours = |id: Option<u32>| id == self.cluster;
        match card.phase {
            Phase::Member(it)
                if is_ours(it.id) || it.previous.is_some() && is_ours(it.previous) =>
            {
                Ok(())
            }
            _ => Err(format!(
                "{address} is from the damaged log, and has no member of that log's cluster. If \
                 this node shall join there, add the address to QUORATE_JOIN"
            )),
        }
    }

    /// Lets a member of another cluster count as silent. `seed` has led to the answer.
    pub(crate) fn screen(&self, seed: &str, answer: &mut Answer) {
        if let Ok(card) = &answer.card
            && matches!(card.phase, Phase::Member(_))
            && let Err(why) = self.check(seed, card)
        {
            answer.card = Err(why);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::start::machine::Cluster;

    #[test]
    fn an_address_from_a_log_counts_for_its_cluster_and_after_a_recovery() {
        for (cluster, id, previous, counts) in [
            (Some(7), Some(7), None, true),
            (Some(7), Some(8), Some(7), true),
            (None, None, None, true),
            (Some(7), Some(8), None, false),
            (Some(7), Some(9), Some(8), false),
            (Some(7), None, None, false),
            (None, Some(8), None, false),
        ] {
            let addresses = vec!["old:1".to_owned()];
            let former = FormerMembers { addresses, cluster };
            let card = Card {
                phase: Phase::Member(Cluster::of_older_release(id, previous)),
                ..Card::TOO_OLD
            };
            let checked = former.check("old:1", &card);
            assert_eq!(checked.is_ok(), counts, "{cluster:?} {id:?} {previous:?}");
            assert_eq!(former.check("seed:1", &card), Ok(()));
        }
    }
}
