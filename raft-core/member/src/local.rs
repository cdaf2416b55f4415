//! A member without the types of its application: it writes and reads through the node in this
//! process.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::{NodeId, ProposeFailed, ReadAt, ReadFailed, ReadLevel};
use tokio::sync::watch;

use crate::answer::{Answer, Failure};
use crate::any_node::{AnyNode, on_node};
use crate::calls::{Boxed, Link};
use crate::entry::{Command, Entry, MAX_HEAD_BYTES};
use crate::replica::Replica;
use crate::writer::{Missed, Retries, Route, Writer};
use crate::{Error, Roster, Settings};

pub(crate) struct Local {
    pub(crate) node: AnyNode,
    pub(crate) roster: Roster,
    pub(crate) link: Link,
    /// Those of the member, or of its host.
    pub(crate) settings: Arc<Settings>,
    /// The fencing token, while this member leads.
    pub(crate) token: watch::Sender<Option<u64>>,
    writer: Writer,
    has_caught_up: AtomicBool,
}

impl Local {
    pub(crate) fn new(
        node: AnyNode,
        link: Link,
        settings: Arc<Settings>,
        contacts: Vec<String>,
    ) -> Self {
        Self {
            roster: on_node!(&node, |node| Roster::new(node, link.clone(), contacts)),
            node,
            link,
            settings,
            token: watch::Sender::new(None),
            writer: Writer::default(),
            has_caught_up: AtomicBool::new(false),
        }
    }

    /// Runs a task until the node has ended. So a task that holds a handle keeps nothing alive
    /// after that.
    pub(crate) fn spawn(&self, task: Boxed<'static, ()>) {
        let ended: Boxed<'static, _> = on_node!(&self.node, |node| Box::pin(node.failed()));
        self.link.env.spawn(Box::pin(async move {
            tokio::select! {
                biased;
                _ = ended => {}
                () = task => {}
            }
        }));
    }

    /// Offers the addresses of the settings to the node, or to its whole host.
    pub(crate) fn suggest_addresses(&self, addresses: &BTreeMap<NodeId, String>) {
        for (&id, address) in addresses.iter().filter(|(id, _)| **id != self.roster.id()) {
            on_node!(&self.node, |node| node.suggest_address(id, address.clone()));
        }
    }

    pub(crate) fn write(
        &self,
        command: Command,
    ) -> impl Future<Output = Result<Bytes, Error>> + Send {
        self.writer.write(&self.link, self, command)
    }

    /// Retries until the timeout. `view` runs again if a majority does not confirm its first run.
    pub(crate) async fn read<R: Send + 'static>(
        &self,
        level: ReadLevel,
        view: impl Fn(&Replica, ReadAt) -> R + Send + Sync + 'static,
    ) -> Result<R, Error> {
        if level == ReadLevel::Local {
            self.catch_up().await?;
        }
        let view = Arc::new(view);
        let attempt = |patience| self.attempt_read(level, Arc::clone(&view), patience);
        Retries::new(&self.link).repeat(attempt).await
    }

    pub(crate) async fn attempt_read<R: Send + 'static>(
        &self,
        mut level: ReadLevel,
        view: Arc<impl Fn(&Replica, ReadAt) -> R + Send + Sync + 'static>,
        patience: Duration,
    ) -> Result<R, Missed> {
        loop {
            let view = Arc::clone(&view);
            let read = self.read_once(level, move |replica, at| view(replica, at));
            match self.link.env.timeout(patience, read).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(ReadFailed::NotLeader { .. })) if level != ReadLevel::Anywhere => {
                    level = ReadLevel::Anywhere;
                }
                Ok(Err(failed)) => return Err(self.missed_read(failed).await),
                Err(_) => {
                    let why = format!(
                        "{} has not answered a read within {patience:.1?}",
                        self.roster.id()
                    );
                    return Err(Missed::Unknown(why));
                }
            }
        }
    }

    pub(crate) async fn read_once<R: Send + 'static>(
        &self,
        level: ReadLevel,
        view: impl FnOnce(&Replica, ReadAt) -> R + Send + 'static,
    ) -> Result<R, ReadFailed> {
        on_node!(&self.node, |node| node.read(level, view).await)
    }

    pub(crate) async fn missed_read(&self, failed: ReadFailed) -> Missed {
        match failed {
            ReadFailed::Stopped => Missed::Final(self.roster.end().await),
            ReadFailed::Overloaded => Missed::Final(Error::NotDone(failed.to_string())),
            _ => Missed::NotDone(self.no_leader()),
        }
    }

    /// After a start, the state is that of the last snapshot or sync. Waits until it has been
    /// current once.
    pub(crate) fn catch_up(&self) -> Boxed<'_, Result<(), Error>> {
        Box::pin(async {
            if self.has_caught_up.load(Ordering::Relaxed) {
                return Ok(());
            }
            let staleness = self.read_once(ReadLevel::Local, |_, at| at.staleness);
            if !matches!(staleness.await, Ok(Some(_))) {
                let view = Arc::new(|_: &Replica, _| ());
                let read =
                    |patience| self.attempt_read(ReadLevel::Anywhere, view.clone(), patience);
                Retries::new(&self.link).repeat(read).await?;
            }
            self.has_caught_up.store(true, Ordering::Relaxed);
            Ok(())
        })
    }

    fn no_leader(&self) -> String {
        if let Some(why) = self.roster.hindrance() {
            return why;
        }
        format!(
            "{} reached no leader that had room. Check that a majority of the members runs",
            self.roster.id()
        )
    }

    /// This member supports the command's version. If a refusal names this member anyway, the
    /// leader's list of versions is outdated. An empty list makes the writer retry.
    fn without_old_news(&self, answer: Answer) -> Answer {
        if let Answer::Settled(outcome) = &answer
            && !outcome.is_response()
            && let Ok(Err(Failure::NeedsUpgrade(older))) = outcome.open()
            && older.iter().any(|(id, _)| *id == self.roster.id())
        {
            return Answer::Settled(Failure::NeedsUpgrade(Vec::new()).into());
        }
        answer
    }
}

impl Route for Local {
    async fn attempt(&self, entry: &Entry, patience: Duration) -> Result<Answer, Missed> {
        let env = &self.link.env;
        let proposed = pin!(async {
            on_node!(&self.node, |node| node
                .propose_anywhere(entry.encode())
                .await)
        });
        // `Env::timeout` reads the clock three times, and tokio only once. The boxes keep rare
        // paths out of the future of each write.
        let proposed = if env.has_tokio_timers() {
            tokio::time::timeout(patience, proposed).await.ok()
        } else {
            Box::pin(env.timeout(patience, proposed)).await.ok()
        };
        Err(match proposed {
            Some(Ok(applied)) => return Ok(self.without_old_news(applied.response)),
            Some(Err(ProposeFailed::Stopped)) => Missed::Final(Box::pin(self.roster.end()).await),
            Some(Err(ProposeFailed::TooLarge { limit_bytes, .. })) => {
                Missed::Final(Error::Refused(format!(
                    "the command has {} bytes, and the limit is {}. Send a smaller one, or raise `raft.max_command_bytes` with \
                     `Settings::tune`",
                    entry.command_bytes(),
                    limit_bytes.saturating_sub(MAX_HEAD_BYTES)
                )))
            }
            Some(Err(ProposeFailed::NotLeader { .. })) => Missed::NotDone(self.no_leader()),
            Some(Err(failed)) if failed.is_retryable() => Missed::NotDone(failed.to_string()),
            Some(Err(_)) | None => Missed::Unknown(format!(
                "no majority confirmed the command to {}",
                self.roster.id()
            )),
        })
    }
}
