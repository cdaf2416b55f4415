//! Lease reads in bursts, and the settings that must not make one stale.

use core::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Config, Role};
use quorate_sim::{Knob, World};

use crate::client;
use crate::cluster::Cluster;

const LEASES: Knob = Knob::named("leases");

/// The ratio of the long election timeout to the short one.
const LONG: u32 = 4;
/// The length of a quiet time in election timeouts. A leader stops asking for promises after five.
const QUIET_TIMEOUTS: u32 = 9;

/// The settings in which the starts of the nodes differ.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Mixed {
    pub(crate) leases: bool,
    /// Needs the records of the disks, because they keep the length of a promise.
    pub(crate) timeouts: bool,
    /// Whether most starts get the short election timeout.
    pub(crate) is_short_usual: bool,
}

impl Mixed {
    /// Changes the settings for one start. `config` has the short election timeout.
    pub(crate) fn apply(self, config: &mut Config, seed: u64) {
        if self.leases {
            config.leases = !(seed >> 8).is_multiple_of(3);
        }
        let is_unusual = (seed >> 16).is_multiple_of(8);
        if self.timeouts && self.is_short_usual == is_unusual {
            config.election_timeout *= LONG;
        }
    }

    pub(crate) fn longest_timeout(self, config: &Config) -> Duration {
        config.election_timeout * if self.timeouts { LONG } else { 1 }
    }
}

/// During a burst, sometimes reads on the lease of each leader, old ones included.
pub(crate) fn act(world: &mut World<Cluster>, turn: u64) {
    if !is_in_burst(world) || world.draws().below(LEASES, 1, 0, turn, 2) == 0 {
        return;
    }
    let leaders = world.machines().filter(|(_, it)| it.role() == Role::Leader);
    for id in leaders.map(|(id, _)| id).collect::<Vec<NodeId>>() {
        client::lease_read(world, id);
    }
}

/// A run begins with a burst. In a quarter of the seeds, that burst never ends.
pub(crate) fn is_in_burst(world: &World<Cluster>) -> bool {
    let cluster = world.process();
    let timeout = cluster.mixed.longest_timeout(&cluster.config);
    let burst = match world.draws().below(LEASES, 0, 0, 0, 4) {
        0 => return true,
        number => timeout * (2 + 2 * number as u32),
    };
    let period = burst + timeout * QUIET_TIMEOUTS;
    world.now().since(Instant::ORIGIN).as_nanos() % period.as_nanos() < burst.as_nanos()
}
