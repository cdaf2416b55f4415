//! Reads what a server, or the primaries of a cluster, show of their settings and roles.
//!
//! Managed services often deny `CONFIG`, and an ACL may deny sections of `INFO`. So both are asked,
//! and a setting counts if either shows it.

use std::collections::BTreeMap;

use futures_util::future::{join_all, try_join_all};
use redis::aio::ConnectionLike;
use redis::{ErrorKind, RedisError, RedisResult, Value, cmd, from_redis_value};

use crate::SetupError;

const POLICY: &str = "maxmemory-policy";
const APPEND_ONLY: &str = "appendonly";

/// The value of each setting with which a server keeps the writes that it has acknowledged.
const NEEDED: [(&str, &str); 4] = [
    (POLICY, "noeviction"),
    (APPEND_ONLY, "yes"),
    ("appendfsync", "always"),
    ("no-appendfsync-on-rewrite", "no"),
];

#[derive(Default)]
pub(crate) struct Shown {
    /// Names and values, of any number of nodes.
    settings: Vec<(String, String)>,
    /// The latest refusal of `INFO`.
    denial: Option<RedisError>,
    pub(crate) is_cluster: bool,
    pub(crate) is_replica: bool,
    pub(crate) is_loading: bool,
}

impl Shown {
    /// Sends `INFO`, which a connection to a cluster sends to all primaries.
    pub(crate) async fn info(connection: impl ConnectionLike + Clone) -> RedisResult<Self> {
        // All share one round trip. Redis 6.2 takes only one section in a command.
        let sections = ["memory", "persistence", "replication"];
        let answers = sections.map(|name| section(connection.clone(), name));
        let mut shown = Self::default();
        for answer in join_all(answers).await {
            let texts = match answer {
                Ok(Value::Map(nodes)) => {
                    shown.is_cluster = true;
                    Vec::from_iter(nodes.into_iter().map(|(_, text)| text.extract_error()))
                }
                text => vec![text],
            };
            for text in texts {
                match text {
                    Ok(text) => shown.read_info(&from_redis_value::<String>(text)?),
                    Err(error) if is_denial(&error) => shown.denial = Some(error),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(shown)
    }

    fn read_info(&mut self, text: &str) {
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        self.is_replica |= field("role:") == Some("slave");
        if let Some(policy) = field("maxmemory_policy:") {
            self.settings.push((POLICY.into(), policy.into()));
        }
        // A server turns its append-only file off while it loads data.
        if field("loading:") == Some("1") || field("async_loading:") == Some("1") {
            self.is_loading = true;
        } else if let Some(enabled) = field("aof_enabled:") {
            let value = if enabled == "1" { "yes" } else { "no" };
            self.settings.push((APPEND_ONLY.into(), value.into()));
        }
    }

    /// Adds the answer of [`config`] or [`config_of_primaries`].
    pub(crate) fn add_config(&mut self, settings: Vec<(String, String)>) {
        self.settings.extend(settings);
    }

    /// Returns the first setting that lets a server forget.
    pub(crate) fn risk(&self) -> Option<SetupError> {
        NEEDED.into_iter().find_map(|(setting, needed)| {
            let mut shown = self.settings.iter();
            let (_, value) = shown.find(|(name, value)| name == setting && value != needed)?;
            let value = value.clone();
            Some(if setting == POLICY {
                SetupError::Evicts { policy: value }
            } else {
                SetupError::NotDurable { setting, value }
            })
        })
    }

    /// Fails if there is no setting to judge by.
    pub(crate) fn require_any(&self) -> RedisResult<()> {
        if !self.settings.is_empty() {
            return Ok(());
        }
        let advice = "the server denies INFO and CONFIG GET, or hides in them whether it may lose \
                      writes; allow INFO, or call `accept_lost_writes` before you await the \
                      constructor";
        Err(match &self.denial {
            Some(denial) => (denial.kind(), advice, denial.to_string()).into(),
            None => (ErrorKind::InvalidClientConfig, advice).into(),
        })
    }
}

async fn section(mut connection: impl ConnectionLike, name: &str) -> RedisResult<Value> {
    cmd("INFO").arg(name).query_async(&mut connection).await
}

/// Sends `CONFIG GET`, in a cluster to the primary of `slot`. Leaves out the hidden settings.
pub(crate) async fn config(
    mut connection: impl ConnectionLike,
    slot: Option<u16>,
) -> RedisResult<Vec<(String, String)>> {
    let mut commands = redis::pipe();
    commands.ignore_errors();
    for (setting, _) in NEEDED {
        commands.cmd("CONFIG").arg("GET").arg(setting);
    }
    if let Some(slot) = slot {
        // `CONFIG GET` alone goes to a random node. This command only routes the pipeline, so its
        // answer may be a refusal.
        commands.cmd("CLUSTER").arg("COUNTKEYSINSLOT").arg(slot);
    }
    let answers: Vec<RedisResult<Value>> = commands.query_async(&mut connection).await?;
    let mut settings = Vec::new();
    for answer in answers.into_iter().take(NEEDED.len()) {
        match answer {
            Ok(pairs) => settings.extend(from_redis_value::<BTreeMap<_, _>>(pairs)?),
            Err(error) if is_denial(&error) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(settings)
}

/// Sends `CONFIG GET` to each primary of a cluster.
pub(crate) async fn config_of_primaries(
    mut connection: impl ConnectionLike + Clone,
) -> RedisResult<Vec<(String, String)>> {
    let ranges = cmd("CLUSTER").arg("SLOTS").take();
    let ranges: Vec<Vec<Value>> = match ranges.query_async(&mut connection).await {
        // The connection leads to one server.
        Err(error) if is_denial(&error) => return config(connection, None).await,
        ranges => ranges?,
    };
    // A range is its first slot, its last slot, its primary and its replicas.
    let mut primaries: Vec<(&Value, u16)> = Vec::new();
    for range in &ranges {
        if let [first, _, primary, ..] = &range[..]
            && primaries.iter().all(|(known, _)| *known != primary)
        {
            primaries.push((primary, from_redis_value(first.clone())?));
        }
    }
    let ask = |(_, slot)| config(connection.clone(), Some(slot));
    let answers = Vec::from_iter(primaries.into_iter().map(ask));
    Ok(try_join_all(answers).await?.concat())
}

/// A server that has renamed a command answers `ERR`.
pub(crate) fn is_denial(error: &RedisError) -> bool {
    matches!(error.code(), Some("NOPERM" | "ERR"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_loads_its_append_only_file_is_not_refused() {
        let mut shown = Shown::default();
        shown.read_info("loading:1\r\nasync_loading:0\r\naof_enabled:0\r\n");
        assert!(shown.is_loading && shown.risk().is_none());
        shown.read_info("loading:0\r\nasync_loading:0\r\naof_enabled:0\r\n");
        assert!(matches!(shown.risk(), Some(SetupError::NotDurable { .. })));
    }
}
