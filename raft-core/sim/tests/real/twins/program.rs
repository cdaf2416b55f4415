//! A member whose state is the list of its commands, with a client.

use std::future::poll_fn;
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Buf;
use quorate_raft_core::{DiskId, DiskRecord, HardState, Persist, Snapshot};
use quorate_raft_node::{
    Bytes, Config, Fault, Index, Log, LogOptions, LogStore, Message, Node, NodeOptions, Position,
    Rejection, RestoreError, Role, StartError, StateMachine, Term,
};
use quorate_raft_sim::real::{Computer, Network, Program, lock};

use super::switchboard::Switchboard;
use super::{Acknowledged, Machine, SharedTown, member, side};

/// A command is `PER_SIDE * side + number`.
const PER_SIDE: u64 = 1_000_000;

pub(super) struct Twins(pub(super) SharedTown);

impl Program for Twins {
    type Message = Message;

    fn start(&mut self, computer: Computer, network: Network<Message>) {
        let town = Arc::clone(&self.0);
        computer
            .clone()
            .spawn(Process { computer, town }.run(network));
    }

    fn label(&self, message: &Message) -> String {
        quorate_raft_sim::label(message)
    }
}

#[derive(Clone)]
struct Process {
    computer: Computer,
    town: SharedTown,
}

impl Process {
    fn number(&self) -> u64 {
        self.computer.id().0
    }

    fn machine<R>(&self, look: impl FnOnce(&mut Machine) -> R) -> Option<R> {
        lock(&self.town).machines.get_mut(&self.number()).map(look)
    }

    async fn run(self, network: Network<Message>) {
        while self.machine(|machine| !machine.is_off && !machine.has_ended) != Some(true) {
            self.computer.sleep(Duration::from_millis(300)).await;
        }
        let (is_removed, error) = match self.open(&network) {
            Ok(node) => {
                drop(self.machine(|machine| machine.node.replace(node.clone())));
                let mut failed = pin!(node.failed());
                let mut used = pin!(self.propose(&node));
                let fault = poll_fn(|cx| match used.as_mut().poll(cx) {
                    Poll::Ready(()) | Poll::Pending => failed.as_mut().poll(cx),
                });
                match fault.await.expect("nobody shuts it down") {
                    fault @ Fault::Rejected(Rejection::Removed { .. }) => (true, fault.to_string()),
                    fault @ (Fault::Rejected(_) | Fault::LogsDiverged { .. }) => {
                        return self.computer.fail(format!("ended: {fault}"));
                    }
                    fault => (false, fault.to_string()),
                }
            }
            Err(error) => (
                matches!(error, StartError::Removed { .. }),
                error.to_string(),
            ),
        };
        if is_removed && self.machine(|machine| machine.may_end) == Some(true) {
            self.machine(|machine| machine.has_ended = true);
        } else if is_removed || !(self.computer.has_failed_io() || self.computer.was_full()) {
            self.computer
                .fail(format!("ended: computer {}: {error}", self.number()));
        }
        self.computer.exit();
    }

    fn open(&self, network: &Network<Message>) -> Result<Node<Commands>, StartError> {
        let settings = self.machine(|machine| (machine.founders.clone(), machine.backup.clone()));
        let (founders, backup) = settings.expect("it is installed");
        let mut raft = Config::joining(member(self.number()));
        raft.founding = quorate_raft_core::Founding::Auto;
        raft.founders = founders.clone();
        let is_patient = self.machine(|machine| machine.is_patient) == Some(true);
        raft.election_timeout = Duration::from_millis(if is_patient { 20_000 } else { 400 });
        raft.heartbeat_interval = Duration::from_millis(100);
        raft.election_delay = lock(&self.town).election_delay;
        let mut options = NodeOptions::new(raft);
        options.seed = self.number();
        options.address = self.number().to_string();
        options.snapshot_every = 40;
        options.keep_entries = 10;
        let env = self.computer.env();
        let log_options = LogOptions {
            segment_bytes: 4 << 10,
            ..LogOptions::default()
        };
        let open = || {
            Log::open_in(
                Arc::clone(env.files()),
                Path::new("/data"),
                log_options.clone(),
            )
        };
        let (mut log, mut opened) = open()?;
        if self.machine(|machine| machine.has_old_directory) == Some(true)
            && log.identity().map_err(StartError::Store)?.is_empty()
        {
            let record = DiskRecord::of_member(DiskId(env.files().random().into()));
            log.remember(&record)
                .map_err(|error| StartError::Store(error.into()))?;
        }
        if let Some(applied) = backup.filter(|_| log.last() == Position::ZERO) {
            let term = Term(1);
            let index = Index(1 + applied.len() as u64);
            let snapshot = Snapshot {
                position: Position { term, index },
                membership: founders.clone(),
                data: encode(&applied),
            };
            let first = Persist {
                hard_state: Some(HardState { term, vote: None }),
                snapshot: Some(snapshot),
                ..Persist::default()
            };
            let written = log
                .disk_record()
                .and_then(|_| log.write(&first))
                .and_then(|()| log.sync());
            written.map_err(|error| StartError::Store(error.into()))?;
            drop(log);
            (log, opened) = open()?;
        }
        let transport = Switchboard::new(
            self.computer.clone(),
            Arc::clone(&self.town),
            network.open(),
        );
        let state = Commands {
            process: self.clone(),
            applied: Vec::new(),
        };
        Node::start_in(env, options, log, opened, transport, state)
    }

    /// Never ends.
    async fn propose(&self, node: &Node<Commands>) {
        let computer = &self.computer;
        let by = self.number();
        loop {
            computer
                .sleep(computer.up_to(Duration::from_millis(400)))
                .await;
            let status = node.status().raft;
            self.machine(|machine| machine.ids.extend(status.cluster));
            if status
                .paused_by
                .is_some_and(|by| !status.unaware_founders.contains(&by))
                && !crate::site::has_always_been_alone(&status)
            {
                computer.fail(format!(
                    "paused: computer {by}, by a founder that took part"
                ));
            }
            if status.role != Role::Leader {
                continue;
            }
            let command = {
                let mut town = lock(&self.town);
                town.last_command += 1;
                PER_SIDE * side(by) + town.last_command
            };
            let answer = computer.timeout(Duration::from_secs(1), node.propose(encode(&[command])));
            if let Some(Ok(applied)) = answer.await {
                let position = applied.position;
                let at = computer.true_now();
                lock(&self.town).acknowledged.push(Acknowledged {
                    command,
                    position,
                    by,
                    at,
                });
            }
        }
    }
}

fn encode(commands: &[u64]) -> Bytes {
    commands
        .iter()
        .flat_map(|command| command.to_le_bytes())
        .collect()
}

pub(super) struct Commands {
    process: Process,
    pub(super) applied: Vec<u64>,
}

impl StateMachine for Commands {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        let command = command.clone().get_u64_le();
        let computer = self.process.number();
        if command / PER_SIDE != side(computer) {
            self.process
                .computer
                .fail(format!("mixed: computer {computer} applies {command}"));
        }
        self.applied.push(command);
    }

    fn snapshot(&self) -> Bytes {
        encode(&self.applied)
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.applied = data
            .chunks(8)
            .map(|mut command| command.get_u64_le())
            .collect();
        Ok(())
    }
}
