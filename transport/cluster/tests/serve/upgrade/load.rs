//! Commands of both programs that use a cluster, and the checks of what they saw.

use std::collections::BTreeMap;
use std::fs;
use std::mem::take;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate::api::{KeyChange, KeyEntry};
use quorate_test_kit::{Process, soon, until};
use tempfile::TempDir;
use tokio::task::JoinSet;

use super::nodes::Program::{self, New, Old};
use crate::serve::support::{Http, directory, fresh_key};

/// The pause of each client between two commands. The clients must not fill the table of
/// idempotency keys by themselves.
const PAUSE: Duration = Duration::from_millis(300);

/// Notes its lease in a file when it begins and when it ends. It ends with its input.
const JOB: &str = r#"echo "$QUORATE_LEASE" >>"$0"; echo begun; cat; echo "$QUORATE_LEASE" >>"$0""#;

pub(super) struct Load {
    clients: JoinSet<()>,
    watchers: [Watcher; 2],
    /// The holders of the leases `Old` and `New`.
    holders: [Process; 2],
    /// They wait for the lease `New` during the whole upgrade.
    waiters: [Process; 3],
    shared: Arc<Shared>,
}

struct Watcher {
    process: Process,
    /// The revision and the key of each change.
    seen: Vec<(u64, String)>,
}

struct Shared {
    servers: String,
    /// Has a file for each lease.
    notes: TempDir,
    is_ending: AtomicBool,
    /// The revision of each key whose write was acknowledged.
    written: Mutex<BTreeMap<String, u64>>,
    /// The successful commands of each client.
    successes: Mutex<[usize; 4]>,
}

impl Load {
    pub(super) fn start(servers: &str) -> Self {
        let shared = Arc::new(Shared {
            servers: servers.to_owned(),
            notes: directory(),
            is_ending: AtomicBool::new(false),
            written: Mutex::default(),
            successes: Mutex::default(),
        });
        let watch = ["kv", "watch", "key-", "--since", "0", "--json"];
        let watchers = [Old, New].map(|program| Watcher {
            process: Process::start(&mut shared.command(program, "600", &watch)),
            seen: Vec::new(),
        });
        let holders = [(Old, "Old"), (New, "New")].map(|(program, lease)| {
            let holder = Process::start(shared.job(program, lease).stdin(Stdio::piped()));
            assert_eq!(holder.line().unwrap(), "begun");
            holder
        });
        let waiters =
            [New, Old, New].map(|program| Process::start(&mut shared.job(program, "New")));
        let mut clients = JoinSet::new();
        for (writer, contender, program) in [(0, 1, Old), (2, 3, New)] {
            let one = shared.clone();
            let other = shared.clone();
            clients.spawn(async move { one.write(writer, program).await });
            clients.spawn(async move { other.contend(contender, program).await });
        }
        Self {
            clients,
            watchers,
            holders,
            waiters,
            shared,
        }
    }

    /// Waits until each client has begun and completed another command.
    pub(super) async fn progresses(&mut self) {
        let successes = || *self.shared.successes.lock().unwrap();
        let before = successes();
        until("the progress of all clients", || {
            assert!(self.clients.try_join_next().is_none(), "a client failed");
            (successes().iter().zip(before)).all(|(now, before)| *now >= before + 2)
        })
        .await;
    }

    /// Writes a watched key, and waits until the watchers have seen it.
    ///
    /// After many writes of other keys, a restarted node could refuse their last revision.
    pub(super) async fn advance_watchers(&mut self, leader: &Http) {
        let path = format!("/v1/kv/{}", fresh_key());
        let revision = leader.put(&path, "value").await.ok().revision();
        for watcher in &mut self.watchers {
            while watcher.seen.last().is_none_or(|(seen, _)| *seen < revision) {
                let line = watcher.process.line().expect("the watcher runs");
                let change: KeyChange = serde_json::from_str(&line).unwrap();
                watcher.seen.push((change.revision, change.key));
            }
        }
    }

    pub(super) fn end_old_holder(&mut self) {
        end_job(&mut self.holders[0]);
    }

    /// Ends all clients, and checks what they saw.
    pub(super) async fn finish(mut self, leader: &Http) {
        let shared = self.shared.clone();
        shared.is_ending.store(true, Ordering::Relaxed);
        soon("the end of the clients", take(&mut self.clients).join_all()).await;
        self.advance_watchers(leader).await;
        assert_eq!(shared.jobs_noted("New"), 1);
        end_job(&mut self.holders[1]);
        for mut waiter in self.waiters {
            assert!(waiter.wait().success());
        }
        assert_eq!(shared.jobs_noted("New"), 4);
        for lease in ["Old", "New", "contended"] {
            assert_one_holder_at_a_time(&shared.notes_of(lease));
        }

        let list = New.done(&["kv", "list", "key-", "--json", "--server", &shared.servers]);
        let entries = list.lines().map(|line| serde_json::from_str(line).unwrap());
        let mut stored: Vec<_> = entries
            .map(|entry: KeyEntry| (entry.revision, entry.key))
            .collect();
        stored.sort();
        for (key, revision) in shared.written.lock().unwrap().clone() {
            assert!(stored.contains(&(revision, key.clone())), "{key} is lost");
        }
        // Each key is written once. A write that ran twice would be a further change.
        for watcher in self.watchers {
            assert_eq!(watcher.seen, stored);
        }
    }
}

impl Shared {
    /// `timeout` is in seconds.
    fn command(&self, program: Program, timeout: &str, arguments: &[&str]) -> Command {
        let connect = ["--server", &self.servers, "--timeout", timeout];
        let mut command = program.command(&arguments[..2]);
        command.args(connect).args(&arguments[2..]);
        command.stdout(Stdio::piped());
        command
    }

    fn job(&self, program: Program, lease: &str) -> Command {
        let run = ["lease", "run", lease, "--wait", "600"];
        let mut command = self.command(program, "600", &run);
        command.args(["--", "sh", "-c", JOB]);
        command.arg(self.notes_of(lease));
        command
    }

    fn notes_of(&self, lease: &str) -> PathBuf {
        self.notes.path().join(lease)
    }

    /// The number of jobs that have begun.
    fn jobs_noted(&self, lease: &str) -> usize {
        let notes = fs::read_to_string(self.notes_of(lease)).unwrap();
        notes.lines().count().div_ceil(2)
    }

    /// Writes new keys. Each command has an idempotency key, so it fails while the table is full.
    async fn write(&self, client: usize, program: Program) {
        while !self.is_ending.load(Ordering::Relaxed) {
            let key = fresh_key();
            let mut put = self.command(program, "5", &["kv", "put", &key, "value", "--json"]);
            if let Some(output) = self.run(client, put.stderr(Stdio::null())).await {
                let written: serde_json::Value = serde_json::from_str(&output).unwrap();
                let revision = written["revision"].as_u64().unwrap();
                self.written.lock().unwrap().insert(key, revision);
            }
        }
    }

    async fn contend(&self, client: usize, program: Program) {
        while !self.is_ending.load(Ordering::Relaxed) {
            self.run(client, &mut self.job(program, "contended")).await;
        }
    }

    /// Returns the first line of the output if the command succeeds.
    async fn run(&self, client: usize, command: &mut Command) -> Option<String> {
        tokio::time::sleep(PAUSE).await;
        let mut process = Process::start(command);
        let status = loop {
            match process.status() {
                Some(status) => break status,
                None => tokio::time::sleep(PAUSE / 10).await,
            }
        };
        status.success().then(|| {
            self.successes.lock().unwrap()[client] += 1;
            process.line().unwrap()
        })
    }
}

/// Fails if the holder has lost its lease.
#[track_caller]
fn end_job(holder: &mut Process) {
    drop(holder.child().stdin.take());
    assert!(holder.wait().success());
}

/// Each job must note its end before the next one begins, and the next one must have a larger
/// token.
fn assert_one_holder_at_a_time(notes: &Path) {
    let notes = fs::read_to_string(notes).unwrap();
    let token = |line: &str| line.split_once(':').unwrap().1.parse().unwrap();
    let tokens: Vec<u64> = notes.lines().map(token).collect();
    assert!(tokens.is_sorted(), "{notes}");
    let mut jobs = tokens.chunk_by(u64::eq);
    assert!(jobs.all(|job| job.len() == 2), "{notes}");
}
