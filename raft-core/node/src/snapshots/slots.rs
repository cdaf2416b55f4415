use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_clocks::NodeId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::work::lock;

/// Maximum number of large snapshots on their way to one node. Each takes a window of memory on
/// both sides.
const MAX_TO_ONE_NODE: usize = 2;

/// Limits the snapshots that the groups of a host send at the same time.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransferSlots(Arc<Mutex<BTreeMap<NodeId, Arc<Semaphore>>>>);

impl TransferSlots {
    pub(crate) fn take(&self, to: NodeId) -> Option<OwnedSemaphorePermit> {
        let mut nodes = lock(&self.0);
        // Each permit holds its semaphore.
        nodes.retain(|_, slots| Arc::strong_count(slots) > 1);
        let slots = nodes.entry(to);
        let slots = slots.or_insert_with(|| Arc::new(Semaphore::new(MAX_TO_ONE_NODE)));
        Arc::clone(slots).try_acquire_owned().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_its_own_slots() {
        let slots = TransferSlots::default();
        let mut taken: Vec<_> = (0..9).filter_map(|_| slots.take(NodeId(1))).collect();
        assert_eq!(taken.len(), MAX_TO_ONE_NODE);
        assert!(slots.take(NodeId(2)).is_some());
        assert!(slots.take(NodeId(1)).is_none());
        taken.pop();
        assert!(slots.take(NodeId(1)).is_some());
    }
}
