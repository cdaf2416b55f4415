//! Tests of the state machine.

mod backup;
mod digest;
mod fencing;
mod golden;
mod jobs;
mod once;
mod operations;
mod properties;
mod queues;

use bytes::Bytes;
use quorate_clocks::Instant;

use super::state::Bounds;
use super::{Answer, CodecError, Command, Condition, Guard, Operation, Outcome, Service};

const SMALL: Bounds = Bounds {
    gone_fences: 4,
    ended_leases: 4,
    reserved_keys: 4,
};

impl Service {
    fn small() -> Self {
        Self::within(SMALL)
    }

    fn restore_small(bytes: &Bytes) -> Result<Self, CodecError> {
        Self::restore_within(bytes, SMALL)
    }
}

/// Applies commands with ascending indexes and the time `now_ms`.
struct Harness {
    service: Service,
    index: u64,
    now_ms: u64,
}

/// The versions that only logs and leaders of 0.1.4 have.
impl Command {
    fn encode_v1(&self) -> Bytes {
        self.encode_as(1)
    }

    fn encode_v2(&self) -> Bytes {
        self.encode_as(2)
    }
}

impl Harness {
    fn new() -> Self {
        Self {
            service: Service::small(),
            index: 0,
            now_ms: 0,
        }
    }

    fn apply(&mut self, key: Option<&str>, operation: Operation) -> Answer {
        self.apply_as(Command::encode_v2, key, operation)
    }

    fn apply_as(
        &mut self,
        encode: fn(&Command) -> Bytes,
        key: Option<&str>,
        operation: Operation,
    ) -> Answer {
        self.index += 1;
        let command = Command {
            stamp: Instant::from_millis(self.now_ms),
            idempotency_key: key.map(str::to_owned),
            operation,
        };
        self.service.apply(self.index, &encode(&command))
    }

    fn run(&mut self, operation: Operation) -> Outcome {
        match self.apply(None, operation) {
            Answer::Ran(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn put(&mut self, key: &str, value: &str) -> Outcome {
        self.run(put(key, value))
    }

    fn acquire(&mut self, name: &str, owner: &str, ttl_ms: u64) -> Outcome {
        self.run(Operation::Acquire {
            name: name.into(),
            owner: owner.into(),
            ttl_ms,
        })
    }

    fn token(&mut self, name: &str, owner: &str, ttl_ms: u64) -> u64 {
        match self.acquire(name, owner, ttl_ms) {
            Outcome::Granted { token, .. } => token,
            other => panic!("{other:?}"),
        }
    }

    fn value(&self, key: &str) -> Option<String> {
        let (_, value) = self.service.get(key)?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    }
}

fn put(key: &str, value: &str) -> Operation {
    put_if(key, value, Condition::Always)
}

fn put_if(key: &str, value: &str, condition: Condition) -> Operation {
    Operation::Put {
        key: key.into(),
        value: value.to_owned().into(),
        condition,
        guard: None,
    }
}

fn put_under(key: &str, value: &str, lease: &str, token: u64) -> Operation {
    Operation::Put {
        key: key.into(),
        value: value.to_owned().into(),
        condition: Condition::Always,
        guard: Some(Guard {
            lease: lease.into(),
            token,
        }),
    }
}

fn of_job(runs: bool, request: Operation) -> Operation {
    let request = Box::new(request);
    Operation::OfJob { runs, request }
}
