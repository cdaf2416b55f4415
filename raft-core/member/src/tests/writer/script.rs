//! A route that fails as a test says, on tokio's clock.

use std::collections::VecDeque;

use quorate_raft_node::env::Limits;
use tokio::sync::Notify;

use super::*;
use crate::lock;
use crate::writer::{self, Effects, Missed, Retries, Route, Writer, read_response};

/// What happens to one write in an attempt.
#[derive(Clone, Copy)]
pub(super) enum Step {
    Run,
    NoLeader,
    LoseAnswer,
    /// All sessions end before the write arrives.
    Expire,
    /// The attempt waits for [`Script::resume`], or for its timeout.
    Hang,
    Refuse,
    Removed,
}

/// The response to a write is the number of commands that have run.
pub(super) struct Script {
    link: Link,
    writer: Writer,
    ledger: Mutex<Ledger>,
    /// Writes after the last step run.
    steps: Mutex<VecDeque<Step>>,
    attempts: Mutex<Vec<Vec<Ticket>>>,
    resumed: Notify,
}

impl Script {
    /// As in production, the first few open writes travel alone.
    pub(super) fn new(steps: &[Step]) -> Arc<Self> {
        Self::with(Limits::REAL, steps)
    }

    /// Even the first open write begins a shared bundle.
    pub(super) fn sharing(steps: &[Step]) -> Arc<Self> {
        let mut limits = Limits::REAL;
        limits.many_callers = 1;
        Self::with(limits, steps)
    }

    fn with(limits: Limits, steps: &[Step]) -> Arc<Self> {
        let env = paused::env(limits);
        Arc::new(Self {
            link: Link { env, ..link() },
            writer: Writer::default(),
            ledger: Mutex::new(Ledger::new()),
            steps: Mutex::new(steps.iter().copied().collect()),
            attempts: Mutex::default(),
            resumed: Notify::new(),
        })
    }

    pub(super) async fn write(self: &Arc<Self>) -> Result<u64, Error> {
        self.write_within(plain(), PATIENCE).await
    }

    pub(super) async fn write_within(
        self: &Arc<Self>,
        command: Command,
        timeout: Duration,
    ) -> Result<u64, Error> {
        read_response(&writer::write(self, command, timeout).await?)
    }

    pub(super) async fn write_many(self: &Arc<Self>, count: usize) -> Vec<Result<u64, Error>> {
        self.write_each(vec![Ok(plain()); count], PATIENCE).await
    }

    pub(super) async fn write_each(
        self: &Arc<Self>,
        commands: Vec<Result<Command, Error>>,
        timeout: Duration,
    ) -> Vec<Result<u64, Error>> {
        let results = writer::write_many(self, commands, timeout).await;
        results.into_iter().map(|it| read_response(&it?)).collect()
    }

    /// Lets the oldest hanging attempt continue.
    pub(super) fn resume(&self) {
        self.resumed.notify_one();
    }

    pub(super) fn sent(&self) -> Vec<Ticket> {
        lock(&self.attempts).concat()
    }

    /// The number of writes in each attempt.
    pub(super) fn sizes(&self) -> Vec<usize> {
        lock(&self.attempts).iter().map(Vec::len).collect()
    }

    pub(super) fn runs(&self) -> u64 {
        lock(&self.ledger).runs
    }

    fn apply(&self, entry: &Entry) -> Effect {
        lock(&self.ledger).apply(entry)
    }
}

impl Route for Script {
    fn writer(&self) -> &Writer {
        &self.writer
    }

    fn link(&self) -> &Link {
        &self.link
    }

    fn retries(&self, timeout: Duration) -> Retries<'_> {
        Retries::local(&self.link, timeout)
    }

    fn is_near(&self) -> bool {
        true
    }

    async fn open_session(&self, key: u64, _: Duration) -> Result<Effect, Missed> {
        Ok(self.apply(&Entry::Open { key }))
    }

    async fn attempt(
        self: &Arc<Self>,
        writes: Vec<(Ticket, Command)>,
        retries: &Retries<'_>,
    ) -> Result<Effects, Missed> {
        let patience = retries.patience();
        lock(&self.attempts).push(writes.iter().map(|(ticket, _)| *ticket).collect());
        let no_answer = || Missed::Unknown("no answer".to_owned());
        let mut effects = Vec::new();
        for (ticket, command) in writes {
            let entry = Entry::Write(ticket, command);
            let step = lock(&self.steps).pop_front();
            effects.push(match step.unwrap_or(Run) {
                Run => Ok(self.apply(&entry)),
                NoLeader => Err(Missed::NotDone("no leader".to_owned())),
                LoseAnswer => {
                    self.apply(&entry);
                    Err(no_answer())
                }
                Expire => {
                    let elapsed = Duration::from_secs(3_600);
                    self.apply(&Entry::Tick { elapsed });
                    Ok(self.apply(&entry))
                }
                Hang => {
                    let resumed = self.link.env.timeout(patience, self.resumed.notified());
                    resumed.await.map_err(|_| no_answer())?;
                    Ok(self.apply(&entry))
                }
                Refuse => Err(Missed::Final(Error::Refused("it is bad".to_owned()))),
                Removed => Err(Missed::Final(Error::Removed)),
            });
        }
        Ok(effects)
    }
}
