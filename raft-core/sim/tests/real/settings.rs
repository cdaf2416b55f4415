//! Small settings that differ between seeds, so that short runs take many snapshots and reach each
//! limit.

use std::time::Duration;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_node::{Config, LogOptions, Membership, NodeOptions};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Computer, Network};

use super::dialer::{Addresses, Dialer};

pub(super) struct Settings {
    /// Each member changes only the id and the founders. So the seed is the same in all its starts.
    options: NodeOptions,
    pub(super) log: LogOptions,
    pub(super) founders: Membership,
    /// This founder does not run before the faults end.
    pub(super) absent: Option<NodeId>,
    pub(super) addresses: Addresses,
    /// The bytes of a snapshot beside the state.
    pub(super) filler_bytes: usize,
    /// The longest pause between two operations of a member's clients.
    pub(super) pause: Duration,
    /// The longest time until an operator stops a member.
    pub(super) uptime: Duration,
    pub(super) is_operated: bool,
    pub(super) has_steady_clocks: bool,
    /// Whether each start of a member has its own election timeout and setting of leases.
    is_mixed: bool,
    /// A snapshot is due after at most this many entries.
    pub(super) snapshot_entries: u64,
}

impl Settings {
    pub(super) fn new(seed: u64, plan: &Plan) -> Self {
        let mut random = SplitMix64::new(!seed);
        let mut pick = |choices: &[u64]| choices[random.below(choices.len() as u64) as usize];
        let filler_bytes = pick(&[0, 150, 1_500, 6_000]) as usize;
        let mut raft = Config::joining(NodeId(0));
        raft.founding = quorate_raft_core::Founding::Auto;
        raft.election_timeout = Duration::from_millis(400);
        raft.heartbeat_interval = Duration::from_millis(100);
        raft.max_command_bytes = 256;
        raft.max_append_bytes = pick(&[64, 512, 65_536]) as usize;
        raft.max_uncommitted_bytes = pick(&[1_000, 1 << 20]) as usize;
        raft.max_committed_bytes = pick(&[1, 200, 1 << 20]) as usize;
        raft.window_bytes = pick(&[0, 500, 1 << 20]) as usize;
        raft.snapshot_chunk_bytes = 16 + filler_bytes / pick(&[1, 8, 50]) as usize;
        let mut options = NodeOptions::new(raft);
        options.seed = seed;
        let snapshot_entries = pick(&[1, 3, 8, 25]);
        // An entry has at least 8 bytes.
        (options.snapshot_every, options.snapshot_every_bytes) = match pick(&[0, 1, 1]) {
            0 => (0, 8 * snapshot_entries),
            _ => (snapshot_entries, 0),
        };
        options.keep_entries = pick(&[0, 2, 10]);
        options.keep_bytes_for_followers = pick(&[0, 2_000, 1 << 30]);
        options.snapshot_bytes_per_second = pick(&[0, 10_000, 200_000]);
        options.digest_every = pick(&[3, 16]);
        options.max_open_proposals = pick(&[2, 1_000, 1_000]) as usize;
        options.max_open_reads = pick(&[2, 1_000, 1_000]) as usize;
        options.apply_on_runtime = pick(&[0, 0, 0, 1]) == 1;
        let founders = Membership::of_voters((1..=plan.nodes).map(NodeId)).unwrap();
        let has_witness = plan.nodes >= 3 && pick(&[0, 0, 0, 1]) == 1;
        let witness = has_witness.then_some(NodeId(plan.nodes));
        Self {
            options,
            log: LogOptions {
                segment_bytes: 4 << 10,
                tail_bytes: pick(&[0, 1_000, 1 << 20]) as usize,
                ..LogOptions::default()
            },
            founders: founders.with_witnesses(witness).unwrap(),
            filler_bytes,
            pause: Duration::from_millis(pick(&[60, 200, 500])),
            uptime: Duration::from_millis(pick(&[1_500, 6_000, 40_000])),
            is_operated: plan.operated,
            has_steady_clocks: plan.has_steady_clocks(),
            snapshot_entries,
            absent: {
                let id = NodeId(pick(&[1, 2, 3]));
                (plan.operated && plan.nodes >= 3 && pick(&[0, 0, 0, 0, 1]) == 1).then_some(id)
            },
            is_mixed: pick(&[0, 0, 1]) == 1,
            addresses: Addresses::default(),
        }
    }

    /// The options of a member that names no founders.
    pub(super) fn options(&self, id: NodeId) -> NodeOptions {
        let mut options = self.options.clone();
        options.raft.id = id;
        options.seed ^= id.0 << 32;
        options.address = self.addresses.of(id);
        options
    }

    pub(super) fn options_of_start(&self, computer: &Computer) -> NodeOptions {
        let mut options = self.options(computer.id());
        if self.is_mixed {
            options.raft.leases = computer.below(3) > 0;
            options.raft.election_timeout *= 1 + computer.below(2) as u32;
        }
        options
    }

    /// A transport that knows the addresses of the founders, and those that have changed.
    pub(super) fn listen<M>(&self, computer: &Computer, network: &Network<M>) -> Dialer<M> {
        let known = self
            .founders
            .members()
            .iter()
            .copied()
            .chain(self.addresses.moved());
        self.addresses
            .listen(computer, network, self.addresses.table(known))
    }

    pub(super) async fn await_start(&self, computer: &Computer) {
        while self.absent == Some(computer.id()) && !computer.is_calm() {
            computer.count("a founder is absent");
            computer.sleep(Duration::from_secs(1)).await;
        }
    }

    /// The most entries that the log of an idle member may have.
    pub(super) const fn max_entries(&self) -> u64 {
        self.snapshot_entries + self.options.keep_entries
    }
}
