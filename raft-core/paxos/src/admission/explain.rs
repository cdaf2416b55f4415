//! Why the admission keeps a node from voting, in words.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::Admission;
use crate::Conflict;

impl Admission {
    /// Says why this node does not vote, in words that follow "the node".
    pub(super) fn explain(&self) -> Option<String> {
        if let Some(peer) = self.witness {
            return Some(Conflict::OlderCopy { peer }.to_string());
        }
        if let Some(&peer) = self.tags.keys().find(|peer| self.is_foreign(**peer)) {
            return Some(Conflict::OtherCluster { peer }.to_string());
        }
        if self.has_open_seat() {
            return Some(
                "has an open seat, and needs a quorum of the other voters to take it".into(),
            );
        }
        let untagged = self.tags.iter().find(|(_, tag)| tag.is_none());
        let ignored = untagged.filter(|_| !self.trusts_untagged());
        if self.awaits_charter() && ignored.is_none() {
            let founding = self.founding;
            let is_unheard = |id: &&NodeId| **id != self.id && !self.tags.contains_key(id);
            let unheard = self.members.all().iter().filter(is_unheard);
            let mut awaited = Vec::from_iter(unheard.map(NodeId::to_string)).join(", ");
            if awaited.is_empty() {
                awaited.push_str("the other initial members");
            }
            return Some(format!(
                "has an empty disk, and waits for a cluster or for {awaited} (founding: {founding})"
            ));
        }
        if let Some(&peer) = self.doubters.first() {
            return Some(Conflict::OtherDisk { peer }.to_string());
        }
        if let Some((peer, _)) = ignored {
            return Some(format!(
                "ignores {peer}, which runs a version of quorate-paxos without disk ids. Upgrade \
                 {peer}"
            ));
        }
        let waits = "has a new disk, and votes once a quorum remembers that disk";
        (self.joined.is_some() && self.is_new()).then(|| waits.into())
    }
}
