//! Records what the clients of a store see, checks it, and draws the violation.
//!
//! `cargo run -p quorate-consistency --example check_a_store [page.html]`
//!
//! The store has a common bug: its replica gets each write only together with the next one. Replace
//! it with your own store, and run this while links break and machines crash.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // This example uses threads.

use std::error::Error;
use std::ffi::OsString;
use std::sync::Mutex;

use quorate_consistency::{
    Budget, DebugLabels, Lane, Picture, Register, RegisterInput, RegisterOutput, SharedRecorder,
    Verdict, check,
};

/// A store of one number.
#[derive(Default)]
struct Store {
    leader: Mutex<Option<u64>>,
    replica: Mutex<Option<u64>>,
}

impl Store {
    fn write(&self, value: u64) {
        let previous = self.leader.lock().unwrap().replace(value);
        *self.replica.lock().unwrap() = previous;
    }

    fn read(&self) -> Option<u64> {
        *self.replica.lock().unwrap()
    }
}

fn run_client(store: &Store, mut lane: Lane<RegisterInput<u64>, RegisterOutput<u64>>, first: u64) {
    for value in first..first + 20 {
        // Call the lane before you send the request, and end the operation after the answer has
        // arrived. If a request times out, end it with `unknown()`, never with `failed()`.
        let write = lane.call(RegisterInput::Write(value));
        store.write(value);
        write.ok(RegisterOutput::Written);

        let read = lane.call(RegisterInput::Read);
        let seen = store.read();
        read.ok(RegisterOutput::Value(seen));
    }
}

/// Returns whether the store is linearizable. Draws the history if there is a path.
fn check_store(page: Option<OsString>) -> Result<bool, Box<dyn Error>> {
    let store = Store::default();
    let recorder = SharedRecorder::new(100_000);
    std::thread::scope(|threads| {
        for client in 1..=3 {
            let store = &store;
            let lane = recorder.lane();
            threads.spawn(move || run_client(store, lane, 100 * client));
        }
    });

    let register = Register::new();
    let history = recorder.history().history;
    let verdict = check(&register, &history, Budget::default());
    match &verdict {
        Verdict::Holds(_) => println!("linearizable: {} operations", history.len()),
        Verdict::Violated(violation) => println!("{}", violation.explain(&history)),
        Verdict::Unknown(reason) => println!("undecided: {reason}"),
    }
    if let Some(path) = page {
        let picture = Picture::new(&register, &history, &verdict);
        std::fs::write(path, picture.to_html(&DebugLabels))?;
    }
    Ok(verdict.holds())
}

fn main() -> Result<(), Box<dyn Error>> {
    check_store(std::env::args_os().nth(1))?;
    Ok(())
}

#[test]
fn finds_the_bug() {
    assert!(!check_store(None).unwrap());
}
