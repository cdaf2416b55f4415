//! The short forms that people write first.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use quorate_cells_sqlx::PgCells;
use quorate_clocks::{HybridStamp, NodeClock, NodeId};
use quorate_leases_tokio::Leases;
use quorate_test_servers::Postgres;
use sqlx::{PgPool, query_scalar};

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
    let leases = Leases::new(cells.clone());
    let stamp = CLOCK.now()?.stamp;
    let app = Arc::new(App { leases, cells });
    let task = tokio::spawn(async move { app.run(stamp).await });
    assert_eq!(task.await??, Some(stamp));
    Ok(())
}
