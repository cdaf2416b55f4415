//! Correct state machines of different kinds pass.

use std::collections::HashMap;
use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use quorate_consistency::{Counter, CounterInput, CounterOutput};
use quorate_raft_node::{Batch, Frozen, Index, RestoreError, StateMachine};
use quorate_raft_sim::Trial;
use quorate_test_kit::{bound, is_thorough, seeds};

use super::{Map, checksum, trial};

#[test]
fn a_correct_state_machine_passes_while_everything_happens() {
    let outcome = trial(Map::default, Map::get).seeds(seeds(0..bound(5, 200)));
    if is_thorough() {
        assert!(
            outcome.acknowledged > 5_000 && outcome.reads > 5_000,
            "{outcome}"
        );
        // Several leaders in a run, restarts from a snapshot, and followers that receive one.
        assert!(
            outcome.elections > 250 && outcome.restored > 50,
            "{outcome}"
        );
        let stats = outcome.stats;
        assert!(stats.restarts > 200 && stats.partitions > 200, "{outcome}");
    }
}

#[test]
fn a_trial_runs_alike_inside_a_runtime() {
    let run = || trial(Map::default, Map::get).seeds(seeds(0..bound(1, 5)));
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    assert_eq!(runtime.unwrap().block_on(async { run() }), run());
}

/// Its snapshots have 64 KiB more.
#[derive(Default)]
struct Large {
    map: Map,
}

impl StateMachine for Large {
    type Response = Option<String>;

    like_map! { apply }

    fn snapshot(&self) -> Bytes {
        [&self.map.snapshot()[..], &[0; 64 << 10]].concat().into()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.map.restore(&data.slice(..data.len() - (64 << 10)))
    }

    /// Panics if it sees an error of the simulated disk.
    fn restore_from(&mut self, source: &mut dyn Read) -> Result<(), RestoreError> {
        let mut data = Vec::new();
        source.read_to_end(&mut data).unwrap();
        self.restore(&data.into())
    }
}

#[test]
fn a_large_state_passes() {
    let outcome =
        trial(Large::default, |large, key| large.map.get(key)).seeds(seeds(0..bound(1, 20)));
    if is_thorough() {
        assert!(outcome.restored > 0, "{outcome}");
    }
}

/// Its snapshots have another order, and so another checksum, in each instance.
#[derive(Default)]
struct Unordered(HashMap<String, String>);

impl StateMachine for Unordered {
    type Response = Option<String>;

    fn apply(&mut self, _: Index, command: &Bytes) -> Option<String> {
        let (key, value) = str::from_utf8(command).ok()?.split_once('=')?;
        self.0.insert(key.to_owned(), value.to_owned())
    }

    fn snapshot(&self) -> Bytes {
        let lines = self.0.iter().map(|(key, value)| format!("{key}={value}\n"));
        let lines: String = lines.collect();
        format!("{}\n{lines}", checksum(&lines)).into()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.0.clear();
        for line in data.split(|byte| *byte == b'\n') {
            self.apply(Index(0), &Bytes::copy_from_slice(line));
        }
        Ok(())
    }
}

#[test]
fn the_order_of_a_snapshot_does_not_matter() {
    let read = |machine: &Unordered, key: &str| machine.0.get(key).cloned();
    trial(Unordered::default, read).seeds(seeds(0..bound(3, 100)));
}

/// Implements every method on its own.
#[derive(Default)]
struct Complete {
    map: Arc<Map>,
    digest: u64,
}

impl StateMachine for Complete {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        let old = Arc::make_mut(&mut self.map).apply(index, command);
        let text = str::from_utf8(command).unwrap_or_default();
        let key = text.split('=').next().unwrap_or_default();
        if let Some(old) = &old {
            let before = checksum(format!("{key}={old}"));
            self.digest = self.digest.wrapping_sub(before);
        }
        self.digest = self.digest.wrapping_add(checksum(text));
        old
    }

    fn snapshot(&self) -> Bytes {
        self.map.snapshot()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        *self = Self::default();
        for line in data
            .split(|byte| *byte == b'\n')
            .filter(|line| !line.is_empty())
        {
            self.apply(Index(0), &Bytes::copy_from_slice(line));
        }
        Ok(())
    }

    fn apply_batch(&mut self, batch: Batch<'_>) -> Vec<Option<String>> {
        let apply = |(index, command)| self.apply(index, command);
        batch.commands().map(apply).collect()
    }

    fn freeze(&self) -> Frozen {
        let map = Arc::clone(&self.map);
        Frozen::new(move |out| out.write_all(&map.snapshot()))
    }

    fn restore_from(&mut self, source: &mut dyn Read) -> Result<(), RestoreError> {
        let mut data = Vec::new();
        source.read_to_end(&mut data)?;
        self.restore(&data.into())
    }

    fn digest(&self) -> Option<u64> {
        Some(self.digest)
    }
}

#[test]
fn a_state_machine_with_all_methods_passes() {
    trial(Complete::default, |machine, key| machine.map.get(key)).seeds(seeds(0..bound(3, 100)));
}

#[derive(Default)]
struct Sum(i64);

impl StateMachine for Sum {
    type Response = i64;

    fn apply(&mut self, _: Index, command: &Bytes) -> i64 {
        self.0 += i64::from(command[0]);
        self.0
    }

    fn snapshot(&self) -> Bytes {
        self.0.to_string().into()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let sum = str::from_utf8(data).ok().and_then(|text| text.parse().ok());
        self.0 = sum.ok_or_else(|| RestoreError::new("not a number"))?;
        Ok(())
    }
}

#[test]
fn a_single_object_can_be_judged_by_an_existing_model() {
    Trial::new(Sum::default, Counter::new())
        .input(|random| match random.below(4) {
            0 => CounterInput::Read,
            by => CounterInput::AddAndGet(by as i64),
        })
        .command(|input| match input {
            CounterInput::AddAndGet(by) => Some(vec![*by as u8].into()),
            _ => None,
        })
        .read(|sum, _| CounterOutput::Value(sum.0))
        .output(|sum, _| CounterOutput::Value(sum))
        .seeds(seeds(0..bound(3, 100)));
}
