//! Three nodes, of which each runs either program.

use std::collections::BTreeMap;
use std::env;
use std::process::{Command, Stdio};

use quorate_test_kit::eventually;

use crate::serve::processes::{Cluster, Node};
use crate::serve::support::Http;

const IDS: [u64; 3] = [1, 2, 3];

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Program {
    Old,
    New,
}

impl Program {
    pub(super) fn command(self, arguments: &[&str]) -> Command {
        let mut command = Command::new(match self {
            Self::Old => env::var_os("QUORATE_OLD_PROGRAM")
                .expect("QUORATE_OLD_PROGRAM must name the `quorate` of the last release"),
            Self::New => env!("CARGO_BIN_EXE_quorate").into(),
        });
        command.args(arguments).stdin(Stdio::null());
        command
    }

    pub(super) fn with_arguments_of(self, other: &Command) -> Command {
        let mut command = self.command(&[]);
        command.args(other.get_args());
        command
    }

    /// Runs a command that must succeed, and returns its output.
    #[track_caller]
    pub(super) fn done(self, arguments: &[&str]) -> String {
        let output = self.command(arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

pub(super) struct Nodes {
    running: BTreeMap<u64, (Program, Node)>,
    cluster: Cluster,
    options: &'static [&'static str],
    is_restored: bool,
    /// Whether nodes start with seeds and `QUORATE_INIT=manual`.
    pub(super) is_manual: bool,
}

impl Nodes {
    pub(super) async fn found_old(options: &'static [&'static str]) -> Self {
        let mut nodes = Self {
            running: BTreeMap::new(),
            cluster: Cluster::steady(),
            options,
            is_restored: false,
            is_manual: false,
        };
        nodes.start(&IDS.map(|id| (id, Program::Old))).await;
        nodes
    }

    /// Restores a backup for node 1, and lets the other nodes join.
    pub(super) async fn restore(program: Program, backup: &str) -> Self {
        let mut nodes = Self {
            running: BTreeMap::new(),
            cluster: Cluster::steady(),
            options: &["--cluster", "new"],
            is_restored: true,
            is_manual: false,
        };
        let data = nodes.cluster.data(1);
        let restore = [
            "restore",
            backup,
            "--id",
            "1",
            "--data",
            data.to_str().unwrap(),
        ];
        program.done(&[&restore, nodes.options].concat());
        nodes.start(&IDS.map(|id| (id, program))).await;
        for (_, node) in nodes.running.values() {
            node.sees_voters(&IDS).await;
        }
        nodes
    }

    /// The arguments of a node are the same for both programs.
    pub(super) fn command(&self, id: u64, program: Program) -> Command {
        let mut serve = if self.is_restored || self.is_manual {
            self.cluster.command(id, self.options)
        } else {
            self.cluster.founder(id, &IDS, self.options)
        };
        if self.is_restored {
            serve.args(["--join", &self.cluster.http(1)]);
        }
        let mut command = program.with_arguments_of(&serve);
        if self.is_manual {
            command.env("QUORATE_INIT", "manual");
            command.env("QUORATE_JOIN", self.servers());
            command.env("QUORATE_REPLACES_ITSELF", "true");
        }
        command
    }

    /// Starts nodes, and waits until all nodes are ready.
    async fn start(&mut self, nodes: &[(u64, Program)]) {
        for &(id, program) in nodes {
            let node = Node::start(self.command(id, program));
            self.running.insert(id, (program, node));
        }
        for node in self.all() {
            node.ready().await;
        }
    }

    /// Fails if the node has ended by itself, or has found a member with another state.
    fn stop_node(&mut self, id: u64) {
        let (_, node) = self.running.get_mut(&id).unwrap();
        node.stop();
        assert!(!node.log().contains("NodeStatus::diverged"));
    }

    pub(super) fn stop(&mut self) {
        for id in IDS {
            self.stop_node(id);
        }
    }

    pub(super) async fn restart(&mut self, id: u64, program: Program) {
        self.stop_node(id);
        self.start(&[(id, program)]).await;
    }

    /// Restarts the nodes of the other program until a node of this one leads.
    pub(super) async fn elect(&mut self, program: Program) {
        loop {
            let leader = self.leader_id().await;
            if self.running[&leader].0 == program {
                return;
            }
            let mut others = IDS.map(|id| (id, self.running[&id].0)).to_vec();
            others.retain(|(_, runs)| *runs != program);
            // The leader stops last, so it can hand over only to a node of `program`.
            others.sort_by_key(|(id, _)| *id == leader);
            for (id, _) in &others {
                self.stop_node(*id);
            }
            self.start(&others).await;
        }
    }

    async fn leader_id(&self) -> u64 {
        eventually("a leader", async || {
            for node in self.all() {
                let status = node.status().await;
                if status.is_leader() {
                    return Some(status.id);
                }
            }
            None
        })
        .await
    }

    pub(super) async fn leader(&self) -> &Http {
        &self.running[&self.leader_id().await].1.http
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Http> {
        self.running.values().map(|(_, node)| &node.http)
    }

    /// Deletes the data of a stopped node, and returns its HTTP address.
    pub(super) fn wipe(&self, id: u64) -> String {
        std::fs::remove_dir_all(self.cluster.data(id)).unwrap();
        self.cluster.http(id)
    }

    /// Stops a node, and starts it with an empty directory.
    pub(super) async fn replace(&mut self, id: u64, program: Program) {
        self.stop_node(id);
        self.wipe(id);
        self.start(&[(id, program)]).await;
        self.running[&id].1.sees_voters(&IDS).await;
    }

    /// The value for `--server`.
    pub(super) fn servers(&self) -> String {
        self.cluster.servers().join(",")
    }
}
