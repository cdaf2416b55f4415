//! The connection that calls use, and when it is replaced.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{FutureExt, Shared};
use quorate_cells::{BoxFuture, CellError};
pub(crate) use quorate_clocks::internal::lock;
use quorate_clocks::{Instant, SystemClock};
use redis::aio::ConnectionLike;
use redis::{RedisError, RedisResult, ServerErrorKind};

use crate::check::Unfit;
use crate::cluster::Cluster;
use crate::watch::Watch;

/// A connection is replaced when a call was sent this long ago, and no call was answered since.
///
/// The connection's own timeout is not enough, because callers may drop their calls earlier.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Minimum interval between reconnects after a read-only error. The server's name may still point
/// at the same server.
pub(crate) const LEAVE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(crate) enum Connection<C> {
    /// Must stay open, because it may have other users and may not reconnect.
    Given(C),
    /// A `ConnectionManager`, which reconnects after the server has closed its connection.
    Managed(C, Arc<Mutex<Leaving>>),
    Replaced(Arc<Mutex<Slot<C>>>),
    Cluster(Cluster<C>, Watch),
}

pub(crate) struct Slot<C> {
    connect: Box<dyn Fn() -> BoxFuture<'static, RedisResult<C>> + Send>,
    /// All calls wait for the same attempt to connect. If they are dropped, later calls continue
    /// it.
    current: Option<Attempt<C>>,
    /// Counts the attempts, so that a late failure of an old connection leaves the new one alone.
    number: u64,
    /// When the first call after the latest answer was sent.
    unanswered_since: Option<Instant>,
    leaving: Leaving,
    clock: SystemClock,
}

type Attempt<C> = Shared<BoxFuture<'static, RedisResult<C>>>;

impl<C: ConnectionLike + Clone> Connection<C> {
    pub(crate) fn given(connection: C) -> Self {
        // `TypeId` would need `C: 'static`, and the manager's feature of `redis`.
        let name = std::any::type_name::<C>();
        if name.starts_with("redis::") && name.ends_with("::ConnectionManager") {
            Self::Managed(connection, Arc::default())
        } else {
            Self::Given(connection)
        }
    }

    pub(crate) fn replaced(
        connect: impl Fn() -> BoxFuture<'static, RedisResult<C>> + Send + 'static,
    ) -> Self {
        Self::Replaced(Arc::new(Mutex::new(Slot {
            connect: Box::new(connect),
            current: None,
            number: 0,
            unanswered_since: None,
            leaving: Leaving::default(),
            clock: SystemClock::new(),
        })))
    }

    /// Returns the connection for one call, and its number for [`answered`](Self::answered) or
    /// [`failed`](Self::failed).
    pub(crate) async fn begin(&self) -> RedisResult<(C, u64)> {
        let slot = match self {
            Self::Given(connection) | Self::Managed(connection, _) => {
                return Ok((connection.clone(), 0));
            }
            Self::Cluster(cluster, _) => return Ok((lock(&cluster.current).clone(), 0)),
            Self::Replaced(slot) => slot,
        };
        let (attempt, number) = lock(slot).attempt();
        let connected = attempt.await;
        let mut slot = lock(slot);
        if slot.number == number {
            if connected.is_ok() {
                let now = slot.clock.now();
                slot.unanswered_since.get_or_insert(now);
            } else {
                slot.current = None;
            }
        }
        Ok((connected?, number))
    }

    pub(crate) fn answered(&self, number: u64) {
        if let Self::Replaced(slot) = self {
            lock(slot).end_call(number, None);
        }
    }

    /// Drops the connection if reconnecting can help the next call. Returns the error for the
    /// caller.
    pub(crate) async fn failed(&self, number: u64, error: CellError) -> CellError {
        let trouble = Trouble::of(&error);
        let is_replica = trouble == Some(Trouble::Replica);
        match self {
            Self::Replaced(slot) => lock(slot).end_call(number, trouble),
            Self::Managed(manager, leaving) if is_replica && lock(leaving).start_if_due() => {
                // The server never answers `PING` after `QUIT`. That failure makes the manager
                // reconnect before the next call.
                let mut commands = redis::pipe();
                commands.cmd("QUIT").cmd("PING");
                let _ = commands.exec_async(&mut manager.clone()).await;
            }
            Self::Given(_) if is_replica => return advise_connect(error),
            Self::Managed(..) | Self::Given(_) | Self::Cluster(..) => {}
        }
        error
    }
}

impl<C: Clone> Slot<C> {
    fn attempt(&mut self) -> (Attempt<C>, u64) {
        let now = self.clock.now();
        let is_silent = |since| now.since(since) >= RESPONSE_TIMEOUT;
        if self.unanswered_since.is_some_and(is_silent) {
            self.current = None;
        }
        let attempt = self.current.get_or_insert_with(|| {
            self.number += 1;
            self.unanswered_since = None;
            (self.connect)().shared()
        });
        (attempt.clone(), self.number)
    }

    fn end_call(&mut self, number: u64, trouble: Option<Trouble>) {
        if self.number != number {
            return;
        }
        self.unanswered_since = None;
        if trouble.is_some_and(|it| it == Trouble::Broken || self.leaving.start_if_due()) {
            self.current = None;
        }
    }
}

/// Enforces [`LEAVE_INTERVAL`].
#[derive(Default)]
pub(crate) struct Leaving {
    clock: SystemClock,
    latest: Option<Instant>,
}

impl Leaving {
    fn start_if_due(&mut self) -> bool {
        let now = self.clock.now();
        let is_due = self.latest.is_none_or(|at| now.since(at) >= LEAVE_INTERVAL);
        if is_due {
            self.latest = Some(now);
        }
        is_due
    }
}

/// A failure that reconnecting may fix.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Trouble {
    Broken,
    Replica,
    /// The replicas of this primary may follow another one.
    LacksReplicas,
}

impl Trouble {
    fn of(error: &CellError) -> Option<Self> {
        let (CellError::NotDone(source) | CellError::Unknown(source)) = error else {
            return None;
        };
        let Some(error) = source.downcast_ref::<RedisError>() else {
            return matches!(source.downcast_ref(), Some(Unfit::Replica)).then_some(Self::Replica);
        };
        let Some(code) = error.code() else {
            return Some(Self::Broken);
        };
        // Redis 6.2 puts the code of an error in a script into the text.
        let says = |word| code == word || error.detail().is_some_and(|text| text.contains(word));
        if says("READONLY") || says("MASTERDOWN") {
            Some(Self::Replica)
        } else {
            says("NOREPLICAS").then_some(Self::LacksReplicas)
        }
    }
}

/// The source stays a `RedisError` of the same kind, because callers may downcast it.
fn advise_connect(mut error: CellError) -> CellError {
    if let CellError::NotDone(source) | CellError::Unknown(source) = &mut error {
        let kind = source.downcast_ref().map(RedisError::kind);
        let kind = kind.unwrap_or_else(|| ServerErrorKind::ReadOnly.into());
        let advice = "the cells cannot move this connection from a replica to the primary; \
            use `RedisCells::connect` to follow a failover";
        *source = RedisError::from((kind, advice, source.to_string())).into();
    }
    error
}
