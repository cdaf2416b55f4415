//! Real servers crash, or lose a grant that they have acknowledged.
#![allow(clippy::disallowed_types, reason = "crashes a server process")]

use std::error::Error;
use std::process::Command;
use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn};
use quorate_cells_sqlx::{FenceError, PgCells, PgFence};
use quorate_leases_tokio::{Lease, Leases};
use quorate_test_kit::{Proxy, eventually, soon};
use quorate_test_servers::Postgres;
use sqlx::{AssertSqlSafe, Connection, PgConnection, PgPool, query_scalar, raw_sql};

use crate::server::{cells_at, done, execute, pool, stale, until_number, url_at};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const TABLE: &str = "create table work (id serial, holder text)";

/// A process that holds the lease `job`.
struct Holder {
    name: String,
    cells: PgCells,
    lease: Lease,
    fence: PgFence,
}

impl Holder {
    async fn start(name: &str, url: &str) -> Outcome<Self> {
        let cells = PgCells::new(pool(url, &[]).await);
        let leases = Leases::new(cells.clone()).with_ttl(Duration::from_secs(6));
        let lease = soon("a grant", leases.acquire("job")).await?;
        let fence = cells.fence(&lease);
        Ok(Self {
            name: name.into(),
            fence: fence.await?,
            cells,
            lease,
        })
    }

    /// Writes a row and a cell with the name of this holder, in one transaction.
    async fn write(&self) -> Result<(), FenceError> {
        let mut tx = self.fence.begin().await?;
        let insert = format!("insert into work (holder) values ('{}')", self.name);
        raw_sql(AssertSqlSafe(insert)).execute(&mut *tx).await?;
        let record = Swap::new(self.name.clone(), None, "written");
        let recorded = self.cells.swap_in(&mut *tx, &record).await;
        let _ = recorded.expect("the server is up");
        Ok(tx.commit().await?)
    }

    async fn raise_again(&self) -> Result<PgFence, FenceError> {
        let token = self.lease.token().0;
        let grant = self.lease.grant();
        self.cells.raise_fence_for("job", token, grant).await
    }
}

/// Leaves a cell for the lease and a fence that survive. The first token of a cell comes from the
/// clock anyway.
async fn first_holder(url: &str) -> Outcome<PgPool> {
    cells_at(url).await;
    let pool = pool(url, &[]).await;
    execute(&pool, TABLE).await;
    let first = Holder::start("first", url).await?;
    first.write().await?;
    first.lease.release().await;
    Ok(pool)
}

/// The database at `url` has lost the grant of `old`, its raise and its write.
async fn after_the_loss(old: Holder, url: &str) -> Outcome {
    let cells = cells_at(url).await;
    let pool = pool(url, &[]).await;
    // A cell is lost together with its transaction, and survives together with it.
    let recorded = async |name: &str| cells.load(name.as_bytes()).await.map(|seen| seen.entry);
    let writers = "select string_agg(holder, ' ' order by id) from work";
    let writers = async || query_scalar::<_, String>(writers).fetch_one(&pool).await;
    assert_eq!(writers().await?, "first");
    assert!(recorded("first").await?.is_some());
    assert!(recorded(&old.name).await?.is_none());

    let cause = stale(old.write().await);
    assert!(cause.contains("went back"), "{cause}");
    // The old holder is stubborn, and may write until its successor comes.
    old.raise_again().await?;
    old.write().await?;

    let new = Holder::start("new", url).await?;
    assert!(new.lease.token() > old.lease.token());
    new.write().await?;
    stale(old.write().await);
    stale(old.raise_again().await);
    soon("the end of the old lease", old.lease.lost()).await;
    new.write().await?;
    assert_eq!(writers().await?, format!("first {} new new", old.name));
    done(old.cells.swap(&Swap::new("follows", None, "")).await);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promoted_standby_that_missed_a_grant_has_one_writer() -> Outcome {
    let Some(primary) = Postgres::start() else {
        return Ok(());
    };
    let proxy = Proxy::start(primary.port());
    let url = url_at(proxy.port());
    first_holder(&url).await?;
    let standby = primary.standby().expect("it comes with the server");
    let on_standby = pool(&standby.url(), &[]).await;
    execute(&on_standby, "alter system set primary_conninfo = ''").await;
    execute(&on_standby, "select pg_reload_conf()").await;
    let follows =
        "select count(*) + length(current_setting('primary_conninfo')) from pg_stat_wal_receiver";
    until_number(&on_standby, follows, 0).await;

    let old = Holder::start("old", &url).await?;
    old.write().await?;
    drop(primary);
    execute(&on_standby, "select pg_promote()").await;
    proxy.move_to(standby.port());
    after_the_loss(old, &url).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_without_synchronous_commit_loses_no_cell_and_no_fence() -> Outcome {
    let Some(server) = Postgres::start() else {
        return Ok(());
    };
    let url = server.url();
    let admin = first_holder(&url).await?;
    // The log is then written every 10 s, or when one of its pages is full.
    for setting in [
        "synchronous_commit = off",
        "wal_writer_delay = '10s'",
        "full_page_writes = off",
    ] {
        execute(&admin, &format!("alter system set {setting}")).await;
    }
    execute(&admin, "select pg_reload_conf()").await;
    let applied = "select count(*) where current_setting('synchronous_commit') = 'off'";
    until_number(&admin, applied, 1).await;

    // A durable write also saves all earlier ones, so each has a crash of its own.
    let cells = PgCells::new(pool(&url, &[]).await);
    done(cells.swap(&Swap::new("key", None, "")).await);
    crash(&url).await?;
    assert!(cells.load(b"key").await?.entry.is_some());
    let fence = cells.raise_fence_for("other job", 1, 1).await?;
    crash(&url).await?;
    Ok(fence.begin().await?.commit().await?)
}

/// Kills the server process of a new connection. The server then ends all its processes, and
/// recovers from its log.
async fn crash(url: &str) -> Outcome {
    let mut witness = PgConnection::connect(url).await?;
    let mut victim = PgConnection::connect(url).await?;
    let pid = query_scalar::<_, i32>("select pg_backend_pid()");
    let pid = pid.fetch_one(&mut victim).await?.to_string();
    assert!(
        Command::new("kill")
            .args(["-KILL", &pid])
            .status()?
            .success()
    );
    let is_back = async || {
        witness.ping().await.err()?;
        PgConnection::connect(url).await.ok()
    };
    eventually("the recovery of the server", is_back).await;
    Ok(())
}
