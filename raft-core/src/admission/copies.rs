//! Recognises some older copies of a disk, by the number of its starts.
//!
//! A copy is the same disk to all rules, but has forgotten votes and entries. A member that has
//! seen a later start holds no election together with it.

use quorate_clocks::NodeId;

use super::record::MAX_STARTS;
use crate::Raft;

/// The number of starts on a disk in the low 32 bits. The high bits are drawn with the first count.
/// A release without counts can drop a disk's count, and the new one must not look like an older
/// one.
pub(crate) type Starts = u64;

pub(super) fn next_start(last: Option<&Starts>, random: u64) -> Starts {
    last.map_or(random << 32, |last| last.wrapping_add(1))
}

impl Raft {
    /// Whether a node has greeted with fewer starts than before, and this member depends on its
    /// memory.
    pub(crate) fn is_older_copy(&self, id: NodeId) -> bool {
        let counts = self
            .admission
            .as_ref()
            .and_then(|own| Some((own.peers.said(id)?.starts?, *own.record.starts.get(&id)?)));
        counts.is_some_and(|(told, seen)| told >> 32 == seen >> 32 && told < seen)
            && !self.is_in_every_quorum()
    }

    /// Remembers the starts of a member. A lower count is accepted once both follow a
    /// leader, because the leader repairs the copy.
    pub(super) fn remember_starts(&mut self, id: NodeId, has_leader: bool) {
        let is_repaired = has_leader && self.leader.is_some();
        let is_unseated = self.peer(id).is_some_and(|peer| self.is_unseated(peer));
        if is_unseated || self.is_new() || self.is_older_copy(id) && !is_repaired {
            return;
        }
        let (me, members) = (self.config.id, self.log.members().current());
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        let (told, seen) = (own.peers.said(id), &mut own.record.starts);
        let Some(told) = told.and_then(|said| said.starts) else {
            return;
        };
        if seen.len() >= MAX_STARTS {
            seen.retain(|id, _| *id == me || members.contains(*id));
        }
        if seen.get(&id) != Some(&told) && seen.len() < MAX_STARTS {
            let has_restarted = told as u32 > 0;
            if seen.insert(id, told).is_some() || has_restarted {
                // A late greeting of an earlier start must not pass for a fresh one, even if this
                // member has missed that start.
                own.peers.renew_question(id);
            }
            self.remember();
        }
    }
}
