//! The handle of a node.

use std::future::poll_fn;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_paxos::{
    Cell, Config, Expected, Identity, Members, Message, Outcome, Paxos, QuorumSet, Read, Version,
};
use quorate_raft_node::env::{Env, System};
use quorate_transport::Transport;
use redb::StorageBackend;
use tokio::sync::{mpsc, oneshot, watch};

use crate::callers::Callers;
use crate::directory::{self, Backend};
use crate::disk::Disk;
use crate::driver::{Driver, Operation, Request, submit};
use crate::store::Store;
use crate::{ChangeFailed, Failed, Fault, Founding, OpenError, sweep};

/// A running member of a cluster. Clones are handles of the same node.
///
/// Every method that asks the other members takes the time that the caller waits for an answer. If
/// the caller drops the future before, the operation goes on until then.
///
/// The node runs until you call [`shutdown`](Self::shutdown) or drop the last handle, or until a
/// [`Fault`].
#[derive(Clone, Debug)]
pub struct Node {
    id: NodeId,
    env: Arc<dyn Env>,
    max_value_bytes: usize,
    requests: mpsc::Sender<Request>,
    end: watch::Receiver<Option<Result<(), Fault>>>,
    is_stalled: watch::Receiver<bool>,
    members: watch::Receiver<Members>,
}

// A handle only reads the time from its `Env`.
impl UnwindSafe for Node {}
impl RefUnwindSafe for Node {}

/// The result of a change.
#[derive(Clone, Debug, Eq, PartialEq)]
#[must_use = "nothing was changed if this is `Differs`"]
pub enum Changed {
    /// The key was changed, and now has this version.
    Applied(Version),
    /// The key was not changed, because it did not have the expected version. This is what it has.
    Differs(Option<Cell>),
}

impl Node {
    /// Starts a node with its records in `directory`. Creates the directory if it does not exist.
    ///
    /// Call it inside a tokio runtime. The same call is right for the first start and for every
    /// later one: once the disk names the members, those of `config` do not count any more. A new
    /// cluster begins when all its initial members run.
    ///
    /// A node whose directory was lost or restored has forgotten its promises. This call succeeds,
    /// and the node then ends with [`Fault::LostDisk`] or [`Fault::Restored`]: see
    /// [`failed`](Self::failed). The [crate's front page](crate#lost-and-restored-disks) lists the
    /// cases that nobody can notice. Use [`reopen`](Self::reopen) where a volume may be missing.
    ///
    /// # Errors
    ///
    /// If another process has the directory open, if it belongs to another node, if its file is
    /// damaged, or if a setting is out of bounds.
    pub fn open<T>(directory: &Path, config: Config, transport: T) -> Result<Self, OpenError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        Self::open_with(directory, config, transport, Founding::default())
    }

    /// Like [`open`](Self::open), and says when empty initial members may bootstrap a cluster.
    /// `open` uses [`Founding::All`]. [`Founding::Auto`] risks a split brain.
    ///
    /// Machines of `quorate-paxos` can be members, too. Those of version 0.1.4 know no
    /// [seats](crate#who-counts), and a cluster with seats ignores them. While one of them is a
    /// voter of a cluster without seats, `Founding` has no effect, a new disk votes once a quorum
    /// remembers it, and these cases cannot be detected:
    ///
    /// - A wiped node forms a quorum with members that have never heard of its earlier disk, while
    ///   the others are down.
    /// - A node of another cluster takes the place of a voter that never ran, or it is such a
    ///   machine.
    /// - A directory from before 0.1.0 has no disk id. It is trusted, and so is a copy of it.
    ///
    /// # Errors
    ///
    /// Like [`open`](Self::open).
    pub fn open_with<T>(
        directory: &Path,
        config: Config,
        transport: T,
        founding: Founding,
    ) -> Result<Self, OpenError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        Self::start(directory, config, transport, founding, false)
    }

    /// Like [`open`](Self::open), but refuses a directory without records. Use it for all starts
    /// but the first.
    ///
    /// # Errors
    ///
    /// Like [`open`](Self::open), and [`OpenError::Missing`].
    pub fn reopen<T>(directory: &Path, config: Config, transport: T) -> Result<Self, OpenError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        Self::start(directory, config, transport, Founding::default(), true)
    }

    fn start<T>(
        directory: &Path,
        config: Config,
        transport: T,
        founding: Founding,
        must_exist: bool,
    ) -> Result<Self, OpenError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        let env = System::current().map_err(|_| OpenError::NoRuntime)?;
        Self::open_in(
            env,
            directory::system_backend,
            directory,
            config,
            transport,
            founding,
            must_exist,
        )
    }

    /// Like [`open`](Self::open), or like [`reopen`](Self::reopen) with `must_exist`, for a
    /// simulator.
    ///
    /// `backend` opens an existing file of `env` for redb.
    #[doc(hidden)]
    pub fn open_in<T>(
        env: Arc<dyn Env>,
        backend: Backend<impl StorageBackend>,
        directory: &Path,
        config: Config,
        mut transport: T,
        founding: Founding,
        must_exist: bool,
    ) -> Result<Self, OpenError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        let id = config.id;
        let max_value_bytes = config.max_value_bytes;
        let needed = config.max_message_bytes();
        let limit = transport.max_message_bytes();
        if needed > limit {
            return Err(OpenError::SmallMessages { needed, limit });
        }
        let opened = Store::open(&env, backend, directory, id, must_exist)?;
        let (requests, waiting) = mpsc::channel(env.limits().max_queued);
        let (ended, end) = watch::channel(None);
        let (stall, is_stalled) = watch::channel(false);
        let (report_members, members) = watch::channel(Members::default());
        let node = Self {
            id,
            env: env.clone(),
            max_value_bytes,
            requests,
            end,
            is_stalled,
            members,
        };
        let Some(opened) = opened else {
            let path = directory.join(directory::FILE);
            let fault = Fault::Restored { id, path };
            tracing::error!(%fault, "the node stops");
            env.spawn(Box::pin(async move {
                poll_fn(move |cx| transport.poll_close(cx)).await;
                ended.send_replace(Some(Err(fault)));
            }));
            return Ok(node);
        };
        let identity = Identity::started(opened.disks).with_founding(founding);
        // With such an identity, the seed need only differ from that of every other start.
        let seed = opened.incarnation.0;
        let paxos = Paxos::new(config, opened.recovered, identity, seed, env.now())?;
        report_members.send_replace(paxos.members().clone());
        let (disk, written) = Disk::start(&*env, opened.store, stall).map_err(OpenError::Thread)?;
        env.spawn(Box::pin(sweep::run(env.clone(), node.requests.downgrade())));
        let driver = Driver {
            paxos,
            id,
            members: report_members,
            transport,
            env: env.clone(),
            requests: waiting,
            disk,
            written,
            callers: Callers::default(),
            quiet_until: Instant::ORIGIN,
        };
        env.spawn(Box::pin(async move {
            ended.send_replace(Some(driver.run().await));
        }));
        Ok(node)
    }

    /// The id of this member.
    pub const fn id(&self) -> NodeId {
        self.id
    }

    /// The members, as far as this node knows. It may not have heard of the newest change yet.
    ///
    /// They are empty until a new node has joined.
    pub fn members(&self) -> Members {
        self.members.borrow().clone()
    }

    /// Whether the disk has finished no work for 2 s. Report such a node as not ready: it cannot
    /// vote, so its calls need a quorum of the others.
    pub fn is_stalled(&self) -> bool {
        *self.is_stalled.borrow()
    }

    pub(crate) const fn max_value_bytes(&self) -> usize {
        self.max_value_bytes
    }

    /// Reads a key.
    ///
    /// # Errors
    ///
    /// If no quorum answers within the given time. Nothing was changed, whichever error it is.
    pub async fn load(
        &self,
        key: impl Into<Bytes>,
        read: Read,
        within: Duration,
    ) -> Result<Option<Cell>, Failed> {
        let key = key.into();
        match self.run(Operation::Load { key, read }, within).await {
            Ok(Outcome::Found(found)) => Ok(found),
            // A read finishes the changes of others, but makes none.
            Err(Failed::Unknown { why }) => Err(Failed::NotDone { why }),
            Err(failed) => Err(failed),
            Ok(_) => unreachable!("a read finds something or nothing"),
        }
    }

    /// Writes a value if the key has the expected version.
    ///
    /// # Errors
    ///
    /// If no quorum answers within the given time. The error says whether the write can still
    /// happen. [`Failed::Unknown`] also comes without any failure, if other nodes write the key at
    /// the same time.
    pub async fn swap(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        value: impl Into<Bytes>,
        within: Duration,
    ) -> Result<Changed, Failed> {
        let key = key.into();
        let value = value.into();
        let swap = Operation::Swap {
            key,
            expected,
            value,
        };
        changed(self.run(swap, within).await?)
    }

    /// Deletes a key if it has the expected version.
    ///
    /// # Errors
    ///
    /// Like [`swap`](Self::swap).
    pub async fn delete(
        &self,
        key: impl Into<Bytes>,
        expected: Expected,
        within: Duration,
    ) -> Result<Changed, Failed> {
        let key = key.into();
        changed(
            self.run(Operation::Delete { key, expected }, within)
                .await?,
        )
    }

    /// Replaces the voters, while the cluster goes on reading and writing.
    ///
    /// Before, start the new nodes with [`Config::joining`], and tell the transports of all nodes
    /// where they are: with TCP by `TcpPeers::set` of `quorate-tcp`.
    /// Afterwards, read a key on each new node, which waits until that node
    /// [counts](crate#who-counts). Then stop the nodes that are no voters any more.
    ///
    /// # Errors
    ///
    /// If the change is not complete within the given time. Call this again with the same voters,
    /// on any node, to complete it.
    pub async fn change_members(
        &self,
        next: QuorumSet,
        within: Duration,
    ) -> Result<(), ChangeFailed> {
        let (refused, mut refusal) = oneshot::channel();
        let change = Operation::ChangeMembers { next, refused };
        let outcome = self.run(change, within).await;
        if let Ok(refused) = refusal.try_recv() {
            return Err(refused.into());
        }
        match outcome {
            Ok(Outcome::Applied(_)) => Ok(()),
            Ok(Outcome::Differs(_)) => Err(ChangeFailed::Overtaken),
            Err(Failed::Stopped) => Err(ChangeFailed::Stopped),
            _ => Err(ChangeFailed::Incomplete),
        }
    }

    async fn run(&self, what: Operation, within: Duration) -> Result<Outcome, Failed> {
        submit(&*self.env, &self.requests, what, within).await
    }

    /// Stops the node and frees its directory and its transport. Callers that still wait are told
    /// whether their changes can happen. Waits for the disk, also while it
    /// [is stalled](Self::is_stalled).
    ///
    /// # Errors
    ///
    /// If a fault had ended the node before.
    pub async fn shutdown(&self) -> Result<(), Fault> {
        // Fails if the node has stopped.
        let _ = self.requests.send(Request::Stop).await;
        self.failed().await.map_or(Ok(()), Err)
    }

    /// Waits until the node has ended. Returns the fault, or `None` after a shutdown.
    pub async fn failed(&self) -> Option<Fault> {
        let mut end = self.end.clone();
        let end = end.wait_for(Option::is_some).await;
        match end.as_deref() {
            Ok(Some(end)) => end.clone().err(),
            _ => Some(Fault::Abandoned),
        }
    }
}

fn changed(outcome: Outcome) -> Result<Changed, Failed> {
    match outcome {
        Outcome::Applied(version) => Ok(Changed::Applied(version)),
        Outcome::Differs(found) => Ok(Changed::Differs(found)),
        _ => Err(Failed::Unknown {
            why: "met the change of another node".into(),
        }),
    }
}
