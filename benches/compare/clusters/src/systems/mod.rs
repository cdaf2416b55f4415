//! A map from numbers to bytes in each system.

pub mod clients;
pub mod etcd;
pub mod floor;
pub mod hiqlite;
pub mod member;
pub mod memory;
pub mod open_raft;
pub mod service;
pub mod sqlite;

use anyhow::Result;
use bytes::Bytes;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

/// The libraries save a snapshot when the log has twice the size of the state. `Member` also
/// counts the headers of its entries, so its snapshots come slightly earlier.
pub const WRITES_PER_SNAPSHOT: u64 = 2 * crate::load::KEYS;

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize, clap::ValueEnum)]
pub enum System {
    Member,
    Openraft,
    Floor,
    FloorWithState,
    Sqlite,
    Hiqlite,
    Service,
    Etcd,
    Node,
    #[value(skip)]
    MemberBaseline,
    #[value(skip)]
    SqliteBaseline,
    #[value(skip)]
    NodeBaseline,
}

impl System {
    /// The system itself, or the one of which it is a baseline.
    pub fn kind(self) -> Self {
        match self {
            Self::MemberBaseline => Self::Member,
            Self::SqliteBaseline => Self::Sqlite,
            Self::NodeBaseline => Self::Node,
            other => other,
        }
    }

    pub fn is_baseline(self) -> bool {
        self.kind() != self
    }

    pub fn is_ours(self) -> bool {
        matches!(
            self,
            Self::Member | Self::Sqlite | Self::Service | Self::Node
        )
    }

    /// A floor only writes.
    pub fn is_floor(self) -> bool {
        matches!(self, Self::Floor | Self::FloorWithState)
    }

    pub fn has_sqlite(self) -> bool {
        matches!(self.kind(), Self::Sqlite | Self::Hiqlite)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Member => "quorate Member",
            Self::Openraft => "openraft",
            Self::Floor => "floor: no Raft",
            Self::FloorWithState => "floor: with the state",
            Self::Sqlite => "quorate Member, SQLite",
            Self::Hiqlite => "hiqlite",
            Self::Service => "quorate serve",
            Self::Etcd => "etcd",
            Self::Node => "quorate Node",
            Self::MemberBaseline | Self::SqliteBaseline | Self::NodeBaseline => "baseline",
        }
    }
}

/// One node, as its callers see it.
pub trait Store: Send + Sync + 'static {
    fn leads(&self) -> impl Future<Output = Result<bool>> + Send;

    /// Returns when a majority has synced the write, and this node has applied it.
    fn put(&self, key: u64, value: Bytes) -> impl Future<Output = Result<()>> + Send;

    /// Fails if the key is missing. A read that is not linearizable sees this node's own state.
    fn get(&self, key: u64, is_linearizable: bool) -> impl Future<Output = Result<Bytes>> + Send;

    /// Writes all pairs, with the system's call for batches if it has one.
    fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> impl Future<Output = Result<()>> + Send {
        let puts = try_join_all(pairs.into_iter().map(|(key, value)| self.put(key, value)));
        async { puts.await.map(drop) }
    }
}
