//! What the other users of a database notice: locks, rights and the log.

use std::error::Error;
use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn, Swapped};
use quorate_cells_sqlx::PgCells;
use quorate_clocks::WallTime;
use quorate_leases_tokio::Leases;
use quorate_test_kit::{soon, until};
use quorate_test_servers::{PgBouncer, Postgres};
use sqlx::{PgPool, raw_sql};
use tokio::task::JoinSet;

use crate::server::{SERVER, create, done, empty_schema, execute, in_schema, number, pool, stale};

const FUNCTIONS: &str =
    "select count(*) from pg_proc where pronamespace = current_schema::regnamespace";

#[tokio::test]
async fn a_start_takes_no_lock_if_the_tables_exist() -> sqlx::Result<()> {
    let Some((cells, pool)) = in_schema("locked").await else {
        return Ok(());
    };
    execute(&pool, "drop function quorate_cell_2").await;
    let mut tx = pool.begin().await?;
    let lock = "lock quorate_cell, quorate_fence in access exclusive mode";
    raw_sql(lock).execute(&mut *tx).await?;
    // The first start creates the function, and the second one finds it.
    for _ in 0..2 {
        soon("the tables", cells.create_tables()).await?;
        assert_eq!(number(&pool, FUNCTIONS).await, 1);
    }
    Ok(())
}

#[tokio::test]
async fn a_start_gives_up_if_another_client_hangs_while_it_creates_a_table() -> sqlx::Result<()> {
    let Some(server) = SERVER.as_ref() else {
        return Ok(());
    };
    // The lock of a start is for the whole database, and would delay other tests.
    execute(&pool(&server.url(), &[]).await, "create database hanging").await;
    let pool = pool(&format!("{}?dbname=hanging", server.url()), &[]).await;
    let mut hanging = pool.begin().await?;
    raw_sql(quorate_cells_sqlx::sql::CREATE_TABLES)
        .execute(&mut *hanging)
        .await?;
    let unchanged = "select 1 where current_setting('lock_timeout') = '0'";
    raw_sql(unchanged).fetch_one(&mut *hanging).await?;
    let error = soon(
        "the end of `create_tables`",
        PgCells::new(pool.clone()).create_tables(),
    )
    .await;
    let error = error.expect_err("the tables are not committed").to_string();
    assert!(error.contains("lock timeout"), "{error}");
    Ok(())
}

#[tokio::test]
async fn a_role_that_owns_nothing_can_start_and_work() -> Result<(), Box<dyn Error>> {
    let Some((_, owner)) = in_schema("owned").await else {
        return Ok(());
    };
    let grant = "create role worker login; grant usage on schema owned to worker; \
        grant select, insert, update, delete on quorate_cell, quorate_fence to worker";
    execute(&owner, grant).await;
    let url = format!("{}?user=worker", SERVER.as_ref().expect("it runs").url());
    let worker = pool(&url, &[("search_path", "owned")]).await;
    for change in [
        "",
        "revoke execute on function quorate_cell_2 from public",
        "drop function quorate_cell_2",
        "grant create on schema owned to worker",
    ] {
        execute(&owner, change).await;
        let cells = PgCells::new(worker.clone());
        cells.create_tables().await?;
        done(cells.swap(&create("value")).await);
        let fence = cells.raise_fence_for("job", 1, 1).await?;
        fence.begin().await?.commit().await?;
    }
    Ok(())
}

#[tokio::test]
async fn the_function_belongs_to_the_owner_of_the_table() -> Result<(), Box<dyn Error>> {
    let Some((_, admin)) = in_schema("rotated").await else {
        return Ok(());
    };
    let roles = "drop function quorate_cell_2; create role keeper; alter table quorate_cell owner \
        to keeper; create role monday login; create role tuesday login in role keeper; create \
        schema authorization tuesday; grant usage, create on schema rotated to public";
    execute(&admin, roles).await;
    let url = SERVER.as_ref().expect("it runs").url();
    for (role, functions) in [("monday", 0), ("tuesday", 1)] {
        let path = [("search_path", "tuesday,rotated")];
        let pool = pool(&format!("{url}?user={role}"), &path).await;
        PgCells::new(pool).create_tables().await?;
        assert_eq!(number(&admin, FUNCTIONS).await, functions, "{role}");
    }
    execute(&admin, "drop schema tuesday; drop role monday, tuesday").await;
    let owned = "select count(*) from pg_proc where proowner = 'keeper'::regrole";
    assert_eq!(number(&admin, owned).await, 1);
    Ok(())
}

#[tokio::test]
async fn only_a_function_of_the_owner_or_a_superuser_is_called() -> Result<(), Box<dyn Error>> {
    let Some((_, admin)) = in_schema("trusted").await else {
        return Ok(());
    };
    let replace = "create role landlord; create role stranger; alter table quorate_cell owner to \
        landlord; create or replace function quorate_cell_2(bytea, uuid, bytea, float8, uuid, \
        boolean) returns text language sql as $$ select '0' $$";
    execute(&admin, replace).await;
    for (owner, called) in [("stranger", false), ("landlord", true), ("postgres", true)] {
        let give = format!("alter function quorate_cell_2 owner to {owner}");
        execute(&admin, &give).await;
        let seen = PgCells::new(admin.clone()).load(b"key").await?;
        let from_function = seen.time == Some(WallTime::from_nanos(0));
        assert_eq!(from_function, called, "{owner}");
    }
    Ok(())
}

/// Every call, with conflicts and refusals, on connections that are new.
async fn work(cells: PgCells, pool: sqlx::PgPool) -> Result<(), Box<dyn Error + Send + Sync>> {
    cells.create_tables().await?;
    let first = create("secret").keep_for(Duration::from_secs(60));
    cells.load(&first.key).await?;
    let version = done(cells.swap(&first).await);
    let next = || Swap::new(first.key.clone(), Some(version), "secret");
    done(cells.swap(&next()).await);
    assert!(matches!(cells.swap(&next()).await?, Swapped::Conflict(_)));
    let mut tx = pool.begin().await?;
    done(cells.swap_in(&mut *tx, &create("secret")).await);
    tx.commit().await?;
    let resource = hex::encode(&first.key);
    let fence = cells.raise_fence_for(&resource, 2, 1).await?;
    fence.begin().await?.commit().await?;
    stale(cells.raise_fence_for(&resource, 1, 1).await);
    cells.delete_expired().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn normal_operation_leaves_no_error_and_no_value_in_the_log() {
    let Some(server) = Postgres::start() else {
        return;
    };
    let Some(pooler) = PgBouncer::start(&server) else {
        return;
    };
    for url in [server.url(), pooler.url()] {
        let pool = pool(&url, &[]).await;
        let cells = PgCells::new(pool.clone());
        let clients: JoinSet<_> = (0..8).map(|_| work(cells.clone(), pool.clone())).collect();
        for worked in clients.join_all().await {
            worked.expect("the server is up");
        }
    }
    let log = server.log();
    assert!(log.contains("ready to accept connections"), "{log}");
    for trace in ["ERROR", "WARNING", "STATEMENT", &hex::encode("secret")] {
        assert!(!log.contains(trace), "{log}");
    }
}

#[tokio::test]
async fn unrelated_keys_do_not_conflict_at_serializable() -> Result<(), Box<dyn Error>> {
    let Some(pool) = empty_schema("small").await else {
        return Ok(());
    };
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await?;
    execute(&pool, "drop function quorate_cell_2").await;
    let mut next = Vec::new();
    for _ in 0..20 {
        let first = create("claimed");
        let version = done(cells.swap(&first).await);
        let swap = Swap::new(first.key, Some(version), "recorded");
        next.push(swap.keep_for(Duration::from_secs(60)));
    }
    execute(&pool, "analyze quorate_cell").await;
    let begin = || pool.begin_with("begin isolation level serializable");
    let mut first = begin().await?;
    let mut second = begin().await?;
    done(cells.swap_in(&mut *first, &next[0]).await);
    done(cells.swap_in(&mut *second, &next[1]).await);
    first.commit().await?;
    second.commit().await?;

    // A conflict changes nothing, also if the cell is missing and the caller commits.
    let mut tx = begin().await?;
    let missing = Swap::new("missing", next[0].expected, "recorded");
    let late = Swap::new(next[0].key.clone(), next[0].expected, "late");
    for swap in [&missing, &late] {
        assert_eq!(
            cells.swap_in(&mut *tx, swap).await?,
            Swapped::Conflict(None)
        );
    }
    tx.commit().await?;
    assert_eq!(cells.load(b"missing").await?.entry, None);
    let recorded =
        "select count(*) from quorate_cell where value = 'recorded' and keep_until > now()";
    assert_eq!(number(&pool, recorded).await, 2);
    Ok(())
}

/// A predicate lock outlives its transaction while another serializable one is open, and can make
/// that one fail.
#[tokio::test]
async fn a_serializable_pool_replaces_cells_without_predicate_locks() -> Result<(), Box<dyn Error>>
{
    let (Some(server), Some(plain)) = (SERVER.as_ref(), empty_schema("predicates").await) else {
        return Ok(());
    };
    let settings = [
        ("search_path", "predicates"),
        ("default_transaction_isolation", "serializable"),
    ];
    let pool = pool(&server.url(), &settings).await;
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await?;
    let mut open = pool.begin().await?;
    sqlx::query("select 1").execute(&mut *open).await?;
    let first = create("claimed");
    let version = done(cells.swap(&first).await);
    done(
        cells
            .swap(&Swap::new(first.key, Some(version), "recorded"))
            .await,
    );
    let locks = "select count(*) from pg_locks join pg_class on pg_class.oid = relation \
        where mode = 'SIReadLock' and relnamespace = 'predicates'::regnamespace";
    assert_eq!(number(&plain, locks).await, 0);
    Ok(())
}

#[tokio::test]
async fn a_lock_on_the_pool_of_the_service_fails_none_of_its_statements() {
    let Some((_, other)) = in_schema("shared_pool").await else {
        return;
    };
    // The pool is empty, so the renewing thread opens its first connection.
    let pool = PgPool::connect_lazy_with((*other.connect_options()).clone());
    let cells = PgCells::new(pool.clone());
    let lease = Leases::new(cells).acquire("report").await.unwrap();
    until("an idle connection", || pool.num_idle() > 0).await;
    let mut request = pool.begin().await.unwrap();
    lease.release().await;
    let slow = raw_sql("select pg_sleep(0.1)");
    slow.execute(&mut *request).await.unwrap();
    request.commit().await.unwrap();
}
