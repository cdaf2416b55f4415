//! If a member considers an entry durable, on itself or on a follower, the entry is on that disk
//! (Raft figure 2: matchIndex). A disk in a later term may have replaced it, and the disk may have
//! been lost since.

use quorate_raft_core::Role;

use super::{Invariant, Step};

#[derive(Clone, Default)]
pub(crate) struct Durable;

impl Invariant for Durable {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let Some((id, raft)) = step.touched else {
            return Ok(());
        };
        let status = raft.status();
        let leads = status.role == Role::Leader;
        let followers = status.peers.iter().filter(|_| leads);
        let counted = followers.map(|peer| (peer.id, peer.matched));
        for (holder, index) in counted.chain([(id, status.durable)]) {
            let disk = step.world.disk(holder);
            let (Some(disk), Some(position)) = (disk, raft.position_at(index)) else {
                continue;
            };
            let mut lost = step.world.process().lost_disks(holder);
            if !disk.holds(position)
                && !lost.any(|disk| disk.holds(position))
                && disk.hard_state.term <= status.term
                && step.running_disk(holder).is_some()
            {
                return Err(format!(
                    "{id} considers entry {position} durable on {holder}, but that log ends at {}",
                    disk.last()
                ));
            }
        }
        Ok(())
    }
}
