//! One process of a cluster.

use std::fmt;
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};
#[cfg(feature = "services")]
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Error, Result, anyhow, ensure};
#[cfg(feature = "services")]
use quorate_compare_services::{etcd, service};
use quorate_compare_system::Place;
use quorate_compare_system::harness::{self, Call, Order, Outcome, Pace, Task, wire};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{sleep, timeout};

#[cfg(feature = "services")]
use crate::systems::Kind;
use crate::systems::System;

/// The longest wait for a node, beyond the planned time of a run.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between attempts. It bounds the precision of failovers and restarts.
const POLL: Duration = Duration::from_millis(2);

/// Is killed when it is dropped.
pub struct Process(pub Child);

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The context of an error that says nothing about the node's data.
#[derive(Debug)]
pub struct NoAnswer;

impl fmt::Display for NoAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no answer")
    }
}

/// The callers of a service run in this process.
enum Callers {
    Inside,
    #[cfg(feature = "services")]
    Service(Arc<service::Client>),
    #[cfg(feature = "services")]
    Etcd(Arc<etcd::Client>),
}

pub struct Node {
    pub place: Place,
    pub process: Process,
    /// The writes to the cluster in this process's memory.
    pub empty_writes: u64,
    /// Whether the harness has killed or frozen the process.
    pub is_killed: bool,
    command: Command,
    callers: Callers,
}

impl Node {
    pub fn start(system: &System, place: Place) -> Result<Self> {
        let (mut command, callers) = match system.kind {
            #[cfg(feature = "services")]
            Some(Kind::Service) => (
                service::command(&system.program, &place),
                Callers::Service(service::Client::new(place.own().clients).into()),
            ),
            #[cfg(feature = "services")]
            Some(Kind::Etcd) => (
                etcd::command(&place),
                Callers::Etcd(etcd::Client::new(place.own().clients).into()),
            ),
            _ => {
                let mut command = Command::new(&system.program);
                command.args([harness::NODE_FLAG, &serde_json::to_string(&place)?]);
                (command, Callers::Inside)
            }
        };
        if system.kind.is_some() {
            // Other variables could name a proxy, or change the addresses and settings of a node.
            let kept = std::env::vars_os()
                .filter(|(name, _)| name == "PATH" || name == "TOKIO_WORKER_THREADS");
            command.env_clear().envs(kept);
        }
        // A backtrace would push the message out of the end of the log.
        command.env("RUST_BACKTRACE", "0");
        command.stdin(Stdio::null()).stdout(Stdio::null());
        command.stderr(File::create(place.folder.with_extension("txt"))?);
        let process = command
            .spawn()
            .with_context(|| format!("cannot start {:?}", command.get_program()))?;
        Ok(Self {
            place,
            process: Process(process),
            empty_writes: 0,
            is_killed: false,
            command,
            callers,
        })
    }

    pub fn kill(&mut self) -> Result<()> {
        self.is_killed = true;
        Ok(self.process.0.kill()?)
    }

    /// Stops the process with its ports open. It stays so until the node is dropped.
    pub fn freeze(&mut self) -> Result<()> {
        self.is_killed = true;
        Ok(kill_process(
            Pid::from_child(&self.process.0),
            Signal::STOP,
        )?)
    }

    pub fn restart(&mut self) -> Result<()> {
        self.process.0.wait()?;
        self.process = Process(self.command.spawn()?);
        self.is_killed = false;
        Ok(())
    }

    pub async fn ask(&self, order: Order) -> Result<Outcome> {
        let limit = planned_time(&order) + TIMEOUT;
        let outcome = async {
            match &self.callers {
                #[cfg(feature = "services")]
                Callers::Service(client) => harness::execute(client, order).await,
                #[cfg(feature = "services")]
                Callers::Etcd(client) => harness::execute(client, order).await,
                Callers::Inside => {
                    let answer = wire::call(self.place.own().orders, order).await;
                    let outcome: Result<_, String> = answer.context(NoAnswer)?;
                    outcome.map_err(Error::msg)
                }
            }
        };
        let outcome = timeout(limit, outcome).await;
        outcome.map_err(|_| anyhow!("timed out after {limit:.0?}").context(NoAnswer))?
    }

    /// Fails if the started process is only the node's parent. The harness would kill and measure
    /// the wrong process.
    pub async fn ensure_is_child(&self) -> Result<()> {
        let nothing = Order::Check(Call::Write, 0..0);
        let answering = self.insist(nothing).await?.process;
        let started = self.process.0.id();
        ensure!(
            answering == Some(started),
            "the program runs the node in another process; a script must start it with `exec`"
        );
        Ok(())
    }

    /// Repeats the order until it succeeds.
    pub async fn insist(&self, order: Order) -> Result<Outcome> {
        let started = Instant::now();
        loop {
            let error = match self.ask(order.clone()).await {
                Ok(outcome) => return Ok(outcome),
                Err(error) => error,
            };
            if let Some(exit) = self.exit() {
                return Err(exit);
            }
            if started.elapsed() > TIMEOUT {
                return Err(error.context(format!("node {}{}", self.place.id, self.last_logged())));
            }
            sleep(POLL).await;
        }
    }

    /// The end of an error's text.
    fn last_logged(&self) -> String {
        let log = fs::read(self.place.folder.with_extension("txt")).unwrap_or_default();
        let end = String::from_utf8_lossy(&log[log.len().saturating_sub(600)..]);
        match end.trim() {
            "" => String::new(),
            end => format!(" (it last logged {end:?})"),
        }
    }

    fn about(&self, file: &str) -> Option<String> {
        fs::read_to_string(format!("/proc/{}/{file}", self.process.0.id())).ok()
    }

    /// The first word of a field of the process's status.
    fn status(&self, field: &str) -> Option<String> {
        let status = self.about("status")?;
        let word = status.split_once(field)?.1.split_whitespace().next()?;
        Some(word.to_owned())
    }

    /// Describes the exit of the process, unless it still runs or the harness has killed it.
    pub fn exit(&self) -> Option<Error> {
        let is_zombie = self.status("\nState:")? == "Z";
        (is_zombie && !self.is_killed)
            .then(|| anyhow!("node {} has exited{}", self.place.id, self.last_logged()))
    }

    pub fn anonymous_kib(&self) -> Option<u64> {
        self.status("\nRssAnon:")?.parse().ok()
    }

    /// The processor time in user mode and in the kernel, in units of 10 ms.
    pub fn ticks(&self) -> Option<u64> {
        let stat = self.about("stat")?;
        let fields = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
        fields.map(|field| field.parse::<u64>().ok()).sum()
    }
}

fn planned_time(order: &Order) -> Duration {
    match order {
        Order::Run(_, _, Pace::Callers(_, span) | Pace::Batches { span, .. }) => *span,
        Order::Run(_, numbers, Pace::PerSecond(rate)) => {
            Duration::from_secs((numbers.end - numbers.start) / rate)
        }
        Order::Perform(Task::CreateGroups) => 10 * TIMEOUT,
        Order::Lead | Order::Check(..) | Order::Verify(..) | Order::Perform(_) => Duration::ZERO,
    }
}
