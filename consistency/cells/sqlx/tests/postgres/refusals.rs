//! Locked cells, and errors that no retry mends.

use std::time::Duration;

use quorate_cells::{CellError, CellStore, ListCells, Swap, SwapIn};
use quorate_cells_sqlx::PgCells;
use quorate_test_kit::soon;
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgExecutor, PgPool};

use crate::server::{SERVER, create, done, empty_schema, execute, in_schema};

async fn lock_timeout(on: impl PgExecutor<'_>) -> String {
    sqlx::query_scalar("show lock_timeout")
        .fetch_one(on)
        .await
        .unwrap()
}

#[tokio::test]
async fn writes_give_up_on_a_locked_cell_and_leave_the_settings_alone() {
    let Some((_, pool)) = in_schema("locked_cell").await else {
        return;
    };
    let options = (*pool.connect_options()).clone();
    let single = PgPoolOptions::new()
        .max_connections(1)
        .connect_lazy_with(options);
    let cells = PgCells::new(single.clone());
    let mark = Swap::new("mark", None, "");
    let mut frozen = pool.begin().await.unwrap();
    done(cells.swap_in_unless_locked(&mut *frozen, &mark).await);
    done(
        cells
            .swap_in_unless_locked(&mut *frozen, &create("value"))
            .await,
    );
    assert_eq!(lock_timeout(&mut *frozen).await, "0");
    let mut duplicate = pool.begin().await.unwrap();
    let with_value = Swap::new("mark", None, "value");
    let other = PgCells::new(pool.clone());
    let refused = other.swap_in_unless_locked(&mut *duplicate, &with_value);
    assert!(soon("a refusal", refused).await.unwrap_err().is_locked());

    let refused = soon("a refusal", cells.swap_unless_locked(&mark)).await;
    let refused = refused.unwrap_err();
    assert!(refused.is_locked());
    let CellError::NotDone(cause) = &refused else {
        panic!("{refused:?}");
    };
    let of_sqlx: &sqlx::Error = cause.source().unwrap().downcast_ref().unwrap();
    assert_eq!(
        of_sqlx.as_database_error().unwrap().code().unwrap(),
        "55P03"
    );
    done(cells.swap_unless_locked(&create("")).await);
    assert_eq!(lock_timeout(&single).await, "0");
    // The second duplicate would exceed this timeout if it waited like the first.
    for begin in ["begin", "begin; set local statement_timeout = 1900"] {
        let mut duplicate = pool.begin_with(begin).await.unwrap();
        let refused = soon(
            "a refusal",
            cells.swap_in_unless_locked(&mut *duplicate, &mark),
        )
        .await;
        assert!(refused.unwrap_err().is_locked());
    }
    let own = "begin; set local lock_timeout = '1h'; set local statement_timeout = 200";
    let mut patient = pool.begin_with(own).await.unwrap();
    let error = cells
        .swap_in_unless_locked(&mut *patient, &mark)
        .await
        .unwrap_err();
    assert!(error.to_string().contains("statement timeout"), "{error}");
    // `swap_in` waits for as long as the database allows.
    let mut plain = pool
        .begin_with("begin; set local statement_timeout = 2300")
        .await
        .unwrap();
    let error = cells.swap_in(&mut *plain, &mark).await.unwrap_err();
    assert!(error.to_string().contains("statement timeout"), "{error}");
}

#[tokio::test]
async fn a_stall_timeout_frees_the_cell_of_a_frozen_transaction() {
    let Some((cells, pool)) = in_schema("stalled_cell").await else {
        return;
    };
    let cells = cells.with_stall_timeout(Duration::from_millis(100));
    for value in ["", "value"] {
        let swap = create(value);
        let mut frozen = pool.begin().await.unwrap();
        done(cells.swap_in(&mut *frozen, &swap).await);
        done(soon("the write", cells.swap(&Swap::new(swap.key, None, ""))).await);
        assert!(frozen.commit().await.is_err());
    }
}

#[tokio::test]
async fn a_missing_table_right_role_or_database_is_permanent() {
    let Some(pool) = empty_schema("permanent").await else {
        return;
    };
    execute(&pool, "create role rightless login").await;
    let port = SERVER.as_ref().unwrap().port();
    for (user, database, advice) in [
        ("postgres", "postgres", "create_tables"),
        ("rightless", "postgres", "Grant"),
        ("unknown", "postgres", "Check the user"),
        ("postgres", "unknown", "name of the database"),
    ] {
        let url = format!("postgres://{user}@127.0.0.1:{port}/{database}");
        let cells = PgCells::new(PgPool::connect_lazy(&url).unwrap());
        let cells = cells.with_schema("permanent").unwrap();
        for error in [
            cells.load(b"key").await.unwrap_err(),
            cells.swap(&create("")).await.unwrap_err(),
            cells.list(b"", None).await.unwrap_err(),
        ] {
            assert!(
                error.is_permanent() && error.to_string().contains(advice),
                "{error}"
            );
            assert!(std::error::Error::source(&error).is_none(), "{error:?}");
        }
    }
}

/// A trigger imitates servers that speak the protocol of PostgreSQL, but not all of its language.
#[tokio::test]
async fn a_statement_that_the_server_does_not_understand_is_permanent() {
    let Some((cells, pool)) = in_schema("not_understood").await else {
        return;
    };
    for (code, message, is_permanent) in [
        ("42601", "at or near keep: syntax error", true),
        ("42883", "unknown function: hashtext()", true),
        ("0A000", "unimplemented: this syntax", true),
        ("0A000", "cannot use serializable mode in a standby", false),
    ] {
        let refuse = format!(
            "create or replace function refuse() returns trigger language plpgsql as $$ begin \
             raise '{message}' using errcode = '{code}'; end $$; create or replace trigger refuse \
             before insert on quorate_cell execute function refuse()"
        );
        execute(&pool, &refuse).await;
        let error = cells.swap(&create("")).await.unwrap_err();
        assert_eq!(error.is_permanent(), is_permanent, "{error}");
        assert!(error.to_string().contains(message), "{error}");
    }
    execute(&pool, "alter table quorate_cell drop column value").await;
    let error = cells.load(b"key").await.unwrap_err();
    assert!(error.is_permanent(), "{error}");
}
