//! The short forms that people write first.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use quorate_cells::MemoryCells;
use quorate_cells_sqlx::PgCells;
use quorate_clocks::{HybridStamp, NodeClock, NodeId};
use quorate_idempotency_tokio::{Key, Once};
use quorate_leases_tokio::Leases;
use quorate_test_servers::Postgres;
use sqlx::{PgPool, query_scalar};

#[derive(Debug, PartialEq, serde::Deserialize, serde::Serialize)]
struct Receipt(u64);

async fn charge(cents: u64) -> Result<Receipt> {
    Ok(Receipt(cents))
}

#[tokio::test]
async fn work_has_its_own_result_and_error() -> Result<()> {
    let (once, key) = (Once::new(MemoryCells::new()), |name| Key::new("a", name));
    for cents in [5, 6] {
        let receipt = once.call(&key("typed")?, &(), |_| charge(cents)).await?;
        assert_eq!(receipt, Receipt(5));
    }
    once.call(&key("unit")?, &(), async |_| anyhow::Ok(()))
        .await?;
    let key = key("bail")?;
    let refused = once.call(&key, &(), async |run| {
        if !run.in_doubt() {
            bail!("no")
        }
        Ok(())
    });
    assert_eq!(
        refused.await.unwrap_err().to_string(),
        "the work failed: no"
    );
    Ok(())
}

struct App {
    leases: Leases,
    cells: PgCells,
}

impl App {
    async fn run(&self, stamp: HybridStamp) -> Result<Option<HybridStamp>> {
        let led = self.leases.lead_until("a", pending::<()>(), async |term| {
            let mut tx = self.cells.fence(&term).await?.begin().await?;
            let echo = query_scalar("select $1::bigint").bind(i64::try_from(stamp)?);
            let stored: i64 = echo.fetch_one(&mut *tx).await?;
            anyhow::Ok(stored.try_into()?)
        });
        Ok(led.await?)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spawned_method_leads_behind_a_fence_and_binds_a_stamp() -> Result<()> {
    static CLOCK: NodeClock = NodeClock::new(NodeId(1), Duration::from_millis(250));
    let Some(postgres) = Postgres::start() else {
        return Ok(());
    };
    let cells = PgCells::new(PgPool::connect(&postgres.url()).await?);
    cells.create_tables().await?;
    let (leases, stamp) = (Leases::new(cells.clone()), CLOCK.now()?.stamp);
    let app = Arc::new(App { leases, cells });
    let task = tokio::spawn(async move { app.run(stamp).await });
    assert_eq!(task.await??, Some(stamp));
    Ok(())
}
