//! Pays interest every night. Start it on as many replicas as you like: one of them works, and
//! another one goes on when that one is gone. Each night is paid once, also if a replica is killed,
//! or is frozen and wakes up later.
//!
//! ```console
//! $ psql postgres://localhost/bank -c "create table account (cents bigint, nightly_interest bigint)" \
//!     -c "create table paid_night (day date primary key)" -c "insert into paid_night values (current_date - 2)"
//! $ nightly_job postgres://localhost/bank
//! ```
//!
//! - The lease chooses the replica that works.
//! - The fence refuses a replica that has lost the lease and does not know it.
//! - The payment and the note that the night is paid are in one transaction, so neither is there
//!   without the other.
#![allow(clippy::disallowed_methods, reason = "this is a job")]

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use quorate_cells_sqlx::{FenceError, FencedTransaction, PgCells, PgFence};
use quorate_leases_tokio::{Leases, Term};
use sqlx::{PgPool, Row as _, raw_sql};
use tracing::{error, warn};

/// How often to look for a night that is not paid.
const PAUSE: Duration = Duration::from_secs(1);
/// If a replica is frozen in a transaction, the server ends it after this time. Until then, its
/// successor has to wait.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Pays the interest of the next night, and returns its date. `None` if all nights are paid.
async fn pay_interest(transaction: &mut FencedTransaction) -> sqlx::Result<Option<String>> {
    let next = "insert into paid_night select max(day) + 1 from paid_night
        having max(day) + 1 < current_date returning day::text";
    // Unlike `sqlx::query`, this prepares no statement, so it works behind every pooler.
    let Some(night) = raw_sql(next).fetch_all(&mut **transaction).await?.pop() else {
        return Ok(None);
    };
    let pay = "update account set cents = cents + nightly_interest";
    raw_sql(pay).execute(&mut **transaction).await?;
    night.try_get(0).map(Some)
}

async fn raise_fence(cells: &PgCells, term: &Term) -> Result<PgFence, FenceError> {
    let token = term.token().0;
    match cells.raise_fence_for("interest", token, term.grant()).await {
        Err(error @ FenceError::NeedsMigration { .. }) => {
            warn!("{error}. Until then, the fence compares only tokens");
            cells.raise_fence("interest", token).await
        }
        raised => raised,
    }
}

async fn run() -> Result<(), Box<dyn Error>> {
    let database = std::env::args()
        .nth(1)
        .ok_or("usage: nightly_job DATABASE_URL")?;
    let cells = PgCells::new(PgPool::connect(&database).await?);
    cells.create_tables().await?;
    // The leases are renewed through connections of their own.
    let leases = Leases::connect(async move { PgPool::connect(&database).await.map(PgCells::new) });
    let leases = leases.await?.with_ttl(Duration::from_secs(3));

    // When the work returns, `lead` releases the lease. So a replica that the fence refuses makes
    // room for another one.
    let work = leases.lead("interest", async |term| -> Result<(), Box<dyn Error>> {
        let fence = raise_fence(&cells, &term).await?;
        let fence = fence.with_stall_timeout(STALL_TIMEOUT);
        loop {
            let mut transaction = fence.begin().await?;
            if let Some(night) = pay_interest(&mut transaction).await? {
                transaction.commit().await?;
                println!("paid {night}");
            } else {
                transaction.rollback().await?;
                tokio::time::sleep(PAUSE).await;
            }
        }
    });
    work.await?
}

#[tokio::main]
async fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    // After an error, such as a lost connection, let systemd or Kubernetes start the program again.
    if let Err(error) = run().await {
        error!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
