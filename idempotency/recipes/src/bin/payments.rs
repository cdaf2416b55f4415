//! Takes payments over HTTP. However often a client retries, on whichever server, and whenever a
//! server crashes: each payment is made once.
//!
//! ```console
//! $ quorate-payments postgres://localhost/shop 127.0.0.1:3000
//! $ curl -i -H 'Authorization: ann' -H 'Idempotency-Key: order-4711' -d '900 EUR to bob' localhost:3000/payments
//! ```
#![allow(clippy::disallowed_methods, reason = "this is a server")]

use std::error::Error;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::AUTHORIZATION;
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Router};
use quorate_cells_sqlx::PgCells;
use quorate_idempotency_http::{Attempt, Failure, IdempotencyLayer, Policy};
use sqlx::{PgPool, Row as _};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Clone)]
struct User(String);

/// Stands for your authentication. It trusts the client, so use another one.
async fn authenticate(mut request: Request, next: Next) -> Response {
    let name = request.headers().get(AUTHORIZATION);
    let Some(name) = name.and_then(|name| name.to_str().ok()) else {
        return StatusCode::UNAUTHORIZED.into_response();
    };
    let user = User(name.to_owned());
    request.extensions_mut().insert(user);
    next.run(request).await
}

async fn pay(
    State((pool, cells)): State<(PgPool, PgCells)>,
    Extension(User(user)): Extension<User>,
    attempt: Attempt,
    order: String,
) -> Result<Response, Failure> {
    let mut transaction = pool.begin().await?;
    let insert = "insert into payment (payer, what) values ($1, $2) returning number";
    let payment = sqlx::query(insert).bind(user).bind(order);
    let number: i64 = payment.fetch_one(&mut *transaction).await?.get(0);
    let answer = (StatusCode::CREATED, format!("payment {number}")).into_response();
    // The payment and its answer become durable together, or not at all.
    let answer = attempt.record_in(&cells, &mut *transaction, answer).await?;
    transaction.commit().await?;
    Ok(answer)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let mut arguments = std::env::args().skip(1);
    let (Some(database), Some(address)) = (arguments.next(), arguments.next()) else {
        return Err("usage: quorate-payments DATABASE_URL ADDRESS".into());
    };
    let pool = PgPool::connect(&database).await?;
    // With a pool of its own, the layer can renew the leases of requests that wait for a
    // connection.
    let cells = PgCells::new(PgPool::connect(&database).await?);
    // A server that freezes before its commit would otherwise keep its keys locked.
    let cells = cells.with_stall_timeout(Duration::from_secs(10));
    cells.create_tables().await?;

    let once = IdempotencyLayer::new(cells.clone(), |request| {
        Some(request.extensions.get::<User>()?.0.clone())
    })
    .repeatable() // all that `pay` does is in one transaction
    .policy(Policy {
        lease: Duration::from_secs(3), // after a crash, a retry has to wait this long
        ..Policy::default()
    })?;
    let app = Router::new()
        .route("/payments", post(pay))
        .layer(once.clone())
        .layer(from_fn(authenticate))
        .with_state((pool, cells));

    let listener = TcpListener::bind(address).await?;
    let mut sigterm = signal(SignalKind::terminate())?;
    println!("{}", listener.local_addr()?);
    let stopped = async move { sigterm.recv().await.unwrap_or(()) };
    axum::serve(listener, app)
        .with_graceful_shutdown(stopped)
        .await?;
    once.drain().await;
    Ok(())
}
