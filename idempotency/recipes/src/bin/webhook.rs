//! Books each payment once, however often its event arrives: `webhook DATABASE_URL ADDRESS`.
use axum::{Json, Router, http::StatusCode, routing::post};
use quorate_idempotency_tokio::{Key, Once};
use tokio::signal::unix::{SignalKind, signal};

#[derive(serde::Deserialize)]
struct Event {
    id: String,
    cents: i64,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let [url, address] = [1, 2].map(|n| std::env::args().nth(n).unwrap_or_default());
    let pool = sqlx::PgPool::connect(&url).await?;
    let cells = quorate_cells_sqlx::PgCells::new(pool.clone());
    cells.create_tables().await?;
    let once = Once::new(cells.clone()).repeatable();
    let running = once.clone();
    let hook = async move |Json(event): Json<Event>| {
        let key = Key::new("#payments", &event.id).or(Err(StatusCode::BAD_REQUEST))?;
        let receipt = once.spawn(key, event.cents, async move |run, cents| {
            let mut tx = pool.begin().await?;
            let book = sqlx::query_scalar("insert into payment values ($1) returning receipt");
            let receipt: i64 = book.bind(cents).fetch_one(&mut *tx).await?;
            run.record_result_in(&cells, &mut *tx, receipt).await?;
            tx.commit().await?;
            anyhow::Ok(receipt)
        });
        let receipt = receipt.await.inspect_err(|error| eprintln!("{error}"));
        receipt.map(Json).map_err(|error| error.status())
    };
    let listener = tokio::net::TcpListener::bind(address).await?;
    let mut sigterm = signal(SignalKind::terminate())?;
    println!("{}", listener.local_addr()?);
    axum::serve(listener, Router::new().route("/", post(hook)))
        .with_graceful_shutdown(async move { sigterm.recv().await.unwrap_or(()) })
        .await?;
    running.drain().await; // waits for payments whose senders have hung up
    Ok(())
}
