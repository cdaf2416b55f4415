//! Three processes of one system.

use std::fmt;
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Error, Result, ensure};
use futures_util::future::{select_ok, try_join_all};
use quorate_compare_system::Place;
use quorate_compare_system::harness::{
    Acknowledged, Call, ENDLESS, FILL, KEYS, Order, Outcome, Pace, Part, TINY_KEYS,
};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use crate::disk::Disk;
use crate::network::Network;
use crate::node::{NoAnswer, Node, TIMEOUT};
use crate::systems::{Kind, System};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Setup {
    /// Only the first write.
    Empty,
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

/// The context of an error after which a system gets no figures.
#[derive(Debug)]
pub struct MissingWrites;

impl fmt::Display for MissingWrites {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("acknowledged writes are missing")
    }
}

pub struct Cluster<'a> {
    pub system: &'a System,
    pub nodes: Vec<Node>,
    /// The most anonymous memory that a node has had during a run.
    pub peak_kib: u64,
    /// With [`Setup::Large`], the writes per second of the warm-up.
    pub capacity: Option<f64>,
    next_number: u64,
    disk: &'a Disk,
    network: Network,
    _data: TempDir,
}

impl<'a> Cluster<'a> {
    /// Returns when all nodes have applied a first write, except in memory.
    pub async fn start(system: &'a System, setup: Setup, disk: &'a Disk) -> Result<Self> {
        let data = tempfile::tempdir_in(&disk.folder)?;
        let mut network = Network::default();
        let mut add_node = || network.add_node(setup == Setup::Far);
        let all = [add_node()?, add_node()?, add_node()?];
        let nodes = (1..=3_u64).map(|id| {
            let part = if setup == Setup::InMemory {
                Part::InMemory(id as usize - 1)
            } else {
                Part::Node
            };
            let place = Place {
                id,
                folder: data.path().join(id.to_string()),
                all,
                system: system.kind.map(Kind::tag).unwrap_or_default(),
                part,
                has_default_timeouts: system.has_default_timeouts,
            };
            Node::start(system, place)
        });
        let mut cluster = Self {
            system,
            nodes: nodes.collect::<Result<_>>()?,
            peak_kib: 0,
            capacity: None,
            next_number: KEYS,
            disk,
            network,
            _data: data,
        };
        if system.kind.is_none() {
            try_join_all(cluster.nodes.iter().map(Node::ensure_is_child)).await?;
        }
        if setup != Setup::InMemory {
            let numbers = cluster.numbers(1);
            let write = Order::Run(Call::Write, numbers.clone(), Pace::Callers(1, TIMEOUT));
            cluster.nodes[cluster.leader().await?].insist(write).await?;
            cluster.catch_up(Call::Write, numbers).await?;
        }
        Ok(cluster)
    }

    /// Fills the state, and opens the connections of the callers. After a first snapshot, logs also
    /// reuse their files.
    pub async fn warm_up(&mut self, setup: Setup) -> Result<()> {
        let callers = |millis| Pace::Callers(1_024, Duration::from_millis(millis));
        match setup {
            Setup::Empty => {}
            Setup::Large => {
                self.fill().await?;
                let outcome = self.run(Call::Write, 110_000, callers(4_000)).await?;
                self.capacity = Some(outcome.rate());
            }
            Setup::Small => {
                let batches = Pace::Batches {
                    callers: 16,
                    size: 250,
                    span: Duration::from_millis(500),
                };
                // The reads need every key, also in a slow system.
                self.run(Call::TinyWrite, TINY_KEYS, batches).await?;
                self.run(Call::TinyWrite, ENDLESS, batches).await?;
            }
            Setup::Far => drop(self.run(Call::Write, ENDLESS, callers(100)).await?),
            Setup::InMemory => drop(self.run_in_memory(callers(200)).await?),
        }
        Ok(())
    }

    /// Repeats the widest loads with a key for each write. In their rows, several open writes share
    /// each key, so one of them can hide the loss of another.
    pub async fn check_wide_loads(&mut self) -> Result<()> {
        let batches = Pace::Batches {
            callers: 16,
            size: 256,
            span: TIMEOUT,
        };
        for pace in [Pace::Callers(4_096, TIMEOUT), batches] {
            self.run(Call::Write, 2 * 4_096, pace).await?;
        }
        Ok(())
    }

    /// Writes every key once.
    async fn fill(&self) -> Result<()> {
        let limit = 4 * TIMEOUT;
        let fill = Order::Run(Call::Fill, 0..KEYS / FILL, Pace::Callers(4, limit));
        let written = FILL * self.nodes[self.leader().await?].ask(fill).await?.calls;
        ensure!(
            written == KEYS,
            "wrote only {written} of {KEYS} keys within {limit:?}"
        );
        self.catch_up(Call::Fill, 0..KEYS).await
    }

    /// Waits for a leader, and returns its index in `nodes`.
    pub async fn leader(&self) -> Result<usize> {
        let nodes = self.nodes.iter().enumerate();
        let asked = nodes
            .map(|(at, node)| Box::pin(async move { node.insist(Order::Lead).await.map(|_| at) }));
        Ok(select_ok(asked).await.context("no node leads")?.0)
    }

    /// Describes a node that has exited by itself.
    pub fn exit(&self) -> Option<Error> {
        self.nodes.iter().find_map(Node::exit)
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
        self.disk.settle().await?;
        let leader = self.leader().await?;
        let numbers = self.numbers(count);
        let caller = match origin {
            Origin::Leader => &self.nodes[leader],
            Origin::Follower => &self.nodes[(leader + 1) % self.nodes.len()],
            Origin::Clients(clients) => &self.start_clients(leader, clients, call).await?,
        };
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
        ensure!(outcome.calls > 0, "the run ended before its first call");
        let numbers = numbers.start..numbers.start + outcome.calls;
        if !call.is_read() {
            // A follower that waits for its disk looks idle.
            self.catch_up(call, numbers.clone()).await?;
        }
        self.await_idle().await;
        outcome.processor_seconds = self.ticks().saturating_sub(ticks) as f64 / 100.0;
        outcome.flushes = flushes.and_then(|before| Some(self.disk.flushes()? - before));
        if !call.is_read() {
            let writes = Acknowledged {
                call,
                numbers,
                concurrent: std::mem::take(&mut outcome.concurrent),
            };
            self.verify(&writes, None).await?;
        }
        Ok(outcome)
    }

    /// Returns when the clients have opened their connections and sessions.
    async fn start_clients(&mut self, leader: usize, count: usize, call: Call) -> Result<Node> {
        let mut place = self.nodes[leader].place.clone();
        place.part = Part::Clients(count);
        place.folder.set_file_name("clients");
        place.all[leader].orders = self.network.reserve()?;
        let clients = Node::start(self.system, place)?;
        let pace = Pace::Callers(count as u64, Duration::from_millis(200));
        // The numbers of all runs are higher.
        clients.insist(Order::Run(call, 0..KEYS, pace)).await?;
        Ok(clients)
    }

    /// Makes empty writes in one process after the other, and returns the best rate.
    pub async fn run_in_memory(&mut self, pace: Pace) -> Result<f64> {
        let call = Call::EmptyWrite;
        let mut best = 0.0;
        for node in &mut self.nodes {
            node.insist(Order::Lead).await?;
            let outcome = node.ask(Order::Run(call, 0..ENDLESS, pace)).await?;
            node.empty_writes += outcome.calls;
            let check = Order::Check(call, 0..node.empty_writes);
            demand_writes(node, check).await?;
            best = outcome.rate().max(best);
        }
        Ok(best)
    }

    /// Fails unless the nodes have the writes. The node at `except` is not asked.
    pub async fn verify(&self, writes: &Acknowledged, except: Option<usize>) -> Result<()> {
        let asked = (0..self.nodes.len()).filter(|&at| Some(at) != except);
        let checks = asked.map(|at| {
            let node = &self.nodes[at];
            demand_writes(node, Order::Verify(writes.clone(), node.place.id))
        });
        try_join_all(checks).await.map(drop)
    }

    async fn catch_up(&self, call: Call, numbers: Range<u64>) -> Result<()> {
        for node in &self.nodes {
            demand_writes(node, Order::Check(call, numbers.clone())).await?;
        }
        Ok(())
    }

    fn ticks(&self) -> u64 {
        self.nodes.iter().filter_map(Node::ticks).sum()
    }

    /// Waits up to 10 s, so that a snapshot or a lagging node does not slow the next system.
    async fn await_idle(&self) {
        for _ in 0..200 {
            let before = self.ticks();
            sleep(Duration::from_millis(50)).await;
            if self.ticks() == before {
                break;
            }
        }
    }
}

/// Only a node that runs and answers can show that writes are missing.
pub async fn demand_writes(node: &Node, check: Order) -> Result<()> {
    match node.insist(check).await {
        Ok(_) => Ok(()),
        Err(error) if error.is::<NoAnswer>() || node.exit().is_some() => Err(error),
        Err(error) => Err(error.context(MissingWrites)),
    }
}
