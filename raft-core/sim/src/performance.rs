//! Measures the Raft core in units that do not depend on the machine: round trips, messages, bytes
//! and election timeouts.
//!
//! Only the network takes time here, so a change of these numbers is a change of the protocol.

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Config, Role};
use quorate_sim::{Faults, Link, Rate, Span, World};

use crate::cluster::{Cluster, leading};
use crate::record::Fact;
use crate::{Plant, client};

/// The delay in one direction, half of a round trip.
const DELAY: Duration = Duration::from_millis(5);
/// If a run takes more steps than this, the cluster no longer commits commands.
const MAX_STEPS: u64 = 5_000_000;

/// A cluster, its network, and the load of its clients.
///
/// ```
/// use quorate_raft_sim::Load;
///
/// // Without losses, a commit takes one round trip: from the leader to a majority and back.
/// let load = Load { nodes: 3, loss_ppm: 0, pipeline: 1, commands: 100 };
/// let commits = load.commits(1);
/// assert!((1.0..1.01).contains(&commits.median_round_trips), "{commits:?}");
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Load {
    /// The number of members.
    pub nodes: u64,
    /// How often a message is lost, in a million.
    pub loss_ppm: u32,
    /// The number of commands in flight. A new one is proposed when one is committed.
    pub pipeline: usize,
    /// The number of commands to commit. Each has 100 bytes.
    pub commands: usize,
}

/// The cost of committing commands. Times are from the proposal to the acknowledgement.
///
/// ```
/// use quorate_raft_sim::Load;
///
/// let load = Load { nodes: 5, loss_ppm: 10_000, pipeline: 8, commands: 100 };
/// assert!(load.commits(1).messages >= 1.0);
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Commits {
    /// The median time in round trips.
    pub median_round_trips: f64,
    /// The 99th percentile in round trips.
    pub p99_round_trips: f64,
    /// The longest time in round trips.
    pub slowest_round_trips: f64,
    /// Messages per command, including heartbeats.
    pub messages: f64,
    /// Bytes per command, including frame headers.
    pub bytes: f64,
}

/// The time from the crash of a leader to the next leader, in election timeouts.
///
/// ```
/// use quorate_raft_sim::Load;
///
/// let load = Load { nodes: 3, loss_ppm: 0, pipeline: 1, commands: 0 };
/// let elections = load.elections(0..10);
/// assert!((1.0..2.5).contains(&elections.median_timeouts), "{elections:?}");
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Elections {
    /// The median.
    pub median_timeouts: f64,
    /// The longest time.
    pub slowest_timeouts: f64,
}

impl Load {
    /// Commits the commands and measures the cost.
    ///
    /// # Panics
    ///
    /// Panics if it takes more than five million steps, because the network lets too little through
    /// or the core has a bug.
    pub fn commits(&self, seed: u64) -> Commits {
        let mut world = self.world(seed);
        let mut leader = elected(&mut world);
        let mut cursor = 0;
        world.process().record.since(&mut cursor);
        let before = *world.stats();
        let mut proposed: BTreeMap<Bytes, Instant> = BTreeMap::new();
        let mut took = Vec::with_capacity(self.commands);
        let mut number = 0_u64;
        while took.len() < self.commands {
            if !leads(&world, leader) {
                // Propose everything again to the new leader.
                leader = elected(&mut world);
                proposed.clear();
            }
            while proposed.len() < self.pipeline.max(1) {
                number += 1;
                let mut command = BytesMut::from(format!("{number}.").as_bytes());
                command.resize(100, b'.');
                let command = command.freeze();
                if !client::propose(&mut world, leader, command.clone()) {
                    break;
                }
                proposed.insert(command, world.now());
            }
            step(&mut world);
            let now = world.now();
            for seen in world.process().record.since(&mut cursor) {
                if let Fact::Acknowledged { command, .. } = seen
                    && let Some(then) = proposed.remove(command)
                {
                    took.push(now.since(then).as_secs_f64() / (2.0 * DELAY.as_secs_f64()));
                }
            }
        }
        let per_command = |count: u64| count as f64 / took.len().max(1) as f64;
        let stats = world.stats().since(&before);
        let messages = per_command(stats.sent);
        let bytes = per_command(stats.sent_bytes);
        took.sort_by(f64::total_cmp);
        Commits {
            median_round_trips: percentile(&took, 50),
            p99_round_trips: percentile(&took, 99),
            slowest_round_trips: percentile(&took, 100),
            messages,
            bytes,
        }
    }

    /// Crashes the leader once for each seed, and measures the time to the next leader.
    ///
    /// # Panics
    ///
    /// See [`commits`](Self::commits).
    pub fn elections(&self, seeds: impl IntoIterator<Item = u64>) -> Elections {
        let election = |seed| {
            let mut world = self.world(seed);
            let leader = elected(&mut world);
            // Let all members hear of the leader.
            let calm = world.now() + Duration::from_secs(3);
            let _ = world.run_until(calm, |_| Ok(()));
            let leader = if leads(&world, leader) {
                leader
            } else {
                elected(&mut world)
            };
            let died = world.now();
            world.crash(leader);
            elected(&mut world);
            let timeout = world.process().config.election_timeout;
            world.now().since(died).as_secs_f64() / timeout.as_secs_f64()
        };
        let mut took: Vec<f64> = seeds.into_iter().map(election).collect();
        took.sort_by(f64::total_cmp);
        Elections {
            median_timeouts: percentile(&took, 50),
            slowest_timeouts: percentile(&took, 100),
        }
    }

    fn world(&self, seed: u64) -> World<Cluster> {
        let ids: Vec<NodeId> = (1..=self.nodes.max(1)).map(NodeId).collect();
        let mut cluster = Cluster::new(Config::new(ids[0], ids.iter().copied()), Plant::Nothing);
        cluster.snapshot_every = u64::MAX / 2;
        let mut faults = Faults::NONE;
        faults.link = Link {
            loss_ppm: self.loss_ppm,
            delay: Span::new(DELAY, DELAY),
            // One gigabit per second. Messages that are sent together arrive in order.
            rate: Some(Rate {
                bytes_per_second: 125_000_000,
                queue_bytes: u64::MAX,
            }),
            ..Link::CLEAN
        };
        faults.sync_delay = Span::new(Duration::ZERO, Duration::ZERO);
        World::new(cluster, seed, faults, ids)
    }
}

fn step(world: &mut World<Cluster>) {
    world.step();
    let steps = world.stats().steps;
    assert!(
        steps < MAX_STEPS,
        "no result after {steps} steps: is `loss_ppm` too high?"
    );
}

fn leads(world: &World<Cluster>, id: NodeId) -> bool {
    // A leader that was replaced commits nothing, even before it knows.
    let leaders = world.machines().filter(|(_, it)| it.role() == Role::Leader);
    leaders.map(|(leader, _)| leader).eq([id])
}

/// Runs until a node leads.
fn elected(world: &mut World<Cluster>) -> NodeId {
    loop {
        if let Some((id, _)) = leading(world) {
            return id;
        }
        step(world);
    }
}

/// A percentile of sorted values. 0 if there are none.
fn percentile(sorted: &[f64], percent: usize) -> f64 {
    let at = (sorted.len() * percent).div_ceil(100).saturating_sub(1);
    sorted.get(at).copied().unwrap_or_default()
}
