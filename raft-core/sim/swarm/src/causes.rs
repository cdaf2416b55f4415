//! Each exit and each lasting condition of a node needs a cause that the simulator has injected.

use std::collections::BTreeSet;

use quorate_raft::seam::start::Refusal;
use quorate_raft::{Fault, NodeId, NodeStatus};
use quorate_raft_node::Rejection;
use quorate_raft_node::health::Condition;
use quorate_raft_sim::real::Computer;

use crate::Release;
use crate::site::State;

/// The end of a process. The checks use its kind, and the operator reads its text.
#[derive(Clone, Debug)]
pub struct Exit {
    pub end: End,
    pub text: String,
}

/// Each product maps the variants of its errors to these.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum End {
    /// A file cannot be read, written or understood.
    Files,
    /// The state machine cannot go on.
    State,
    /// The program refuses a snapshot, and names the field that a later release has renamed.
    RenamedField,
    /// The log contradicts that of the leader.
    OtherLog,
    Removed,
    OtherDisk,
    /// The directory and the settings, or two nodes, belong to different clusters.
    OtherCluster,
    Superseded,
    /// The original of the directory runs.
    Copy,
    /// A leader has refused the join.
    NotJoined,
    /// No leader has answered the join.
    Unanswered,
    /// Nothing excuses this, such as a panic.
    Bug,
}

impl End {
    pub const fn of_fault(fault: &Fault) -> Self {
        match fault {
            Fault::Write { .. } | Fault::Read { .. } | Fault::Store { .. } => Self::Files,
            Fault::Restore { .. } => Self::Files,
            Fault::State { .. } => Self::State,
            Fault::LogRegressed { .. } | Fault::LogsDiverged { .. } => Self::OtherLog,
            Fault::Rejected(rejection) => Self::of_rejection(rejection),
            _ => Self::Bug,
        }
    }

    pub const fn of_rejection(rejection: &Rejection) -> Self {
        match rejection {
            Rejection::OtherFounders { .. } => Self::OtherCluster,
            Rejection::OtherDisk { .. } => Self::OtherDisk,
            Rejection::Removed { .. } => Self::Removed,
            _ => Self::Bug,
        }
    }

    pub const fn of_refusal(refusal: &Refusal) -> Self {
        match refusal {
            Refusal::Damaged => Self::Files,
            Refusal::OtherList | Refusal::SplitBrain { .. } => Self::OtherCluster,
            Refusal::Copy { .. } => Self::Copy,
            Refusal::NotJoined(_) => Self::NotJoined,
            Refusal::Superseded => Self::Superseded,
            Refusal::Isolated
            | Refusal::LacksSeeds(_)
            | Refusal::Unfinished
            | Refusal::FirstState(_)
            | Refusal::LacksFirstState { .. }
            | Refusal::ClusterAppeared
            | Refusal::ClusterVanished => Self::Bug,
        }
    }
}

/// The words by which an operator knows that the only initial member has refused a join.
pub(crate) const LACKS_SEEDS: &str = "has no seeds";

/// What the simulator has done to the run. A volume knows what was done to it.
#[derive(Default)]
pub(crate) struct Injected {
    /// The ids whose removal the operator has requested.
    pub(crate) removed: BTreeSet<NodeId>,
    /// The ids that have had another volume, another machine, or damage.
    pub(crate) replaced: BTreeSet<NodeId>,
    /// The ids whose role the operator has tried to change.
    pub(crate) reassigned: BTreeSet<NodeId>,
    pub(crate) has_sole_initial_member: bool,
    pub(crate) has_recovered: bool,
    pub(crate) has_corrupted: bool,
    pub(crate) has_older_copy: bool,
    pub(crate) has_renamed_field: bool,
    /// Whether no fault has been injected since the last repair.
    pub(crate) is_repaired: bool,
}

impl State {
    pub(crate) fn check_exit(&self, computer: &Computer, exit: &Exit) -> Result<(), String> {
        let machine = &self.machines[&computer.id()];
        let volume = &machine.volume;
        let injected = &self.injected;
        let id = &machine.setup.id;
        let has_bad_files = volume.was_damaged
            || volume.was_full
            || computer.has_failed_io()
            || computer.was_full();
        let has_lost_seat = injected.replaced.contains(id) || injected.has_recovered;
        let has_cause = match exit.end {
            End::Files => has_bad_files,
            // A recovery can drop entries that a state on disk has.
            End::State => has_bad_files || injected.has_recovered && self.has_damaged_volume(),
            End::RenamedField => {
                injected.has_renamed_field && machine.setup.release == Release::First
            }
            End::OtherLog => volume.was_in_doubt || self.history.is_in_doubt(),
            End::Removed => has_lost_seat || injected.removed.contains(id),
            End::OtherDisk => has_lost_seat,
            End::OtherCluster => !injected.replaced.is_empty() || self.history.has_second_init(),
            End::Superseded => injected.has_recovered,
            End::Copy => volume.is_copy,
            End::NotJoined if exit.text.contains(LACKS_SEEDS) => injected.has_sole_initial_member,
            End::NotJoined => {
                has_lost_seat || injected.removed.contains(id) || injected.reassigned.contains(id)
            }
            End::Unanswered => !injected.is_repaired,
            End::Bug => false,
        };
        if has_cause {
            return Ok(());
        }
        Err(format!(
            "exit without a cause: m{}: {exit:?}",
            computer.id().0
        ))
    }

    fn has_damaged_volume(&self) -> bool {
        self.machines.values().any(|it| it.volume.was_damaged)
    }

    /// Checks that a diverged node has had a wrong state.
    pub(crate) fn check_mark(&mut self, number: NodeId, node: &NodeStatus) -> Result<(), String> {
        let (Some(mark), Some(machine)) = (node.mark(), self.machines.get_mut(&number)) else {
            return Ok(());
        };
        let past = &mut machine.volume.past;
        let may_fork = self.history.has_doubts();
        let raft = &node.raft;
        let checked = (self.states).check_mark(raft.id, &raft.membership, past, mark, may_fork);
        let limit = checked.map_err(|why| format!("false divergence: m{}: {why}", number.0))?;
        self.history.limits.extend(limit);
        Ok(())
    }

    /// Checks what else a node says about itself.
    pub(crate) fn check_conditions(&self, number: NodeId, node: &NodeStatus) -> Result<(), String> {
        let machine = &self.machines[&number];
        let volume = &machine.volume;
        let injected = &self.injected;
        let was_full = machine.running().is_some_and(|it| it.computer.was_full());
        let has_cause = |condition: &Condition| match condition {
            Condition::OlderCopy | Condition::LateCopy => volume.is_copy,
            Condition::Unverified => injected.has_older_copy,
            // Each release can read its own snapshots.
            Condition::UnsavedState => false,
            Condition::Repairing => volume.was_damaged || volume.is_copy,
            Condition::Differs | Condition::Tied => {
                self.states.has_flaws || self.history.has_doubts()
            }
            Condition::Paused | Condition::SeesOtherCluster => {
                !injected.replaced.is_empty()
                    || injected.has_recovered
                    || self.history.has_second_init()
            }
            Condition::ShortOfSpace => volume.was_full || was_full,
            Condition::CertificateExpired => machine.has_had_expired_certificate,
            // `check_mark` judges `Diverged`.
            // The others pass by themselves, and `check_verdict` judges them when they settle.
            _ => true,
        };
        let mut conditions = node.conditions(node.raft.id).iter();
        match conditions.find(|it| !has_cause(it)) {
            Some(it) => Err(format!("false alarm: m{} {it}", number.0)),
            None => Ok(()),
        }
    }
}
