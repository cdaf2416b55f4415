//! What the simulation needs from the service, `Member` or `Groups`.

use std::fmt::Debug;
use std::hash::Hash;

use quorate_raft::{Index, NodeId, NodeStatus, RecoveryPlan};
use quorate_raft_sim::real::{Computer, Network};
use quorate_transport::Wire;

use crate::{Action, Exit, Host, Site, Witness};

/// A call that ends with an answer, or with the text of an error.
pub trait Call<T>: Future<Output = Result<T, String>> + Send + 'static {}

impl<T, F: Future<Output = Result<T, String>> + Send + 'static> Call<T> for F {}

/// The calls of clients and of the operator run on [`Site::outside`]. They use only the product's
/// own interfaces, and each ends by itself.
pub trait Product: Clone + Send + 'static {
    type Message: Wire + Clone + Debug + Hash + PartialEq + Send + 'static;

    /// A host of groups has a table of all hosts in place of seeds. Only `init` creates its group,
    /// and only [`Change::Add`] adds it to one.
    const IS_HOST: bool = false;
    /// Whether an initial member has seeds too. Otherwise it knows only the other initial members.
    const FOUNDERS_HAVE_SEEDS: bool = true;

    fn new(site: Site) -> Self;

    fn supports(action: Action) -> bool;

    /// Runs a process with the [`Site::setup`] of its machine, and calls [`Site::attach`] once its
    /// Raft node runs. All its files are below `/data`. Its state reports to a [`Site::observer`].
    fn main(
        self,
        computer: Computer,
        network: Network<Self::Message>,
    ) -> impl Future<Output = Exit> + Send + 'static;

    /// Adds a unique command to the state. Retries must not run it twice.
    fn write(self, machine: NodeId, command: u64)
    -> impl Future<Output = Written> + Send + 'static;

    /// Adds several commands in one call, if the product has such a call. With `remote`, a client
    /// outside of the cluster sends them to these hosts.
    fn write_many(
        self,
        machine: NodeId,
        remote: Option<Vec<Host>>,
        commands: Vec<u64>,
    ) -> impl Future<Output = Vec<Written>> + Send + 'static;

    /// A linearizable read of all commands.
    fn read(self, machine: NodeId) -> impl Call<(Listing, Witness)>;

    fn status(self, at: Host) -> impl Call<Status>;

    /// `at` is the voter with the lowest id. It has the file `backup`.
    fn init(self, at: Host, voters: usize, backup: Option<&'static str>) -> impl Call<()>;

    fn change(self, through: Vec<Host>, change: Change) -> impl Call<()>;

    fn backup(self, at: Host) -> impl Call<Vec<u8>>;

    /// A backup without a leader.
    fn stale_backup(self, at: Host) -> impl Call<Vec<u8>>;

    fn plan_recovery(self, at: Host) -> impl Call<RecoveryPlan>;

    /// Runs the command that the plan prints.
    fn recover(self, plan: RecoveryPlan) -> impl Call<Recovered>;
}

/// The inside of a running node, for faults and checks.
pub trait Probe: Send + Sync {
    fn status(&self) -> NodeStatus;

    /// Corrupts the state outside the log, so that its digests differ and its listings are wrong.
    /// Each call passes another `flaw`.
    fn corrupt(&self, flaw: u64);
}

/// The program on a machine.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Release {
    First,
    /// Each command has a field that the first release cannot read. Its version is 2, held at 1.
    NewCommandField,
    /// Each response has a new field. Its version is still 1.
    NewResponseField,
    /// A field of the state has a new name, and the old one as an alias. Its version is 2, held
    /// at 1.
    RenamedField,
    /// The program of `RenamedField`, without the hold.
    Second,
}

impl Release {
    pub(crate) const CANARIES: [Self; 3] = [
        Self::NewCommandField,
        Self::NewResponseField,
        Self::RenamedField,
    ];

    pub fn is_canary(self) -> bool {
        Self::CANARIES.contains(&self)
    }
}

/// The numbers of large commands are the multiples of this.
pub(crate) const LARGE_EVERY: u64 = 61;

/// The payload of a command. It spreads a log over several segments, so that damage often spares a
/// part of it. A large one blocks a thin link for longer than an election timeout.
pub fn padding(command: u64) -> String {
    "x".repeat(if command.is_multiple_of(LARGE_EVERY) {
        8_000
    } else {
        200
    })
}

/// Where a command has run. Its own index decides the order.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Place {
    pub index: Index,
    /// The index in the log, as in a status. The commands of a bundle share it.
    pub entry: Index,
}

impl Place {
    /// In a log without bundles.
    pub const fn alone(index: Index) -> Self {
        Self {
            index,
            entry: index,
        }
    }
}

/// A command that has run.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Applied {
    pub at: Place,
    pub command: u64,
}

pub enum Written {
    At(Place, Witness),
    /// The command has not run, and never will.
    NotDone,
    Unknown,
}

pub struct Listing {
    /// Ascending.
    pub commands: Vec<Applied>,
    /// Whether the state was [corrupted](Probe::corrupt), or stems from such a state.
    pub is_wrong: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Change {
    Add(NodeId, Host),
    Remove(NodeId),
    Promote(NodeId),
    Demote(NodeId),
    Transfer(Option<NodeId>),
    ClearDiverged(NodeId),
    Verify,
}

/// What one node tells the operator.
#[derive(Clone, Debug)]
pub struct Status {
    pub id: NodeId,
    pub cluster: Option<String>,
    pub leader: Option<NodeId>,
    pub members: Vec<Seat>,
    pub is_marked: bool,
    /// Only from a leader.
    pub verdict: Option<Verdict>,
    /// With their advice.
    pub findings: Vec<String>,
    /// Whether there was a leader when the findings were made. `quorate status` asks all nodes, and
    /// asks again in doubt, so a leader that this node did not know can have answered it.
    pub are_findings_led: bool,
    /// For people.
    pub explanation: String,
}

#[derive(Clone, Copy, Debug)]
pub struct Seat {
    pub id: NodeId,
    pub role: Role,
    /// Whether the leader reports that its state differs.
    pub differs: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Role {
    Voter,
    Learner,
    ReadReplica,
}

#[derive(Clone, Debug)]
pub struct Verdict {
    pub failure_tolerance: usize,
    pub needs_attention: bool,
}

/// What the result of a recovery tells the operator.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// The nodes that are no members any more.
    pub given_up: Vec<NodeId>,
    /// The nodes whose entries were dropped.
    pub dropped: Vec<NodeId>,
}
