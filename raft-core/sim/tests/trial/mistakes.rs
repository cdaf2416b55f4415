//! Wrong state machines. The name of the failed check says which mistake it is.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use bytes::Bytes;
use quorate_raft_node::{Batch, Frozen, Index, RestoreError, StateMachine};

use super::{Map, trial};

/// Appends the time to each value.
#[derive(Default)]
struct Clock {
    map: Map,
}

impl StateMachine for Clock {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let stamped = [command, format!("@{:?}", now.unwrap()).as_bytes()].concat();
        self.map.apply(index, &stamped.into())
    }

    like_map! { snapshot restore }
}

#[test]
#[should_panic(expected = "determinism: ")]
fn a_clock_is_found() {
    trial(Clock::default, |machine, key| machine.map.get(key)).seeds(0..200);
}

/// Answers with all keys.
#[derive(Default)]
struct HashOrder {
    map: Map,
}

impl StateMachine for HashOrder {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        self.map.apply(index, command);
        let keys: HashSet<_> = self.map.0.keys().cloned().collect();
        Some(keys.into_iter().collect())
    }

    like_map! { snapshot restore }
}

#[test]
#[should_panic(expected = "hash order: ")]
fn hash_order_in_a_response_is_found() {
    trial(HashOrder::default, |machine, key| machine.map.get(key)).seeds(0..200);
}

/// Keeps the last value of each key twice, and saves it once.
#[derive(Default)]
struct Forgets {
    map: Map,
    last: Map,
}

impl StateMachine for Forgets {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        self.map.apply(index, command);
        self.last.apply(index, command)
    }

    like_map! { snapshot restore }
}

#[test]
#[should_panic(expected = "snapshot: ")]
fn a_field_that_the_snapshot_lacks_is_found() {
    trial(Forgets::default, |machine, key| machine.map.get(key)).seeds(0..200);
}

/// Reads a copy that `restore` leaves as it is.
#[derive(Default)]
struct Cache {
    map: Map,
    cache: Map,
}

impl StateMachine for Cache {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        self.cache.apply(index, command);
        self.map.apply(index, command)
    }

    like_map! { snapshot restore }
}

#[test]
#[should_panic(expected = "read after restore: ")]
fn a_cache_that_restore_leaves_is_found() {
    trial(Cache::default, |machine, key| machine.cache.get(key)).seeds(0..200);
}

/// Cannot read the snapshot of an empty map.
#[derive(Default)]
struct NeedsKeys {
    map: Map,
}

impl StateMachine for NeedsKeys {
    type Response = Option<String>;

    like_map! { apply snapshot }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        if data.is_empty() {
            return Err(RestoreError::new("there are no keys"));
        }
        self.map.restore(data)
    }
}

#[test]
#[should_panic(expected = "snapshot: cannot restore the snapshot: there are no keys")]
fn a_snapshot_that_cannot_be_restored_is_found() {
    trial(NeedsKeys::default, |machine, key| machine.map.get(key)).seeds(0..200);
}

/// Restores the saved keys, and keeps the others.
#[derive(Default)]
struct KeepsOld {
    map: Map,
}

impl StateMachine for KeepsOld {
    type Response = Option<String>;

    like_map! { apply snapshot }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let mut saved = Map::default();
        saved.restore(data)?;
        self.map.0.extend(saved.0);
        Ok(())
    }
}

#[test]
#[should_panic(expected = "old data: ")]
fn a_restore_that_keeps_old_data_is_found() {
    trial(KeepsOld::default, |machine, key| machine.map.get(key)).seeds(0..200);
}

/// Shares its map with frozen views.
#[derive(Default)]
struct Shares {
    map: Arc<Mutex<Map>>,
}

impl StateMachine for Shares {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        self.map.lock().unwrap().apply(index, command)
    }

    fn snapshot(&self) -> Bytes {
        self.map.lock().unwrap().snapshot()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.map.lock().unwrap().restore(data)
    }

    fn freeze(&self) -> Frozen {
        let map = Arc::clone(&self.map);
        Frozen::new(move |out| out.write_all(&map.lock().unwrap().snapshot()))
    }
}

#[test]
#[should_panic(expected = "frozen view: ")]
fn a_view_that_later_commands_change_is_found() {
    trial(Shares::default, |machine, key| {
        machine.map.lock().unwrap().get(key)
    })
    .seeds(0..200);
}

/// Answers with the values before the batch.
#[derive(Default)]
struct Batches {
    map: Map,
}

impl StateMachine for Batches {
    type Response = Option<String>;

    like_map! { apply snapshot restore }

    fn apply_batch(&mut self, batch: Batch<'_>) -> Vec<Option<String>> {
        let before = self.map.clone();
        let answer = |(index, command)| {
            self.map.apply(index, command);
            before.clone().apply(index, command)
        };
        batch.commands().map(answer).collect()
    }
}

#[test]
#[should_panic(expected = "batches: ")]
fn a_response_that_depends_on_the_batch_is_found() {
    trial(Batches::default, |machine, key| machine.map.get(key)).seeds(0..200);
}

/// Reads the value before the last one.
#[derive(Default)]
struct Stale {
    map: Map,
}

impl StateMachine for Stale {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        let old = self.map.apply(index, command);
        if let (Some(old), Ok(command)) = (&old, str::from_utf8(command)) {
            let key = command.split('=').next().unwrap_or_default();
            self.map.0.insert(format!("old {key}"), old.clone());
        }
        old
    }

    like_map! { snapshot restore }
}

#[test]
#[should_panic(expected = "linearizability: ")]
fn a_stale_read_is_found() {
    let read = |machine: &Stale, key: &str| machine.map.get(&format!("old {key}"));
    trial(Stale::default, read).seeds(0..200);
}

/// Also remembers the last commands. If there are too many, it forgets one in hash order.
#[derive(Default)]
struct Evicts {
    map: Map,
}

impl StateMachine for Evicts {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        self.map.0.insert(format!("command {index}"), String::new());
        let all = self.map.0.keys().filter(|key| key.starts_with("command"));
        let all: HashSet<String> = all.cloned().collect();
        if all.len() > 50 {
            all.iter().take(1).for_each(|key| {
                self.map.0.remove(key);
            });
        }
        self.map.apply(index, command)
    }

    like_map! { snapshot restore }
}

#[test]
#[should_panic(expected = "members: ")]
fn members_that_differ_after_a_while_are_found() {
    trial(Evicts::default, |machine, key| machine.map.get(key)).seeds(0..200);
}
