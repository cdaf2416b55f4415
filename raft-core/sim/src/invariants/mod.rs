//! The invariants, which must hold after every step. Each has its own file.
//!
//! | invariant | where |
//! |---|---|
//! | one vote per node and term | Raft §5.2, §5.4; figure 2 |
//! | election safety | Raft §5.2, figure 3 |
//! | leader append-only | Raft §5.3, figure 3 |
//! | log matching | Raft §5.3, figure 3 |
//! | leader completeness | Raft §5.4, figure 3 |
//! | state machine safety | Raft §5.4.3, figure 3 |
//! | committed on a quorum | Raft §5.3, §5.4.2 |
//! | committed immutable | Raft §5.3, §5.4 |
//! | terms and commit indices only grow | Raft figure 2 |
//! | configuration safety | Raft §6; thesis §4.1, §4.3 |
//! | every request ends exactly once | thesis §6.3, §6.4 |
//! | lease exclusivity | thesis §6.4.1 |
//! | acknowledged commands are durable | Raft §5.3, §5.5 |
//! | refuted commands are never applied | thesis §6.3 |
//! | reads are linearizable | Raft §8, thesis §6.4 |
//! | nodes that claim to be current are | Raft §8, thesis §6.4 |
//! | leaders first commit an entry of their own term | Raft §5.4.2, figure 8 |
//! | entries considered durable are on the disk | Raft figure 2 |
//! | nodes store their promises before they send them | Raft figure 2, §5.5 |
//! | nodes use the newest membership in their log | thesis §4.1 |

use quorate_clocks::NodeId;
use quorate_raft_core::Raft;
use quorate_sim::World;

use self::deciders::Roster;
use crate::by_node::ByNode;
use crate::cluster::Cluster;
use crate::disk::Disk;
use crate::record::Fact;

mod acknowledged;
mod append_only;
mod committed_immutable;
mod committed_on_quorum;
mod configuration_safety;
mod currency;
mod deciders;
mod durable;
mod election_safety;
mod leader_completeness;
mod lease_exclusivity;
mod log_matching;
mod members;
mod monotony;
mod one_vote;
mod own_term;
mod promises;
mod reads;
mod refuted;
mod state_machine_safety;
mod tickets;

/// What an invariant sees after a step.
pub(crate) struct Step<'a> {
    pub(crate) world: &'a World<Cluster>,
    /// The observations since the last step.
    pub(crate) seen: &'a [Fact],
    /// The node that took part in the step, if it is up.
    pub(crate) touched: Option<(NodeId, &'a Raft)>,
    pub(crate) roster: &'a Roster,
}

impl<'a> Step<'a> {
    /// The disk of a node, if the node is up. Others may have a damaged disk.
    pub(crate) fn running_disk(&self, id: NodeId) -> Option<&'a Disk> {
        let disk = self.world.disk(id);
        disk.filter(|_| self.world.machine(id).is_some())
    }

    /// Resets the values of the nodes that have started in this step.
    pub(crate) fn reset_started<T: Default>(&self, values: &mut ByNode<T>) {
        for seen in self.seen {
            if let Fact::Started { node, .. } = seen {
                *values.of(*node) = T::default();
            }
        }
    }
}

pub(crate) trait Invariant: Clone + Default {
    /// Whether the invariant only depends on the observations. If there are none, it is skipped.
    const NEEDS_OBSERVATIONS: bool = false;

    /// Checks the last step.
    fn check(&mut self, step: &Step<'_>) -> Result<(), String>;

    /// Checks the end of a run, when the cluster has recovered and all requests are answered.
    fn finish(&mut self, step: &Step<'_>) -> Result<(), String> {
        self.check(step)
    }
}

macro_rules! invariants {
    ($($name:literal: $module:ident::$invariant:ident,)*) => {
        /// The names of all invariants, for [`Plan::only`](crate::Plan::only). The failure of an
        /// invariant begins with its name.
        pub const INVARIANTS: [&str; [$($name),*].len()] = [$($name),*];

        /// The invariants of a run.
        #[derive(Clone, Default)]
        pub(crate) struct Invariants {
            cursor: usize,
            roster: Roster,
            $($module: Option<$module::$invariant>,)*
        }

        impl Invariants {
            pub(crate) fn new(is_wanted: impl Fn(&str) -> bool) -> Self {
                Self {
                    $($module: is_wanted($name).then(Default::default),)*
                    ..Self::default()
                }
            }

            fn each(&mut self, world: &World<Cluster>, is_last: bool) -> Result<(), String> {
                let touched = world.touched();
                let touched = touched.and_then(|id| Some((id, world.machine(id)?)));
                self.roster.learn(world, touched);
                let step = Step {
                    world,
                    seen: world.process().record.since(&mut self.cursor),
                    touched,
                    roster: &self.roster,
                };
                $(if !($module::$invariant::NEEDS_OBSERVATIONS && step.seen.is_empty() && !is_last)
                    && let Some(invariant) = &mut self.$module
                {
                    let held = if is_last {
                        invariant.finish(&step)
                    } else {
                        invariant.check(&step)
                    };
                    held.map_err(|what| format!("{}: {what}", $name))?;
                })*
                Ok(())
            }
        }
    };
}

invariants! {
    "one vote": one_vote::OneVote,
    "election safety": election_safety::ElectionSafety,
    "leader append-only": append_only::AppendOnly,
    "log matching": log_matching::LogMatching,
    "leader completeness": leader_completeness::LeaderCompleteness,
    "state machine safety": state_machine_safety::StateMachineSafety,
    "committed on a quorum": committed_on_quorum::CommittedOnQuorum,
    "committed immutable": committed_immutable::CommittedImmutable,
    "monotony": monotony::Monotony,
    "configuration safety": configuration_safety::ConfigurationSafety,
    "ticket exactly once": tickets::Tickets,
    "lease exclusivity": lease_exclusivity::LeaseExclusivity,
    "acknowledged": acknowledged::Acknowledged,
    "refuted": refuted::Refuted,
    "reads": reads::Reads,
    "currency": currency::Currency,
    "own term": own_term::OwnTerm,
    "durable": durable::Durable,
    "promises": promises::Promises,
    "members": members::Members,
}

impl Invariants {
    /// Checks everything since the last call. Call it after each step, and after calls between two
    /// steps.
    ///
    /// # Errors
    ///
    /// The first violation. It begins with the name of the invariant.
    pub(crate) fn check(&mut self, world: &World<Cluster>) -> Result<(), String> {
        self.each(world, false)
    }

    /// Checks the end of a run, when the cluster has recovered and all requests are answered.
    ///
    /// # Errors
    ///
    /// See [`check`](Self::check).
    pub(crate) fn finish(&mut self, world: &World<Cluster>) -> Result<(), String> {
        self.each(world, true)
    }

    /// Frees the observations that all invariants have read.
    pub(crate) fn forget_seen(&mut self, world: &mut World<Cluster>) {
        world.process_mut().record.forget_seen(&mut self.cursor);
    }
}
