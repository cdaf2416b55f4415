//! Three processes of one system.

use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result};
use futures_util::future::select_ok;
use quorate_test_kit::free_address;
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::disk::Disk;
use crate::load::{self, Call, ENDLESS, FILL, KEYS, Order, Outcome, Pace};
use crate::node::{Addresses, Part, Place};
use crate::systems::{System, etcd, service};
use crate::{Arguments, delay, wire};

/// After this time, a step fails.
pub const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, PartialEq)]
pub enum Setup {
    /// A state of 100 MB.
    Large,
    /// A state of 1,000 tiny values.
    Small,
    /// A round trip of 20 ms between the nodes.
    Far,
    /// Each process has a whole cluster, on another number of threads.
    InMemory,
}

/// Where the callers of a run are.
#[derive(Clone, Copy, PartialEq)]
pub enum Origin {
    Leader,
    Follower,
    /// This many `Client`s in a fourth process.
    Clients(usize),
}

/// Is killed when it is dropped.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The callers of a service run in this process.
enum Callers {
    Inside,
    Service(Arc<service::Client>),
    Etcd(Arc<etcd::Client>),
}

pub struct Node {
    place: Place,
    command: Command,
    pub process: Process,
    callers: Callers,
    empty_writes: u64,
}

impl Node {
    fn start(place: Place, program: &Path) -> Result<Self> {
        let clients = place.own().clients;
        let (mut command, callers) = match place.system {
            System::Service => (
                service::command(program, &place),
                Callers::Service(service::Client::new(clients).into()),
            ),
            System::Etcd => (
                etcd::command(&place),
                Callers::Etcd(etcd::Client::new(clients).into()),
            ),
            _ => {
                let mut command = Command::new(program);
                command.arg("--node").arg(serde_json::to_string(&place)?);
                (command, Callers::Inside)
            }
        };
        // Other variables could name a proxy, or change the addresses and settings of a node.
        let kept = std::env::vars_os()
            .filter(|(name, _)| name == "PATH" || name == "TOKIO_WORKER_THREADS");
        command.env_clear().envs(kept).stdout(Stdio::null());
        command.stderr(File::create(place.folder.with_extension("txt"))?);
        let process = command
            .spawn()
            .with_context(|| format!("cannot start {:?}", command.get_program()))?;
        Ok(Self {
            place,
            command,
            process: Process(process),
            callers,
            empty_writes: 0,
        })
    }

    pub fn restart(&mut self) -> Result<()> {
        self.process.0.wait()?;
        self.process = Process(self.command.spawn()?);
        Ok(())
    }

    pub async fn ask(&self, order: Order) -> Result<Outcome> {
        let outcome = async {
            match &self.callers {
                Callers::Service(client) => load::execute(client, order).await,
                Callers::Etcd(client) => load::execute(client, order).await,
                Callers::Inside => {
                    let outcome: Result<_, String> =
                        wire::call(self.place.own().orders, order).await?;
                    outcome.map_err(Error::msg)
                }
            }
        };
        timeout(PATIENCE, outcome).await?
    }

    /// Repeats the order until it succeeds.
    pub async fn insist(&self, order: Order) -> Result<()> {
        let started = Instant::now();
        while let Err(error) = self.ask(order.clone()).await {
            if started.elapsed() > PATIENCE / 4 {
                let log = fs::read_to_string(self.place.folder.with_extension("txt"))?;
                let last: Vec<_> = log.lines().rev().take(3).collect();
                return Err(error.context(format!("node {} last logged {last:?}", self.place.id)));
            }
            sleep(Duration::from_millis(10)).await;
        }
        Ok(())
    }

    fn about(&self, file: &str) -> Option<String> {
        fs::read_to_string(format!("/proc/{}/{file}", self.process.0.id())).ok()
    }

    fn anonymous_kib(&self) -> Option<u64> {
        let status = self.about("status")?;
        status
            .split_once("RssAnon:")?
            .1
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    }

    /// The processor time in user mode and in the kernel, in units of 10 ms.
    fn ticks(&self) -> Option<u64> {
        let stat = self.about("stat")?;
        let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
        fields.map(|field| field.parse::<u64>().ok()).sum()
    }
}

pub struct Cluster {
    pub system: System,
    pub nodes: Vec<Node>,
    /// The most anonymous memory that a node has had during a run.
    pub peak_kib: u64,
    program: PathBuf,
    next_number: u64,
    disk: Disk,
    _data: TempDir,
}

impl Cluster {
    /// Returns when all nodes have applied a first write, except in memory.
    pub async fn start(system: System, setup: Setup, arguments: &Arguments) -> Result<Self> {
        let is_far = setup == Setup::Far;
        let program = program(system, arguments)?;
        // The temporary folder is often in memory.
        let beside = std::env::current_exe()?.with_file_name("");
        let data = tempfile::tempdir_in(arguments.folder.as_ref().unwrap_or(&beside))?;
        let disk = Disk::of(data.path())?;
        if is_far {
            disk.await_quick_syncs()?;
        }
        let addresses = || {
            let listen = free_address();
            let advertised = if is_far {
                delay::proxy(listen)?
            } else {
                listen
            };
            anyhow::Ok(Addresses {
                listen,
                advertised,
                clients: free_address(),
                orders: free_address(),
            })
        };
        let all = [addresses()?, addresses()?, addresses()?];
        let nodes = (1..=3_u64).map(|id| {
            let folder = data.path().join(id.to_string());
            let part = if setup == Setup::InMemory {
                Part::InMemory(id as usize - 1)
            } else {
                Part::Node
            };
            let place = Place {
                system: system.kind(),
                part,
                id,
                folder,
                all,
            };
            Node::start(place, &program)
        });
        let nodes = nodes.collect::<Result<_>>()?;
        let mut cluster = Self {
            system,
            nodes,
            peak_kib: 0,
            program,
            next_number: KEYS,
            disk,
            _data: data,
        };
        if setup == Setup::InMemory {
            return Ok(cluster);
        }
        let numbers = cluster.numbers(1);
        let write = Order::Run(Call::Write, numbers.clone(), Pace::Callers(1, PATIENCE));
        cluster.nodes[cluster.leader().await?].insist(write).await?;
        cluster.check(Call::Write, numbers).await?;
        Ok(cluster)
    }

    /// Writes every key once.
    pub async fn fill(&self) -> Result<()> {
        let fill = Order::Run(Call::Fill, 0..KEYS / FILL, Pace::Callers(4, PATIENCE));
        self.nodes[self.leader().await?].ask(fill).await?;
        self.check(Call::Fill, 0..KEYS).await
    }

    /// Waits for a leader, and returns its index in `nodes`.
    pub async fn leader(&self) -> Result<usize> {
        let nodes = self.nodes.iter().enumerate();
        let asked = nodes
            .map(|(at, node)| Box::pin(async move { node.insist(Order::Lead).await.map(|()| at) }));
        Ok(select_ok(asked).await?.0)
    }

    /// Numbers that no write has had.
    pub fn numbers(&mut self, count: u64) -> Range<u64> {
        self.next_number += count;
        self.next_number - count..self.next_number
    }

    /// Makes at most `count` calls on the leader, and checks that the writes have arrived.
    pub async fn run(&mut self, call: Call, count: u64, pace: Pace) -> Result<Outcome> {
        self.run_from(Origin::Leader, call, count, pace).await
    }

    pub async fn run_from(
        &mut self,
        origin: Origin,
        call: Call,
        count: u64,
        pace: Pace,
    ) -> Result<Outcome> {
        let leader = self.leader().await?;
        let numbers = self.numbers(count);
        let caller = match origin {
            Origin::Leader => &self.nodes[leader],
            Origin::Follower => &self.nodes[(leader + 1) % self.nodes.len()],
            Origin::Clients(clients) => &self.start_clients(leader, clients, call).await?,
        };
        self.disk.settle().await?;
        let ticks = self.ticks();
        let flushes = self.disk.flushes();
        let mut running = Box::pin(caller.ask(Order::Run(call, numbers.clone(), pace)));
        let mut outcome = loop {
            let sizes = self.nodes.iter().filter_map(Node::anonymous_kib);
            self.peak_kib = sizes.fold(self.peak_kib, u64::max);
            if let Ok(outcome) = timeout(Duration::from_millis(100), &mut running).await {
                break outcome?;
            }
        };
        if call != Call::Read {
            self.check(call, numbers.start..numbers.start + outcome.calls)
                .await?;
        }
        outcome.processor_seconds = self.ticks().saturating_sub(ticks) as f64 / 100.0;
        outcome.flushes = flushes.and_then(|before| Some(self.disk.flushes()? - before));
        Ok(outcome)
    }

    /// Returns when the clients have opened their connections and sessions.
    async fn start_clients(&self, leader: usize, count: usize, call: Call) -> Result<Node> {
        let mut place = self.nodes[leader].place.clone();
        place.part = Part::Clients(count);
        place.folder.set_file_name("clients");
        place.all[leader].orders = free_address();
        let clients = Node::start(place, &self.program)?;
        let pace = Pace::Callers(count as u64, Duration::from_millis(200));
        // The numbers of all runs are higher.
        clients.insist(Order::Run(call, 0..KEYS, pace)).await?;
        Ok(clients)
    }

    /// Makes empty writes in one process after the other, and returns the rate of each.
    pub async fn run_in_memory(&mut self, pace: Pace) -> Result<Vec<f64>> {
        let call = Call::EmptyWrite;
        let mut rates = Vec::new();
        for node in &mut self.nodes {
            node.insist(Order::Lead).await?;
            let outcome = node.ask(Order::Run(call, 0..ENDLESS, pace)).await?;
            node.empty_writes += outcome.calls;
            node.insist(Order::Check(call, 0..node.empty_writes))
                .await?;
            rates.push(outcome.rate());
        }
        Ok(rates)
    }

    fn ticks(&self) -> u64 {
        self.nodes.iter().filter_map(Node::ticks).sum()
    }

    /// Waits until all nodes have the writes. Then waits up to 3 s until they are idle, so that a
    /// snapshot does not slow the next system.
    async fn check(&self, call: Call, numbers: Range<u64>) -> Result<()> {
        if !self.system.is_floor() {
            for node in &self.nodes {
                node.insist(Order::Check(call, numbers.clone())).await?;
            }
        }
        for _ in 0..40 {
            let before = self.ticks();
            sleep(Duration::from_millis(75)).await;
            if self.ticks() <= before + 1 {
                break;
            }
        }
        Ok(())
    }
}

/// The program that runs the nodes of any system but etcd.
fn program(system: System, arguments: &Arguments) -> Result<PathBuf> {
    let this = std::env::current_exe()?;
    if system.is_baseline() {
        arguments.baseline.clone().context("--baseline is missing")
    } else if system == System::Service {
        let beside = this.with_file_name("quorate");
        Ok(arguments.quorate.clone().unwrap_or(beside))
    } else {
        Ok(this)
    }
}
