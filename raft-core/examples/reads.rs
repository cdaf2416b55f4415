//! Linearizable reads: with a heartbeat round, on a lease, and on a follower.
//!
//! Run it with `cargo run -p quorate-raft-core --example reads`. Time and messages are simulated,
//! so it ends at once.

use std::error::Error;

use quorate_raft_core::{Config, Event, Instant, NodeId, Raft, ReadError, Recovered, Role};

/// Does everything that the members ask for, and returns their events.
fn run(members: &mut [Raft], now: Instant) -> Vec<(NodeId, Event)> {
    let mut events = Vec::new();
    loop {
        let mut messages = Vec::new();
        for raft in &mut *members {
            let id = raft.config().id;
            while let Some(write) = raft.poll_write() {
                raft.handle_written(write.receipt, now);
            }
            messages.extend(std::iter::from_fn(|| raft.poll_transmit()).map(|it| (id, it)));
            events.extend(std::iter::from_fn(|| raft.poll_event()).map(|it| (id, it)));
        }
        if messages.is_empty() {
            return events;
        }
        for (from, transmit) in messages {
            members[transmit.to.0 as usize].handle_message(from, transmit.message, now);
        }
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let ids = [0, 1, 2].map(NodeId);
    let start = |id| {
        Raft::start(
            Config::new(id, ids),
            Recovered::default(),
            None,
            Instant::ORIGIN,
        )
    };
    let mut members = ids.into_iter().map(start).collect::<Result<Vec<_>, _>>()?;
    let mut now = Instant::ORIGIN;
    while members.iter().all(|raft| raft.role() != Role::Leader) {
        let next = members.iter().filter_map(Raft::poll_timeout).min();
        now = next.ok_or("a member always has a deadline")?;
        members.iter_mut().for_each(|raft| raft.handle_timeout(now));
        run(&mut members, now);
    }
    let leader = members.iter().position(|raft| raft.role() == Role::Leader);
    let leader = leader.ok_or("a leader was elected")?;
    let follower = (leader + 1) % 3;

    // A read is ready when a majority has confirmed that the leader still leads.
    members[leader].read(now)?;
    members[follower].read_anywhere(now)?;
    let mut ready = 0;
    for (id, event) in run(&mut members, now) {
        if let Event::ReadReady { index, .. } = event {
            println!("{id} can read once it has applied entry {index}");
            ready += 1;
        }
    }
    assert_eq!(ready, 2);

    // The first lease read finds no lease. It makes the leader ask its followers for promises, and
    // is served as a normal read.
    assert_eq!(members[leader].lease_read(now), Err(ReadError::NoLease));
    members[leader].read(now)?;
    run(&mut members, now);

    // The promises have given the leader a lease. Until it expires, reads need no messages.
    let permit = members[leader].lease_read(now)?;
    println!(
        "the leader can read until {}, without messages",
        permit.until
    );
    assert!(permit.until > now);
    Ok(())
}
