//! What the members of a run share with its clients.
//!
//! A node needs values that are `Send`, and the closures of a trial are not. All simulated threads
//! of a run are the caller's thread, so the user's values stay in a thread-local board, and the
//! nodes have only [proxies](super::proxy).

use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::rc::Rc;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_consistency::Model;
use quorate_raft_core::{Index, Position};
use quorate_raft_node::env::Task;
use quorate_raft_node::{Message, NodeStatus, Replicated};
use quorate_sim::{Draws, Knob};

use super::files::Files;
use super::instance::{Machine, Response};
use super::state::State;
use super::{Create, Random, Reopen, Trial};
use crate::Outcome;
use crate::real::{Computer, Network, Ports};
use crate::simulation::catch_panic;

const UPGRADE: Knob = Knob::named("upgrade");
/// Each member is upgraded before clients have sent this many requests.
const MAX_OLD_REQUESTS: u64 = 60;

thread_local! {
    static BOARD: RefCell<Option<Board>> = const { RefCell::new(None) };
}

pub(super) struct Board {
    pub(super) create: Rc<Create>,
    /// Only for state on disk.
    pub(super) reopen: Option<Rc<Reopen>>,
    /// The newest instance of each member. It outlives a crash, because the next start needs its
    /// files.
    pub(super) replicas: BTreeMap<NodeId, Replica>,
    /// The newest node of each member. Its process may have died.
    pub(super) nodes: BTreeMap<NodeId, Box<dyn Handle>>,
    pub(super) news: VecDeque<News>,
    /// The counts of the nodes that are no longer in `nodes`.
    pub(super) counts: Outcome,
    /// Only for an `App`, like the fields below. Its members own their states, so there are no
    /// `replicas`.
    pub(super) app: Option<Application>,
    pub(super) draws: Draws,
    /// The newest process of each member.
    pub(super) computers: BTreeMap<NodeId, Computer>,
    /// The real files that a crash leaves, for each simulated directory of a state.
    pub(super) kept: BTreeMap<PathBuf, Files>,
    /// The output of each read that a member has not confirmed yet.
    pub(super) outputs: BTreeMap<usize, Box<dyn Any>>,
    /// The highest number of a request that was sent.
    pub(super) requests: usize,
    /// The members that have run the old type, until their state has reached the new version.
    pub(super) upgrading: BTreeSet<NodeId>,
}

pub(super) struct Replica {
    pub(super) machine: Machine,
    pub(super) applied: Position,
    /// The simulated directory of a state on disk.
    pub(super) directory: Option<PathBuf>,
}

/// What a cluster needs of the user's types.
#[derive(Clone)]
pub(super) struct Application {
    pub(super) serve: Serve,
    /// The process before an upgrade.
    pub(super) serve_old: Option<Serve>,
    /// `None` if the trial has no reads.
    pub(super) look: Option<Rc<Look>>,
    pub(super) handles: quorate_raft::Handles,
}

/// The process of a member, given the number of members.
pub(super) type Serve = fn(Computer, Network<Message>, Ports, u64) -> Task;

/// Draws the input of a read again, and returns its output in a state.
type Look = dyn Fn(&dyn Any, &mut Random) -> Box<dyn Any>;

/// How clients reach a running member.
pub(super) trait Handle {
    /// Whether the process of the node is alive, and its published status passes a test.
    fn runs_with(&self, predicate: &dyn Fn(&NodeStatus) -> bool) -> bool;

    fn status(&self) -> NodeStatus;

    /// Sends `command`, or a read if it is `None`. The answer arrives as [`News`]. `outside` is the
    /// computer for clients outside of the cluster.
    fn send(&self, request: usize, command: Option<Bytes>, outside: &Computer);
}

/// What the members report to the run. A request is named by its index in the history.
pub(super) enum News {
    /// The command of a request was applied.
    Applied(usize, Response),
    /// The state of this member is current enough for a read.
    Readable(usize, NodeId),
    /// A read is confirmed. Its output is in [`Board::outputs`].
    Read(usize),
    /// The request had no effect and never will.
    Refused(usize),
    /// Like `Refused`, but a retry would have to wait for an upgrade.
    TooNew(usize),
    /// A member has this state. The others must have an equal one at its position.
    Reached(NodeId, State),
    /// A member gave this encoded response to the command at an index. The others must give the
    /// same.
    Responded(NodeId, Index, Bytes),
    /// The run has failed. The message is complete.
    Failed(String),
}

/// The thread has a board until this is dropped.
pub(super) struct Installed(());

impl Installed {
    pub(super) fn new<S: Replicated, M: Model>(seed: u64, trial: &Trial<S, M>) -> Self {
        let before = BOARD.replace(Some(Board {
            create: trial.create.clone(),
            reopen: trial.reopen.clone(),
            replicas: BTreeMap::new(),
            nodes: BTreeMap::new(),
            news: VecDeque::new(),
            counts: Outcome::default(),
            app: trial.app.clone(),
            draws: Draws::new(seed),
            computers: BTreeMap::new(),
            kept: BTreeMap::new(),
            outputs: BTreeMap::new(),
            requests: 0,
            upgrading: BTreeSet::new(),
        }));
        debug_assert!(before.is_none(), "a thread has one run at a time");
        Self(())
    }
}

impl Drop for Installed {
    fn drop(&mut self) {
        BOARD.take();
    }
}

impl Board {
    /// The process of the old type, until it is time to upgrade this member.
    pub(super) fn old_process(&self, id: NodeId) -> Option<Serve> {
        let serve = self.app.as_ref()?.serve_old?;
        let last = self.draws.below(UPGRADE, id.0, 0, 0, MAX_OLD_REQUESTS);
        (self.requests as u64 <= last).then_some(serve)
    }

    pub(super) fn replica(&mut self, id: NodeId) -> &mut Replica {
        let replica = self.replicas.get_mut(&id);
        replica.expect("a node opens its state before it uses it")
    }

    /// Asks for a comparison of a member's state with that of the others.
    pub(super) fn show_state(&mut self, id: NodeId) -> Result<(), String> {
        let is_on_disk = self.reopen.is_some();
        let Some(replica) = self.replicas.get_mut(&id) else {
            return Ok(());
        };
        // States on disk are compared only by their digests.
        if !is_on_disk || replica.machine.digest().is_some() {
            let state = State::of(&mut replica.machine, replica.applied)?;
            self.news.push_back(News::Reached(id, state));
        }
        Ok(())
    }
}

pub(super) fn with<R>(act: impl FnOnce(&mut Board) -> R) -> R {
    BOARD.with_borrow_mut(|board| act(board.as_mut().expect("a run stays on its thread")))
}

pub(super) fn tell(news: News) {
    with(|board| board.news.push_back(news));
}

/// Runs code of the user. An error or a panic fails the run, before the node can report it as a
/// fault of its own.
pub(super) fn attempt<R>(act: impl FnOnce(&mut Board) -> Result<R, String>) -> Result<R, String> {
    let result = catch_panic(|| with(act)).unwrap_or_else(Err);
    result.inspect_err(|what| tell(News::Failed(what.clone())))
}
