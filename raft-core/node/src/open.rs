//! Opening the log and starting a node in one call.

use std::path::Path;

use quorate_raft_core::Message;
use quorate_raft_log::{Log, LogOptions};
use quorate_transport::Transport;

use crate::{Node, NodeOptions, Replicated, StartError};

impl<S: Replicated> Node<S> {
    /// Starts a member with the log in `directory`. Creates the directory if it does not exist.
    ///
    /// `options` are a [`Config`](quorate_raft_core::Config) or [`NodeOptions`]. `state` is the
    /// state before the first command. Call it inside a tokio runtime with time enabled. The [crate
    /// docs](crate) have an example. For other settings of the log, use [`start`](Self::start).
    ///
    /// The same call is right for the first start and for every later one. The directory stores the
    /// id of the member and the founders of its cluster. Later starts must name the same founders,
    /// or none with [`Config::joining`](quorate_raft_core::Config::joining), even if the members
    /// have changed since. To change the members, use
    /// [`change_membership`](Self::change_membership).
    ///
    /// If the directory is empty although the member has run before, for example because a volume
    /// is not mounted, the other members end the node with
    /// [`Fault::Rejected`](crate::Fault::Rejected). A single member has nobody who knows that: see
    /// [`reopen`](Self::reopen).
    pub fn open<T>(
        directory: &Path,
        options: impl Into<NodeOptions>,
        transport: T,
        state: S,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        Self::open_with(
            directory,
            LogOptions::default(),
            options.into(),
            transport,
            state,
        )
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
        Self::open_with(directory, log, options.into(), transport, state)
    }

    fn open_with<T>(
        directory: &Path,
        log: LogOptions,
        options: NodeOptions,
        transport: T,
        state: S,
    ) -> Result<Self, StartError>
    where
        T: Transport<Message = Message> + Send + 'static,
    {
        let (log, opened) = Log::open(directory, log)?;
        Self::start(options, log, opened, transport, state)
    }
}
