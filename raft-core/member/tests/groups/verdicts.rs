//! The verdicts of a host on its groups.

use quorate_test_kit::eventually;

use super::hosts::{GROUP, Hosts, Lines};

/// Waits until one of the hosts leads with this tolerance, and returns its id.
async fn leader_with(hosts: &Hosts<Lines>, running: &[u64], tolerance: usize) -> u64 {
    eventually(&format!("a tolerance of {tolerance}"), async || {
        for &id in running {
            if let [(GROUP, verdict)] = &hosts.host(id).verdicts().await[..]
                && verdict.failure_tolerance == Some(tolerance)
                && verdict.needs_attention() == (tolerance == 0)
            {
                return Some(id);
            }
        }
        None
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_without_writes_notices_that_a_follower_is_down() {
    let mut hosts = Hosts::start(3).await;
    hosts.create(Lines::default()).await;
    let mut running = vec![1, 2, 3];
    let follower = leader_with(&hosts, &running, 1).await % 3 + 1;
    hosts.stop(follower).await;
    running.retain(|id| *id != follower);
    leader_with(&hosts, &running, 0).await;
}
