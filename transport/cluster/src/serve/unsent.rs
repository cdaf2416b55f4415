//! The lists and events that clients have not accepted yet.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use quorate_raft_core::ClusterId;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::Failure;
use crate::api::{KeyChange, ProblemKind};
use crate::sync::{Lock, lock};

/// Their maximum size.
pub(super) const MAX_UNSENT_BYTES: usize = 256 << 20;
/// Smaller events are cheaper to encode again than to look up.
const MIN_SHARED_BYTES: usize = 4 << 10;

pub(super) struct Unsent {
    room: Arc<Semaphore>,
    events: Lock<BTreeMap<Events, Weak<Counted>>>,
}

/// Identifies a piece of a watch. Two prefixes with a common key contain each other, so the same
/// ends and the same count mean the same changes.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Events {
    /// A recovery gives revisions out again.
    cluster: Option<ClusterId>,
    first_revision: u64,
    first_key: String,
    last_revision: u64,
    count: usize,
}

/// An answer that takes room until the last client has accepted it.
struct Counted {
    bytes: Box<[u8]>,
    _room: OwnedSemaphorePermit,
}

struct Share(Arc<Counted>);

impl AsRef<[u8]> for Share {
    fn as_ref(&self) -> &[u8] {
        &self.0.bytes
    }
}

impl Unsent {
    pub(super) fn new() -> Self {
        Self {
            room: Arc::new(Semaphore::new(MAX_UNSENT_BYTES)),
            events: Lock::default(),
        }
    }

    pub(super) fn free_bytes(&self) -> usize {
        self.room.available_permits()
    }

    /// Counts an answer until the client has accepted it.
    pub(super) fn count(&self, bytes: Vec<u8>) -> Result<Bytes, Failure> {
        Ok(Bytes::from_owner(Share(self.counted(bytes)?)))
    }

    /// Like [`count`](Self::count), but all watchers of the same changes share the bytes.
    pub(super) fn share(
        &self,
        cluster: Option<ClusterId>,
        changes: &[KeyChange],
        encode: fn(&[KeyChange]) -> Vec<u8>,
    ) -> Result<Bytes, Failure> {
        let size =
            |change: &KeyChange| change.key.len() + change.value.as_ref().map_or(0, Bytes::len);
        let is_large = changes.iter().map(size).sum::<usize>() >= MIN_SHARED_BYTES;
        let Some((first, last)) = changes.first().zip(changes.last()).filter(|_| is_large) else {
            return self.count(encode(changes));
        };
        let key = Events {
            cluster,
            first_revision: first.revision,
            first_key: first.key.clone(),
            last_revision: last.revision,
            count: changes.len(),
        };
        let known = lock(&self.events).get(&key).and_then(Weak::upgrade);
        let counted = match known {
            Some(counted) => counted,
            None => {
                let counted = self.counted(encode(changes))?;
                let mut events = lock(&self.events);
                events.retain(|_, shared| shared.strong_count() > 0);
                events.insert(key, Arc::downgrade(&counted));
                counted
            }
        };
        Ok(Bytes::from_owner(Share(counted)))
    }

    fn counted(&self, bytes: Vec<u8>) -> Result<Arc<Counted>, Failure> {
        let size = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let room = self
            .room
            .clone()
            .try_acquire_many_owned(size)
            .map_err(|_| {
                let detail = format!(
                    "clients of this node have not accepted {MAX_UNSENT_BYTES} bytes of lists and \
                     events yet, the limit. Retry later"
                );
                Failure::new(ProblemKind::Overloaded, detail)
            })?;
        Ok(Arc::new(Counted {
            // The spare capacity would take memory that is not counted.
            bytes: bytes.into_boxed_slice(),
            _room: room,
        }))
    }
}
