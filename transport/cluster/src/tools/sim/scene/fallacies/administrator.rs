//! "There is one administrator."

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_sim::Ladder;

use crate::tools::sim::scene::replicas::{Clients, Response, cluster};
use crate::tools::sim::scene::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "one-administrator",
    about: "Fallacy 6: there is one administrator",
    play,
};

const HASTY: NodeId = NodeId(3);

struct Measurements {
    ladder: Ladder,
    pre_votes: u64,
    elections: u64,
    written: usize,
}

/// Sends twenty writes in ten seconds, to a cluster in which n3 has this election timeout.
fn run(timeout: Duration) -> Measurements {
    let mut world = cluster(3, &|config| {
        if config.id == HASTY {
            config.election_timeout = timeout;
            config.heartbeat_interval = timeout / 4;
            config.election_delay = Duration::ZERO;
        }
    });
    // n3 may win the first election, because there is no leader yet. Then n1 takes over.
    world.leader();
    world.call(HASTY, |raft, now| raft.transfer_leadership(NodeId(1), now));
    let leader = world.leader_besides(HASTY);
    let first_term = world.machine(leader).map_or(0, |raft| raft.term().0);
    world.process_mut().pre_votes = 0;
    world.record_ladder(200);
    world.wait(Duration::from_millis(400));
    let ladder = world.ladder();
    let mut written = 0;
    for _ in 0..20 {
        written += usize::from(matches!(world.write(leader, "blue"), Response::Got { .. }));
        world.wait(Duration::from_millis(480));
    }
    let newest = world.machines().map(|(_, raft)| raft.term().0).max();
    Measurements {
        ladder,
        pre_votes: world.process().pre_votes,
        elections: newest.unwrap_or_default() - first_term,
        written,
    }
}

fn play() -> Played {
    let mut table = vec![row([
        "timeout of n3",
        "pre-votes sent",
        "elections",
        "writes done, of 20",
    ])];
    let [_, hasty] = [1_000, 100].map(|millis| {
        let seen = run(Duration::from_millis(millis));
        table.push(vec![
            format!("{millis} ms"),
            seen.pre_votes.to_string(),
            seen.elections.to_string(),
            seen.written.to_string(),
        ]);
        seen.ladder
    });
    let caption = "The timeout of n3 expires between two heartbeats";
    let views = vec![
        View::picture(caption, hasty.last(20)),
        View::table("Results of ten seconds", table),
    ];
    Played {
        story: "There are three members, and the leader sends a heartbeat every 250 ms. The \
                administrator of n3 has read that elections should be fast, and sets its election \
                timeout to 100 ms.",
        views,
        lesson: "Some node always runs an old version, has a different setting, or a clock that \
                 was set by hand. In Raft as first published, one such member removes every \
                 leader. Here each member first asks whether it could win (a pre-vote), and the \
                 others refuse while they hear the leader (Raft thesis, section 9.6). If a \
                 setting can be wrong, it will be wrong somewhere. Make wrong values harmless, or \
                 refuse them.",
        answers: Answers {
            network: "That a majority roughly agrees on how long a silence may last. The nodes \
                      need not agree on the time of day.",
            consistency: "Nowhere. A wrong timeout costs time, but breaks no guarantee.",
            partition: "The impatient member gives up on the other side sooner than the others \
                        do, but still needs a majority.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_impatient_member_deposes_nobody() {
        let hasty = run(Duration::from_millis(100));
        assert!(hasty.pre_votes > 20, "{}", hasty.pre_votes);
        assert_eq!((hasty.elections, hasty.written), (0, 20));
        let patient = run(Duration::from_secs(1));
        assert_eq!(
            (patient.pre_votes, patient.elections, patient.written),
            (0, 0, 20)
        );
    }
}
