//! One replica at a time adds lines to a journal. Start as many as you like: another one takes over
//! when the leader is stopped, killed or frozen, and the fence refuses a leader that wakes up late.
//!
//! ```console
//! $ psql postgres://localhost/shop -c "create table journal (line bigint, token bigint)"
//! $ leader postgres://localhost/shop
//! ```

use std::time::Duration;

use anyhow::Context;
use quorate_cells_sqlx::PgCells;
use quorate_leases_tokio::{Leases, Term};
use tokio::signal::unix::{SignalKind, signal};

const TTL: Duration = Duration::from_secs(3);
/// Two writers at the same time would use a number twice.
const APPEND: &str = "insert into journal select count(*) + 1, $1 from journal";

async fn work(cells: &PgCells, term: Term) -> anyhow::Result<()> {
    // If the last leader is frozen in a transaction, this ends its session after one TTL.
    let fence = cells.fence(&term).await?;
    loop {
        let mut tx = fence.begin().await?;
        let append = sqlx::query(APPEND).bind(term.token().0 as i64);
        // A statement that is not kept works behind every pooler.
        append.persistent(false).execute(&mut *tx).await?;
        tx.commit().await?;
        println!("wrote with {}", term.token());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt::init();
    let url = std::env::args().nth(1).context("usage: leader URL")?;
    let cells = PgCells::new(sqlx::PgPool::connect(&url).await?);
    cells.create_tables().await?;
    let leases = Leases::new(cells.clone()).with_ttl(TTL);
    let mut stop = signal(SignalKind::terminate())?;
    // After an error, such as a failover, it competes again. It returns after the release.
    let led = leases.lead_until("journal", stop.recv(), |term| work(&cells, term));
    led.await?;
    Ok(())
}
