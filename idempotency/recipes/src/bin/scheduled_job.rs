//! One report at 03:00 in Berlin, on any number of replicas: `scheduled_job URL [EVERY_SECONDS]`.
use quorate_idempotency_tokio::{Once, Schedule};

#[tokio::main]
async fn main() -> anyhow::Result<std::convert::Infallible> {
    tracing_subscriber::fmt().init();
    let schedule = match std::env::args().nth(2) {
        None => Schedule::cron("0 3 * * *", "Europe/Berlin")?,
        Some(seconds) => std::time::Duration::try_from_secs_f64(seconds.parse()?)?.into(),
    };
    let pool = sqlx::PgPool::connect(&std::env::args().nth(1).expect("a URL")).await?;
    let cells = quorate_cells_sqlx::PgCells::new(pool.clone());
    cells.create_tables().await?;
    let once = Once::new(cells.clone());
    let job = once.every("report", schedule, async |run| {
        let mut tx = pool.begin().await?;
        let report = sqlx::query("insert into report values ($1)").bind(run.key().name());
        report.execute(&mut *tx).await?;
        run.record_result_in(&cells, &mut *tx, ()).await?;
        tx.commit().await?;
        println!("{}", run.key().name());
        anyhow::Ok(())
    });
    Ok(job.await?)
}
