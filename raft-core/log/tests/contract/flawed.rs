//! A store in memory, with a mistake if a test asks for one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_raft_core::{Entry, HardState, Index, Membership, Payload, Persist, Snapshot};
use quorate_raft_log::{Log, LogStore, StoreError};

/// What outlives the store. Clones are the same disk.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    content: Arc<Mutex<Content>>,
    pub(crate) fails: Arc<AtomicBool>,
}

#[derive(Clone, Default)]
struct Content {
    hard_state: HardState,
    snapshot: Option<Snapshot>,
    identity: Bytes,
    entries: Vec<Entry>,
}

/// The number of the rule that a store breaks, or zero.
pub(crate) type Mistake = u32;

/// Keeps only the rights of the members of a snapshot, or of an entry. The result is equal by `==`.
pub(crate) const BARE_SNAPSHOTS: Mistake = 101;
pub(crate) const BARE_ENTRIES: Mistake = 102;

pub(crate) struct FlawedLog {
    disk: Disk,
    content: Content,
    is_changed: bool,
    has_failed: bool,
    mistake: Mistake,
    /// Refuses a second opening.
    pub(crate) lock: Option<Log>,
}

impl FlawedLog {
    pub(crate) fn open(disk: &Disk, mistake: Mistake) -> Self {
        Self {
            content: disk.content.lock().unwrap().clone(),
            disk: disk.clone(),
            is_changed: false,
            has_failed: false,
            mistake,
            lock: None,
        }
    }
}

impl LogStore for FlawedLog {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        Ok(self.content.hard_state)
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        let mut snapshot = self.content.snapshot.clone();
        if let (Some(snapshot), BARE_SNAPSHOTS) = (&mut snapshot, self.mistake) {
            snapshot.membership = Membership::new(snapshot.membership.voters().clone());
        }
        Ok(snapshot)
    }

    fn identity(&mut self) -> Result<Bytes, StoreError> {
        Ok(self.content.identity.clone())
    }

    fn entries(
        &mut self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let durable = self.disk.content.lock().unwrap();
        // Rule 3: reads only what is durable.
        let content = if self.mistake == 3 {
            &durable
        } else {
            &self.content
        };
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = bytes == 0 && self.mistake != 10;
            bytes += entry.payload.len() + 1;
            is_first || bytes <= max_bytes
        };
        let entries = content.entries.iter();
        let wanted = entries.filter(|entry| (from..=to).contains(&entry.position.index));
        let mut found: Vec<_> = wanted.take_while(fits).cloned().collect();
        for entry in &mut found {
            if let (Payload::Membership(members), BARE_ENTRIES) = (&mut entry.payload, self.mistake)
            {
                *members = Membership::new(members.voters().clone());
            }
        }
        Ok(found)
    }

    fn write(&mut self, persist: &Persist) -> Result<(), StoreError> {
        let content = &mut self.content;
        if let Some(hard_state) = persist.hard_state {
            content.hard_state = hard_state;
            if self.mistake == 1 {
                // The vote does not wait for the entries.
                self.disk.content.lock().unwrap().hard_state = hard_state;
            }
        }
        if let Some(taken) = &persist.snapshot {
            // Rule 6: keeps later entries, as after an own snapshot.
            let stays =
                |entry: &Entry| self.mistake == 6 && entry.position.index > taken.position.index;
            content.entries.retain(stays);
            content.snapshot = Some(taken.clone());
        }
        if let (Some(first), Some(last)) = (persist.entries.first(), persist.entries.last()) {
            // Rule 4: replaces each entry, and keeps the later ones.
            let end = if self.mistake == 4 {
                last.position.index
            } else {
                Index(u64::MAX)
            };
            let replaced = first.position.index..=end;
            content
                .entries
                .retain(|entry| !replaced.contains(&entry.position.index));
            content.entries.extend(persist.entries.clone());
            content.entries.sort_by_key(|entry| entry.position.index);
        }
        // Rule 2: forgets that a vote must be synced, too.
        self.is_changed |= self.mistake != 2 || !persist.entries.is_empty();
        Ok(())
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.content.snapshot = Some(snapshot.clone());
        self.is_changed = true;
        Ok(())
    }

    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError> {
        self.content.identity = identity.clone();
        self.is_changed = true;
        Ok(())
    }

    fn purge(&mut self, through: Index) -> Result<(), StoreError> {
        // Rule 7: removes one entry too many.
        let through = if self.mistake == 7 {
            through.next()
        } else {
            through
        };
        self.content
            .entries
            .retain(|entry| entry.position.index > through);
        self.is_changed = true;
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if self.has_failed {
            Err("an earlier sync has failed")?;
        }
        if !self.is_changed {
            return Ok(());
        }
        self.is_changed = false;
        if self.disk.fails.load(Ordering::Relaxed) {
            // Rule 5: the next sync finds nothing to do.
            self.has_failed = self.mistake != 5;
            Err("the disk has failed")?;
        }
        *self.disk.content.lock().unwrap() = self.content.clone();
        Ok(())
    }
}
