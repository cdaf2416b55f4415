//! Which tables a client uses.

use std::error::Error;

use quorate_cells::{CellStore, Swap, SwapIn};
use quorate_cells_sqlx::PgCells;
use quorate_cells_sqlx::sql::{self, Schema};
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Row, raw_sql};

use crate::server::{SERVER, create, done, execute, in_schema, number, pool};

#[tokio::test]
async fn a_start_uses_the_tables_that_the_search_path_finds() -> Result<(), Box<dyn Error>> {
    let Some((cells, admin)) = in_schema("later").await else {
        return Ok(());
    };
    let swap = create("value");
    done(cells.swap(&swap).await);
    execute(&admin, "create schema earlier").await;
    let url = SERVER.as_ref().expect("it runs").url();
    let cells = PgCells::new(pool(&url, &[("search_path", "earlier,later")]).await);
    cells.create_tables().await?;
    assert!(cells.load(&swap.key).await?.entry.is_some());
    let tables = "select count(*) from pg_tables where schemaname = 'earlier'";
    assert_eq!(number(&admin, tables).await, 0);
    Ok(())
}

#[tokio::test]
async fn a_named_schema_is_used_whatever_the_search_path_finds() -> Result<(), Box<dyn Error>> {
    let Some((on_path, pool)) = in_schema("tenant").await else {
        return Ok(());
    };
    on_path.load(b"key").await?;
    // All use the same connections, keys and resources.
    for name in ["Shop-1", &"x".repeat(48)] {
        execute(&pool, &format!("create schema \"{name}\"")).await;
        let cells = on_path.clone().with_schema(name)?;
        cells.create_tables().await?;
        let version = done(cells.swap(&Swap::new("key", None, "first")).await);
        let fence = cells.raise_fence_for("job", 1, name.len() as u128).await?;
        let mut tx = fence.begin().await?;
        let second = Swap::new("key", Some(version), name.to_owned());
        done(cells.swap_in(&mut *tx, &second).await);
        tx.commit().await?;

        let schema = Schema::named(name)?;
        let third = Swap::new("expires", None, "").keep_for(std::time::Duration::ZERO);
        execute(&pool, &schema.swap(&third)).await;
        assert_eq!(cells.delete_expired().await?, 1);
        let row = raw_sql(AssertSqlSafe(schema.load(b"key"))).fetch_one(&pool);
        let seen = sql::parse(row.await?.get(0))?;
        assert_eq!(seen.entry.expect("it was written").value, name);
        assert!(schema.add_grant_columns().contains(name));
    }
    let rows = "select (select count(*) from quorate_cell) + (select count(*) from quorate_fence)";
    assert_eq!(number(&pool, rows).await, 0);
    let functions = "select count(*) from pg_proc where proname like 'quorate_cell_2_%'";
    assert!(number(&pool, functions).await >= 2);
    Ok(())
}

#[tokio::test]
async fn a_transaction_can_choose_a_schema_without_the_function() -> Result<(), Box<dyn Error>> {
    let Some((cells, pool)) = in_schema("shared").await else {
        return Ok(());
    };
    let tenant =
        "create schema bare; create table bare.quorate_cell (like quorate_cell including all)";
    execute(&pool, tenant).await;
    cells.load(b"key").await?;
    for begin in ["begin", "begin isolation level serializable"] {
        let mut tx = pool.begin_with(begin).await?;
        let choose = raw_sql("set local search_path = bare");
        choose.execute(&mut *tx).await?;
        let first = create("first");
        let version = done(cells.swap_in(&mut *tx, &first).await);
        let second = Swap::new(first.key, Some(version), "second");
        done(cells.swap_in(&mut *tx, &second).await);
        tx.commit().await?;
    }
    let written = "select count(*) from bare.quorate_cell where value = 'second'";
    assert_eq!(number(&pool, written).await, 2);
    Ok(())
}

#[tokio::test]
async fn a_connection_with_another_search_path_uses_its_table_and_the_checked_function()
-> Result<(), Box<dyn Error>> {
    let Some((_, admin)) = in_schema("checked").await else {
        return Ok(());
    };
    let other = "create schema unchecked; create table unchecked.quorate_cell (like quorate_cell \
        including all); create function unchecked.quorate_cell_2(bytea, uuid, bytea, float8, \
        uuid, boolean) returns text language sql as $$ select '0' $$";
    execute(&admin, other).await;
    let pool = PgPoolOptions::new().max_connections(1);
    let pool = pool.connect_lazy_with((*admin.connect_options()).clone());
    let cells = PgCells::new(pool.clone());
    done(cells.swap(&Swap::new("key", None, "")).await);
    execute(&pool, "set search_path = unchecked").await;
    done(cells.swap(&Swap::new("key", None, "")).await);
    let written = "select count(*) from unchecked.quorate_cell";
    assert_eq!(number(&admin, written).await, 1);

    execute(&admin, "drop schema checked cascade").await;
    assert!(cells.load(b"key").await?.entry.is_some());
    Ok(())
}

#[test]
fn names_that_would_need_escapes_are_refused() {
    for name in ["", "a\"b", "a'b", "a$b", "a.b", "ä", &"x".repeat(49)] {
        assert!(Schema::named(name).is_err(), "{name}");
    }
}
