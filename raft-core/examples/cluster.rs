//! Three members that elect a leader and replicate a command.
//!
//! Run it with `cargo run -p quorate-raft-core --example cluster`. Time and messages are simulated,
//! so it ends at once. It saves nothing: `driver.rs` shows a disk, and all events that need an
//! answer.

use std::collections::VecDeque;
use std::error::Error;

use quorate_raft_core::{Config, Event, Instant, NodeId, Payload, Raft, Recovered, Role};

fn main() -> Result<(), Box<dyn Error>> {
    let ids = [0, 1, 2].map(NodeId);
    let mut members = Vec::new();
    for id in ids {
        let config = Config::new(id, ids);
        members.push(Raft::start(
            config,
            Recovered::default(),
            None,
            Instant::ORIGIN,
        )?);
    }
    let mut network = VecDeque::new();
    let mut applied = [const { Vec::new() }; 3];

    for millis in 0..5_000 {
        let now = Instant::from_millis(millis);
        for (at, raft) in members.iter_mut().enumerate() {
            if raft.poll_timeout().is_some_and(|due| due <= now) {
                raft.handle_timeout(now);
            }
            if millis == 4_000 && raft.role() == Role::Leader {
                println!("{} leads", ids[at]);
                raft.propose("x = 1".into(), now)?;
            }
            while let Some(write) = raft.poll_write() {
                // Here a real member writes `write.what` to its disk and syncs it.
                raft.handle_written(write.receipt, now);
            }
            while let Some(transmit) = raft.poll_transmit() {
                network.push_back((ids[at], transmit));
            }
            while let Some(event) = raft.poll_event() {
                let Event::Committed { entries } = event else {
                    continue;
                };
                for entry in &entries {
                    if let Payload::Command(command) = entry.payload {
                        applied[at].push(command.clone());
                    }
                }
            }
        }
        while let Some((from, transmit)) = network.pop_front() {
            members[transmit.to.0 as usize].handle_message(from, transmit.message, now);
        }
    }

    assert_eq!(applied, [["x = 1"], ["x = 1"], ["x = 1"]]);
    Ok(())
}
