//! Carries a backup over calls. The caller asks for one numbered chunk after the other, and the
//! member keeps only the newest one, for a retry.

use std::convert::Infallible;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::small::SmallMap;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::{Admin, Ask, MAX_RTT, PAUSE};
use crate::audience::Audience;
use crate::backup::{Chunks, save};
use crate::calls::Boxed;
use crate::local::Local;
use crate::{Backup, Error, lock};

/// Each open backup holds a copy of the state.
const MAX_OPEN: usize = 2;
/// The least time that a member waits for the next request.
const MIN_IDLE: Duration = Duration::from_secs(5);
/// No chunk has this number. A request for it keeps the backup open.
const NO_CHUNK: u64 = 0;

#[derive(Clone, Deserialize, Serialize)]
pub(super) enum Chunk {
    /// The member still copies its state.
    NotYet,
    Bytes(Bytes),
    End,
    Failed(String),
}

/// A backup that a member has begun to send.
#[doc(hidden)]
#[derive(Debug)]
pub struct Download<'a> {
    admin: &'a Admin,
    /// The member that has the backup.
    address: String,
    /// Identifies the backup on that member.
    key: u64,
    received: u64,
}

#[doc(hidden)]
impl Admin {
    /// Begins a current backup.
    pub async fn download(&self) -> Result<Download<'_>, Error> {
        Ok(self.download_from(self.retry_with_sender(Ask::Backup).await?))
    }

    /// Begins a backup at the first member that answers, even if it is marked as diverged.
    pub async fn download_forced(&self, is_current: bool) -> Result<Download<'_>, Error> {
        let ask = Ask::ForcedBackup { is_current };
        Ok(self.download_from(self.retry_with_sender(ask).await?))
    }

    /// Begins a backup of the newest state that a member has, preferring one that has not diverged.
    /// Needs no majority.
    pub async fn download_stale(&self) -> Result<Download<'_>, Error> {
        let mut states = Vec::new();
        for address in self.addresses() {
            let report = self.meet(&address).await;
            let report = report.ok().filter(|it| it.applied.0 > 0);
            states
                .extend(report.map(|it| (!it.has_diverged, it.applied.0, address, it.cluster_id)));
        }
        let Some((_, _, address, cluster)) = states.into_iter().max() else {
            let why = "no member that answers has a snapshot, or has had a leader since its \
                       start. Start a majority, or recover the cluster";
            return Err(Error::NotDone(why.to_owned()));
        };
        let key = self
            .call(&address, cluster, Ask::StaleBackup, MAX_RTT)
            .await;
        Ok(self.download_from((address, key?)))
    }

    fn download_from(&self, (address, key): (String, u64)) -> Download<'_> {
        Download {
            admin: self,
            address,
            key,
            received: 0,
        }
    }
}

impl Download<'_> {
    /// Replaces the file when the backup is complete and checked.
    pub async fn save(self, path: &Path) -> Result<Backup, Error> {
        save(&self.admin.link.env, path, self).await
    }

    /// The next bytes of the file, unchecked. `None` at its end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let chunk = tokio::select! {
            biased;
            chunk = self.fetch(self.received + 1) => chunk?,
            never = self.keep_open() => match never {},
        };
        self.received += u64::from(chunk.is_some());
        Ok(chunk)
    }

    /// On a slow link, one chunk can take longer than the member waits for the next request.
    async fn keep_open(&self) -> Infallible {
        let env = &self.admin.link.env;
        loop {
            env.sleep(MIN_IDLE / 4).await;
            let ask = Ask::Chunk(self.key, NO_CHUNK);
            let call = self.admin.call::<Chunk>(&self.address, None, ask, MAX_RTT);
            // The answer waits behind the chunk.
            let _ = env.timeout(MIN_IDLE / 4, call).await;
        }
    }

    async fn fetch(&self, number: u64) -> Result<Option<Bytes>, Error> {
        let link = &self.admin.link;
        let Self { address, key, .. } = self;
        let mut silent_since = None;
        let mut wait = MAX_RTT;
        let why = loop {
            let asked_at = link.env.now();
            let ask = Ask::Chunk(*key, number);
            let answer = self.admin.call(address, None, ask, wait).await;
            // A call outlasts its limit only while bytes arrive.
            let now = link.env.now();
            let arriving_for = now.since(asked_at).saturating_sub(wait + MAX_RTT);
            // The timers add a little to each call.
            silent_since.take_if(|_| arriving_for > MAX_RTT / 2);
            let heard_at =
                *silent_since.get_or_insert_with(|| asked_at.saturating_add(arriving_for));
            match answer {
                Ok(Chunk::NotYet) => silent_since = None,
                Ok(Chunk::Bytes(bytes)) => return Ok(Some(bytes)),
                Ok(Chunk::End) => return Ok(None),
                // The link behind a relay may be too slow for the first attempt.
                Err(_) if now.since(heard_at) < link.timeout => wait = link.timeout / 2,
                Ok(Chunk::Failed(why)) | Err(Error::NotDone(why) | Error::Unknown(why)) => {
                    break why;
                }
                Err(error) => return Err(error),
            }
            link.env.sleep(PAUSE).await;
        };
        let why = format!("{address} did not complete the backup: {why}");
        Err(Error::NotDone(why))
    }
}

impl Chunks for Download<'_> {
    fn next(&mut self) -> Boxed<'_, Result<Option<Bytes>, Error>> {
        Box::pin(self.chunk())
    }
}

/// The number of a chunk, and where to send it.
type Order = (u64, oneshot::Sender<Chunk>);

/// The backups that a member sends, by their keys.
#[derive(Default)]
pub(crate) struct State(Mutex<SmallMap<u64, mpsc::Sender<Order>>>);

/// Returns the key of a new backup. A task owns it, because a call ends with its connection.
pub(super) fn begin(
    local: &Arc<Local>,
    audience: Audience,
    is_current: bool,
) -> Result<u64, Error> {
    let mut open = lock(&local.admin.0);
    open.retain(|_, orders| !orders.is_closed());
    if open.len() >= MAX_OPEN {
        let why = format!("it sends {MAX_OPEN} backups already. Retry later");
        return Err(Error::NotDone(why));
    }
    let key = local.link.env.files().random();
    let (orders, ordered) = mpsc::channel(1);
    open.insert(key, orders);
    local.spawn(Box::pin(feed(
        Arc::clone(local),
        audience,
        is_current,
        ordered,
    )));
    Ok(key)
}

pub(super) async fn chunk(local: &Local, key: u64, number: u64) -> Chunk {
    let orders = lock(&local.admin.0).get(&key).cloned();
    let chunk = local.link.env.timeout(MAX_RTT / 2, async {
        let (reply, chunk) = oneshot::channel();
        orders?.send((number, reply)).await.ok()?;
        chunk.await.ok()
    });
    let gone = "it has restarted, or this caller was silent for too long. Repeat the backup";
    let chunk = chunk.await.unwrap_or(Some(Chunk::NotYet));
    chunk.unwrap_or_else(|| Chunk::Failed(gone.to_owned()))
}

/// Ends after the last chunk, or when the caller is silent. That removes the copy of the state.
async fn feed(
    local: Arc<Local>,
    audience: Audience,
    is_current: bool,
    mut orders: mpsc::Receiver<Order>,
) {
    let idle = local.link.timeout.max(MIN_IDLE);
    let mut source = local
        .begin_backup(audience, is_current, local.link.timeout)
        .await;
    let mut newest = 0;
    let mut chunk = Chunk::NotYet;
    while let Ok(Some((number, reply))) = local.link.env.timeout(idle, orders.recv()).await {
        if number == newest + 1 {
            let next = async { source.as_mut().map_err(|error| error.clone())?.next().await };
            chunk = match next.await {
                Ok(bytes) => bytes.map_or(Chunk::End, Chunk::Bytes),
                Err(error) => Chunk::Failed(error.to_string()),
            };
            newest = number;
        }
        let is_sent = number == newest && reply.send(chunk.clone()).is_ok();
        if is_sent && matches!(chunk, Chunk::End | Chunk::Failed(_)) {
            return;
        }
    }
}
