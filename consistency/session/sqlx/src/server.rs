//! One pool: whether its server answers, and what each of its connections has shown.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, ptr};

use parking_lot::Mutex;
use quorate_clocks::internal::{catch_panic, panic_message};
use quorate_session::session::Op;
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgStatement, PgTransactionManager};
use sqlx::{Connection, Executor, PgPool, Postgres, SqlStr, Statement};
use sqlx_core::transaction::TransactionManager;
use tokio::time::{Instant, sleep, timeout};

use crate::epoch::Epoch;
use crate::probe::Probe;
use crate::status::Status;

/// sqlx gives a connection no identity, but each connection caches its prepared statements.
/// Preparing this one again takes no round trip, and returns columns at the same address. No other
/// connection can have that address while we keep the statement.
const TAG: SqlStr = SqlStr::from_static("select 1 as quorate_session");

/// At a higher level, reads would use a snapshot from before the check of the position.
const PIN: SqlStr = SqlStr::from_static("begin isolation level read committed, read only");

/// The pause between two checks of a server that is down.
const RETRY: Duration = Duration::from_millis(500);

/// After a standby's pool has replaced each connection once, it closes at most one connection to a
/// primary in this time.
const LEAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The least time between two warnings about the same trouble of a standby.
const WARNING_PERIOD: Duration = Duration::from_secs(5 * 60);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Role {
    Primary,
    Standby,
}

/// Why a standby that answers is of no use, or soon will be.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Trouble {
    Foreign,
    Disconnected,
    Lagging,
    Paused,
}

#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) pool: PgPool,
    role: Role,
    /// The host and the port, for events and metrics.
    pub(crate) address: String,
    /// Only the primary uses it.
    pub(crate) probe: Probe,
    warned_at: Mutex<BTreeMap<Trouble, Instant>>,
    /// `None` until this standby's pool has led to a primary.
    left: Mutex<Option<Left>>,
    down: AtomicBool,
    /// Whether any connection has led through a pooler.
    pooled: AtomicBool,
    /// The last status of each direct connection, newest first. A standby's position goes back when
    /// it restarts, so a status holds only for the connection that showed it.
    shown: Mutex<Vec<(PgStatement, Status)>>,
}

/// The connections that a standby's pool has closed because they led to the primary of `epoch`.
#[derive(Debug)]
struct Left {
    epoch: Epoch,
    closed: u32,
    last_closed_at: Instant,
}

impl Server {
    pub(crate) fn new(pool: PgPool, role: Role) -> Arc<Self> {
        let options = pool.connect_options();
        Arc::new(Self {
            address: format!("{}:{}", options.get_host(), options.get_port()),
            pool,
            role,
            probe: Probe::default(),
            warned_at: Mutex::default(),
            left: Mutex::default(),
            down: false.into(),
            pooled: false.into(),
            shown: Mutex::default(),
        })
    }

    /// Returns a connection with its status. The status is new, unless an earlier one is `enough`.
    /// A connection for reads stays on the server that has shown the status.
    pub(crate) async fn connect(
        self: &Arc<Self>,
        op: Op,
        enough: impl Fn(&Status) -> bool,
    ) -> sqlx::Result<(Link, Status)> {
        let mut link = Link {
            connection: self.pool.acquire().await?,
            server: Arc::clone(self),
            direct: None,
            pinned: false,
            discard: true,
        };
        if !self.pooled.load(Relaxed) {
            let status = match link.recall().await?.filter(enough) {
                Some(status) => status,
                None => link.ask().await?,
            };
            if status.direct {
                link.discard = false;
                return Ok((link, status));
            }
            self.pooled.store(true, Relaxed);
        }
        link.direct = Some(false);
        if op == Op::Read {
            link.pin().await?;
        }
        link.ask().await.map(|status| (link, status))
    }

    /// Asks for a new status. For the primary, this does not wait for the pool.
    pub(crate) async fn ask(self: &Arc<Self>) -> sqlx::Result<Status> {
        match self.role {
            Role::Primary => self.probe.ask(&self.pool).await,
            Role::Standby => Ok(self.connect(Op::Write, |_| false).await?.1),
        }
    }

    /// Whether to close a connection to a standby that has become the primary of `epoch`.
    ///
    /// Only a new connection finds out whether the name of the standbys has moved. The name often
    /// moves with the promotion, so each connection of the pool is replaced at once. It can also
    /// move at any later time, so one more is replaced in each [`LEAVE_INTERVAL`].
    pub(crate) fn should_leave(&self, epoch: Epoch) -> bool {
        let now = Instant::now();
        let mut left = self.left.lock();
        left.take_if(|left| left.epoch != epoch);
        let left = left.get_or_insert(Left {
            epoch,
            closed: 0,
            last_closed_at: now,
        });
        let is_due = left.closed < self.pool.options().get_max_connections()
            || now >= left.last_closed_at + LEAVE_INTERVAL;
        if is_due {
            left.closed = left.closed.saturating_add(1);
            left.last_closed_at = now;
        }
        is_due
    }

    /// Warns about the trouble of a standby, unless that was done a short while ago.
    pub(crate) fn warn(&self, trouble: Trouble) {
        let mut warned_at = self.warned_at.lock();
        if (warned_at.get(&trouble)).is_some_and(|at| at.elapsed() < WARNING_PERIOD) {
            return;
        }
        warned_at.insert(trouble, Instant::now());
        drop(warned_at);
        let message = match trouble {
            Trouble::Foreign => {
                "this standby serves no reads: it is promoted, or is on another cluster or \
                 timeline than the primary. After a failover, grant `pg_read_all_stats`"
            }
            Trouble::Disconnected => {
                "this standby receives no log, so users who write later read from the primary. \
                 Check its replication"
            }
            Trouble::Lagging => "this standby serves no reads while it exceeds `with_max_lag`",
            Trouble::Paused => {
                "this standby's replay is paused, so its data ages, and users who write read from \
                 the primary. Call `pg_wal_replay_resume()` on it"
            }
        };
        tracing::warn!(server = self.address, "{message}");
    }

    /// Runs `call` unless the server is down. After a failure, the server counts as down until it
    /// answers a task in the background.
    pub(crate) async fn attempt<T>(
        self: &Arc<Self>,
        limit: Duration,
        call: impl Future<Output = sqlx::Result<T>>,
    ) -> Option<T> {
        if self.down.load(Relaxed) {
            return None;
        }
        let result = within(limit, call).await;
        if let Err(error) = &result
            && !self.down.swap(true, Relaxed)
        {
            let options = self.pool.connect_options();
            let host = options.get_host();
            let port = options.get_port();
            tracing::warn!(host, port, %error, "passing over this server until it answers");
            tokio::spawn(Self::revive(Arc::downgrade(self), limit));
        }
        result.ok()
    }

    async fn revive(server: Weak<Self>, limit: Duration) {
        while let Some(server) = server.upgrade() {
            // The pool's callbacks can panic.
            match catch_panic(within(limit, server.ask())).await {
                Ok(Ok(_)) => return server.down.store(false, Relaxed),
                Err(panic) => {
                    let error = panic_message(&*panic);
                    tracing::error!(server = server.address, %error, "cannot check this server");
                }
                Ok(Err(_)) => {}
            }
            sleep(RETRY).await;
        }
    }
}

/// A connection that can tell the status of its server.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) connection: PoolConnection<Postgres>,
    server: Arc<Server>,
    direct: Option<bool>,
    /// Whether our read-only transaction is open. It keeps a pooler on one server.
    pinned: bool,
    /// Whether to close the connection. Set while a statement of ours lacks its answer.
    pub(crate) discard: bool,
}

impl Link {
    /// Begins a read-only transaction, unless there is one.
    pub(crate) async fn pin(&mut self) -> sqlx::Result<()> {
        if !self.pinned {
            let discard = std::mem::replace(&mut self.discard, true);
            PgTransactionManager::begin(&mut self.connection, Some(PIN)).await?;
            self.pinned = true;
            self.discard = discard;
        }
        Ok(())
    }

    /// Asks for a new status, and remembers it if the connection is direct.
    pub(crate) async fn ask(&mut self) -> sqlx::Result<Status> {
        self.discard = true;
        let status = Status::ask(&mut self.connection, self.direct).await?;
        if status.direct {
            let tag = self.connection.prepare(TAG).await?;
            let mut shown = self.server.shown.lock();
            // After a promotion, the other connections must ask again too.
            shown.retain(|(other, old)| !is_same(other, &tag) && old.epoch == status.epoch);
            shown.truncate(self.server.pool.options().get_max_connections() as usize);
            shown.insert(0, (tag, status));
        }
        self.discard = false;
        Ok(status)
    }

    async fn recall(&mut self) -> sqlx::Result<Option<Status>> {
        // This connection has no tag. It may lead to a pooler, where we must prepare nothing.
        if self.connection.cached_statements_size() == 0 || self.server.shown.lock().is_empty() {
            return Ok(None);
        }
        let tag = self.connection.prepare(TAG).await?;
        let shown = self.server.shown.lock();
        let found = shown.iter().find(|(other, _)| is_same(other, &tag));
        self.direct = found.map(|_| true);
        Ok(found.map(|&(_, status)| status))
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        if self.discard {
            return self.connection.close_on_drop();
        }
        if self.pinned {
            PgTransactionManager::start_rollback(&mut self.connection);
        }
        // sqlx spawns the same future without a limit, so a silent server would use up the pool.
        let limit = self.server.pool.options().get_acquire_timeout();
        tokio::spawn(timeout(limit, self.connection.return_to_pool()));
    }
}

fn is_same(tag: &PgStatement, other: &PgStatement) -> bool {
    ptr::eq(tag.columns(), other.columns())
}

pub(crate) async fn within<T>(
    limit: Duration,
    call: impl Future<Output = sqlx::Result<T>>,
) -> sqlx::Result<T> {
    timeout(limit, call).await.map_err(io::Error::from)?
}
