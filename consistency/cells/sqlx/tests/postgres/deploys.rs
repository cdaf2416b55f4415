//! A rolling deploy: clients of the release without grants share the tables with today's clients.

use quorate_cells::{CellStore, Swap, SwapIn, Swapped, Version, contract};
use quorate_cells_sqlx::{FenceError, PgCells, sql};
use sqlx::{AssertSqlSafe, PgConnection, PgPool, Row, raw_sql};

use crate::server::{Patient, done, empty_schema, execute, number, stale, until_waiting};

/// The statements of that release, to the letter. The key is `k`, and the resource is `job`.
mod earlier {
    pub(super) const CREATE_TABLES: &str = "\
select pg_advisory_xact_lock(8100250170115);
create table if not exists quorate_cell (
    key bytea primary key,
    write_id uuid not null,
    value bytea not null,
    keep_until timestamptz
);
create index if not exists quorate_cell_keep_until on quorate_cell (keep_until)
    where keep_until is not null;
create table if not exists quorate_fence (
    resource text primary key,
    newest bigint not null check (newest > 0)
);";

    pub(super) const LOAD: &str = r"prepare quorate_load_2(bytea) as select concat_ws(' ', case when pg_is_in_recovery() then 'standby' else (date_part('epoch', clock_timestamp()) * 1000000)::bigint::text end, (select write_id::text || ' ' || encode(value, 'hex') from quorate_cell where key = $1)); execute quorate_load_2(E'\\x6b')";

    /// Writes `a` as version 1.
    pub(super) const CREATE: &str = r"prepare quorate_create_2(bytea, uuid, bytea, float8) as insert into quorate_cell (key, write_id, value, keep_until) values ($1, $2, $3, clock_timestamp() + $4::float8 * interval '1.02 s') on conflict (key) do nothing returning (date_part('epoch', clock_timestamp()) * 1000000)::bigint::text; execute quorate_create_2(E'\\x6b', '00000000000000000000000000000001', E'\\x61', '60')";

    /// Replaces `expected` with `c` as version 3.
    pub(super) fn replace(expected: u128) -> String {
        format!(
            r"prepare quorate_replace_2(bytea, uuid, bytea, float8, uuid) as update quorate_cell set write_id = $2, value = $3, keep_until = case when date_part('epoch', keep_until - clock_timestamp()) between $4 and $4::float8 * 1.04 then keep_until else clock_timestamp() + $4::float8 * interval '1.02 s' end where key = $1 and write_id = $5 returning (date_part('epoch', clock_timestamp()) * 1000000)::bigint::text; execute quorate_replace_2(E'\\x6b', '00000000000000000000000000000003', E'\\x63', null, '{expected:032x}')"
        )
    }

    const JOB: &str = r"convert_from(E'\\x6a6f62', 'UTF8')";

    pub(super) fn raise_fence(token: u64) -> String {
        format!(
            "insert into quorate_fence (resource, newest) select {JOB}, {token} where not exists \
             (select from quorate_fence where resource = {JOB} and newest >= {token}) \
             on conflict (resource) do update set newest = excluded.newest \
             where quorate_fence.newest < excluded.newest; \
             select newest::text from quorate_fence where resource = {JOB}"
        )
    }

    pub(super) fn check_fence(token: u64) -> String {
        format!(
            "select newest::text from quorate_fence \
             where resource = {JOB} and newest = {token} for share"
        )
    }
}

/// All rows of an answer.
async fn rows(connection: &mut PgConnection, statements: impl Into<String>) -> Vec<String> {
    let rows = raw_sql(AssertSqlSafe(statements.into())).fetch_all(connection);
    let rows = rows.await.expect("valid SQL");
    rows.iter().map(|row| row.get(0)).collect()
}

/// Tables of each release, and those of the earlier one after a start of today's, and after the
/// migration.
async fn all_tables(prefix: &str) -> Option<Vec<(PgCells, PgPool)>> {
    let old = earlier::CREATE_TABLES;
    let new = sql::CREATE_TABLES;
    let mut all = Vec::new();
    for steps in [
        &[old][..],
        &[old, new],
        &[new, old],
        &[old, sql::ADD_GRANT_COLUMNS],
    ] {
        let pool = empty_schema(&format!("{prefix}_{}", all.len())).await?;
        for step in steps {
            execute(&pool, step).await;
        }
        all.push((PgCells::new(pool.clone()), pool));
    }
    Some(all)
}

#[tokio::test]
async fn both_releases_share_cells() -> Result<(), Box<dyn std::error::Error>> {
    for (cells, pool) in all_tables("mixed_cells").await.unwrap_or_default() {
        let mut old = pool.acquire().await?;
        assert_eq!(rows(&mut old, earlier::CREATE).await.len(), 1);
        let Swapped::Conflict(Some(seen)) = cells.swap(&Swap::new("k", None, "b")).await? else {
            panic!("the cell exists");
        };
        assert_eq!(seen.entry.expect("it exists").value, "a");
        let mut tx = pool.begin().await?;
        let second = Swap::new("k", Some(Version(1)), "b");
        let second = done(cells.swap_in(&mut *tx, &second).await);
        tx.commit().await?;
        let entry = sql::parse(&rows(&mut old, earlier::LOAD).await[0])?.entry;
        let entry = entry.expect("it exists");
        assert_eq!((entry.version, &entry.value[..]), (second, &b"b"[..]));
        assert_eq!(rows(&mut old, earlier::replace(second.0)).await.len(), 1);
        let entry = cells.load(b"k").await?.entry.expect("it exists");
        assert_eq!((entry.version, &entry.value[..]), (Version(3), &b"c"[..]));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cells_without_their_function_keep_the_contract() {
    let Some(pool) = empty_schema("no_function").await else {
        return;
    };
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await.expect("tables can be created");
    cells.load(b"k").await.expect("the server is up");
    let writer = PgCells::new(pool.clone());
    done(writer.swap(&Swap::new("first", None, "")).await);
    // As after the restore of a backup that lacks the function.
    execute(&pool, "drop function quorate_cell_2").await;
    done(writer.swap(&Swap::new("second", None, "")).await);
    cells.load(b"k").await.expect("the table is enough");
    let clean_up = async || {
        cells.delete_expired().await.expect("the server is up");
    };
    let checked = contract::check(std::sync::Arc::new(cells.clone()), 1 << 10, clean_up).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

#[tokio::test]
async fn each_release_waits_for_the_other_and_then_refuses_it() -> Result<(), FenceError> {
    for (cells, pool) in all_tables("mixed_fences").await.unwrap_or_default() {
        execute(&pool, sql::ADD_GRANT_COLUMNS).await;
        let mut old = pool.acquire().await?;
        assert_eq!(rows(&mut old, earlier::raise_fence(1)).await, ["1"]);
        let mut open = pool.begin().await?;
        assert_eq!(rows(&mut open, earlier::check_fence(1)).await, ["1"]);
        let (new, ended) = tokio::join!(cells.fence(&Patient("job", 2)), async {
            until_waiting(&pool, 1).await;
            open.commit().await
        });
        let new = new?;
        let () = ended?;
        assert!(rows(&mut old, earlier::check_fence(1)).await.is_empty());
        assert_eq!(rows(&mut old, earlier::raise_fence(1)).await, ["2"]);

        let open = new.begin().await?;
        let (raised, ended) = tokio::join!(rows(&mut old, earlier::raise_fence(3)), async {
            until_waiting(&pool, 1).await;
            open.commit().await
        });
        ended?;
        assert_eq!(raised, ["3"]);
        stale(new.begin().await);

        // Other client libraries count on the number of rows.
        let raise = |token| sql::raise_fence_for("job", token, 1);
        let check = |token| sql::check_fence_for("job", token, 1);
        assert_eq!(rows(&mut old, raise(4)).await, ["4"]);
        assert!(rows(&mut old, raise(3)).await.is_empty());
        assert_eq!(rows(&mut old, check(4)).await, ["4"]);
        assert!(rows(&mut old, check(3)).await.is_empty());
    }
    Ok(())
}

#[tokio::test]
async fn grants_need_the_migration_and_ignore_ids_of_older_tokens() -> Result<(), FenceError> {
    let Some(pool) = empty_schema("migrated").await else {
        return Ok(());
    };
    execute(&pool, earlier::CREATE_TABLES).await;
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await?;
    let error = cells.raise_fence_for("job", 1, 100).await;
    let error = error.expect_err("a start alters no table");
    assert!(
        error.to_string().contains(sql::ADD_GRANT_COLUMNS),
        "{error}"
    );
    assert!(include_str!("../../README.md").contains(sql::ADD_GRANT_COLUMNS));
    assert_eq!(number(&pool, "select count(*) from quorate_fence").await, 0);
    execute(&pool, sql::ADD_GRANT_COLUMNS).await;
    let first = cells.raise_fence_for("job", 1, 100).await?;

    // This raise leaves the id 100 in the row.
    let mut old = pool.acquire().await?;
    assert_eq!(rows(&mut old, earlier::raise_fence(2)).await, ["2"]);
    assert_eq!(rows(&mut old, earlier::check_fence(2)).await, ["2"]);
    stale(first.begin().await);
    let second = cells.raise_fence_for("job", 2, 200).await?;
    second.begin().await?.commit().await?;
    stale(cells.raise_fence_for("job", 2, 100).await);

    assert_eq!(rows(&mut old, earlier::raise_fence(3)).await, ["3"]);
    assert_eq!(
        rows(&mut old, sql::raise_fence_for("job", 4, 400)).await,
        ["4"]
    );
    assert_eq!(
        rows(&mut old, sql::check_fence_for("job", 4, 400)).await,
        ["4"]
    );
    assert!(rows(&mut old, earlier::check_fence(3)).await.is_empty());
    Ok(())
}

/// A migration tool has run `schema.sql` of 0.1.4, and processes of that release call its function.
#[tokio::test]
async fn the_function_of_the_last_release_stays() -> Result<(), Box<dyn std::error::Error>> {
    let Some(pool) = empty_schema("last_release").await else {
        return Ok(());
    };
    execute(&pool, include_str!("../format-0.1.4/schema.sql")).await;
    let mut old = pool.acquire().await?;
    let cells = PgCells::new(pool.clone());
    let mut version = None;
    for (write, start) in [(1, ""), (2, sql::CREATE_TABLES)] {
        execute(&pool, start).await;
        let cells = PgCells::new(pool.clone());
        let ours = done(cells.swap(&Swap::new("k", version, "new")).await).0;
        let replace =
            format!("select quorate_cell_1('k', '{write:032x}', 'old', 60, '{ours:032x}', false)");
        sql::parse(&rows(&mut old, replace).await[0])?;
        version = Some(Version(write));
    }
    assert_eq!(
        cells.load(b"k").await?.entry.expect("it exists").value,
        "old"
    );
    Ok(())
}
