//! The systems that come with this program.

use std::collections::HashMap;

use anyhow::{Result, bail};
use clap::ValueEnum;
use quorate_compare_floor::Floor;
use quorate_compare_system::harness::run;
use quorate_compare_system::{Abilities, Place};
use quorate_measure::Role;

use super::floor_state::Snapshotting;

/// Baselines know the systems by the names of these variants.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub enum Kind {
    Member,
    Node,
    Groups,
    Openraft,
    Floor,
    FloorWithState,
    Sqlite,
    Hiqlite,
    Service,
    Etcd,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Member => "quorate Member",
            Self::Node => "quorate Node",
            Self::Groups => "quorate Groups",
            Self::Openraft => "openraft",
            Self::Floor => "floor: no Raft",
            Self::FloorWithState => "floor: with the state",
            Self::Sqlite => "quorate Member, SQLite recipe",
            Self::Hiqlite => "hiqlite (rebuilds its database after a crash)",
            Self::Service => "quorate serve",
            Self::Etcd => "etcd",
        }
    }

    /// The value of [`Place::system`].
    pub fn tag(self) -> String {
        format!("{self:?}")
    }

    pub fn role(self) -> Role {
        match self {
            Self::Member | Self::Node | Self::Groups | Self::Sqlite | Self::Service => Role::Ours,
            Self::Openraft | Self::Hiqlite | Self::Etcd => Role::Rival,
            Self::Floor | Self::FloorWithState => Role::Floor,
        }
    }

    pub fn is_built(self) -> bool {
        let is_on_sqlite = matches!(self, Self::Sqlite | Self::Hiqlite);
        let is_service = matches!(self, Self::Service | Self::Etcd);
        (cfg!(feature = "sqlite") || !is_on_sqlite) && (cfg!(feature = "services") || !is_service)
    }

    pub fn abilities(self, has_default_timeouts: bool) -> Abilities {
        let timeouts: fn(bool) -> String = match self {
            Self::Member => quorate_compare_member::timeouts,
            Self::Openraft => quorate_compare_openraft::timeouts,
            #[cfg(feature = "sqlite")]
            Self::Sqlite => quorate_compare_sqlite::timeouts,
            #[cfg(feature = "sqlite")]
            Self::Hiqlite => quorate_compare_hiqlite::timeouts,
            #[cfg(feature = "services")]
            Self::Service => quorate_compare_services::service::timeouts,
            #[cfg(feature = "services")]
            Self::Etcd => quorate_compare_services::etcd::timeouts,
            _ => return Abilities::default(),
        };
        let timeouts = timeouts(has_default_timeouts);
        Abilities::default().with_reads().with_failover(timeouts)
    }
}

pub fn run_node(place: &Place) -> Result<()> {
    let mut kinds = Kind::value_variants().iter();
    match kinds.find(|kind| kind.tag() == place.system) {
        Some(Kind::Member | Kind::Node) => quorate_compare_member::run(place),
        Some(Kind::Groups) => quorate_compare_member::groups::run(place),
        Some(Kind::Openraft) => quorate_compare_openraft::run(place),
        Some(Kind::Floor) => run(place, async |place| Floor::start(place, HashMap::new())),
        Some(Kind::FloorWithState) => run(place, async |place| {
            Floor::start(place, Snapshotting::new(&place.folder))
        }),
        #[cfg(feature = "sqlite")]
        Some(Kind::Sqlite) => quorate_compare_sqlite::run(place),
        #[cfg(feature = "sqlite")]
        Some(Kind::Hiqlite) => quorate_compare_hiqlite::run(place),
        None => bail!("pass another build of the comparison with --baseline, not with --system"),
        Some(kind) => bail!("this build runs no node of {}", kind.name()),
    }
}
