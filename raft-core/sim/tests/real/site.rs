//! Computers with exchangeable volumes and changing addresses, and the hands of their operator.

use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::hash::Hash;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft::seam::{SessionLimits, World};
use quorate_raft_log::files::{Fate, Operation, Simulated};
use quorate_raft_node::env::Task;
use quorate_raft_node::{LogOptions, NodeOptions, Status};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Ailment, Computer, Lab, Network, Ports, Program, Report, lock};
use quorate_sim::Failure;
use quorate_transport::Wire;

use crate::dialer::Addresses;

/// The timeout of writes, reads and changes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) const HANGING_DISK: Ailment = Ailment {
    pools: "disk",
    hangs: true,
};

pub(super) trait Sent: Wire + Clone + Debug + Hash + PartialEq + Send + 'static {}

impl<M: Wire + Clone + Debug + Hash + PartialEq + Send + 'static> Sent for M {}

/// Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Site {
    pub(super) addresses: Addresses,
    pub(super) ports: Ports,
    machines: Arc<Mutex<BTreeMap<NodeId, Machine>>>,
}

#[derive(Default)]
struct Machine {
    volumes: Vec<Simulated>,
    /// The volume on which the program runs. `None` while it is stopped.
    mounted: Option<usize>,
    process: Option<Computer>,
}

impl Site {
    fn machine<R>(&self, id: NodeId, look: impl FnOnce(&mut Machine) -> R) -> R {
        look(lock(&self.machines).entry(id).or_default())
    }

    pub(super) fn mounted(&self, id: NodeId) -> Option<usize> {
        self.machine(id, |machine| machine.mounted)
    }

    /// The number of volumes on which a computer has started.
    pub(super) fn volumes(&self, id: NodeId) -> usize {
        self.machine(id, |machine| machine.volumes.len())
    }

    pub(super) fn world(&self, computer: &Computer) -> World {
        World {
            env: computer.env(),
            calls: Arc::new(self.ports.clone()),
            log: LogOptions {
                segment_bytes: 16 << 10,
                ..LogOptions::default()
            },
            sessions: SessionLimits::default(),
            sync_every_bytes: 0,
        }
    }

    /// Runs a script. Each process that the script starts runs `main`.
    pub(super) fn run<M: Sent>(
        &self,
        (seed, plan, trace): (u64, &Plan, Option<&mut Vec<String>>),
        main: Main<M>,
        script: &dyn Fn(Hands<'_>) -> Result<(), Failure>,
    ) -> Result<Report, Failure> {
        let site = self.clone();
        let mut lab = Lab::new(seed, plan, Supervisor { site, main });
        if trace.is_some() {
            lab.record_trace();
        }
        let report = lab.run(|lab| {
            script(Hands {
                outside: lab.outside(),
                lab,
                site: self,
                random: SplitMix64::new(!seed),
            })
        });
        if let Some(trace) = trace {
            *trace = lab.trace();
        }
        report
    }
}

/// Short timeouts. Half of the seeds take snapshots.
pub(super) fn tune(options: &mut NodeOptions, seed: u64) {
    options.raft.election_timeout = Duration::from_millis(400);
    options.raft.heartbeat_interval = Duration::from_millis(130);
    if SplitMix64::new(seed).below(2) == 0 {
        options.snapshot_every = 16;
        options.keep_entries = 2;
    }
}

/// Ends the process. Fails the run unless the lab has made its disk fail.
pub(super) fn crash(computer: &Computer, error: &dyn Display) {
    if !computer.has_failed_io() && !computer.was_full() {
        computer.fail(format!("ends: {}: {error}", computer.id()));
    }
    computer.exit();
}

type Main<M> = Box<dyn Fn(Computer, Network<M>) -> Task>;

struct Supervisor<M> {
    site: Site,
    main: Main<M>,
}

impl<M: Sent> Program for Supervisor<M> {
    type Message = M;

    fn mount(&mut self, id: NodeId, disk: &mut Simulated) {
        self.site.machine(id, |machine| {
            if let Some(volume) = machine.mounted {
                // The lab would free only the volume that is mounted later.
                disk.set_capacity(1 << 40);
                disk.clone_from(&machine.volumes[volume]);
            }
        });
    }

    fn start(&mut self, computer: Computer, network: Network<M>) {
        let id = computer.id();
        let process = self.site.mounted(id).map(|_| computer.clone());
        if process.is_some() {
            computer.spawn((self.main)(computer.clone(), network));
        }
        self.site.machine(id, |machine| machine.process = process);
    }
}

/// A [`Lab`] with any type of messages.
pub(super) trait AnyLab {
    fn pass(&mut self, millis: u64) -> Result<(), Failure>;
    fn pass_micros(&mut self, micros: u64) -> Result<(), Failure>;
    fn calm(&mut self);
    fn cut_power(&mut self, id: NodeId);
    fn kill(&mut self, id: NodeId);
    fn afflict(&mut self, id: NodeId, ailment: Option<Ailment>);
    fn set_trap(&mut self, id: NodeId, operation: Operation, word: &'static str);
    /// Kills the process and damages a file. Returns its path, and whether it has vanished.
    fn damage(&mut self, id: NodeId, may_hit: &dyn Fn(&Path) -> bool) -> Option<(PathBuf, bool)>;
    /// Kills the process, and deletes all files of its volume.
    fn delete_files(&mut self, id: NodeId);
    /// Whether the data directory has no file of a log left. Only a fault may ask this.
    fn has_lost_its_log(&self, id: NodeId) -> bool;
    fn failure(&self, what: String) -> Failure;
}

impl<P: Program> AnyLab for Lab<P> {
    fn pass(&mut self, millis: u64) -> Result<(), Failure> {
        Self::pass(self, Duration::from_millis(millis))
    }

    fn pass_micros(&mut self, micros: u64) -> Result<(), Failure> {
        Self::pass(self, Duration::from_micros(micros))
    }

    fn calm(&mut self) {
        Self::calm(self);
    }

    fn cut_power(&mut self, id: NodeId) {
        self.switch_off(id);
        self.switch_on(id);
    }

    fn kill(&mut self, id: NodeId) {
        Self::kill(self, id);
    }

    fn afflict(&mut self, id: NodeId, ailment: Option<Ailment>) {
        Self::afflict(self, id, ailment);
    }

    fn set_trap(&mut self, id: NodeId, operation: Operation, word: &'static str) {
        Self::set_trap(self, id, operation, word);
    }

    fn damage(&mut self, id: NodeId, may_hit: &dyn Fn(&Path) -> bool) -> Option<(PathBuf, bool)> {
        self.kill(id);
        let path = Self::damage(self, id, may_hit)?;
        let is_gone = !self.disk(id)?.sizes().contains_key(&path);
        Some((path, is_gone))
    }

    fn delete_files(&mut self, id: NodeId) {
        self.kill(id);
        let disk = self.disk(id).expect("it has run");
        let files = disk.start(|_, _| Fate::Succeeds);
        for (path, _) in disk.sizes().iter().filter(|(_, bytes)| bytes.is_some()) {
            files.remove(path).unwrap();
            files.sync_directory(path.parent().unwrap()).unwrap();
        }
        disk.kill();
    }

    fn has_lost_its_log(&self, id: NodeId) -> bool {
        let is_of_log = |(path, bytes): (&PathBuf, &Option<u64>)| {
            *bytes > Some(0) && path.parent() == Some(Path::new("/data"))
        };
        self.disk(id)
            .is_some_and(|disk| !disk.sizes().iter().any(is_of_log))
    }

    fn failure(&self, what: String) -> Failure {
        Self::failure(self, what)
    }
}

/// All that an operator can do. It cannot look into a volume.
pub(super) struct Hands<'a> {
    pub(super) lab: &'a mut dyn AnyLab,
    pub(super) outside: Computer,
    pub(super) site: &'a Site,
    pub(super) random: SplitMix64,
}

impl Hands<'_> {
    pub(super) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    pub(super) fn count(&self, path: &'static str) {
        self.outside.note(|| path.to_owned());
        self.outside.count(path);
    }

    pub(super) fn pass_up_to(&mut self, millis: u64) -> Result<(), Failure> {
        self.lab.pass(1 + self.random.below(millis))
    }

    /// Returns the number of a new, empty volume.
    pub(super) fn new_volume(&mut self, id: NodeId) -> usize {
        let volume = Simulated::new(self.random.next_u64());
        self.site
            .machine(id, |machine| machine.volumes.push(volume));
        self.site.volumes(id) - 1
    }

    /// Gives the newest volume a further number, as if it were a new one, and returns that number.
    pub(super) fn renumber_volume(&mut self, id: NodeId) -> usize {
        self.site.machine(id, |machine| {
            machine.volumes.extend(machine.volumes.last().cloned());
            machine.volumes.len() - 1
        })
    }

    /// Cuts the power, and starts the program on a volume. With `None`, it stays stopped.
    pub(super) fn boot(&mut self, id: NodeId, volume: Option<usize>) {
        self.outside
            .note(|| format!("boots {id} on the volume {volume:?}"));
        self.site.machine(id, |machine| machine.mounted = volume);
        self.lab.cut_power(id);
    }

    /// Restarts computers at new addresses. Only their own settings get the current addresses.
    pub(super) fn relocate(&mut self, ids: &[NodeId]) {
        self.count("an address changes");
        for &id in ids {
            self.site.addresses.change(id);
            self.lab.cut_power(id);
        }
    }

    /// The process of a computer, if it lives.
    pub(super) fn process(&self, id: NodeId) -> Option<Computer> {
        let process = self.site.machine(id, |machine| machine.process.clone());
        process.filter(|process| !process.is_dead())
    }

    /// Makes a call in the process of a computer. `None` if there is no answer in time.
    pub(super) fn call<R: Debug + Send + 'static>(
        &mut self,
        id: NodeId,
        call: impl Future<Output = R> + Send + 'static,
    ) -> Result<Option<R>, Failure> {
        let Some(process) = self.process(id) else {
            return Ok(None);
        };
        let result = Arc::new(Mutex::new(None));
        let place = Arc::clone(&result);
        let own = process.clone();
        process.spawn(async move {
            let done = own.timeout(TIMEOUT + TIMEOUT / 4, call).await;
            own.note(|| format!("answers the operator: {done:?}"));
            *lock(&place) = done.filter(|_| !own.is_dead());
        });
        // The task drops its clone when it ends, also in a crash.
        while Arc::strong_count(&result) > 1 {
            self.lab.pass(20)?;
        }
        Ok(lock(&result).take())
    }
}

/// Keeps the longer of two histories. Fails unless it begins with the shorter one.
pub(super) fn extend(longest: &mut Vec<u64>, history: &[u64]) -> Result<(), String> {
    if let Some((one, other)) = longest
        .iter()
        .zip(history)
        .find(|(one, other)| one != other)
    {
        return Err(format!("command {other} has the place of {one}"));
    }
    longest.extend(history.iter().skip(longest.len()));
    Ok(())
}

/// Whether a cluster has had neither a second member nor a recovery. Then it may pause.
pub(super) fn has_always_been_alone(raft: &Status) -> bool {
    raft.membership.members() == [raft.id]
        && raft.membership.removed().is_empty()
        && raft.previous_cluster.is_none()
}
