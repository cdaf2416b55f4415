//! Runs a Lua script on the node that has its keys.

use redis::aio::ConnectionLike;
use redis::{FromRedisValue, RedisResult, ToRedisArgs, cmd};

use crate::settings::is_denial;

pub(crate) struct Script {
    code: &'static str,
    hashed: redis::Script,
}

impl Script {
    pub(crate) fn new(code: &'static str) -> Self {
        let hashed = redis::Script::new(code);
        Self { code, hashed }
    }

    /// Sends the code with `EVAL` if the node lacks it. In a cluster, the `SCRIPT LOAD` of
    /// `redis::Script` would wait for every node, also for a silent one.
    pub(crate) async fn run<T: FromRedisValue>(
        &self,
        connection: &mut impl ConnectionLike,
        keys: &[&[u8]],
        arguments: impl ToRedisArgs,
    ) -> RedisResult<T> {
        let command = |name, script| cmd(name).arg((script, keys.len(), keys, &arguments)).take();
        let by_hash = command("EVALSHA", self.hashed.get_hash());
        match by_hash.query_async(connection).await {
            Err(error) if error.code() == Some("NOSCRIPT") => {}
            answer => return answer,
        }
        match command("EVAL", self.code).query_async(connection).await {
            // An ACL may allow only `SCRIPT LOAD`.
            Err(error) if is_denial(&error) => self.hashed.load_async(connection).await?,
            answer => return answer,
        };
        by_hash.query_async(connection).await
    }
}
