// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## Other ways to connect
//!
//! | to | use |
//! |---|---|
//! | use Redis Cluster | [`RedisCells::connect_cluster`] |
//! | share a `ConnectionManager` or a `MultiplexedConnection`; both stay with a silent server | [`RedisCells::new`], whose docs say what a failover does to them |
//! | use a server that may lose writes, or that denies `INFO` | [`accept_lost_writes`](Setup::accept_lost_writes) after any constructor |
//!
//! ## Redis Cluster
//!
//! Enable the feature `cluster-async` of `redis`. The constructor checks the settings of every
//! primary.
//!
//! ```rust,no_run
//! use quorate_cells_redis::RedisCells;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let client = redis::cluster::ClusterClient::new(["redis://one", "redis://two"])?;
//!     let connect = move || {
//!         let client = client.clone();
//!         async move { client.get_async_connection().await }
//!     };
//!     let cells = RedisCells::connect_cluster(connect, "cells:").await?;
//!     Ok(())
//! }
//! ```
//!
//! ## Sentinel
//!
//! Enable the feature `sentinel` of `redis`, and ask the Sentinels for each new connection:
//!
//! ```rust,no_run
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let connect = || async {
//!         let mut sentinel = redis::sentinel::Sentinel::build(vec!["redis://localhost:26379"])?;
//!         let primary = sentinel.async_master_for("main", None).await?;
//!         primary.get_multiplexed_async_connection().await
//!     };
//!     let cells = quorate_cells_redis::RedisCells::connect(connect, "cells:").await?;
//!     Ok(())
//! }
//! ```
//!
//! `SENTINEL FAILOVER` alone loses writes, because the old primary acknowledges them until Sentinel
//! demotes it. A planned failover loses none with these steps:
//!
//! 1. Send `CLIENT PAUSE 600000 WRITE` to the primary. Wait until its `ROLE` shows every replica at
//!    the primary's offset.
//! 2. Send `SENTINEL FAILOVER main` to a Sentinel. Wait until it names the new primary.
//! 3. Before the pause ends, send `REPLICAOF` with the new address to the old primary, and then
//!    `CLIENT UNPAUSE`.
//!
//! ## Checks and permissions
//!
//! The cells read the settings with `INFO` and `CONFIG GET`, and judge by those that the server
//! shows. `INFO` shows `maxmemory-policy`, `appendonly` and the role. Only `CONFIG GET` shows
//! `appendfsync` and `no-appendfsync-on-rewrite`. After the server has denied `CONFIG GET`, the
//! cells no longer send it. A server that shows none of the settings is refused.
//!
//! `connect` and `new` repeat the check along with a call, at most once a second. `connect` also
//! checks each new connection before it uses it. `connect_cluster` asks all primaries, at most once
//! a second and in the background. Read-only replicas refuse every call by themselves.
//!
//! In an ACL, `-@dangerous` denies `INFO` and `CONFIG GET`. In a cluster, add `+eval`, or loading a
//! script waits for every node. There, `+cluster|countkeysinslot` avoids a harmless entry in the
//! ACL log for each check with `CONFIG GET`.
//!
//! ## Listings
//!
//! A listing scans all keys of the database, about 500 with each call, and needs `+scan +getrange`.
//! After a restart or a failover it starts again. Without `+info|server` it cannot notice these,
//! and may miss cells.
//!
//! Redis Cluster refuses a listing, unless the prefix has a hash tag, such as `{cells}:`. The tag
//! puts all cells on one node.

mod check;
mod cluster;
mod commands;
mod connection;
mod list;
mod script;
mod settings;
mod setup;
mod watch;

use std::fmt;
use std::sync::Arc;

use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, Swapped, check_key,
};
use redis::RedisResult;
use redis::aio::{ConnectionLike, MultiplexedConnection};

use check::{Check, Judge};
use cluster::Cluster;
use commands::mark_permanent;
use connection::Connection;
pub use setup::{Setup, SetupError};
use watch::Watch;

/// Cells in Redis or Valkey. Clones share the connection.
#[derive(Clone)]
pub struct RedisCells<C> {
    connection: Connection<C>,
    prefix: Arc<[u8]>,
    check: Option<Arc<Check>>,
}

impl RedisCells<MultiplexedConnection> {
    /// Cells under keys that begin with `prefix`, on whichever server is the primary.
    ///
    /// `connect` must open a new connection to the current primary, or fail within a limited time.
    /// The cells call it again after the connection breaks, times out or is silent for a second,
    /// and after the server turns out to be a replica or to lack the replicas that it needs. The
    /// call that notices this fails, and the next call uses the new connection. A connection whose
    /// server still answers is replaced at most once a second.
    ///
    /// # Errors
    ///
    /// Fails if `connect` does, and for the reasons of [`new`](Self::new).
    pub fn connect<F>(
        connect: impl Fn() -> F + Send + 'static,
        prefix: &str,
    ) -> Setup<MultiplexedConnection>
    where
        F: Future<Output = RedisResult<MultiplexedConnection>> + Send + 'static,
    {
        Self::on_one_server(Connection::replaced(move || Box::pin(connect())), prefix)
    }
}

impl<C: ConnectionLike + Clone + Send + Sync + 'static> RedisCells<C> {
    /// Cells under keys that begin with `prefix`, on a connection to one server. The connection
    /// must send each command once, as `ConnectionManager` and `MultiplexedConnection` do.
    ///
    /// If the server of a `ConnectionManager` has become a replica, the cells send `QUIT`, at most
    /// once a second. The manager then reconnects to its address, and commands that its other users
    /// send at that moment can fail. The manager stays with a server that is silent. Any other
    /// connection, also a wrapper around a manager, stays with a replica too. To follow these
    /// failovers, use [`connect`](RedisCells::connect).
    ///
    /// # Errors
    ///
    /// Fails if the server does not answer. Unless you call [`Setup::accept_lost_writes`], it also
    /// fails if the server's settings let it lose writes, or if the server shows none of them.
    #[allow(clippy::new_ret_no_self, reason = "awaiting it returns `Self`")]
    pub fn new(connection: C, prefix: &str) -> Setup<C> {
        Self::on_one_server(Connection::given(connection), prefix)
    }

    /// Cells under keys that begin with `prefix`, on a Redis Cluster whose failovers they follow.
    ///
    /// `connect` must open a new `ClusterConnection`, or fail within a limited time. Give its
    /// client the addresses of several nodes. A call fails after a second without an answer. After
    /// a call has failed or was dropped, a task on this runtime connects again, at most once a
    /// second. The old connection serves the other nodes meanwhile.
    ///
    /// The connection may send a command again. So each write that fails on it is
    /// [`CellError::Unknown`]. And a [`Swapped::Conflict`] has two possible reasons: another write
    /// came first, or the first copy of this write was done and then overwritten. The value must
    /// tell them apart, as with [`quorate_cells::settle`].
    ///
    /// # Errors
    ///
    /// Fails if the first `connect` does. Unless you call [`Setup::accept_lost_writes`], it also
    /// fails if the settings of a primary let it lose writes, if the cluster shows none of them, or
    /// if a primary does not answer within a second.
    pub fn connect_cluster<F>(connect: impl Fn() -> F + Send + 'static, prefix: &str) -> Setup<C>
    where
        F: Future<Output = RedisResult<C>> + Send + 'static,
    {
        let prefix = prefix.as_bytes().into();
        Setup::new(move |accepts_loss| async move {
            let cluster = Cluster::connect(connect).await?;
            let watch = Watch::start(Arc::clone(&cluster.current), accepts_loss).await?;
            Ok(Self {
                connection: Connection::Cluster(cluster, watch),
                prefix,
                check: None,
            })
        })
    }

    /// Another name of [`connect_cluster`](Self::connect_cluster).
    #[deprecated(since = "0.2.0", note = "use `connect_cluster`, which checks too")]
    pub fn connect_cluster_checked<F>(
        connect: impl Fn() -> F + Send + 'static,
        prefix: &str,
    ) -> Setup<C>
    where
        F: Future<Output = RedisResult<C>> + Send + 'static,
    {
        Self::connect_cluster(connect, prefix)
    }

    fn on_one_server(connection: Connection<C>, prefix: &str) -> Setup<C> {
        let prefix = prefix.as_bytes().into();
        Setup::new(move |accepts_loss| async move {
            let (first, number) = connection.begin().await?;
            let check = Check::start(first, number, Judge::new(accepts_loss)).await?;
            connection.answered(number);
            Ok(Self {
                connection,
                prefix,
                check: check.map(Arc::new),
            })
        })
    }
}

impl<C: ConnectionLike + Clone> RedisCells<C> {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

    fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.prefix, key].concat()
    }

    async fn call<T, F>(&self, send: impl FnOnce(C) -> F) -> Result<T, CellError>
    where
        F: Future<Output = Result<T, CellError>>,
    {
        let begun = self.connection.begin().await;
        let (connection, number) =
            begun.map_err(|error| mark_permanent(CellError::NotDone(error.into())))?;
        let answer = match (&self.check, &self.connection) {
            (Some(check), _) => {
                check
                    .guard(connection.clone(), number, send(connection))
                    .await
            }
            (None, Connection::Cluster(cluster, watch)) => {
                // A refusal also asks for a new connection, since the node may have been replaced.
                let call = async {
                    watch.admit()?;
                    send(connection).await
                };
                cluster.watch(call).await
            }
            (None, _) => send(connection).await,
        };
        match answer {
            Ok(answer) => {
                self.connection.answered(number);
                Ok(answer)
            }
            Err(error) => Err(mark_permanent(self.connection.failed(number, error).await)),
        }
    }
}

impl<C: ConnectionLike + Clone + Send + Sync> CellStore for RedisCells<C> {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async {
            check_key(key)?;
            let key = self.key(key);
            self.call(|connection| commands::load(connection, &key))
                .await
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            swap.check(Self::MAX_VALUE_BYTES)?;
            let key = self.key(&swap.key);
            let answer = self.call(|connection| commands::swap(connection, &key, swap));
            // A cluster's client may send a command twice, and return the error of the second copy.
            // Only the check can tell that a given connection is not such a client.
            let may_resend = match self.connection {
                Connection::Cluster(..) => true,
                Connection::Given(_) => self.check.is_none(),
                Connection::Managed(..) | Connection::Replaced(_) => false,
            };
            match answer.await {
                Err(error) if may_resend => Err(error.into_unknown()),
                answer => answer,
            }
        })
    }
}

impl<C: ConnectionLike + Clone + Send + Sync> ListCells for RedisCells<C> {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(self.call(move |connection| list::page(connection, &self.prefix, prefix, cursor)))
    }
}

impl<C> fmt::Debug for RedisCells<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisCells")
            .field("prefix", &String::from_utf8_lossy(&self.prefix))
            .finish_non_exhaustive()
    }
}
