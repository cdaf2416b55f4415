//! Three machines with one of the programs, and a client that keeps writing.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_raft::{Client, ClientSettings, TlsOptions};
use quorate_test_kit::{PATIENCE, Process, Signal, block_for, block_until, nowhere, this_test};
use tempfile::TempDir;
use tokio::task::JoinHandle;

use super::program::Tally;
use super::shards::shards;
use crate::serve::guides::{Terminal, block, commands};
use crate::serve::support::directory;

pub(super) const GUIDE: &str = "groups.md";
/// Words of the guide's block that shows the status.
pub(super) const STATUS: &str = "status --raft 10.0.0.1:7000 --group";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Member,
    Groups,
}

pub(super) struct Site {
    pub(super) kind: Kind,
    /// The program that the next start runs.
    pub(super) release: &'static str,
    pub(super) machines: [Option<Process>; 3],
    raft: [String; 3],
    http: [String; 3],
    directory: TempDir,
}

impl Site {
    /// A cluster, or the groups 1 and 2.
    pub(super) fn new(kind: Kind) -> Self {
        let mut site = Self {
            kind,
            release: "1",
            machines: [None, None, None],
            raft: [(); 3].map(|()| nowhere()),
            http: [(); 3].map(|()| nowhere()),
            directory: directory(),
        };
        site.new_terminal(1).follow(GUIDE, "quorate certs");
        for id in 1..=3 {
            let variables = block(GUIDE, "QUORATE_FOUNDERS=");
            site.new_terminal(id)
                .write(&format!("{id}.env"), &variables);
            site.start(id);
        }
        match kind {
            Kind::Member => site.init(""),
            Kind::Groups => drop(site.follow(1, "8900/groups/2")),
        }
        site.await_health();
        site
    }

    pub(super) fn init(&self, options: &str) {
        let init = format!("quorate init --nodes 3 --raft 10.0.0.1:7000 {options}");
        self.terminal(1).run(&init);
    }

    /// A terminal with the variables of a machine.
    pub(super) fn terminal(&self, id: usize) -> Terminal {
        let mut terminal = self.new_terminal(id);
        terminal.follow(GUIDE, "set -a");
        terminal
    }

    /// On a `Member`, the commands of the guide name no group.
    fn new_terminal(&self, id: usize) -> Terminal {
        let mut terminal = Terminal::new(self.directory.path());
        let home = self.directory.path().display();
        terminal.replace("/etc/shards.env", &format!("{home}/{id}.env"));
        terminal.replace("/etc/shards/", &format!("{home}/secrets/"));
        terminal.replace("/node-1.", &format!("/node-{id}."));
        terminal.replace("QUORATE_ID=1", &format!("QUORATE_ID={id}"));
        for (at, address) in self.raft.iter().enumerate() {
            terminal.replace(&format!("10.0.0.{}:7000", at + 1), address);
        }
        terminal.replace("127.0.0.1:8900", &self.http[id - 1]);
        if self.kind == Kind::Member {
            terminal.replace(" --group 1", "");
        }
        terminal
    }

    /// Runs a block of the guide on a machine.
    pub(super) fn follow(&self, id: usize, words: &str) -> String {
        self.terminal(id).follow(GUIDE, words)
    }

    pub(super) fn start(&mut self, id: usize) {
        let variables = self.directory.path().join(format!("{id}.env"));
        let variables = fs::read_to_string(variables).unwrap();
        let program = this_test("serve::scenes::program::main");
        let mut command = Command::new("sh");
        command.args(["-c", r#"trap "" XFSZ; exec "$0" "$@""#]);
        command.arg(program.get_program()).args(program.get_args());
        command.envs(variables.lines().map(|it| it.split_once('=').unwrap()));
        command.env("QUORATE_DATA", self.directory.path().join(id.to_string()));
        command.env("PROGRAM", format!("{:?} {}", self.kind, self.release));
        if self.kind == Kind::Member {
            command.env_remove("QUORATE_FOUNDERS");
            command.env("QUORATE_INIT", "manual");
            command.env("QUORATE_JOIN", self.raft.join(","));
            command.env("QUORATE_LISTEN", &self.raft[id - 1]);
        }
        self.machines[id - 1] = None;
        self.machines[id - 1] = Some(Process::start(command.stdout(Stdio::piped())));
        if self.kind == Kind::Groups {
            let listens = || std::net::TcpStream::connect(&self.http[id - 1]).is_ok();
            block_until("the port of a host", listens);
        }
    }

    /// Runs commands of the guide's rollout on a machine. Returns the output of one that fails.
    pub(super) fn roll_out(&mut self, id: usize, commands: &[String]) -> Result<(), String> {
        for command in commands {
            if command == "systemctl restart shards" {
                let machine = self.machines[id - 1].as_mut().unwrap();
                machine.signal(Signal::TERM);
                assert!(machine.wait().success());
                self.start(id);
                continue;
            }
            let output = self.terminal(id).output(command);
            if !output.status.success() {
                return Err(format!("{command}: {output:?}"));
            }
        }
        Ok(())
    }

    pub(super) fn lose(&mut self, id: usize) {
        self.machines[id - 1].take().unwrap().kill();
        fs::remove_dir_all(self.directory.path().join(id.to_string())).unwrap();
    }

    /// Repeats the status until it exits with this code, and has these words.
    pub(super) fn await_status(&self, code: i32, words: &str) -> String {
        let status = &commands(GUIDE, STATUS)[0];
        block_for(&format!("{words:?} in the status"), || {
            let output = self.terminal(1).output(status);
            let printed = String::from_utf8_lossy(&output.stdout).into_owned();
            println!("{output:?}");
            (output.status.code() == Some(code) && printed.contains(words)).then_some(printed)
        })
    }

    pub(super) fn await_health(&self) -> String {
        self.await_status(0, "Failure tolerance: 1")
    }

    /// A client of the cluster, or of the first shard in the table.
    pub(super) fn client(&self, table: &str) -> Client<Tally<1>> {
        let mut settings = ClientSettings::new(&self.raft);
        settings.timeout = PATIENCE;
        let secrets = self.directory.path().join("secrets");
        settings.tls = Some(TlsOptions {
            domain: "shards.example".to_owned(),
            certificate: secrets.join("client.pem"),
            key: secrets.join("client.key"),
            authorities: secrets.join("ca.pem"),
        });
        let client = Client::new(settings).unwrap();
        match self.kind {
            Kind::Member => client,
            Kind::Groups => shards(&client, table).unwrap().remove(0),
        }
    }
}

/// Repeats each number until it is acknowledged.
pub(super) struct Writer {
    acknowledged: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Writer {
    pub(super) fn start(client: Client<Tally<1>>) -> Self {
        let acknowledged = Arc::<AtomicU64>::default();
        let shared = Arc::clone(&acknowledged);
        let task = tokio::spawn(async move {
            loop {
                let number = shared.load(Ordering::Relaxed) + 1;
                if client.write(number).await.is_ok() {
                    shared.store(number, Ordering::Relaxed);
                }
                tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            }
        });
        Self { acknowledged, task }
    }

    /// Waits for some more writes, and returns the last number.
    pub(super) fn progress(&self) -> u64 {
        let goal = self.acknowledged.load(Ordering::Relaxed) + 5;
        block_for("writes", || {
            Some(self.acknowledged.load(Ordering::Relaxed)).filter(|it| *it >= goal)
        })
    }

    /// Settles the write that may be open, and returns its number.
    pub(super) async fn stop(self, client: &Client<Tally<1>>) -> u64 {
        self.task.abort();
        assert!(self.task.await.unwrap_err().is_cancelled());
        let last = self.acknowledged.load(Ordering::Relaxed) + 1;
        client.write(last).await.unwrap();
        last
    }
}
