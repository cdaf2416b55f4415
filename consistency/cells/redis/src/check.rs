//! Finds servers that take writes and may lose them. Their settings and roles can change at any
//! time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::join;
use quorate_cells::CellError;
use quorate_clocks::internal::lock;
use quorate_clocks::{Instant, SystemClock};
use redis::aio::ConnectionLike;
use redis::{ErrorKind, RedisResult};
use thiserror::Error;

use crate::SetupError;
use crate::settings::{self, Shown};

/// The shortest time between two checks of a server that has passed.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Error)]
pub(crate) enum Unfit {
    #[error(transparent)]
    Forgets(SetupError),
    #[error(
        "the server is a replica, which may be behind and loses its own writes; connect to the \
         primary"
    )]
    Replica,
    #[error("the server is still loading its data; retry")]
    Loading,
}

/// Decides which settings are refused.
pub(crate) struct Judge {
    accepts_loss: bool,
    /// Cleared once the server has denied `CONFIG`, because a service may count each denial as a
    /// security event.
    asks_config: AtomicBool,
    has_warned: AtomicBool,
}

impl Judge {
    pub(crate) fn new(accepts_loss: bool) -> Self {
        Self {
            accepts_loss,
            asks_config: AtomicBool::new(!accepts_loss),
            has_warned: AtomicBool::new(false),
        }
    }

    /// Adds the answer of `config` to `info`, unless `CONFIG` is not asked.
    pub(crate) async fn read(
        &self,
        info: impl Future<Output = RedisResult<Shown>>,
        config: impl Future<Output = RedisResult<Vec<(String, String)>>>,
    ) -> RedisResult<Shown> {
        if !self.asks_config.load(Relaxed) {
            return info.await;
        }
        let (shown, config) = join(info, config).await;
        let mut shown = shown?;
        let config = config?;
        self.asks_config.store(!config.is_empty(), Relaxed);
        shown.add_config(config);
        Ok(shown)
    }

    /// Returns the setting for which calls must fail.
    pub(crate) fn refusal(&self, shown: &Shown) -> RedisResult<Option<SetupError>> {
        if !self.accepts_loss {
            shown.require_any()?;
            return Ok(shown.risk());
        }
        // The program may have accepted only the rare loss in a crash.
        if let Some(SetupError::Evicts { policy }) = shown.risk()
            && !self.has_warned.swap(true, Relaxed)
        {
            tracing::warn!(
                policy,
                "Redis may evict cells, so work can run twice and a lock can have two holders. \
                 Set its maxmemory-policy to noeviction"
            );
        }
        Ok(None)
    }

    /// Whether further checks would only be denied.
    pub(crate) fn is_blind(&self, shown: &Shown) -> bool {
        self.accepts_loss && shown.require_any().is_err()
    }
}

/// Repeats the check of one server while calls are made.
pub(crate) struct Check {
    judge: Judge,
    clock: SystemClock,
    latest: Mutex<Latest>,
}

struct Latest {
    asked: Instant,
    /// The number of the connection whose server has passed. The next one may lead to another
    /// server.
    passed: Option<u64>,
}

impl Check {
    /// Makes the first check. Returns `None` if there is nothing to check.
    pub(crate) async fn start(
        connection: impl ConnectionLike + Clone,
        number: u64,
        judge: Judge,
    ) -> Result<Option<Self>, SetupError> {
        let shown = read(&judge, connection).await?;
        let passed = match verdict(&judge, &shown)? {
            Some(Unfit::Forgets(refusal)) => return Err(refusal),
            // A program may start during a failover or a restart, so these fail only the calls.
            Some(Unfit::Replica | Unfit::Loading) => None,
            None if judge.is_blind(&shown) => return Ok(None),
            None => Some(number),
        };
        let clock = SystemClock::new();
        let asked = clock.now();
        let latest = Mutex::new(Latest { asked, passed });
        Ok(Some(Self {
            judge,
            clock,
            latest,
        }))
    }

    /// Runs `call`, unless the server is known to be unfit.
    pub(crate) async fn guard<T>(
        &self,
        connection: impl ConnectionLike + Clone,
        number: u64,
        call: impl Future<Output = Result<T, CellError>>,
    ) -> Result<T, CellError> {
        // The box keeps the check, which is large and rare, out of the future of each call.
        let ask =
            || Box::pin(async { verdict(&self.judge, &read(&self.judge, connection).await?) });
        if lock(&self.latest).passed != Some(number) {
            match ask().await {
                Ok(None) => lock(&self.latest).passed = Some(number),
                Ok(Some(unfit)) => return Err(CellError::NotDone(unfit.into())),
                Err(error) => return Err(CellError::NotDone(error.into())),
            }
        } else if self.start_if_due() {
            // Both share one round trip. So the call is sent before the verdict is known, and may
            // have written.
            let (verdict, answer) = join(ask(), call).await;
            let Ok(Some(unfit)) = verdict else {
                return answer;
            };
            lock(&self.latest).passed = None;
            return Err(match answer {
                Err(CellError::NotDone(_)) => CellError::NotDone(unfit.into()),
                _ => CellError::Unknown(unfit.into()),
            });
        }
        call.await
    }

    fn start_if_due(&self) -> bool {
        let mut latest = lock(&self.latest);
        let now = self.clock.now();
        let is_due = now.since(latest.asked) >= INTERVAL;
        if is_due {
            latest.asked = now;
        }
        is_due
    }
}

async fn read(judge: &Judge, connection: impl ConnectionLike + Clone) -> RedisResult<Shown> {
    let config = settings::config(connection.clone(), None);
    judge.read(Shown::info(connection), config).await
}

/// Returns `None` if the server can keep cells.
fn verdict(judge: &Judge, shown: &Shown) -> RedisResult<Option<Unfit>> {
    if shown.is_cluster {
        let advice = "this connection leads to a cluster; use `RedisCells::connect_cluster`";
        return Err((ErrorKind::InvalidClientConfig, advice).into());
    }
    // The role comes first, because it makes the cells look for the primary.
    if shown.is_replica {
        return Ok(Some(Unfit::Replica));
    }
    let forgets = judge.refusal(shown)?.map(Unfit::Forgets);
    Ok(forgets.or(shown.is_loading.then_some(Unfit::Loading)))
}
