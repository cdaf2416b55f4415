//! The machines of a run. A machine is a computer of the lab, and runs a node with any id.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use quorate_clocks::{Instant, SplitMix64};
use quorate_raft::{ClusterId, Index, NodeId, NodeOptions, NodeStatus};
use quorate_raft_log::files::Simulated;
use quorate_raft_node::env::{Env, Limits};
use quorate_raft_node::{DiskId, Term};
use quorate_raft_sim::real::{Computer, Network, Program, lock};

use crate::causes::Injected;
use crate::copies::{self, Unrecognised};
use crate::history::History;
use crate::states::{Past, States};
use crate::wall_clock::Ahead;
use crate::wire::Port;
use crate::{End, Exit, Observer, Probe, Product, Release};

/// Resolves to the machines of the operator, like the name of a headless Service.
pub const NAME: &str = "cluster";

/// How long a supervisor waits before it restarts a process that has refused to run.
const BACK_OFF: Duration = Duration::from_secs(2);

const ROOMY_BYTES: u64 = 1 << 40;
/// Half of it still holds a large command.
pub(crate) const LARGE_RESERVE: u64 = 20_000;

/// An IP address. No socket has it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Host(pub(crate) u8);

impl Host {
    /// The host of a `host:port`.
    pub fn of(address: &str) -> Option<Self> {
        let address = address.trim_start_matches("http://");
        let (number, _port) = address.strip_prefix("127.0.1.")?.split_once(':')?;
        number.parse().ok().map(Self)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "127.0.1.{}", self.0)
    }
}

/// The settings of a machine. Every node replaces itself.
#[derive(Clone, Debug)]
pub struct Setup {
    pub id: NodeId,
    pub host: Host,
    /// A wrong host that the node advertises to its peers.
    pub advertised: Option<Host>,
    /// A wrong host that the node advertises to clients.
    pub advertised_to_clients: Option<Host>,
    pub release: Release,
    pub is_read_replica: bool,
    /// Whether only `init` creates a cluster, as in production.
    pub is_manual: bool,
    /// Whether initial members have `Founding::Auto` in place of the default.
    pub bootstraps_by_majority: bool,
    /// The initial members, if this is one of them, and `is_manual` is false. For a host of
    /// groups, the machines when the operator last started this one.
    pub founders: BTreeMap<NodeId, Host>,
    /// Without ports: [`NAME`], or the machines when the operator last started this one.
    pub seeds: Vec<String>,
}

/// Who has given an answer.
#[derive(Clone, Copy, Debug)]
pub struct Witness {
    pub(crate) machine: NodeId,
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) marked_since: Option<Instant>,
}

impl Witness {
    pub fn is_of_cluster_of(&self, other: &Self) -> bool {
        self.cluster == other.cluster
    }
}

pub(crate) struct Machine {
    pub(crate) setup: Setup,
    pub(crate) volume: Volume,
    pub(crate) is_on: bool,
    /// The operator cannot touch it.
    pub(crate) is_lost: bool,
    /// Whether [`NAME`] leads to it.
    pub(crate) is_listed: bool,
    /// Whether the operator has replaced its list of initial members with seeds.
    pub(crate) has_only_seeds: bool,
    pub(crate) is_firewalled: bool,
    pub(crate) has_thin_link: bool,
    pub(crate) has_expired_certificate: bool,
    pub(crate) has_had_expired_certificate: bool,
    /// The pool of threads that hangs.
    pub(crate) hangs: Option<&'static str>,
    pub(crate) process: Option<Process>,
    /// The last end of a process on this volume, which the operator reads in the log.
    pub(crate) exit: Option<(Instant, Exit)>,
    /// When it last answered a client.
    pub(crate) served_at: Instant,
}

pub(crate) struct Process {
    pub(crate) computer: Computer,
    pub(crate) probe: Option<Arc<dyn Probe>>,
    pub(crate) port: Port,
    pub(crate) marked_since: Option<Instant>,
    /// Since when it could have asked a successor of its cluster.
    pub(crate) reaches_successor_since: Option<Instant>,
    /// What it has shown as a leader in the last seconds, from the oldest look on.
    pub(crate) commits: VecDeque<Commit>,
}

/// The commit index of a leader at one look.
#[derive(Clone, Copy)]
pub(crate) struct Commit {
    pub(crate) at: Instant,
    pub(crate) term: Term,
    pub(crate) index: Index,
}

/// What other programs leave of a disk.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Crowding {
    /// Less than the reserve, however much the node frees.
    FreeBytes(u64),
    NoInodes,
}

/// A disk, and what the checks know of its content.
#[derive(Clone)]
pub(crate) struct Volume {
    /// Changes when the volume may forget what it knew of other volumes.
    pub(crate) serial: u64,
    pub(crate) disk: Simulated,
    /// `Some` while the disk is full.
    pub(crate) capacity: Option<u64>,
    pub(crate) crowding: Option<Crowding>,
    pub(crate) cluster: Option<ClusterId>,
    /// `Some` once it has held a cluster of its own that has no id yet, with the machine that had
    /// data at that moment.
    pub(crate) bootstrapped_beside: Option<Option<NodeId>>,
    /// It has the committed entries up to here.
    pub(crate) committed: Index,
    pub(crate) committed_when_copied: Index,
    pub(crate) must_know_successor: bool,
    pub(crate) was_damaged: bool,
    pub(crate) was_full: bool,
    pub(crate) past: Past,
    /// Whether it has run beside a copy that a peer could not recognise.
    pub(crate) was_in_doubt: bool,
    pub(crate) is_copy: bool,
    pub(crate) unrecognised: Option<Unrecognised>,
}

impl Volume {
    pub(crate) fn empty(seed: u64) -> Self {
        Self {
            serial: seed,
            disk: Simulated::new(seed),
            capacity: None,
            crowding: None,
            cluster: None,
            bootstrapped_beside: None,
            committed: Index::ZERO,
            committed_when_copied: Index::ZERO,
            must_know_successor: false,
            was_damaged: false,
            was_full: false,
            past: Past::default(),
            was_in_doubt: false,
            is_copy: false,
            unrecognised: None,
        }
    }

    pub(crate) fn set_capacity(&mut self, bytes: Option<u64>) {
        self.capacity = bytes;
        self.was_full |= bytes.is_some();
        self.disk.set_capacity(bytes.unwrap_or(ROOMY_BYTES));
    }

    pub(crate) fn set_crowding(&mut self, crowding: Option<Crowding>) {
        self.crowding = crowding;
        self.was_full |= crowding.is_some();
        self.disk.set_most_free_bytes(match crowding {
            Some(Crowding::FreeBytes(bytes)) => bytes,
            Some(Crowding::NoInodes) | None => u64::MAX,
        });
        (self.disk).set_lacks_inodes(matches!(crowding, Some(Crowding::NoInodes)));
    }

    pub(crate) fn make_room(&mut self) {
        self.set_capacity(None);
        self.set_crowding(None);
    }
}

impl Machine {
    /// Whether no fault of the machine itself is in effect.
    pub(crate) const fn is_well(&self) -> bool {
        self.hangs.is_none()
            && self.volume.capacity.is_none()
            && self.volume.crowding.is_none()
            && self.setup.advertised.is_none()
            && self.setup.advertised_to_clients.is_none()
            && !self.is_firewalled
            && !self.has_thin_link
            && !self.has_expired_certificate
    }

    pub(crate) fn running(&self) -> Option<&Process> {
        self.process.as_ref().filter(|it| !it.computer.is_dead())
    }

    pub(crate) fn status(&self) -> Option<NodeStatus> {
        let status = self.running()?.probe.as_ref()?.status();
        (!status.stopped).then_some(status)
    }

    /// The id of the disk on which the node runs.
    pub(crate) fn disk(&self) -> Option<DiskId> {
        Some(self.status()?.disk?.0)
    }
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) machines: BTreeMap<NodeId, Machine>,
    /// These machines reach only each other.
    pub(crate) island: BTreeSet<NodeId>,
    /// The pairs of machines without a link, each in both orders.
    pub(crate) cuts: BTreeSet<(NodeId, NodeId)>,
    /// The pairs of transports that have connected, each in both orders.
    pub(crate) connections: BTreeSet<(u64, u64)>,
    /// Whether the clients send no bursts, so that a thin link can settle.
    pub(crate) is_sparing_links: bool,
    /// Whether the clients only read.
    pub(crate) is_quiet: bool,
    pub(crate) injected: Injected,
    pub(crate) history: History,
    pub(crate) states: States,
    pub(crate) story: Vec<String>,
    /// Counts transports, lookups and flaws.
    pub(crate) serial: u64,
}

impl State {
    pub(crate) fn machine(&mut self, machine: NodeId) -> &mut Machine {
        self.machines.get_mut(&machine).expect("the machine exists")
    }

    pub(crate) fn are_linked(&self, one: NodeId, other: NodeId) -> bool {
        self.island.contains(&one) == self.island.contains(&other)
            && !self.cuts.contains(&(one, other))
    }

    /// Whether a new connection between two computers gets past their certificates.
    pub(crate) fn may_connect(&self, one: NodeId, other: NodeId) -> bool {
        let mut ends = [one, other]
            .into_iter()
            .filter_map(|it| self.machines.get(&it));
        !ends.any(|it| it.has_expired_certificate)
    }

    pub(crate) fn at(&self, host: Host) -> Option<(NodeId, &Machine)> {
        let found = self.machines.iter().find(|(_, it)| it.setup.host == host);
        found.map(|(number, machine)| (*number, machine))
    }
}

/// Clones are the same.
#[derive(Clone)]
pub struct Site {
    pub seed: u64,
    /// Whether clients may read on leases.
    pub has_steady_clocks: bool,
    pub(crate) takes_snapshots: bool,
    /// The free space that each node wants to keep.
    pub(crate) reserved_bytes: u64,
    pub(crate) outside: Arc<OnceLock<Computer>>,
    state: Arc<Mutex<State>>,
    /// How far the operator has set all wall clocks forward.
    pub(crate) clock_lead: Arc<Mutex<Duration>>,
}

impl Site {
    pub(crate) fn new(seed: u64, has_steady_clocks: bool) -> Self {
        let mut random = SplitMix64::new(seed.rotate_left(8));
        Self {
            seed,
            has_steady_clocks,
            takes_snapshots: random.below(2) == 0,
            reserved_bytes: [500, 5_000, LARGE_RESERVE][random.index(3)],
            outside: Arc::default(),
            state: Arc::default(),
            clock_lead: Arc::default(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The computer of the operator and the clients.
    pub fn outside(&self) -> &Computer {
        self.outside.get().expect("the lab exists")
    }

    /// The world of a product. Use it in place of `Computer::env`.
    pub fn env(&self, computer: &Computer) -> Arc<dyn Env> {
        Arc::new(Ahead {
            env: computer.env(),
            lead: Arc::clone(&self.clock_lead),
        })
    }

    pub fn observer(&self, computer: &Computer) -> Observer {
        Observer {
            site: self.clone(),
            computer: computer.clone(),
        }
    }

    pub fn setup(&self, machine: NodeId) -> Setup {
        self.state().machine(machine).setup.clone()
    }

    /// Short timeouts and frequent digests. Half of the seeds take snapshots.
    pub fn tune(&self) -> impl Fn(&mut NodeOptions) + Send + Sync + use<> {
        let takes_snapshots = self.takes_snapshots;
        move |options| {
            options.raft.election_timeout = Duration::from_millis(400);
            options.raft.heartbeat_interval = Duration::from_millis(130);
            options.raft.stall_timeout = Duration::from_millis(600);
            options.digest_every = 4;
            if takes_snapshots {
                options.snapshot_every = 16;
                options.keep_entries = 2;
            }
        }
    }

    pub fn attach(&self, computer: &Computer, probe: Arc<dyn Probe>) {
        if !computer.is_dead()
            && let Some(process) = &mut self.state().machine(computer.id()).process
        {
            process.probe = Some(probe);
            computer.spawn(copies::watch(self.clone(), computer.clone()));
        }
    }

    /// Call it at the moment at which a process answers a client. `None` if that has died.
    pub fn witness(&self, computer: &Computer) -> Option<Witness> {
        (!computer.is_dead()).then(|| self.state().observe(computer.id(), computer.true_now()))
    }

    /// Like [`witness`](Self::witness), for an answer that a remote client has got. The client may
    /// have got its result from an earlier answer, so this shows no mark.
    pub fn remote_witness(&self, machine: NodeId) -> Option<Witness> {
        let mut state = self.state();
        state.machines.get(&machine)?.running()?;
        let witness = state.observe(machine, self.outside().true_now());
        Some(Witness {
            marked_since: None,
            ..witness
        })
    }

    /// The addresses for a `host:port`, in an order that rotates.
    pub fn resolve(&self, address: &str) -> Vec<String> {
        let Some(port) = address.strip_prefix(NAME) else {
            return vec![address.to_owned()];
        };
        let mut state = self.state();
        state.serial += 1;
        let listed = state.machines.values().filter(|it| it.is_listed);
        let mut found = Vec::from_iter(listed.map(|it| format!("{}{port}", it.setup.host)));
        let first = state.serial as usize % found.len().max(1);
        found.rotate_left(first);
        found
    }

    /// The running machine that a call from the computer `from` reaches at an address.
    pub fn route(&self, from: NodeId, address: &str) -> Option<NodeId> {
        self.resolve(address).iter().find_map(|address| {
            let state = self.state();
            let (to, machine) = state.at(Host::of(address)?)?;
            let connects = state.are_linked(from, to) && state.may_connect(from, to);
            (machine.running().is_some() && connects).then_some(to)
        })
    }

    /// Adds a line to the story of the run.
    pub(crate) fn tell(&self, what: impl fmt::Display) {
        let seconds = self.outside().true_now().as_millis() as f64 / 1e3;
        self.outside().note(|| what.to_string());
        self.state().story.push(format!("{seconds:6.1} s  {what}"));
    }
}

/// Starts the product on each machine that is on, and restarts it after each exit.
pub(crate) struct Supervisor<P> {
    pub(crate) site: Site,
    pub(crate) product: P,
}

impl<P: Product> Program for Supervisor<P> {
    type Message = P::Message;

    fn mount(&mut self, id: NodeId, disk: &mut Simulated) {
        if let Some(machine) = self.site.state().machines.get(&id) {
            // The lab would free only the volume that is mounted later.
            disk.set_capacity(ROOMY_BYTES);
            disk.clone_from(&machine.volume.disk);
            disk.set_capacity(machine.volume.capacity.unwrap_or(ROOMY_BYTES));
        }
    }

    fn fit(&self, limits: &mut Limits) {
        limits.reserved_bytes = self.site.reserved_bytes;
    }

    fn start(&mut self, computer: Computer, network: Network<P::Message>) {
        let mut state = self.site.state();
        let Some(machine) = state.machines.get_mut(&computer.id()) else {
            return;
        };
        if !machine.is_on {
            // `Computer::is_dead` asks the disk, so the old process would seem to run again.
            machine.process = None;
            return;
        }
        machine.process = Some(Process {
            computer: computer.clone(),
            probe: None,
            port: Port::default(),
            marked_since: None,
            reaches_successor_since: None,
            commits: VecDeque::new(),
        });
        drop(state);
        let main = self.product.clone().main(computer.clone(), network);
        computer.spawn(supervise(self.site.clone(), computer.clone(), main));
    }
}

async fn supervise(site: Site, computer: Computer, main: impl Future<Output = Exit>) {
    let exit = main.await;
    if computer.is_dead() {
        return;
    }
    let id = computer.id();
    let checked = site.state().check_exit(&computer, &exit);
    if let Err(what) = checked {
        return computer.fail(what);
    }
    if matches!(exit.end, End::Files | End::State)
        && (computer.has_failed_io() || computer.was_full())
    {
        // The fault of the lab has passed, or will soon.
        return computer.exit();
    }
    site.state().machine(id).process = None;
    if exit.end == End::RenamedField {
        computer.count("a renamed field is refused");
    }
    if exit.end == End::Superseded && computer.is_calm() {
        computer.count("a node learns of its successor");
        let mut state = site.state();
        let machine = state.machine(id);
        // A disk that fails, hangs or is full cannot save the verdict.
        machine.volume.must_know_successor |= machine.is_well() && !computer.has_failed_io();
    }
    let logged = (computer.true_now(), exit.clone());
    let is_first = site.state().machine(id).exit.replace(logged).is_none();
    if is_first {
        site.tell(format_args!("m{} exits: {exit:?}", id.0));
    }
    computer.sleep(BACK_OFF).await;
    computer.exit();
}
