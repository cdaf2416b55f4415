//! The parts of a member. Only [`running`] starts nodes.

mod bundles;
mod changes;
mod comparisons;
mod control;
mod format_2;
mod formats;
mod marked;
mod notes;
mod packed;
mod packing;
mod paused;
mod progress;
mod refusals;
mod retries;
mod routes;
mod running;
mod snapshots;
mod ties;
mod writer;

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_raft_node::env::System;
use quorate_tcp::CallError;
use quorate_test_kit::PATIENCE;
use serde::{Deserialize, Serialize};

use crate::answer::{Effect, Outcome};
use crate::calls::{Boxed, Calls, Link};
use crate::codec::Encoding;
use crate::control::ControlState;
use crate::entry::{Command, Entry, Numbered, Purpose, Session, Ticket};
use crate::{App, Context, Index, StoreError};

#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Counter {
    sum: u64,
}

impl App for Counter {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.sum += more;
        Ok(self.sum)
    }
}

/// A control state whose commands respond with the number of commands that have run.
struct Ledger {
    control: ControlState,
    runs: u64,
}

impl Ledger {
    fn new() -> Self {
        let control = ControlState::new();
        Self { control, runs: 0 }
    }

    fn apply(&mut self, entry: &Entry) -> Effect {
        let run = |_: &[u8], _: &Context| {
            self.runs += 1;
            Ok(outcome(&self.runs))
        };
        self.control.apply(Index::ZERO, entry, run).unwrap()
    }

    fn open(&mut self, key: u64) -> Session {
        match self.apply(&Entry::Open { key }) {
            Effect::Number(id) => Session { id, key },
            other => panic!("{other:?}"),
        }
    }

    /// Writes after acknowledging all earlier numbers.
    fn write(&mut self, session: Session, sequence: u64, command: Command) -> Effect {
        self.apply(&write(session, sequence, command))
    }
}

fn write(session: Session, sequence: u64, command: Command) -> Entry {
    let ticket = Ticket {
        session,
        sequence,
        first_open: sequence,
    };
    Entry::Write(ticket, command)
}

fn plain() -> Command {
    Command::of::<Counter>(&5, Purpose::Write).unwrap()
}

fn numbered(writer: u64, number: u64, fingerprint: u128) -> Command {
    let numbered = Some(Numbered {
        writer,
        number,
        fingerprint,
    });
    Command {
        numbered,
        ..plain()
    }
}

fn outcome(response: &(impl Serialize + serde::de::DeserializeOwned)) -> Outcome {
    Outcome::of(response, Encoding::First)
}

fn response(value: u64) -> Effect {
    Effect::Settled(outcome(&value))
}

/// Records the requests, and refuses them.
#[derive(Default)]
struct Recorder(Mutex<Vec<Bytes>>);

impl Calls for Recorder {
    fn call<'a>(&'a self, _: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        self.0.lock().unwrap().push(request);
        Box::pin(async { Err(CallError::Refused("recorded".to_owned())) })
    }
}

/// A fake connection whose calls all return these bytes.
struct Canned(Bytes);

impl Calls for Canned {
    fn call<'a>(&'a self, _: &'a str, _: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async { Ok(self.0.clone()) })
    }
}

fn link() -> Link {
    Link {
        env: System::without_runtime(),
        calls: Arc::new(Recorder::default()),
        group: None,
        timeout: PATIENCE,
    }
}
