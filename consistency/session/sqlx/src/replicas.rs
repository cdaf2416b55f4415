//! Chooses the server for a session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_session::session::{Op, Position};
use sqlx::PgPool;

use crate::epoch::Epoch;
use crate::server::{Link, Server, within};
use crate::status::Status;
use crate::{Guarantees, SessionError};

/// Each restart of a server adds confirmations. A forgotten one costs a query at the primary.
const MAX_CONFIRMED: usize = 1_024;

/// A primary of PostgreSQL and its physical standbys. Create one for the process, and clone it.
#[derive(Clone, Debug)]
pub struct PgReplicas {
    primary: Arc<Server>,
    standbys: Arc<[Arc<Server>]>,
    known: Arc<Known>,
    pub(crate) guarantees: Guarantees,
    pub(crate) timeout: Duration,
}

/// What all sessions share. Nothing here comes from a token.
#[derive(Debug, Default)]
struct Known {
    turn: AtomicUsize,
    /// The epoch in the primary's last answer.
    epoch: Mutex<Option<Epoch>>,
    /// How far the standby with this start time has replayed the log of this epoch.
    confirmed: Mutex<BTreeMap<(u64, Epoch), u64>>,
}

impl PgReplicas {
    /// Opens no connection. After a failover, `primary` must lead to the new primary.
    pub fn new(primary: PgPool, standbys: impl IntoIterator<Item = PgPool>) -> Self {
        Self {
            primary: Server::new(primary),
            standbys: standbys.into_iter().map(Server::new).collect(),
            known: Arc::default(),
            guarantees: Guarantees::READ_YOUR_WRITES,
            timeout: Duration::from_secs(1),
        }
    }

    /// Sets the guarantees of each session. The default is [`Guarantees::READ_YOUR_WRITES`].
    #[must_use]
    pub fn with_guarantees(self, guarantees: Guarantees) -> Self {
        Self { guarantees, ..self }
    }

    /// Sets how long a server may take to provide a connection and tell its position. The default
    /// is 1 s. A call that only the primary can serve waits for its pool's `acquire_timeout`.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Connects to the next standby that has all of `needed`.
    pub(crate) async fn standby(&self, needed: &[Position]) -> Option<(Link, Epoch)> {
        let (wanted, index) = match needed {
            [] => (None, 0),
            [seen] => (Some(Epoch(seen.epoch)), seen.index),
            // Only the primary can compare epochs.
            _ => return None,
        };
        let turn = self.known.turn.fetch_add(1, Relaxed);
        let (last, first) = self
            .standbys
            .split_at(turn.checked_rem(self.standbys.len())?);
        for standby in first.iter().chain(last) {
            let connect = standby.connect(Op::Read, |old| self.confirmed(old, index).is_some());
            if let Some((link, status)) = standby.attempt(self.timeout, connect).await
                // If this is the primary's own pool, `confirm` could wait for our connection.
                && status.standby
                && let Some(epoch) = self.confirm(&status, wanted, index).await
                && wanted.is_none_or(|wanted| wanted == epoch)
            {
                return Some((link, epoch));
            }
        }
        None
    }

    /// Returns the epoch whose log a standby has up to `index`.
    ///
    /// The standby alone cannot tell: after a failover, it can pass the position of a lost write
    /// while it still names the old timeline. So we ask the primary *after* the standby. If the
    /// primary is still in an epoch, the standby had replayed nothing of a later one.
    async fn confirm(&self, standby: &Status, wanted: Option<Epoch>, index: u64) -> Option<Epoch> {
        if standby.position < index || self.epoch().is_some_and(|epoch| !standby.is_in(epoch)) {
            return None;
        }
        if let Some(epoch) = self.confirmed(standby, index) {
            return Some(epoch);
        }
        let primary = self.primary.attempt(self.timeout, self.primary.ask()).await;
        let Some(primary) = primary.filter(|status| !status.standby) else {
            // A standby that receives a log may follow a new primary that we cannot reach.
            let epoch = self.epoch().or(wanted).unwrap_or(standby.epoch);
            return (standby.is_in(epoch) && (index == 0 || !standby.receiving)).then_some(epoch);
        };
        *self.known.epoch.lock() = Some(primary.epoch);
        if !standby.is_in(primary.epoch) || standby.position > primary.position {
            return None;
        }
        let mut confirmed = self.known.confirmed.lock();
        if confirmed.len() >= MAX_CONFIRMED {
            confirmed.clear();
        }
        confirmed.insert((standby.started, primary.epoch), standby.position);
        Some(primary.epoch)
    }

    /// Like `confirm`, from earlier answers of the primary.
    fn confirmed(&self, standby: &Status, index: u64) -> Option<Epoch> {
        let epoch = self.epoch().filter(|&epoch| standby.is_in(epoch))?;
        (index <= self.replayed(standby, epoch)?.min(standby.position)).then_some(epoch)
    }

    /// How far a server is confirmed to have replayed the log of `epoch`.
    pub(crate) fn replayed(&self, server: &Status, epoch: Epoch) -> Option<u64> {
        let confirmed = self.known.confirmed.lock();
        confirmed.get(&(server.started, epoch)).copied()
    }

    /// Connects to the primary. Its status is new, or has all of `seen`.
    pub(crate) async fn primary(
        &self,
        op: Op,
        seen: &[Position],
    ) -> Result<(Link, Status), SessionError> {
        let enough = |old: &Status| !old.standby && seen.iter().all(|&seen| seen <= old.end());
        let limit = self.primary.pool.options().get_acquire_timeout();
        let (mut link, status) = within(limit, self.primary.connect(op, enough)).await?;
        if status.standby {
            // The next connection resolves the primary's name again.
            link.discard = true;
            return Err(SessionError::NoPrimary);
        }
        *self.known.epoch.lock() = Some(status.epoch);
        Ok((link, status))
    }

    pub(crate) fn epoch(&self) -> Option<Epoch> {
        *self.known.epoch.lock()
    }
}
