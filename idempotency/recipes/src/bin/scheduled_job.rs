//! One report at 03:00 in Berlin, on any number of replicas: `scheduled_job URL [EVERY_SECONDS]`.
//! The first one is written on the night after the first start.
#![allow(clippy::disallowed_methods, reason = "writes a log")]
use quorate_idempotency_tokio::{Once, Schedule, Work};
use tokio::signal::unix::{SignalKind, signal};

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let mut sigterm = signal(SignalKind::terminate())?;
    let schedule = match std::env::args().nth(2) {
        None => Schedule::cron("0 3 * * *", "Europe/Berlin")?,
        Some(seconds) => std::time::Duration::try_from_secs_f64(seconds.parse()?)?.into(),
    };
    let pool = sqlx::PgPool::connect(&std::env::args().nth(1).expect("a URL")).await?;
    let cells = quorate_cells_sqlx::PgCells::new(pool.clone());
    cells.create_tables().await?;
    let once = Once::new(cells.clone());
    // A failed attempt is retried. For mail, which no transaction covers, choose `AtMostOnce`.
    let job = once.every("report", schedule, Work::Repeatable, async |run| {
        let mut tx = pool.begin().await?;
        let report = sqlx::query("insert into report values ($1)").bind(run.key().name());
        report.execute(&mut *tx).await?;
        run.record_result_in(&cells, &mut *tx, ()).await?;
        tx.commit().await?;
        println!("{}", run.key().name());
        anyhow::Ok(())
    });
    let stopped = async {
        sigterm.recv().await;
        eprintln!("stopping");
        once.drain().await; // lets a running report finish
    };
    tokio::select! {
        Err(error) = job => Err(error.into()),
        () = stopped => Ok(()),
    }
}
