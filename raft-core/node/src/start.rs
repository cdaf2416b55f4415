//! Opening the log of a single node, and starting its task.

use std::path::Path;
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_raft_core::{LogRegression, Message};
use quorate_raft_log::{Log, LogOptions, LogStore, OpenError, Opened, Repair};
use quorate_transport::Transport;

use crate::alone::Alone;
use crate::assemble::{Origin, assemble};
use crate::contacts::Contacts;
use crate::driver::Common;
use crate::env::{Env, System};
use crate::options::room_for_log;
use crate::recorder::Recorder;
use crate::snapshots::Folder;
use crate::work::{Pools, Threads};
use crate::{Node, NodeOptions, Replicated, StartError};

impl<S: Replicated> Node<S> {
    /// Starts a member with the log in `directory`. Creates the directory if it does not exist.
    ///
    /// `options` are a [`Config`](quorate_raft_core::Config) or [`NodeOptions`]. `state` is the
    /// state before the first command. Call it inside a tokio runtime with time enabled. The [crate
    /// docs](crate) have an example. For other settings of the log, use [`start`](Self::start).
    ///
    /// The same call is right for the first start and for every later one. The directory stores the
    /// id of the member and the initial members of its cluster. Later starts must name the same
    /// initial members, or none with [`Config::joining`](quorate_raft_core::Config::joining), even
    /// if the members have changed since. To change the members, use
    /// [`change_membership`](Self::change_membership).
    ///
    /// If the directory is empty although the member has run before, for example because a volume
    /// is not mounted, the other members end the node with
    /// [`Fault::Rejected`](crate::Fault::Rejected). A single member has nobody who knows that: see
    /// [`reopen`](Self::reopen).
    ///
    /// A member with peers [repairs](Log::repair) a damaged log or snapshot from them, unless it
    /// has [`LogRegression::Halt`].
    pub fn open<T>(
        directory: &Path,
        options: impl Into<NodeOptions>,
        transport: T,
        state: S,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        let options = options.into();
        let (log, opened) = open_log(directory, LogOptions::default(), &options)?;
        Self::start(options, log, opened, transport, state)
    }

    /// Like [`open`](Self::open), but refuses a directory without a log.
    ///
    /// Use it for the later starts of a cluster with a single member. If its volume is not mounted,
    /// the directory looks empty, and the member would start with an empty state. In a larger
    /// cluster, the other members notice that.
    ///
    /// ```
    /// # use quorate_raft_node::{Bytes, Memory};
    /// use quorate_raft_node::{Config, Index, Node, NodeId, NodeOptions, RestoreError, StateMachine};
    ///
    /// # struct Count(u64);
    /// # impl StateMachine for Count {
    /// #     type Response = ();
    /// #     fn apply(&mut self, _: Index, _: &Bytes) { self.0 += 1 }
    /// #     fn snapshot(&self) -> Bytes { Bytes::copy_from_slice(&self.0.to_le_bytes()) }
    /// #     fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> { Ok(()) }
    /// # }
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let volume = tempfile::tempdir()?;
    /// # let directory = volume.path().join("n1");
    /// # let transport = || Memory::mesh([NodeId(1)], 64).remove(0);
    /// let config = Config::new(NodeId(1), [NodeId(1)]);
    /// let missing = Node::reopen(&directory, config.clone(), transport(), Count(0));
    /// assert!(missing.is_err(), "the directory has no log yet");
    ///
    /// let node = Node::open(&directory, config.clone(), transport(), Count(0))?;
    /// node.shutdown().await?;
    ///
    /// let mut options = NodeOptions::new(config);
    /// options.snapshot_every = 1_000_000;
    /// let node = Node::reopen(&directory, options, transport(), Count(0))?;
    /// # node.shutdown().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn reopen<T>(
        directory: &Path,
        options: impl Into<NodeOptions>,
        transport: T,
        state: S,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        let log = LogOptions {
            must_exist: true,
            ..LogOptions::default()
        };
        let options = options.into();
        let (log, opened) = open_log(directory, log, &options)?;
        Self::start(options, log, opened, transport, state)
    }

    /// Starts a member with the result of [`Log::repair`] or [`Log::open`]. Call it inside a tokio
    /// runtime with time enabled.
    ///
    /// `state` is the state before the first command. The node restores the snapshot of the log
    /// into it, and applies the committed commands after the snapshot again. A torn end of the log
    /// and damaged snapshots are logged as warnings.
    pub fn start<T>(
        options: NodeOptions,
        log: Log,
        opened: Opened,
        transport: T,
        state: S,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        Self::start_in(System::current()?, options, log, opened, transport, state)
    }

    /// Like [`start`](Self::start), with the clock, the threads and the files of `env`. The log
    /// must be on that file system.
    #[doc(hidden)]
    pub fn start_in<T>(
        env: Arc<dyn Env>,
        options: NodeOptions,
        mut log: Log,
        mut opened: Opened,
        transport: T,
        mut state: S,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        warn_of_losses(options.raft.id, &log, &opened);
        log.founders(options.raft.id, &options.raft.founders)?;
        let mut folder = Folder::in_directory(env, &log.directory());
        if may_repair(&options)
            && let Some(damage) = folder.find_damage(opened.snapshot.as_ref(), &mut state)
            && let Some(repaired) = log.give_up_snapshot(damage)?
        {
            opened = repaired;
            warn_of_repair(options.raft.id, log.repaired());
        }
        let has_repaired = log.has_replaced_files() || !opened.damaged_snapshots.is_empty();
        let log = Box::new(log);
        begin(options, log, opened, folder, has_repaired, transport, state)
    }

    /// Like [`open`](Self::open), with a log in a storage engine of your own. `directory` is for
    /// large snapshots and durable states. It must belong to the log: move and delete both
    /// together.
    pub fn open_with_store<T>(
        directory: &Path,
        options: impl Into<NodeOptions>,
        store: impl LogStore,
        transport: T,
        state: S,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        let mut store: Box<dyn LogStore> = Box::new(store);
        let opened = store.recover().map_err(StartError::Store)?;
        let folder = Folder::in_directory(System::current()?, directory);
        begin(
            options.into(),
            store,
            opened,
            folder,
            false,
            transport,
            state,
        )
    }
}

fn begin<S, T>(
    mut options: NodeOptions,
    log: Box<dyn LogStore>,
    opened: Opened,
    folder: Folder,
    has_repaired: bool,
    transport: T,
    state: S,
) -> Result<Node<S>, StartError>
where
    S: Replicated,
    T: Transport<Message = Message> + Send + 'static,
{
    folder.make_private();
    let env = Arc::clone(folder.env());
    options.fit_log(room_for_log(&**env.files(), folder.path()));
    let threads = Threads {
        has_disk: !log.never_blocks(),
        apply: 1,
        snapshot: 1,
    };
    let pools = Pools::start(&options, &env, &threads)?;
    let origin = Origin {
        options: &options,
        config: options.raft.clone(),
        log,
        opened,
        folder,
        max_message_bytes: transport.max_message_bytes(),
        has_repaired,
    };
    let mut parts = assemble(origin, &pools, state)?;
    let alone = Alone {
        member: parts.member,
        recorder: Recorder::new(parts.raft, options.flight_recorder.as_ref(), env.files()),
        contacts: Contacts::new(transport, options.raft.election_timeout),
        common: Common::new(pools, Arc::new(options), false),
        proof: Arc::default(),
    };
    parts.handle.proof = Some(Arc::clone(&alone.proof));
    let node = Node::new(parts.handle);
    // A feature must not change the run of a simulation, as a task or a subscriber would.
    #[cfg(feature = "metrics")]
    if env.has_tokio_timers() {
        env.spawn(Box::pin(crate::metrics::facade::report(node.subscribe())));
    }
    env.spawn(Box::pin(alone.run(parts.log)));
    Ok(node)
}

pub(crate) fn may_repair(options: &NodeOptions) -> bool {
    options.raft.log_regression != LogRegression::Halt
}

fn open_log(
    directory: &Path,
    log: LogOptions,
    options: &NodeOptions,
) -> Result<(Log, Opened), OpenError> {
    let open = if may_repair(options) {
        Log::repair
    } else {
        Log::open
    };
    open(directory, log)
}

pub(crate) fn warn_of_repair(id: NodeId, repair: Option<&Repair>) {
    if let Some(Repair {
        damage,
        kept_in,
        intact,
        lost,
        ..
    }) = repair
    {
        tracing::warn!(
            id = id.0, damage, kept_in = %kept_in.display(), %intact, %lost,
            "the log was damaged, and now ends at `intact`. Other members send the entries up to \
             `lost` again. Check the disk"
        );
    }
}

fn warn_of_losses(id: NodeId, log: &Log, opened: &Opened) {
    warn_of_repair(id, log.repaired());
    if opened.torn_bytes > 0 {
        tracing::warn!(
            id = id.0,
            file = %log.last_file().display(),
            last_index = opened.recovered.last.0,
            bytes = opened.torn_bytes,
            "removed an unfinished write after last_index. This is normal after a crash. If there \
             was none, check the disk: it may have lost acknowledged entries"
        );
    }
    for file in &opened.damaged_snapshots {
        tracing::warn!(
            id = id.0,
            file = %file.display(),
            "a snapshot is damaged. The log still has its entries, but check the disk"
        );
    }
}
