//! How much the tables may hold. To change a limit, edit it here and restart the members.
//!
//! Each new leader writes its limits into the log. So all replicas change them at the same command,
//! even while they run different programs.

use quorate_idempotency::{self as idempotency, SessionLimits};
use quorate_leases as leases;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Serialize)]
pub struct Limits {
    pub keys: idempotency::Limits,
    pub sessions: SessionLimits,
    pub leases: leases::Limits,
}

impl Default for Limits {
    /// A snapshot blocks the replica, so the state must stay small.
    fn default() -> Self {
        Self {
            keys: idempotency::Limits {
                keys: 100_000,
                keys_per_scope: 10_000, // so that one client cannot fill the store
                tombstones: 0,
                ..Default::default()
            },
            sessions: SessionLimits {
                sessions: 10_000,
                ..Default::default()
            },
            leases: leases::Limits::default(),
        }
    }
}
