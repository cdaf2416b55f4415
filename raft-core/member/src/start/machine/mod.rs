//! Decides every start, for [`Member`](crate::Member) and for the service. It does no I/O.
//!
//! A driver executes the [`Action`]s in order, and reports their results as [`Event`]s. At most the
//! last action in the queue has a result, so the machine waits for one thing at a time.
//!
//! | the directory has | file | the node |
//! |---|---|---|
//! | data, or damage | [`opening`] | checks that it is no copy and no split brain, and resumes |
//! | nothing, with [`Bootstrap::Manual`] | [`manual`] | joins a cluster, or waits for `quorate init` |
//! | nothing, otherwise | [`listed`] | joins a cluster, or lets the core bootstrap from a list |
//!
//! [`running`] has the steps after the start of the Raft node. [`successor`] decides whether a
//! recovery has given up the node. [`sole`] has the rules for the only initial member of a cluster.

mod card;
mod events;
mod listed;
mod manual;
mod opening;
mod plan;
mod running;
#[cfg(test)]
mod search;
mod sole;
mod successor;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::Founding;

pub(crate) use self::card::refusal_of_too_old;
pub use self::card::{Answer, Card, Cluster, Phase, Process, Standing, short_id};
pub use self::events::{Action, Content, Disk, Event, Joined, Refusal, Role, Stage};
use self::listed::Charter;
use self::manual::Attempt;
pub use self::manual::{InitAnswer, InitRequest};
pub use self::plan::{Bootstrap, Kind, Plan};
pub(super) use self::successor::seats_after_recovery;

/// The time between two surveys of a node that waits.
const PAUSE: Duration = Duration::from_millis(250);

/// The start of one process.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Start {
    plan: Plan,
    /// Random. It tells this process from every earlier one with the same id.
    nonce: u64,
    state: State,
    actions: VecDeque<Action>,
    /// What the directory had when it was last opened.
    content: Content,
    /// Whether the log is beyond repair, and still in its place.
    is_damaged: bool,
    /// When the core may bootstrap from the list. What the start finds can restrict the plan's
    /// rule.
    founding: Founding,
    /// Whether the settings let an empty node bootstrap without asking any other. Addresses from
    /// the directory do not count, because they are lost with it.
    lacks_seeds: bool,
    /// See [`Role::has_unlisted_members`].
    has_unlisted_members: bool,
    first_state: FirstState,
    /// The last request to initialize, with its answer.
    init: Option<Attempt>,
    /// The number of nodes that `quorate init` has named, until the bootstrap is complete.
    bootstrap_size: Option<u32>,
    /// What the Raft node has shown last. `None` before its start.
    node: Option<Standing>,
    has_reported_split_brain: bool,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
enum State {
    /// Waits for the content of the directory.
    Opening,
    /// The only member of a cluster looks for another cluster.
    CheckingSeeds,
    /// A member that has moved looks for a copy at its old address.
    CheckingOldAddress,
    /// Has no data and no Raft node, and surveys.
    Waiting,
    /// Writes the first state. With `quorate init`, it has seen these other processes empty.
    Preparing {
        empty: BTreeSet<u64>,
    },
    /// Surveys a second time, and needs the same processes empty.
    Confirming {
        empty: BTreeSet<u64>,
    },
    /// Asks for a place before its Raft node starts.
    Asking {
        target: Target,
    },
    /// Moves a damaged log aside, to join on an empty one.
    Replacing {
        target: Target,
    },
    /// The Raft node runs on a new disk, and may bootstrap from the list.
    Chartering(Charter),
    /// The Raft node runs, and writes the id of the cluster that `quorate init` has asked for.
    Committing,
    /// The Raft node runs, and does not vote yet. `target` is `None` while no cluster is in sight.
    Joining {
        target: Option<Target>,
    },
    Running,
    Stopped,
}

/// The cluster that a node tries to join.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Target {
    /// `None` if the node has not asked, or if the cluster has no id.
    cluster: Option<u32>,
    addresses: Vec<String>,
}

/// The backup or value with which a list of initial members would bootstrap.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum FirstState {
    None,
    /// The node waits with it. All initial members need the same checksum.
    Ready {
        checksum: u32,
    },
    /// The settings have one, but the cluster exists.
    Skipped,
}

impl Start {
    /// `nonce` must be random.
    pub fn new(plan: Plan, nonce: u64) -> Self {
        Self {
            founding: plan.founding,
            lacks_seeds: plan.bootstraps_unasked(),
            has_unlisted_members: false,
            plan,
            nonce,
            state: State::Opening,
            actions: [Action::Open].into(),
            content: Content::default(),
            is_damaged: false,
            first_state: FirstState::None,
            init: None,
            bootstrap_size: None,
            node: None,
            has_reported_split_brain: false,
        }
    }

    /// The next thing to do. `None` after the last result means that nothing is left to decide.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    /// Takes the result of the last action. `node` is what the Raft node shows, once it runs.
    pub fn handle(&mut self, event: Event, node: Option<Standing>, now: Instant) {
        debug_assert!(self.actions.is_empty(), "{:?}", self.actions);
        self.node = node;
        match (self.state.clone(), event) {
            (State::Opening, Event::Opened(disk)) => self.on_opened(disk),
            (State::Replacing { target }, Event::Opened(Disk::Sound(content))) => {
                self.on_replaced(content, target);
            }
            (State::Replacing { .. }, Event::Opened(Disk::Damaged { .. })) => {
                self.stop(Refusal::Damaged);
            }
            (State::CheckingSeeds, Event::Surveyed(answers)) => self.on_seeds_checked(&answers),
            (State::CheckingOldAddress, Event::FoundCopy(is_found)) => {
                self.on_old_address_checked(is_found);
            }
            (State::Waiting, Event::Surveyed(answers)) if self.plan.is_manual() => {
                self.on_waiting_survey(&answers);
            }
            (State::Waiting, Event::Surveyed(answers)) => self.on_list_survey(&answers),
            (State::Preparing { empty }, Event::Prepared(result)) if self.plan.is_manual() => {
                self.on_init_prepared(empty, result.map(drop));
            }
            (State::Preparing { .. }, Event::Prepared(result)) => self.on_list_prepared(result),
            (State::Confirming { empty }, Event::Surveyed(answers)) => {
                self.on_second_survey(&empty, &answers);
            }
            (State::Asking { target }, Event::Joined(joined)) => self.on_asked(target, joined),
            (State::Chartering(charter), Event::Surveyed(answers)) => {
                self.on_charter_survey(charter, &answers, now);
            }
            (State::Committing, Event::Surveyed(_)) => self.on_commit_checked(),
            (State::Joining { target }, Event::Joined(joined)) => {
                self.on_join_round(target, joined)
            }
            (State::Joining { target }, Event::Surveyed(answers)) => {
                self.on_joining_survey(target, &answers);
            }
            (State::Running, Event::Surveyed(answers)) => self.on_running_survey(&answers),
            (state, event) => debug_assert!(false, "{state:?} has not asked for {event:?}"),
        }
    }

    /// What this node says about itself. `node` is what its Raft node shows, if that runs.
    pub fn card(&self, node: Option<&Standing>) -> Card {
        Card {
            id: Some(self.plan.id),
            process: Some(self.process()),
            phase: node.map_or_else(|| self.phase_without_node(), |node| self.phase(node)),
            seats: None,
        }
    }

    /// Whether the node has no Raft node, because it waits for others.
    pub const fn is_waiting(&self) -> bool {
        matches!(self.state, State::Waiting | State::Asking { .. })
    }

    /// Whether a cluster of several nodes still has one voter. One lost disk would lose its writes.
    pub fn awaits_second_voter(&self) -> bool {
        self.bootstrap_size.is_some_and(|nodes| nodes > 1)
    }

    fn process(&self) -> Process {
        Process {
            nonce: self.nonce,
            name: self.plan.name,
            version: self.plan.version,
            is_manual: self.plan.is_manual(),
            is_read_replica: self.plan.is_read_replica,
            brings_data: self.plan.brings_data,
        }
    }

    /// Fails if this node would bootstrap an empty cluster, although another one has data for it.
    fn check_import(&self, answers: &[Answer]) -> Result<(), String> {
        let me = self.plan.id;
        match card::with_data(answers, self.nonce) {
            Some(other) if !self.plan.brings_data => Err(format!(
                "{other} has a first state, but the cluster would begin empty: it gets the state \
                 of {me}, the voter with the lowest id. Pass the data to `Member::found` on {me}"
            )),
            _ => Ok(()),
        }
    }

    fn phase_without_node(&self) -> Phase {
        let is_manual = self.plan.is_manual();
        match self.state {
            State::Preparing { .. } | State::Confirming { .. } | State::Committing if is_manual => {
                Phase::Initializing
            }
            State::Waiting | State::Asking { .. } if is_manual => self.empty_phase(),
            // A member with a first state must not count before it can tell the checksum.
            State::Waiting if self.plan.kind.joins_before_node() => self.empty_phase(),
            State::Opening => Phase::Loading,
            _ if self.content.stage == Stage::Used => Phase::Loading,
            _ => Phase::Undecided,
        }
    }

    fn phase(&self, node: &Standing) -> Phase {
        // Until the id of the cluster is durable, a crash can undo the bootstrap.
        let is_undecided = node.is_new || node.cluster.id.is_none();
        match self.first_state {
            _ if self.state == State::Committing && is_undecided => Phase::Initializing,
            FirstState::Ready { checksum } if is_undecided => Phase::Empty {
                first_state: Some(checksum),
            },
            _ if node.is_empty() => self.empty_phase(),
            _ => Phase::Member(Cluster {
                takes_writes: node.cluster.takes_writes && !self.awaits_second_voter(),
                ..node.cluster
            }),
        }
    }

    fn empty_phase(&self) -> Phase {
        if self.plan.is_manual() && (self.is_damaged || self.content.has_damaged_files) {
            Phase::Damaged
        } else {
            Phase::Empty { first_state: None }
        }
    }

    fn act(&mut self, action: Action) {
        self.actions.push_back(action);
    }

    /// Enters a state that waits for the result of `action`.
    fn enter(&mut self, state: State, action: Action) {
        self.state = state;
        self.act(action);
    }

    /// With `quorate init`, a name stands for all of its addresses.
    fn survey(&self, addresses: Vec<String>, after: Duration) -> Action {
        Action::Survey {
            addresses,
            resolves_names: self.plan.is_manual(),
            after,
        }
    }

    fn stop(&mut self, refusal: Refusal) {
        self.enter(State::Stopped, Action::Stop(refusal));
    }
}
