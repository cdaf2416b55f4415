//! [`Trial`] accepts correct state machines, and names the mistakes of others.
// Some state machines do what they must not do.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

/// Implements methods of a wrong state machine by those of its field `map`.
macro_rules! like_map {
    ($($method:ident)*) => { $(like_map! { @ $method })* };
    (@ apply) => {
        fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
            self.map.apply(index, command)
        }
    };
    (@ snapshot) => {
        fn snapshot(&self) -> Bytes {
            self.map.snapshot()
        }
    };
    (@ restore) => {
        fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
            self.map.restore(data)
        }
    };
}

mod app;
mod correct;
mod durable;
mod messages;
mod mistakes;
mod upgrades;

use std::any::Any;
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;

use bytes::Bytes;
use quorate_consistency::Model;
use quorate_raft_node::{Batch, Frozen, Index, Replicated, RestoreError, StateMachine};
use quorate_raft_sim::Trial;

/// A key, and what to write.
type Input = (String, Option<String>);

/// The specification of a key: a write returns the old value.
struct Key;

impl Model for Key {
    type Key = String;
    type State = Option<String>;
    type Input = Input;
    type Output = Option<String>;

    fn key(&self, (key, _): &Input) -> String {
        key.clone()
    }

    fn initial(&self) -> Option<String> {
        None
    }

    fn step(
        &self,
        state: &Option<String>,
        (_, write): &Input,
        seen: Option<&Option<String>>,
    ) -> Option<Option<String>> {
        let is_possible = seen.is_none_or(|seen| seen == state);
        is_possible.then(|| write.clone().or_else(|| state.clone()))
    }
}

/// `key=value` sets a key, and returns its old value.
#[derive(Clone, Default)]
struct Map(BTreeMap<String, String>);

impl Map {
    fn get(&self, key: &str) -> Option<String> {
        self.0.get(key).cloned()
    }
}

impl StateMachine for Map {
    type Response = Option<String>;

    fn apply(&mut self, _: Index, command: &Bytes) -> Option<String> {
        let (key, value) = str::from_utf8(command).ok()?.split_once('=')?;
        self.0.insert(key.to_owned(), value.to_owned())
    }

    fn snapshot(&self) -> Bytes {
        let lines = self.0.iter().map(|(key, value)| format!("{key}={value}\n"));
        lines.collect::<String>().into()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.0.clear();
        for line in data.split(|byte| *byte == b'\n') {
            self.apply(Index(0), &Bytes::copy_from_slice(line));
        }
        Ok(())
    }
}

fn checksum(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// Any map. With one type for all of them, the generic part of a trial is compiled once instead of
/// once for each test.
struct Boxed(Box<dyn AnyMap>);

trait AnyMap: StateMachine<Response = Option<String>> + Any {}

impl<S: StateMachine<Response = Option<String>>> AnyMap for S {}

impl StateMachine for Boxed {
    type Response = Option<String>;

    fn apply(&mut self, index: Index, command: &Bytes) -> Option<String> {
        self.0.apply(index, command)
    }

    fn snapshot(&self) -> Bytes {
        self.0.snapshot()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.0.restore(data)
    }

    fn apply_batch(&mut self, batch: Batch<'_>) -> Vec<Option<String>> {
        self.0.apply_batch(batch)
    }

    fn freeze(&self) -> Frozen {
        self.0.freeze()
    }

    fn restore_from(&mut self, source: &mut dyn Read) -> Result<(), RestoreError> {
        self.0.restore_from(source)
    }

    fn digest(&self) -> Option<u64> {
        self.0.digest()
    }
}

fn trial<S: StateMachine<Response = Option<String>>>(
    create: impl Fn() -> S + 'static,
    read: impl Fn(&S, &str) -> Option<String> + 'static,
) -> Trial<Boxed, Key> {
    let trial = Trial::new(move || Boxed(Box::new(create())), Key);
    with_map(trial, move |Boxed(machine), key| {
        let machine: &dyn Any = &**machine;
        read(machine.downcast_ref().unwrap(), key)
    })
}

/// Adds the requests of clients of a map.
fn with_map<S: Replicated<Response = Option<String>>>(
    trial: Trial<S, Key>,
    read: impl Fn(&S::View, &str) -> Option<String> + 'static,
) -> Trial<S, Key> {
    trial
        .input(|random| {
            let key = format!("k{}", random.below(3));
            (key, random.flip().then(|| random.below(99).to_string()))
        })
        .command(|(key, value)| Some(format!("{key}={}", value.as_ref()?).into()))
        .read(move |machine, (key, _)| read(machine, key))
}
