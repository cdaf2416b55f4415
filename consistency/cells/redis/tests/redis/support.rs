use quorate_cells::{CellError, Swapped, Version};
use quorate_cells_redis::RedisCells;
use quorate_test_servers::Redis;
use redis::aio::{ConnectionManager, ConnectionManagerConfig, MultiplexedConnection};
use redis::{AsyncConnectionConfig, Client, FromRedisValue, RedisResult};

pub(crate) fn client(port: u16) -> Client {
    Client::open(("127.0.0.1", port)).expect("a valid address")
}

/// A connection without timeouts, because the machine may be busy.
pub(crate) async fn connect(port: u16) -> ConnectionManager {
    let config = ConnectionManagerConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    let connection = ConnectionManager::new_with_config(client(port), config).await;
    connection.expect("the server accepts connections")
}

/// A single connection, also without timeouts.
pub(crate) async fn multiplexed(client: Client) -> RedisResult<MultiplexedConnection> {
    let config = AsyncConnectionConfig::new()
        .set_connection_timeout(None)
        .set_response_timeout(None);
    client
        .get_multiplexed_async_connection_with_config(&config)
        .await
}

pub(crate) async fn query<T: FromRedisValue>(
    connection: &ConnectionManager,
    words: &str,
) -> RedisResult<T> {
    let mut words = words.split(' ');
    let mut command = redis::cmd(words.next().expect("a command"));
    command.arg(words.collect::<Vec<_>>());
    command.query_async(&mut connection.clone()).await
}

pub(crate) async fn command(connection: &ConnectionManager, words: &str) -> RedisResult<()> {
    query(connection, words).await
}

pub(crate) async fn cells_on(port: u16) -> RedisCells<ConnectionManager> {
    let cells = RedisCells::new(connect(port).await, "cells:").await;
    cells.expect("the server keeps its writes")
}

pub(crate) async fn setup() -> Option<(Redis, ConnectionManager, RedisCells<ConnectionManager>)> {
    let server = Redis::start()?;
    let connection = connect(server.port()).await;
    let cells = RedisCells::new(connection.clone(), "cells:").await;
    let cells = cells.expect("the server keeps its writes");
    Some((server, connection, cells))
}

#[track_caller]
pub(crate) fn done(answer: Result<Swapped, CellError>) -> Version {
    match answer {
        Ok(Swapped::Done { version, .. }) => version,
        other => panic!("expected Done, got {other:?}"),
    }
}
