//! Starts, kills and freezes the nodes, which are processes with durable data.

use quorate_clocks::SplitMix64;
use std::env;
use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use super::ports::free_addresses;
use crate::serve::LOG_DIRECTORY;

/// The time limit for each wait. An election takes at most a second, so a longer wait is an outage.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(30);

/// The exit code of `quorate serve` if the other nodes refuse it.
const REFUSED: i32 = 7;
/// Number of lines of a node's log that an error quotes.
const QUOTED_LINES: usize = 5;

#[derive(Debug, thiserror::Error)]
pub(super) enum ProcessError {
    #[error("cannot start the nodes, because the path of this program is unknown: {0}")]
    Program(#[source] io::Error),
    #[error("cannot create a temporary directory for the nodes: {0}. TMPDIR chooses where")]
    Directory(#[source] io::Error),
    #[error("cannot find {wanted} free ports on 127.0.0.1")]
    Ports { wanted: usize },
    #[error("cannot start node {id} with {}: {source}", program.display())]
    Spawn {
        id: u64,
        program: PathBuf,
        source: io::Error,
    },
    #[error(
        "node {id} stopped unexpectedly with {status}; its log {} ends with:\n{tail}",
        log.display()
    )]
    Ended {
        id: u64,
        status: ExitStatus,
        log: PathBuf,
        tail: String,
    },
    #[error("node {id} came back with an empty disk, and the other nodes did not refuse it")]
    NotRefused { id: u64 },
    #[error("cannot damage the log of a node: {0}")]
    Damage(#[source] io::Error),
    #[error("cannot send {signal} to node {id}: {source}")]
    Signal {
        id: u64,
        signal: &'static str,
        source: io::Error,
    },
}

/// Sends a signal to a process. Does nothing if the process has ended.
pub(super) fn send_signal(child: &Child, signal: Signal) -> io::Result<()> {
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
    match pid.and_then(rustix::process::Pid::from_raw) {
        Some(pid) => rustix::process::kill_process(pid, signal).map_err(io::Error::from),
        None => Ok(()),
    }
}

/// A cluster of processes on this machine. Dropping it kills them.
#[derive(Debug)]
pub(super) struct Cluster {
    program: PathBuf,
    members: Vec<Member>,
    /// The option `--peer` for each initial member. It never changes.
    founders: Vec<(u64, String)>,
    // Last, so that the directory is removed after the nodes are gone.
    directory: Option<TempDir>,
}

#[derive(Debug)]
struct Member {
    id: u64,
    listen: SocketAddr,
    http: SocketAddr,
    data: PathBuf,
    log: PathBuf,
    child: Option<Child>,
    frozen: bool,
    /// The HTTP address for `--join`. `None` for an initial member.
    joins: Option<SocketAddr>,
}

impl Member {
    fn ended(&self, status: ExitStatus) -> ProcessError {
        ProcessError::Ended {
            id: self.id,
            status,
            log: self.log.clone(),
            tail: tail(&self.log),
        }
    }

    /// Does nothing if the node was killed.
    fn signal(&self, name: &'static str, signal: Signal) -> Result<(), ProcessError> {
        let Some(child) = &self.child else {
            return Ok(());
        };
        send_signal(child, signal).map_err(|source| ProcessError::Signal {
            id: self.id,
            signal: name,
            source,
        })
    }
}

/// The parameter `node` is an index below [`len`](Self::len). A new node takes the index of the
/// node that it replaces, but gets another id.
impl Cluster {
    /// Starts the nodes, and does not wait until they are ready.
    pub(super) fn start(nodes: u64, random: &mut SplitMix64) -> Result<Self, ProcessError> {
        let program = env::current_exe().map_err(ProcessError::Program)?;
        let directory = tempfile::Builder::new()
            .prefix("quorate-demo-")
            .tempdir()
            .map_err(ProcessError::Directory)?;
        let wanted = nodes as usize * 2;
        let addresses = free_addresses(wanted, random).ok_or(ProcessError::Ports { wanted })?;
        let members: Vec<Member> = (1..=nodes)
            .zip(addresses.as_chunks().0)
            .map(|(id, &[listen, http])| Member {
                id,
                listen,
                http,
                data: directory.path().join(format!("node-{id}")),
                log: directory.path().join(format!("node-{id}.log")),
                child: None,
                frozen: false,
                joins: None,
            })
            .collect();
        let peer = |it: &Member| (it.id, format!("{}={},{}", it.id, it.listen, it.http));
        let mut cluster = Self {
            program,
            founders: members.iter().map(peer).collect(),
            members,
            directory: Some(directory),
        };
        for node in 0..cluster.len() {
            cluster.launch(node)?;
        }
        Ok(cluster)
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn id(&self, node: usize) -> u64 {
        self.members[node].id
    }

    pub(super) fn index(&self, id: u64) -> Option<usize> {
        self.members.iter().position(|member| member.id == id)
    }

    /// `host:port` of each node.
    pub(super) fn http_addresses(&self) -> Vec<String> {
        let addresses = self.members.iter().map(|member| member.http.to_string());
        addresses.collect()
    }

    /// Keeps logs and data after the demo, and returns their directory.
    pub(super) fn keep(&mut self) -> Option<PathBuf> {
        self.directory.take().map(TempDir::keep)
    }

    pub(super) fn launch(&mut self, node: usize) -> Result<(), ProcessError> {
        let member = &mut self.members[node];
        let failed = |source| ProcessError::Spawn {
            id: member.id,
            program: self.program.clone(),
            source,
        };
        let mut command = Command::new(&self.program);
        // The environment may have options for other nodes.
        for (name, _) in env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"QUORATE_") {
                command.env_remove(name);
            }
        }
        command
            .arg("serve")
            .args(["--id", &member.id.to_string()])
            .args(["--listen", &member.listen.to_string()])
            .args(["--http", &member.http.to_string()])
            .args(["--cluster", "demo"])
            .arg("--allow-faults")
            .arg("--data")
            .arg(&member.data);
        if let Some(contact) = &member.joins {
            command.args(["--join", &contact.to_string()]);
        } else {
            for (_, peer) in self.founders.iter().filter(|(id, _)| *id != member.id) {
                command.args(["--peer", peer]);
            }
        }
        let log = File::options().create(true).append(true).open(&member.log);
        let log = log.map_err(failed)?;
        let errors = log.try_clone().map_err(failed)?;
        command
            .env("NO_COLOR", "1")
            .stdin(Stdio::null())
            .stdout(log)
            .stderr(errors)
            .kill_on_drop(true);
        // With its own process group, a node does not get the control-C of the terminal. The demo
        // first reads its last data, and then stops it.
        command.process_group(0);
        member.child = Some(command.spawn().map_err(failed)?);
        member.frozen = false;
        Ok(())
    }

    /// Flips a bit in the oldest file of a stopped node's log.
    pub(super) fn damage_log(&self, node: usize) -> io::Result<()> {
        let oldest = self.first_in_log(node, "segment-");
        let oldest = oldest.ok_or(io::ErrorKind::NotFound)?;
        let mut bytes = fs::read(&oldest)?;
        // Zeros or obsolete records follow the records, so stay near the start.
        let used = bytes.iter().take(4_096).rposition(|byte| *byte != 0);
        bytes[used.ok_or(io::ErrorKind::UnexpectedEof)? / 2] ^= 1;
        fs::write(oldest, bytes)
    }

    /// The first path in the log of a node whose name has this prefix.
    pub(super) fn first_in_log(&self, node: usize, prefix: &str) -> Option<PathBuf> {
        let all = fs::read_dir(self.members[node].data.join(LOG_DIRECTORY)).ok()?;
        let fits = |file: &fs::DirEntry| file.file_name().to_string_lossy().starts_with(prefix);
        all.flatten().filter(fits).map(|file| file.path()).min()
    }

    /// Kills a node, deletes its data, and starts it again. The other nodes must refuse it.
    pub(super) async fn lose_disk(&mut self, node: usize) -> Result<(), ProcessError> {
        self.kill(node).await?;
        fs::remove_dir_all(&self.members[node].data).map_err(ProcessError::Directory)?;
        self.launch(node)?;
        let member = &mut self.members[node];
        let Some(mut child) = member.child.take() else {
            return Ok(());
        };
        match tokio::time::timeout(TIME_LIMIT, child.wait()).await {
            Ok(Ok(status)) if status.code() == Some(REFUSED) => Ok(()),
            Ok(Ok(status)) => Err(member.ended(status)),
            _ => {
                member.child = Some(child);
                Err(ProcessError::NotRefused { id: member.id })
            }
        }
    }

    /// Starts a new node at the addresses of a lost one. It joins through `contact`. Returns its
    /// id.
    pub(super) fn replace(&mut self, node: usize, contact: usize) -> Result<u64, ProcessError> {
        let newest = self.members.iter().map(|member| member.id).max();
        let id = newest.unwrap_or_default() + 1;
        let contact = self.members[contact].http;
        let member = &mut self.members[node];
        member.id = id;
        member.joins = Some(contact);
        member.data.set_file_name(format!("node-{id}"));
        member.log.set_file_name(format!("node-{id}.log"));
        self.launch(node)?;
        Ok(id)
    }

    /// Whether a node was started and not killed.
    pub(super) fn is_running(&self, node: usize) -> bool {
        self.members[node].child.is_some()
    }

    pub(super) fn is_frozen(&self, node: usize) -> bool {
        self.members[node].frozen
    }

    /// Kills a node with SIGKILL, and waits until its process has ended.
    pub(super) async fn kill(&mut self, node: usize) -> Result<(), ProcessError> {
        let member = &mut self.members[node];
        if let Some(mut child) = member.child.take() {
            child.kill().await.map_err(|source| ProcessError::Signal {
                id: member.id,
                signal: "SIGKILL",
                source,
            })?;
        }
        Ok(())
    }

    /// Stops a node with SIGSTOP. Its connections stay open.
    pub(super) fn freeze(&mut self, node: usize) -> Result<(), ProcessError> {
        self.members[node].signal("SIGSTOP", Signal::STOP)?;
        self.members[node].frozen = true;
        Ok(())
    }

    /// Continues a frozen node with SIGCONT.
    pub(super) fn thaw(&mut self, node: usize) -> Result<(), ProcessError> {
        self.members[node].signal("SIGCONT", Signal::CONT)?;
        self.members[node].frozen = false;
        Ok(())
    }

    /// Returns an error if a node ended by itself.
    pub(super) fn check_alive(&mut self) -> Result<(), ProcessError> {
        for member in &mut self.members {
            if let Some(Ok(Some(status))) = member.child.as_mut().map(Child::try_wait) {
                member.child = None;
                return Err(member.ended(status));
            }
        }
        Ok(())
    }

    /// Kills all nodes, and waits until they have ended.
    pub(super) async fn stop(&mut self) {
        for node in 0..self.len() {
            // The demo has ended, so an error here does not matter.
            let _ = self.kill(node).await;
        }
    }
}

/// The last lines of a file.
fn tail(path: &Path) -> String {
    let text = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    let start = lines.len().saturating_sub(QUOTED_LINES);
    let lines = lines.iter().skip(start).map(|line| format!("  {line}"));
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_quotes_the_end_of_a_log() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        fs::write(&log, "1\n2\n3\n4\n5\n6\n7\n").unwrap();
        assert_eq!(tail(&log), "  3\n  4\n  5\n  6\n  7");
        assert_eq!(tail(&directory.path().join("none")), "");
    }
}
