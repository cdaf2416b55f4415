//! Checks the transactions of a store while its clients run, and stops at the first anomaly.
//!
//! `cargo run -p quorate-consistency --example watch_a_store`
//!
//! The store has a common bug: a client reads the balance and writes a new one, and others can do
//! the same in between. Replace it with your own store. The memory of the monitor does not grow, so
//! the clients can run for days.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // This example uses threads.

use std::sync::Mutex;

use bytes::Bytes;
use quorate_consistency::isolation::{Isolation, Monitor, Options};
use quorate_consistency::{Action, Outcome, Seen};

fn run_client(process: u64, balance: &Mutex<Option<Bytes>>, monitor: &Mutex<Monitor>) {
    for number in 0.. {
        // Tell the monitor before you send the first request, and again after the last answer has
        // arrived.
        let transaction = monitor.lock().unwrap().begin(process);
        let old = balance.lock().unwrap().clone();
        std::thread::yield_now();
        let new = Bytes::from(format!("{number} of client {process}"));
        *balance.lock().unwrap() = Some(new.clone());

        let key = || "balance".into();
        let actions = vec![
            Action::Read { key: key() },
            Action::Write {
                key: key(),
                value: new,
            },
        ];
        // If the answer to the commit is lost, end with `Unknown`, never with `Failed`.
        let outcome = Outcome::Ok(vec![Seen::Value(old), Seen::Done]);
        let mut monitor = monitor.lock().unwrap();
        let ended = monitor.end(transaction, actions, outcome);
        ended.expect("each value is written once");
        if monitor.verdict().violation().is_some() {
            return;
        }
    }
}

fn main() {
    let balance = Mutex::new(None);
    let monitor = Mutex::new(Monitor::new(Isolation::Serializable, Options::default()));
    std::thread::scope(|threads| {
        for process in 1..=3 {
            let balance = &balance;
            let monitor = &monitor;
            threads.spawn(move || run_client(process, balance, monitor));
        }
    });
    let monitor = monitor.into_inner().unwrap();
    let verdict = monitor.verdict();
    let anomaly = verdict.violation().expect("the clients stop at an anomaly");
    println!("{}\n\n{}", anomaly.kind, anomaly.explain(monitor.history()));
}

#[test]
fn the_monitor_finds_the_lost_update() {
    main();
}
