//! "Transport cost is zero."

use std::time::Duration;

use bytes::Bytes;
use quorate_sim::Ladder;

use crate::tools::sim::scene::replicas::{Clients, cluster};
use crate::tools::sim::scene::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "free-transport",
    about: "Fallacy 7: transport cost is zero",
    play,
};

const WRITES: u64 = 64;
const BYTES: usize = 100;

/// Returns the messages and bytes per write, for batches of `batch` writes.
fn run(members: u64, batch: u64) -> (Ladder, [f64; 2]) {
    let mut world = cluster(members, &|_| ());
    let leader = world.leader();
    world.wait(Duration::from_millis(300));
    world.record_ladder(60);
    let mut idle = world.clone();
    for _ in 0..WRITES / batch {
        world.call(leader, |raft, now| {
            for _ in 0..batch {
                // A refused write would show in the counts below.
                let _ = raft.propose(Bytes::from(vec![b'.'; BYTES]), now);
            }
        });
        world.wait(Duration::from_millis(10));
    }
    // Heartbeats are not part of the cost of a write.
    idle.wait(world.now().since(idle.now()));
    let per_write = |all: u64, idle: u64| all.saturating_sub(idle) as f64 / WRITES as f64;
    let messages = per_write(world.stats().sent, idle.stats().sent);
    let bytes = per_write(world.process().bytes, idle.process().bytes);
    (world.ladder(), [messages, bytes])
}

fn play() -> Played {
    let mut table = vec![row([
        "members",
        "writes per batch",
        "messages per write",
        "bytes per write",
    ])];
    for members in [3, 5] {
        for batch in [1, 8, 64] {
            let (_, [messages, bytes]) = run(members, batch);
            table.push(vec![
                members.to_string(),
                batch.to_string(),
                format!("{messages:.2}"),
                format!("{bytes:.0}"),
            ]);
        }
    }
    let picture = View::picture("64 writes in one batch", run(3, WRITES).0);
    let counts = View::table("64 writes of 100 bytes each", table);
    Played {
        story: "Three or five members store a write of 100 bytes. Each message costs a header, a \
                system call, an interrupt at the receiver and, between data centres, money.",
        views: vec![picture, counts],
        lesson: "Most of the cost is per message, not per byte. So send together what waits \
                 anyway: the cost falls from several messages per write to a fraction of one. The \
                 bytes remain, because every other member needs a copy.",
        answers: Answers {
            network: "That each message has a price, however small it is.",
            consistency: "In copies. With more members, more of them may fail, and each write \
                          costs more.",
            partition: "Messages to the other side are paid for and lost. So the leader sends \
                        little to a silent member until it answers.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_travels_together_costs_fewer_messages_and_about_the_same_bytes() {
        let [alone, together] = [1, WRITES].map(|count| run(3, count).1);
        assert!(
            alone[0] >= 4.0 && together[0] < 0.2,
            "{alone:?}, {together:?}"
        );
        let copies = (2 * BYTES) as f64;
        assert!(
            together[1] >= copies && together[1] < alone[1],
            "{alone:?}, {together:?}"
        );
    }
}
