//! Many writes within one round trip.

use std::collections::VecDeque;
use std::time::Duration;

use crate::common::Cluster;

/// No window lets writes wait for the next round trip. Each write is proposed and sent by itself.
#[test]
fn a_long_link_costs_only_its_round_trips_at_any_rate() {
    const ROUND_TRIP: Duration = Duration::from_millis(100);
    for (proposer, round_trips, rate) in [(1, 1, 300), (1, 1, 4_000), (2, 2, 2_000)] {
        let mut cluster = Cluster::new(2);
        cluster.elect(1);
        let mut link = VecDeque::new();
        let mut waiting = VecDeque::new();
        let mut times = Vec::new();
        for step in 0..6 * rate {
            cluster.pass(ROUND_TRIP / rate);
            let now = cluster.now;
            // The first write shows a follower how long the link is.
            if step == 0 || step >= 2 * rate {
                cluster
                    .raft(proposer)
                    .propose_anywhere("a".into(), now)
                    .unwrap();
                waiting.push_back(now);
            }
            while link.front().is_some_and(|(due, _)| *due <= now) {
                cluster.deliver(link.pop_front().unwrap().1);
            }
            cluster.drain_all();
            link.extend(
                cluster
                    .network
                    .drain(..)
                    .map(|it| (now + ROUND_TRIP / 2, it)),
            );
            while times.len() < cluster.node(proposer).applied.len() {
                times.push(now.since(waiting.pop_front().unwrap()));
            }
        }
        let longest = times
            .iter()
            .max()
            .unwrap()
            .div_duration_f64(ROUND_TRIP * round_trips);
        assert!(
            longest <= 1.05 && times.len() > rate as usize,
            "{rate} on {proposer}: {longest}"
        );
    }
}

#[test]
fn only_the_last_appends_of_a_limit_wait_for_more_entries() {
    for (limit, writes) in [(512, 512), (3_000, 2_512)] {
        let mut cluster = Cluster::with(2, |config| config.max_appends_in_flight = limit);
        cluster.elect(1);
        for _ in 0..writes {
            let now = cluster.now;
            cluster.raft(1).propose_anywhere("a".into(), now).unwrap();
            cluster.drain(1);
        }
        assert_eq!(cluster.network.len(), writes);
    }
}
