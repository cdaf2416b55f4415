//! One pool: whether its server answers, and what each of its connections has shown.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{io, ptr};

use parking_lot::Mutex;
use quorate_session::session::Op;
use sqlx::pool::PoolConnection;
use sqlx::postgres::{PgStatement, PgTransactionManager};
use sqlx::{Connection, Executor, PgPool, Postgres, SqlStr, Statement};
use sqlx_core::transaction::TransactionManager;
use tokio::time::{sleep, timeout};

use crate::status::Status;

/// sqlx gives a connection no identity, but each connection caches its prepared statements.
/// Preparing this one again takes no round trip, and returns columns at the same address. No other
/// connection can have that address while we keep the statement.
const TAG: SqlStr = SqlStr::from_static("select 1 as quorate_session");

/// At a higher level, reads would use a snapshot from before the check of the position.
const PIN: SqlStr = SqlStr::from_static("begin isolation level read committed, read only");

/// The pause between two checks of a server that is down.
const RETRY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(crate) struct Server {
    pub(crate) pool: PgPool,
    down: AtomicBool,
    /// Whether any connection has led through a pooler.
    pooled: AtomicBool,
    /// The last status of each direct connection, newest first. A standby's position goes back when
    /// it restarts, so a status holds only for the connection that showed it.
    shown: Mutex<Vec<(PgStatement, Status)>>,
}

impl Server {
    pub(crate) fn new(pool: PgPool) -> Arc<Self> {
        Arc::new(Self {
            pool,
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
            PgTransactionManager::begin(&mut link.connection, Some(PIN)).await?;
            link.pinned = true;
        }
        link.ask().await.map(|status| (link, status))
    }

    /// Asks any connection for a new status.
    pub(crate) async fn ask(self: &Arc<Self>) -> sqlx::Result<Status> {
        Ok(self.connect(Op::Write, |_| false).await?.1)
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
            let (host, port) = (options.get_host(), options.get_port());
            tracing::warn!(host, port, %error, "passing over this server until it answers");
            tokio::spawn(Self::revive(Arc::downgrade(self), limit));
        }
        result.ok()
    }

    async fn revive(server: Weak<Self>, limit: Duration) {
        while let Some(server) = server.upgrade() {
            if within(limit, server.ask()).await.is_ok() {
                return server.down.store(false, Relaxed);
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
    /// Whether our transaction keeps a pooler on one server.
    pinned: bool,
    /// Whether to close the connection. Set while a statement of ours lacks its answer.
    pub(crate) discard: bool,
}

impl Link {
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
