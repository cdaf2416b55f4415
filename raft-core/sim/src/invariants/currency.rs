//! If a node claims to be current as of some time, its index covers everything that was
//! acknowledged before that time, whatever the network does. Only the node's own clock must run
//! steadily (Raft §8, thesis §6.4).

use quorate_clocks::Instant;
use quorate_raft_core::Index;

use super::{Invariant, Step};
use crate::by_node::ByNode;

#[derive(Clone, Default)]
pub(crate) struct Currency {
    /// The true time of each acknowledgement, and its index.
    acknowledged: Vec<(Instant, Index)>,
    /// The last claim of each node. It is not checked again.
    claimed: ByNode<Option<(Instant, Index)>>,
}

impl Invariant for Currency {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let world = step.world;
        let acknowledged = world.process().record.acknowledged;
        let last = self.acknowledged.last();
        if last.is_none_or(|&(_, index)| index < acknowledged) {
            self.acknowledged.push((world.now(), acknowledged));
        }
        let claim = step
            .touched
            .and_then(|(id, raft)| Some((id, raft.current_as_of()?)));
        let Some((id, claim)) = claim.filter(|(id, claim)| *self.claimed.of(*id) != Some(*claim))
        else {
            return Ok(());
        };
        let (shown, index) = claim;
        let Some(at) = world.clock(id).map(|clock| clock.when(shown)) else {
            return Ok(());
        };
        *self.claimed.of(id) = (at <= world.now()).then_some(claim);
        let before = self.acknowledged.partition_point(|(when, _)| *when < at);
        let known = self.acknowledged[..before].last().map(|&(_, index)| index);
        match known {
            Some(known) if index < known => Err(format!(
                "{id} claims that index {index} is current as of {at}, but index {known} was \
                 acknowledged before"
            )),
            _ => Ok(()),
        }
    }
}
