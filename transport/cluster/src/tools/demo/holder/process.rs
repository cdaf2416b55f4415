//! Controls the process of a lease holder, and records what it reports.

use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rustix::process::Signal;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::lines::{Line, Origin, RELEASE};
use crate::api::ProblemKind;
use crate::tools::demo::processes::send_signal;
use crate::tools::demo::record::{Action, Change, GuardedWrite, Op, Recorder, Span};
use crate::tools::demo::tally::Row;

/// A holder that does not end within this time is killed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Clone, Debug)]
pub(in crate::tools::demo) struct HolderOptions<'a> {
    pub(in crate::tools::demo) addresses: &'a [String],
    pub(in crate::tools::demo) lease: &'a str,
    pub(in crate::tools::demo) ttl: Duration,
    pub(in crate::tools::demo) key: Arc<str>,
    /// The number of the client in the records.
    pub(in crate::tools::demo) number: u64,
    pub(in crate::tools::demo) run: u64,
}

#[derive(Clone, Debug, Default)]
pub(in crate::tools::demo) struct Progress {
    /// The fencing token, once the holder has the lease.
    pub(in crate::tools::demo) token: Option<u64>,
    /// When the holder got the answer with the lease.
    pub(in crate::tools::demo) granted: u64,
    /// When the holder first sent the request that acquired or last renewed the lease. The TTL
    /// starts at this time.
    pub(in crate::tools::demo) lease_from: u64,
    /// Number of successful writes.
    pub(in crate::tools::demo) written: u64,
    pub(in crate::tools::demo) first_revision: u64,
    pub(in crate::tools::demo) last_revision: u64,
    /// Whether a write was refused because of an old token.
    pub(in crate::tools::demo) refused: bool,
    /// Whether the holder released the lease.
    pub(in crate::tools::demo) released: bool,
}

/// The process of a lease holder. Dropping it kills the process.
#[derive(Debug)]
pub(in crate::tools::demo) struct Holder {
    child: Child,
    orders: Option<ChildStdin>,
    progress: watch::Receiver<Progress>,
    reader: JoinHandle<()>,
    /// When the process was stopped, in nanoseconds since the start of the run.
    stopped: Arc<AtomicU64>,
    recorder: Recorder,
}

impl Holder {
    /// Starts a process that asks for the lease at once.
    pub(in crate::tools::demo) fn start(
        options: &HolderOptions<'_>,
        recorder: &Recorder,
    ) -> io::Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("holder")
            .args(["--http", &options.addresses.join(",")])
            .args(["--lease", options.lease])
            .args(["--ttl-ms", &options.ttl.as_millis().to_string()])
            .args(["--key", &options.key])
            .args(["--number", &options.number.to_string()])
            .args(["--run", &options.run.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        // With its own process group, the holder does not get the control-C of the terminal.
        #[cfg(unix)]
        command.process_group(0);
        let mut child = command.spawn()?;
        let orders = child.stdin.take();
        let said = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let (told, progress) = watch::channel(Progress::default());
        let stopped = Arc::new(AtomicU64::new(u64::MAX));
        let listener = Listener {
            recorder: recorder.clone(),
            origin: Origin::of(recorder.clock()),
            session: options.number,
            key: options.key.clone(),
            stopped: stopped.clone(),
            told,
            writing: None,
        };
        Ok(Self {
            child,
            orders,
            progress,
            reader: tokio::spawn(listener.listen(said)),
            stopped,
            recorder: recorder.clone(),
        })
    }

    pub(in crate::tools::demo) fn progress(&self) -> Progress {
        self.progress.borrow().clone()
    }

    /// Waits until `has_done` returns true. Returns `None` if the holder ends first, or if
    /// `unwanted` returns true.
    pub(in crate::tools::demo) async fn until(
        &mut self,
        has_done: impl Fn(&Progress) -> bool,
        unwanted: impl Fn() -> bool,
    ) -> Option<Progress> {
        loop {
            tokio::select! {
                done = self.progress.wait_for(&has_done) => return Some(done.ok()?.clone()),
                () = sleep(POLL_INTERVAL) => if unwanted() {
                    return None;
                }
            }
        }
    }

    /// Stops the process with SIGSTOP until [`resume`](Self::resume).
    pub(in crate::tools::demo) fn stop(&self) -> io::Result<()> {
        self.stopped.store(self.recorder.now(), Ordering::Release);
        send_signal(&self.child, Signal::STOP)
    }

    /// Continues the process with SIGCONT.
    pub(in crate::tools::demo) fn resume(&self) -> io::Result<()> {
        send_signal(&self.child, Signal::CONT)
    }

    /// Tells the holder to release the lease.
    pub(in crate::tools::demo) async fn release(&mut self) {
        if let Some(orders) = &mut self.orders {
            // Fails if the holder has ended already.
            let _ = orders.write_all(format!("{RELEASE}\n").as_bytes()).await;
            let _ = orders.flush().await;
        }
    }

    /// Ends the process, and waits until all its steps are recorded.
    pub(in crate::tools::demo) async fn end(mut self) {
        // A stopped process does not see the end of its standard input.
        let _ = self.resume();
        self.orders = None;
        if timeout(EXIT_TIMEOUT, self.child.wait()).await.is_err() {
            let _ = self.child.kill().await;
        }
        let _ = (&mut self.reader).await;
    }
}

/// Records the steps that a holder reports.
struct Listener {
    recorder: Recorder,
    origin: Origin,
    session: u64,
    key: Arc<str>,
    stopped: Arc<AtomicU64>,
    told: watch::Sender<Progress>,
    writing: Option<PendingWrite>,
}

/// A write without a result yet.
struct PendingWrite {
    /// When the write began.
    call: u64,
    value: u64,
}

impl Listener {
    async fn listen(mut self, said: ChildStdout) {
        let mut lines = BufReader::new(said).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            match serde_json::from_str(&line) {
                Ok(line) => self.take(line),
                // A killed holder may leave half a line.
                Err(error) => tracing::debug!(%error, line, "cannot read a line of a holder"),
            }
        }
        // The last write may have succeeded, or may succeed later.
        let now = self.recorder.now();
        self.wrote(now, Change::Unknown);
    }

    fn take(&mut self, line: Line) {
        match line {
            Line::Attempt {
                call_ns,
                return_ns,
                answered,
            } => {
                let span = Span {
                    call: self.origin.call(call_ns),
                    ret: self.origin.ret(return_ns),
                };
                // Ignore requests during the pause: their latency says nothing about the service.
                let stopped = self.stopped.load(Ordering::Acquire);
                if !(span.call..=span.ret).contains(&stopped) {
                    let phase = self.recorder.phase_at(span.call);
                    // The client looks for the leader, so the request does not count for the node
                    // under attack.
                    self.recorder
                        .attempt(phase, Row::Write, span, answered, false);
                }
            }
            Line::Granted {
                call_ns,
                return_ns,
                token,
            } => {
                self.told.send_modify(|progress| {
                    progress.token = Some(token);
                    progress.granted = self.origin.ret(return_ns);
                    progress.lease_from = self.origin.call(call_ns);
                });
            }
            Line::Renewed { call_ns } => {
                let from = self.origin.call(call_ns);
                self.told.send_modify(|progress| progress.lease_from = from);
            }
            Line::Writing { call_ns, value } => {
                let call = self.origin.call(call_ns);
                self.writing = Some(PendingWrite { call, value });
            }
            Line::Written {
                return_ns,
                revision,
            } => {
                self.wrote(self.origin.ret(return_ns), Change::Made(revision));
                let token = self.told.borrow().token.unwrap_or_default();
                self.recorder.guarded(GuardedWrite {
                    key: self.key.clone(),
                    token,
                    revision,
                });
                self.told.send_modify(|progress| {
                    if progress.written == 0 {
                        progress.first_revision = revision;
                    }
                    progress.written += 1;
                    progress.last_revision = revision;
                });
            }
            Line::Refused { return_ns, problem } if problem == "unknown" => {
                self.wrote(self.origin.ret(return_ns), Change::Unknown);
            }
            Line::Refused { problem, .. } => {
                self.writing = None;
                let stale = problem == ProblemKind::StaleToken.name();
                self.told.send_modify(|progress| progress.refused |= stale);
            }
            Line::Released => self.told.send_modify(|progress| progress.released = true),
        }
    }

    /// Records the result of the last write.
    fn wrote(&mut self, ret: u64, result: Change) {
        if let Some(PendingWrite { call, value }) = self.writing.take() {
            self.recorder.op(Op {
                session: self.session,
                phase: self.recorder.phase_at(call),
                span: Span { call, ret },
                key: self.key.clone(),
                action: Action::Put { value, result },
            });
        }
    }
}
