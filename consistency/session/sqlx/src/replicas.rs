//! The settings of sessions, and what they share about the primary.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_session::session::{Op, Position};
use sqlx::PgPool;

use crate::epoch::{Epoch, UNRECORDED};
use crate::lag::Samples;
use crate::lineage::Lineage;
use crate::server::{Link, Role, Server, within};
use crate::status::{Loss, Status, own_clock};
use crate::{Guarantees, SessionError, events};

/// A primary of PostgreSQL and its physical standbys. Create one for the process, and clone it.
#[derive(Clone, Debug)]
pub struct PgReplicas {
    pub(crate) primary: Arc<Server>,
    pub(crate) standbys: Arc<[Arc<Server>]>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) guarantees: Guarantees,
    pub(crate) timeout: Duration,
    pub(crate) max_lag: Option<Duration>,
    pub(crate) token_lifetime: Duration,
    pub(crate) has_read_only_readers: bool,
    pub(crate) reports_possible_losses: bool,
}

/// What all sessions share.
#[derive(Debug, Default)]
pub(crate) struct Shared {
    /// Which standby the next read tries first.
    pub(crate) turn: AtomicUsize,
    pub(crate) lineage: Mutex<Lineage>,
    pub(crate) samples: Mutex<Samples>,
}

impl PgReplicas {
    /// Opens no connection. After a failover, `primary` must lead to the new primary.
    pub fn new(primary: PgPool, standbys: impl IntoIterator<Item = PgPool>) -> Self {
        events::register();
        let standbys = standbys.into_iter();
        Self {
            primary: Server::new(primary, Role::Primary),
            standbys: standbys
                .map(|pool| Server::new(pool, Role::Standby))
                .collect(),
            shared: Arc::default(),
            guarantees: Guarantees::READ_YOUR_WRITES,
            timeout: Duration::from_secs(1),
            max_lag: None,
            token_lifetime: Duration::from_secs(5 * 60),
            has_read_only_readers: false,
            reports_possible_losses: true,
        }
    }

    /// Checks that the primary answers, and that it tells the position of its log. Call this when
    /// the program starts.
    ///
    /// # Errors
    ///
    /// [`Unsupported`](SessionError::Unsupported) if the database refuses the status functions, as
    /// Aurora does. [`NoPrimary`](SessionError::NoPrimary) and
    /// [`Database`](SessionError::Database) as for [`writer`](crate::PgSession::writer).
    pub async fn check(&self) -> Result<(), SessionError> {
        self.connect_primary(Op::Write, &[]).await.map(drop)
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

    /// Lets a standby serve only while it has everything that the primary had written this long
    /// ago. That also protects users without a token. By default the lag has no limit.
    ///
    /// Reads then ask the primary for its position eight times in this period, and depend on no
    /// server's clock. While the primary is down for longer, no standby serves.
    #[must_use]
    pub fn with_max_lag(self, max_lag: Duration) -> Self {
        let max_lag = Some(max_lag);
        Self { max_lag, ..self }
    }

    /// Sets for how long after its last change a token can cause
    /// [`PossiblyLost`](SessionError::PossiblyLost). The default is 5 minutes, by the primary's
    /// clock.
    ///
    /// If nothing proves whether an older token has survived a failover, it is renewed without an
    /// error. A proven loss is reported at any age, and an old token still keeps its user from a
    /// standby that lags.
    #[must_use]
    pub fn with_token_lifetime(self, token_lifetime: Duration) -> Self {
        Self {
            token_lifetime,
            ..self
        }
    }

    /// Reports a loss only if the servers prove it. By default, a user also gets
    /// [`PossiblyLost`](SessionError::PossiblyLost) if nothing shows whether a write has survived.
    ///
    /// With this setting, such a user reads from the primary without an error, and so sees the
    /// write if it has survived. The same holds for an invalid token. Choose it if a switchover
    /// must cause no error, as between `PAUSE` and `RESUME` of PgBouncer. **A write that is lost in
    /// a failover can then go unreported.**
    ///
    /// If a write finds a proven loss that only the next read must report, that read still fails
    /// with `PossiblyLost`.
    #[must_use]
    pub fn with_proven_losses_only(self) -> Self {
        Self {
            reports_possible_losses: false,
            ..self
        }
    }

    /// Makes a write on a [`Reader`](crate::Reader) fail on the primary too, so that this mistake
    /// shows in tests without a standby. Such a reader is then in a read-only transaction, which
    /// costs one more round trip.
    #[must_use]
    pub fn with_read_only_readers(self) -> Self {
        Self {
            has_read_only_readers: true,
            ..self
        }
    }

    /// Connects to the primary. Its status is new, or has all of `seen`.
    pub(crate) async fn connect_primary(
        &self,
        op: Op,
        seen: &[Position],
    ) -> Result<(Link, Status), SessionError> {
        let enough = |old: &Status| !old.standby && seen.iter().all(|&seen| seen <= old.end());
        let connect = async {
            let (mut link, status) = self.primary.connect(op, enough).await?;
            if op == Op::Read && self.has_read_only_readers {
                link.pin().await?;
            }
            Ok((link, status))
        };
        let limit = self.primary.pool.options().get_acquire_timeout();
        let connected = within(limit, connect).await;
        let (mut link, status) = connected.map_err(SessionError::of_status)?;
        if status.standby {
            // The next connection resolves the primary's name again.
            link.discard = true;
            return Err(SessionError::NoPrimary);
        }
        self.primary.probe.follow(&status);
        self.shared.lineage.lock().see_primary(status);
        Ok((link, status))
    }

    /// A new status of the primary that does not wait for its pool, or `None` while it is down.
    pub(crate) async fn probe_primary(&self) -> Option<Status> {
        let status = self.primary.attempt(self.timeout, self.primary.ask());
        let status = status.await;
        let status = status.filter(|status| !status.standby)?;
        self.shared.lineage.lock().see_primary(status);
        Some(status)
    }

    /// Returns the index at which `primary` has `seen`.
    pub(crate) async fn place(&self, primary: &Status, seen: Position) -> Result<u64, Loss> {
        let place = || self.shared.lineage.lock().place(primary, seen);
        let is_before_failover = Epoch(seen.epoch).timeline() < primary.epoch.timeline();
        if place() == Err(Loss::Possible) && is_before_failover && seen.index != UNRECORDED {
            // The checkpoint of a standby may still show where the primary's timeline comes from.
            for standby in self.standbys.iter() {
                if let Some(status) = standby.attempt(self.timeout, standby.ask()).await {
                    self.shared.lineage.lock().see_checkpoint(&status);
                }
            }
        }
        place()
    }

    /// The epoch in the primary's last answer.
    pub(crate) fn epoch(&self) -> Option<Epoch> {
        Some(self.shared.lineage.lock().latest()?.epoch)
    }

    /// The time of the primary in seconds since 1970, if it has ever answered.
    pub(crate) fn now(&self) -> Option<u64> {
        let latest = self.shared.lineage.lock().latest()?;
        Some(own_clock().saturating_add_signed(latest.clock_lead))
    }
}
