//! Ships each order once, however often its id arrives on standard input: `consumer DATABASE_URL`.
#![allow(clippy::disallowed_methods, reason = "reads its input")]
use quorate_idempotency_tokio::{Key, Mark, Once};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pool = sqlx::PgPool::connect(&std::env::args().nth(1).unwrap_or_default()).await?;
    let cells = quorate_cells_sqlx::PgCells::new(pool.clone());
    cells.create_tables().await?;
    let once = Once::new(cells.clone());
    for id in std::io::stdin().lines() {
        let key = Key::new("#orders", &id?)?;
        let mut tx = pool.begin().await?;
        // The mark and the shipment commit together, or not at all.
        if once.admit_in(&cells, &mut *tx, &key).await? == Mark::New {
            let ship = sqlx::query("insert into shipment values ($1)").bind(key.name());
            ship.execute(&mut *tx).await?;
        }
        tx.commit().await?;
        println!("ack {}", key.name());
    }
    Ok(())
}
