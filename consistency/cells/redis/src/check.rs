//! Finds servers that take writes and may lose them. Their settings and roles can change at any
//! time.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join;
use quorate_cells::CellError;
use quorate_clocks::internal::lock;
use quorate_clocks::{Instant, SystemClock};
use redis::aio::ConnectionLike;
use redis::{ErrorKind, RedisError, RedisResult, Value, cmd};
use thiserror::Error;

/// The shortest time between two checks of a server that has passed.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

pub(crate) const POLICY: &str = "maxmemory_policy:";
pub(crate) const NO_EVICTION: &str = "noeviction";

#[derive(Clone, Debug, Error)]
pub(crate) enum Unfit {
    #[error("maxmemory-policy is {policy}, so the server may delete cells; set it to noeviction")]
    Evicts { policy: String },
    #[error(
        "the server is a replica, which may be behind and loses its own writes; connect to the \
         primary"
    )]
    Replica,
}

/// Asks the server, and returns `None` if it can keep cells.
pub(crate) async fn ask(connection: impl ConnectionLike + Clone) -> RedisResult<Option<Unfit>> {
    // Both share one round trip.
    let policy = info(connection.clone(), "memory", POLICY);
    let (policy, role) = join(policy, info(connection, "replication", "role:")).await;
    let policy = policy?;
    if policy != NO_EVICTION {
        return Ok(Some(Unfit::Evicts { policy }));
    }
    match role {
        // An ACL may allow only `INFO memory`.
        Err(error) if is_denial(&error) => Ok(None),
        role => Ok((role? == "slave").then_some(Unfit::Replica)),
    }
}

async fn info(
    mut connection: impl ConnectionLike,
    section: &str,
    name: &str,
) -> RedisResult<String> {
    let answer = cmd("INFO")
        .arg(section)
        .query_async(&mut connection)
        .await?;
    // A cluster answers with one text for each node.
    if matches!(answer, Value::Map(_)) {
        let advice =
            "this connection leads to a cluster; use `RedisCells::connect_cluster_checked`";
        return Err((ErrorKind::InvalidClientConfig, advice).into());
    }
    let text: String = redis::from_redis_value(answer)?;
    Ok(field(&text, name))
}

/// The value of a field in an answer to `INFO`.
pub(crate) fn field(text: &str, name: &str) -> String {
    let value = text.lines().find_map(|line| line.strip_prefix(name));
    value.unwrap_or("unknown").to_owned()
}

/// A server that has renamed a command answers `ERR`.
pub(crate) fn is_denial(error: &RedisError) -> bool {
    matches!(error.code(), Some("NOPERM" | "ERR"))
}

/// Repeats the check while calls are made.
pub(crate) struct Check {
    clock: SystemClock,
    latest: Mutex<Latest>,
}

struct Latest {
    asked: Instant,
    has_passed: bool,
}

impl Check {
    pub(crate) fn new(has_passed: bool) -> Self {
        let clock = SystemClock::new();
        let asked = clock.now();
        let latest = Mutex::new(Latest { asked, has_passed });
        Self { clock, latest }
    }

    /// Runs `call`, unless the server is known to be unfit.
    pub(crate) async fn guard<T>(
        &self,
        connection: impl ConnectionLike + Clone,
        call: impl Future<Output = Result<T, CellError>>,
    ) -> Result<T, CellError> {
        if !lock(&self.latest).has_passed {
            match ask(connection).await {
                Ok(None) => lock(&self.latest).has_passed = true,
                Ok(Some(unfit)) => return Err(CellError::NotDone(unfit.into())),
                Err(error) => return Err(CellError::NotDone(error.into())),
            }
        } else if self.start_if_due() {
            // Both share one round trip. So the call is sent before the verdict is known, and may
            // have written.
            let (verdict, answer) = join(ask(connection), call).await;
            let Ok(Some(unfit)) = verdict else {
                return answer;
            };
            lock(&self.latest).has_passed = false;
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
