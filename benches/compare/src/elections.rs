//! How long Raft cores take to elect a new leader, and how many messages they send.

use std::time::Instant;

use quorate_benches::RaftCluster;

use crate::measure::Summary;
use crate::output::{Output, Row};
use crate::raft_rs::{LeaderChecks, Proposals, RaftRsCluster};

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Members of the cluster; one table for each value
    #[arg(long, value_delimiter = ',', default_values_t = [3, 5])]
    members: Vec<u64>,
    /// Elections of each system, each in a new cluster
    #[arg(long, default_value_t = 2_000)]
    trials: usize,
    #[command(flatten)]
    output: Output,
}

struct Election {
    nanos: f64,
    messages: u64,
}

pub(crate) fn report(arguments: &Arguments) {
    arguments.output.explain(&format!(
        "The leader is disconnected, and the other members elect a new one. They run in one \
         thread.\nThe time ends when they have applied the first entry of the new leader. For \
         Quorate, it starts at the election\ntimeout. For raft-rs, it includes the calls that \
         count ticks up to that timeout.\nBoth use pre-vote and check-quorum. Each system has {} \
         elections, in turn.",
        arguments.trials
    ));
    for &members in &arguments.members {
        let systems = measure(members, arguments.trials);
        let summaries = |what: fn(&Election) -> f64| {
            let summary = |(name, elections): &(&str, Vec<Election>)| {
                Summary::of(name, elections.iter().map(what).collect())
            };
            systems.iter().map(summary).collect()
        };
        let time = summaries(|election| election.nanos);
        let messages = summaries(|election| election.messages as f64);
        let title = format!("an election among {members}");
        arguments.output.show(&Row::new(title.clone(), "ns", time));
        arguments
            .output
            .show(&Row::new(title, "messages", messages));
    }
}

fn measure(members: u64, trials: usize) -> [(&'static str, Vec<Election>); 2] {
    let ours = move || {
        let mut cluster = RaftCluster::new(members);
        cluster.heartbeat();
        timed(&mut cluster, RaftCluster::elect, RaftCluster::messages_sent)
    };
    let theirs = move || {
        let mut cluster = RaftRsCluster::with(members, Proposals::WholeBatch, LeaderChecks::Quorum);
        cluster.heartbeat();
        timed(
            &mut cluster,
            RaftRsCluster::elect,
            RaftRsCluster::messages_sent,
        )
    };
    let (ours, theirs) = (0..trials).map(|_| (ours(), theirs())).unzip();
    [("quorate", ours), ("raft-rs", theirs)]
}

fn timed<C>(cluster: &mut C, elect: fn(&mut C), messages_sent: fn(&C) -> u64) -> Election {
    let before = messages_sent(cluster);
    let started = Instant::now();
    elect(cluster);
    let nanos = started.elapsed().as_nanos() as f64;
    Election {
        nanos,
        messages: messages_sent(cluster) - before,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_takes_at_most_as_many_messages_as_in_raft_rs() {
        for members in [3, 5] {
            let [ours, theirs] = measure(members, 20).map(|(_, elections)| {
                let messages = elections.iter().map(|election| election.messages);
                messages.min()
            });
            assert!(ours <= theirs, "{members} members: {ours:?} {theirs:?}");
        }
    }
}
