use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use quorate_clocks::NodeId;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

use crate::work::lock;

/// Maximum number of large snapshots on their way to one node. Each takes a window of memory on
/// both sides.
const MAX_TO_ONE_NODE: usize = 2;

/// Limits the snapshots that the groups of a host send at the same time.
#[derive(Clone, Debug, Default)]
pub(crate) struct TransferSlots(Arc<Mutex<BTreeMap<NodeId, Arc<Semaphore>>>>);

/// The right to send one snapshot, or a place in the queue for it.
pub(crate) enum TransferSlot {
    Awaited(Pin<Box<dyn Future<Output = Result<OwnedSemaphorePermit, AcquireError>> + Send>>),
    Held { _permit: OwnedSemaphorePermit },
}

impl TransferSlots {
    pub(crate) fn request(&self, to: NodeId) -> TransferSlot {
        let mut nodes = lock(&self.0);
        // Each slot holds its semaphore.
        nodes.retain(|_, slots| Arc::strong_count(slots) > 1);
        let slots = nodes.entry(to);
        let slots = slots.or_insert_with(|| Arc::new(Semaphore::new(MAX_TO_ONE_NODE)));
        match Arc::clone(slots).try_acquire_owned() {
            Ok(_permit) => TransferSlot::Held { _permit },
            Err(_) => TransferSlot::Awaited(Box::pin(Arc::clone(slots).acquire_owned())),
        }
    }
}

impl TransferSlot {
    pub(crate) const fn is_held(&self) -> bool {
        matches!(self, Self::Held { .. })
    }

    /// Returns whether the slot is held. Otherwise `waker` is woken when it is free.
    pub(crate) fn poll(&mut self, waker: &Waker) -> bool {
        if let Self::Awaited(acquire) = self
            && let Poll::Ready(permit) = acquire.as_mut().poll(&mut Context::from_waker(waker))
        {
            let _permit = permit.expect("nobody closes the semaphore");
            *self = Self::Held { _permit };
        }
        self.is_held()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_has_its_own_slots_and_gives_them_out_in_order() {
        let slots = TransferSlots::default();
        let mut all = Vec::from_iter((0..4).map(|_| slots.request(NodeId(1))));
        let held = |all: &mut Vec<TransferSlot>| {
            Vec::from_iter(all.iter_mut().map(|it| it.poll(Waker::noop())))
        };
        assert_eq!(held(&mut all), [true, true, false, false]);
        assert!(slots.request(NodeId(2)).is_held());
        all.remove(0);
        all.insert(0, slots.request(NodeId(1)));
        assert_eq!(held(&mut all), [false, true, true, false]);
    }
}
