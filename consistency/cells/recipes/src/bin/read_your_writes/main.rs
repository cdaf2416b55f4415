//! Users read from a standby of PostgreSQL, and still see their own changes.
//!
//! Each answer has a token of a few bytes, which says what the user has seen. The next request
//! sends it back. If the standby does not have all of that, the primary answers.
//!
//! ```console
//! $ psql postgres://db1/shop -f log_position.sql -c "create table person (name text)" \
//!     -c "insert into person values ('nobody')"
//! $ read_your_writes postgres://db1/shop postgres://db2/shop 127.0.0.1:3000
//! $ curl -i -X PUT -d Ann localhost:3000/name
//! $ curl -i -H "Session-Token: $TOKEN_OF_THAT_ANSWER" localhost:3000/name
//! ```
//!
//! A failover can lose changes that the new primary had not received. Who has seen one gets the
//! status 409, once.
//!
//! With `synchronous_commit = off`, users can miss their last change: PostgreSQL then answers
//! before the log has it.
#![allow(clippy::disallowed_methods, reason = "this is a server")]

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use quorate_consistency::session::{Admit, Indexes, Lineage, Op, Session, Token};
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgConnection, PgPool, Row as _};
use tokio::net::TcpListener;

const TOKEN: &str = "session-token";

type Result<T, E = Box<dyn Error + Send + Sync>> = std::result::Result<T, E>;
type Answer = (StatusCode, [(&'static str, String); 1], String);
type Failure = (StatusCode, String);

#[derive(Clone)]
struct Databases {
    primary: PgPool,
    standby: PgPool,
}

/// The history of a server's log, and how far the server has applied it.
async fn position(server: &mut PgConnection) -> Result<(Lineage, u64)> {
    let query = sqlx::query("select applied, timelines, ends from log_position()");
    let row = query.fetch_one(server).await?;
    let timelines: Vec<i64> = row.try_get("timelines")?;
    let ends: Option<Vec<i64>> = row.try_get("ends")?;
    let first = timelines.first().ok_or("the server has no log")?;
    let mut log = Lineage::new(0, u64::try_from(*first)?);
    for (next, end) in timelines.iter().skip(1).zip(ends.unwrap_or_default()) {
        log.failover(
            u64::try_from(*next)?,
            u64::try_from(end)?,
            Indexes::Continue,
        )?;
    }
    Ok((log, u64::try_from(row.try_get::<i64, _>("applied")?)?))
}

async fn read_from(server: &PgPool, mut session: Session) -> Result<Answer> {
    let mut server = server.acquire().await?;
    let (log, applied) = position(&mut server).await?;
    let (status, text) = match session.admit_by(Op::Read, &log, applied) {
        Admit::Serve => {
            let query = sqlx::query("select name from person");
            let row = query.fetch_one(&mut *server).await?;
            (StatusCode::OK, row.try_get("name")?)
        }
        Admit::EpochChanged { shard, seen, .. } => {
            session.forget(shard, seen.epoch);
            let text = "the database lost changes that you have seen. Check your last ones";
            (StatusCode::CONFLICT, text.into())
        }
        Admit::Wait { .. } | Admit::Redirect => {
            let text = "this database is behind. Try again";
            (StatusCode::SERVICE_UNAVAILABLE, text.into())
        }
    };
    // The query may have seen more than what was applied before it.
    let (log, applied) = position(&mut server).await?;
    session.observe_read_by(&log, applied);
    Ok((status, [(TOKEN, session.token().to_string())], text))
}

async fn read(State(databases): State<Databases>, headers: HeaderMap) -> Result<Answer, Failure> {
    let session = session(&headers)?;
    let answer = read_from(&databases.standby, session.clone()).await;
    if let Ok(answer @ (StatusCode::OK, ..)) = answer {
        return Ok(answer);
    }
    let answer = read_from(&databases.primary, session).await;
    answer.map_err(unavailable)
}

async fn write(
    State(databases): State<Databases>,
    headers: HeaderMap,
    name: String,
) -> Result<Answer, Failure> {
    let mut session = session(&headers)?;
    let write = async {
        let mut primary = databases.primary.acquire().await?;
        let query = sqlx::query("update person set name = $1").bind(name);
        query.execute(&mut *primary).await?;
        // On the same connection, so this is the log that has the change.
        position(&mut primary).await
    };
    let (log, applied) = write.await.map_err(unavailable)?;
    session.observe_write_by(&log, applied);
    let token = session.token().to_string();
    Ok((StatusCode::OK, [(TOKEN, token)], String::new()))
}

fn session(headers: &HeaderMap) -> Result<Session, Failure> {
    let Some(token) = headers.get(TOKEN) else {
        return Ok(Session::default());
    };
    let token: Result<Token, _> = token.to_str().unwrap_or_default().parse();
    let token = token.map_err(|error| (StatusCode::BAD_REQUEST, error.to_string()))?;
    Ok(Session::default().with_token(token))
}

fn unavailable(error: impl ToString) -> Failure {
    (StatusCode::SERVICE_UNAVAILABLE, error.to_string())
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [primary, standby, address] = &arguments[..] else {
        return Err("usage: read_your_writes PRIMARY_URL STANDBY_URL ADDRESS".into());
    };
    let pool = PgPoolOptions::new().acquire_timeout(Duration::from_secs(1));
    let databases = Databases {
        primary: pool.clone().connect_lazy(primary)?,
        standby: pool.connect_lazy(standby)?,
    };
    let app = Router::new().route("/name", get(read).put(write));
    let listener = TcpListener::bind(address).await?;
    println!("{}", listener.local_addr()?);
    Ok(axum::serve(listener, app.with_state(databases)).await?)
}
