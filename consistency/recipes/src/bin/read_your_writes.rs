//! Users read from a standby of PostgreSQL, and still see their own changes.
//!
//! The answer to a write has a token, which later requests send back. If the standby lacks the
//! user's changes, the primary answers. A user whose change was lost in a failover gets 409, once.
//!
//! ```console
//! $ psql postgres://db1/shop -c "create table person as select 'nobody' as name"
//! $ read_your_writes postgres://db1/shop postgres://db2/shop 127.0.0.1:3000
//! $ curl -i -X PUT -d Ann localhost:3000/name
//! $ curl -i -H "Session-Token: $TOKEN_OF_THAT_ANSWER" localhost:3000/name
//! ```

use axum::{Router, routing::get};
use quorate_session_sqlx::{PgReplicas, Reader, SessionError, Writer};
use sqlx::postgres::PgPoolOptions;
use tokio::signal::unix::{SignalKind, signal};

async fn read(mut db: Reader) -> Result<String, SessionError> {
    let query = sqlx::query_scalar("select name from person");
    Ok(query.fetch_one(&mut *db).await?)
}

async fn write(mut db: Writer, name: String) -> Result<(), SessionError> {
    let query = sqlx::query("update person set name = $1").bind(name);
    query.execute(&mut *db).await?;
    Ok(())
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let [_, primary, standby, address] = &Vec::from_iter(std::env::args())[..] else {
        anyhow::bail!("usage: read_your_writes PRIMARY_URL STANDBY_URL ADDRESS");
    };
    let options = PgPoolOptions::new().acquire_timeout(std::time::Duration::from_secs(1));
    let pool = |url| options.clone().connect_lazy(url);
    let replicas = PgReplicas::new(pool(primary)?, [pool(standby)?]).with_read_only_readers();
    replicas.check().await?;
    let app = Router::new().route("/name", get(read).put(write));
    let listener = tokio::net::TcpListener::bind(address).await?;
    let mut sigterm = signal(SignalKind::terminate())?;
    println!("{}", listener.local_addr()?);
    let server = axum::serve(listener, app.layer(replicas.layer()));
    let stopped = async move { sigterm.recv().await.unwrap_or(()) };
    Ok(server.with_graceful_shutdown(stopped).await?)
}
