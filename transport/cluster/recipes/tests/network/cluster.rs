//! Three members and one client, each a process on its own host.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, iter, thread};

use quorate_test_kit::{Process, block_for, block_until};
use tempfile::TempDir;

use crate::programs::{self, ANSWER};
use crate::{CLIENT, HOSTS, Host, MEMBERS, Network, Subject};

pub(crate) struct Cluster {
    pub(crate) subject: Subject,
    processes: BTreeMap<Host, Process>,
    pub(crate) network: Box<dyn Network>,
    folder: TempDir,
    /// The writes are numbered from 1, and each is retried until it is acknowledged.
    writes: u64,
}

impl Cluster {
    /// Returns when all members are connected and have a first write.
    pub(crate) fn start(subject: Subject, network: &dyn Fn(&Path) -> Box<dyn Network>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut cluster = Self {
            subject,
            processes: BTreeMap::new(),
            network: network(folder.path()),
            folder,
            writes: 0,
        };
        for member in MEMBERS {
            cluster.start_member(member);
        }
        let client = format!("client {subject:?} {}", cluster.servers());
        let client = Process::start(&mut cluster.command(CLIENT, &client));
        cluster.processes.insert(CLIENT, client);
        cluster.write();
        cluster.await_all_writes_everywhere();
        for member in MEMBERS {
            poll("two connections to each peer", || {
                cluster.log(member).matches("dial: connected").count() >= 4
            });
            // The warnings of the start must not count for the scene.
            fs::write(cluster.log_file(member), "").unwrap();
        }
        cluster
    }

    pub(crate) fn start_member(&mut self, id: Host) {
        let [raft, http] = self.network.listen(id);
        let founders = MEMBERS.map(|id| (id, self.names(id)));
        let line = if self.subject == Subject::Service {
            let founders =
                founders.map(|(id, [raft, http])| format!("--founder {id}={raft},{http}"));
            format!("quorate serve --http {http} {}", founders.join(" "))
        } else {
            let founders = founders.map(|(_, [raft, _])| raft);
            format!("member {:?} {}", self.subject, founders.join(","))
        };
        let mut command = self.command(id, &line);
        command
            .env("QUORATE_ID", id.to_string())
            .env("QUORATE_DATA", self.folder.path().join(id.to_string()))
            .env("QUORATE_LISTEN", raft.to_string())
            .env("QUORATE_FOUND", "all")
            .env("QUORATE_TRUSTED_NETWORK", "raft,http");
        if self.folder().join("ca.pem").exists() {
            command
                .env("QUORATE_TRUSTED_NETWORK", "http")
                .env("QUORATE_TLS_CA", "ca.pem")
                .env("QUORATE_TLS_CERT", format!("{id}.pem"))
                .env("QUORATE_TLS_KEY", format!("{id}.key"));
        }
        self.processes.insert(id, Process::start(&mut command));
    }

    pub(crate) fn kill(&mut self, member: Host) {
        self.processes.remove(&member).unwrap().kill();
    }

    /// Sends SIGTERM, so that a leader hands over.
    pub(crate) fn stop(&mut self, member: Host) {
        let mut process = self.processes.remove(&member).unwrap();
        let id = process.child().id().to_string();
        assert!(Command::new("kill").arg(id).status().unwrap().success());
        assert!(process.wait().success());
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Runs `quorate` on the client's host. Returns whether it has succeeded, and its output.
    pub(crate) fn quorate(&self, arguments: &str, input: &[u8]) -> (bool, String) {
        let line = format!("quorate {arguments} --server {}", self.servers());
        let mut child = self.command(CLIENT, &line).spawn().unwrap();
        child.stdin.take().unwrap().write_all(input).unwrap();
        let output = child.wait_with_output().unwrap();
        (
            output.status.success(),
            String::from_utf8(output.stdout).unwrap(),
        )
    }

    pub(crate) fn write(&mut self) {
        self.begin_write();
        self.finish_write();
    }

    pub(crate) fn begin_write(&mut self) {
        self.writes += 1;
        self.tell(CLIENT, &format!("write {}", self.writes));
    }

    pub(crate) fn is_acknowledged(&self) -> bool {
        iter::from_fn(|| self.processes[&CLIENT].try_line()).any(|line| line.starts_with(ANSWER))
    }

    pub(crate) fn finish_write(&self) {
        assert!(self.answer(CLIENT));
    }

    /// Each attempt is a new process with the default timeout.
    pub(crate) fn write_with_command(&mut self) {
        self.writes += 1;
        let line = format!(
            "quorate kv put {} x --server {}",
            self.writes,
            self.servers()
        );
        poll("a successful `kv put`", || {
            Process::start(&mut self.command(CLIENT, &line))
                .wait()
                .success()
        });
    }

    pub(crate) fn leader(&mut self) -> Host {
        block_for("a leader", || {
            MEMBERS.into_iter().find(|&id| self.ask(id, "leads"))
        })
    }

    /// Reads the member's own state.
    pub(crate) fn has_all_writes(&mut self, member: Host) -> bool {
        self.ask(member, &format!("has {}", self.writes))
    }

    pub(crate) fn await_all_writes_everywhere(&mut self) {
        for id in MEMBERS {
            poll(&format!("all writes on n{id}"), || self.has_all_writes(id));
        }
    }

    /// Waits until each member has warned of one of the causes.
    pub(crate) fn await_warnings(&self, causes: &[&str]) {
        for member in MEMBERS {
            poll(&format!("a warning of n{member} with {causes:?}"), || {
                let log = self.log(member);
                let mut warnings = log.lines().filter(|line| line.contains("WARN"));
                warnings.any(|line| causes.iter().any(|cause| line.contains(cause)))
            });
        }
    }

    pub(crate) fn log(&self, host: Host) -> String {
        fs::read_to_string(self.log_file(host)).unwrap_or_default()
    }

    pub(crate) fn set_resolver(&self, state: &str) {
        fs::write(self.folder.path().join(state), "").unwrap();
    }

    pub(crate) fn was_a_lookup_hindered(&self) -> bool {
        self.folder.path().join("hindered").exists()
    }

    fn log_file(&self, host: Host) -> PathBuf {
        self.folder.path().join(format!("{host}.log"))
    }

    fn names(&self, member: Host) -> [String; 2] {
        let addresses = self.network.listen(member);
        addresses.map(|address| format!("n{member}.test:{}", address.port()))
    }

    /// The addresses for clients.
    fn servers(&self) -> String {
        let is_service = self.subject == Subject::Service;
        let names = MEMBERS.map(|member| self.names(member));
        names
            .map(|[raft, http]| if is_service { http } else { raft })
            .join(",")
    }

    fn command(&self, host: Host, line: &str) -> Command {
        let mut command = match (env::var_os("SCENES_SERVICE"), line.strip_prefix("quorate ")) {
            (Some(program), Some(arguments)) => {
                let mut command = self.network.command(host, &program);
                command.args(arguments.split(' '));
                command
            }
            _ => programs::command(line, |program| self.network.command(host, program)),
        };
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_file(host));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command
            .stderr(log.unwrap())
            .env("TOKIO_WORKER_THREADS", "1");
        command
    }

    /// The client passes the question on to a node of the service.
    fn ask(&mut self, member: Host, question: &str) -> bool {
        let is_service = self.subject == Subject::Service;
        let host = if is_service { CLIENT } else { member };
        self.tell(host, &format!("{question} {member}"));
        self.answer(host)
    }

    fn tell(&mut self, host: Host, request: &str) {
        let child = self.processes.get_mut(&host).unwrap().child();
        writeln!(child.stdin.as_ref().unwrap(), "{request}").unwrap();
    }

    fn answer(&self, host: Host) -> bool {
        let mut lines = iter::from_fn(|| self.processes[&host].line());
        let answer = lines.find_map(|line| line.strip_prefix(ANSWER)?.parse().ok());
        answer.unwrap_or_else(|| panic!("the process on host {host} has exited"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            let logs = HOSTS.map(|host| format!("-- host {host}\n{}", self.log(host)));
            let scene = thread::current();
            eprintln!("== {}\n{}", scene.name().unwrap_or_default(), logs.concat());
        }
    }
}

/// Like `block_until`, but with longer pauses, because many clusters share the processor.
pub(crate) fn poll(awaited: &str, mut holds: impl FnMut() -> bool) {
    block_until(awaited, || {
        let holds = holds();
        if !holds {
            thread::sleep(Duration::from_millis(100));
        }
        holds
    });
}
