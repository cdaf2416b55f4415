// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## Other ways to connect
//!
//! Use another constructor than `RedisCells::connect` only in these cases:
//!
//! | to | use |
//! |---|---|
//! | use a service that denies `INFO` | `RedisCells::connect_without_check` |
//! | share a `ConnectionManager` or a `MultiplexedConnection`; both stay with a silent server | `RedisCells::new`, whose docs say what a failover does to them |
//! | use Redis Cluster | `RedisCells::connect_cluster_checked` |
//! | use a Redis Cluster that denies `INFO` | `RedisCells::connect_cluster` |
//! | share a connection that resends commands; a `ClusterConnection` stays with a silent primary | `RedisCells::without_check` |
//!
//! ## Redis Cluster
//!
//! Enable the feature `cluster-async` of `redis`. The constructor refuses a cluster that may evict
//! keys, which is the default of ElastiCache and Memorystore.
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
//!     let cells = RedisCells::connect_cluster_checked(connect, "cells:").await?;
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
//! `connect` and `new` send `INFO memory` and `INFO replication` along with a call, at most once a
//! second. That is how they notice eviction or a replica. Read-only replicas refuse every call,
//! also without the check. The constructors for clusters send `INFO memory` to all primaries, as
//! often and in the background.
//!
//! In an ACL, `-@dangerous` denies `INFO`. With only `+info|memory`, the check misses a replica
//! that takes writes. In a cluster, add `+eval`, or loading a script waits for every node.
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
mod eviction;
mod list;
mod script;

use std::fmt;
use std::sync::Arc;

use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, Swapped, check_key,
};
use redis::aio::{ConnectionLike, MultiplexedConnection};
use redis::{RedisError, RedisResult};
use thiserror::Error;

use check::{Check, Unfit};
use cluster::Cluster;
use commands::mark_permanent;
use connection::{Connection, lock};
use eviction::Watch;

/// Cells in Redis or Valkey. Clones share the connection.
#[derive(Clone)]
pub struct RedisCells<C> {
    connection: Connection<C>,
    prefix: Arc<[u8]>,
    check: Option<Arc<Check>>,
    /// Whether the connection may send a command twice, and return only the error of the second
    /// copy.
    may_resend: bool,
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
    pub async fn connect<F>(
        connect: impl Fn() -> F + Send + 'static,
        prefix: &str,
    ) -> Result<Self, SetupError>
    where
        F: Future<Output = RedisResult<MultiplexedConnection>> + Send + 'static,
    {
        Self::connect_without_check(connect, prefix).checked().await
    }

    /// Like [`connect`](Self::connect), for services that deny `INFO`. The first call opens the
    /// connection.
    ///
    /// You must ensure that `maxmemory-policy` is `noeviction`, and that replicas are read-only.
    pub fn connect_without_check<F>(connect: impl Fn() -> F + Send + 'static, prefix: &str) -> Self
    where
        F: Future<Output = RedisResult<MultiplexedConnection>> + Send + 'static,
    {
        Self {
            connection: Connection::replaced(move || Box::pin(connect())),
            prefix: prefix.as_bytes().into(),
            check: None,
            may_resend: false,
        }
    }
}

impl<C: ConnectionLike + Clone> RedisCells<C> {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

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
    /// Fails if the server may delete cells when its memory is full, or does not answer
    /// `INFO memory`.
    pub async fn new(connection: C, prefix: &str) -> Result<Self, SetupError> {
        let cells = Self {
            may_resend: false,
            ..Self::without_check(connection, prefix)
        };
        cells.checked().await
    }

    /// Like [`new`](Self::new), for clusters and for services that deny `INFO`. You must ensure
    /// that `maxmemory-policy` is `noeviction`, and that replicas are read-only.
    ///
    /// The connection may send commands again, as `ClusterConnection` does. So each write that
    /// fails on it is [`CellError::Unknown`]. And a [`Swapped::Conflict`] has two possible reasons:
    /// another write came first, or the first copy of this write was done and then overwritten. The
    /// value must tell them apart, as with [`quorate_cells::settle`].
    ///
    /// A `ClusterConnection` stays with a silent primary, so prefer
    /// [`connect_cluster_checked`](Self::connect_cluster_checked).
    pub fn without_check(connection: C, prefix: &str) -> Self {
        Self {
            connection: Connection::given(connection),
            prefix: prefix.as_bytes().into(),
            check: None,
            may_resend: true,
        }
    }

    /// Cells under keys that begin with `prefix`, on a Redis Cluster whose failovers they follow.
    /// Calls fail while a primary may evict keys.
    ///
    /// `connect` must open a new `ClusterConnection`, or fail within a limited time. Give its
    /// client the addresses of several nodes. A call fails after a second without an answer. After
    /// a call has failed or was dropped, a task on this runtime connects again, at most once a
    /// second. The old connection serves the other nodes meanwhile.
    ///
    /// The connection may send a command again. [`without_check`](Self::without_check) says what
    /// that means for the result of a write.
    ///
    /// # Errors
    ///
    /// Fails if the first `connect` does, if a primary may delete cells when its memory is full, or
    /// if one does not answer `INFO memory` within a second.
    pub async fn connect_cluster_checked<F>(
        connect: impl Fn() -> F + Send + 'static,
        prefix: &str,
    ) -> Result<Self, SetupError>
    where
        C: Send + 'static,
        F: Future<Output = RedisResult<C>> + Send + 'static,
    {
        let cluster = Cluster::connect(connect).await?;
        let connection = lock(&cluster.current).clone();
        match eviction::ask(connection).await.map_err(explain_denial)? {
            Some(policy) => Err(SetupError::Evicts { policy }),
            None => Ok(Self::on_cluster(cluster, true, prefix)),
        }
    }

    /// Like [`connect_cluster_checked`](Self::connect_cluster_checked), for services that deny
    /// `INFO`. You must ensure that `maxmemory-policy` is `noeviction`. If the cluster shows
    /// another policy, a task logs an error, and calls go on. This call does not wait for that
    /// check.
    ///
    /// # Errors
    ///
    /// Fails if the first `connect` does.
    pub async fn connect_cluster<F>(
        connect: impl Fn() -> F + Send + 'static,
        prefix: &str,
    ) -> Result<Self, SetupError>
    where
        C: Send + 'static,
        F: Future<Output = RedisResult<C>> + Send + 'static,
    {
        let cluster = Cluster::connect(connect).await?;
        Ok(Self::on_cluster(cluster, false, prefix))
    }

    fn on_cluster(cluster: Cluster<C>, refuses_eviction: bool, prefix: &str) -> Self
    where
        C: Send + 'static,
    {
        let watch = Watch::start(Arc::clone(&cluster.current), refuses_eviction);
        Self {
            connection: Connection::Cluster(cluster, watch),
            prefix: prefix.as_bytes().into(),
            check: None,
            may_resend: true,
        }
    }

    async fn checked(mut self) -> Result<Self, SetupError> {
        let (connection, number) = self.connection.begin().await?;
        let verdict = check::ask(connection).await.map_err(explain_denial)?;
        self.connection.answered(number);
        if let Some(Unfit::Evicts { policy }) = verdict {
            return Err(SetupError::Evicts { policy });
        }
        // A program may start during a failover, so a replica fails only the calls.
        self.check = Some(Arc::new(Check::new(verdict.is_none())));
        Ok(self)
    }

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
            (Some(check), _) => check.guard(connection.clone(), send(connection)).await,
            (None, Connection::Cluster(cluster, eviction)) => {
                // A refusal also asks for a new connection, since the node may have been replaced.
                let call = async {
                    eviction.admit()?;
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
            match answer.await {
                Err(error) if self.may_resend => Err(error.into_unknown()),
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

fn explain_denial(error: RedisError) -> RedisError {
    if !check::is_denial(&error) {
        return error;
    }
    let advice = "the server denies INFO memory, which shows its maxmemory-policy; allow the \
                  command, or use `without_check`, `connect_without_check` or \
                  `connect_cluster`";
    (error.kind(), advice, error.to_string()).into()
}

/// Why a server cannot be used.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The server deletes keys when its memory is full. A deleted idempotency key runs its request
    /// again.
    #[error(
        "maxmemory-policy is {policy}, so the server may delete cells; set it to noeviction, or \
         use `without_check` if the service hides it"
    )]
    #[allow(missing_docs)]
    Evicts { policy: String },
    /// The server did not answer, or denies `INFO`.
    #[error(transparent)]
    Redis(#[from] RedisError),
}
