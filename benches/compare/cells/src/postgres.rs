//! PostgreSQL: beside statements that people write by hand.

use std::rc::Rc;
use std::sync::Arc;

use quorate_cells_sqlx::PgCells;
use quorate_test_servers::Postgres;
use sqlx::{PgPool, query, query_scalar, raw_sql};
use tokio::sync::Mutex;

use crate::measure::Table;
use crate::ours::{Held, layer, pay};
use crate::{Result, contention};

const BY_HAND: &str = "\
create table request (key text primary key, answer text, started timestamptz not null default \
                       now());
create table lock (name text primary key, holder text not null, until timestamptz not null);
insert into lock values ('report', 'ann', now())";

pub(crate) async fn tables(server: &Postgres) -> Result<[Table; 4]> {
    let pool = PgPool::connect(&server.url()).await?;
    for statement in BY_HAND.split(';') {
        raw_sql(statement).execute(&pool).await?;
    }
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await?;
    let store = Arc::new(cells);
    let layer = layer(store.clone());
    pay(&layer, "known").await;
    request(&pool, "known").await;
    let held = Rc::new(Mutex::new(Held::acquire(store).await));

    let once = layer.clone();
    let by_hand = pool.clone();
    let mut ours = 0;
    let mut theirs = 0;
    let new = Table::new("PostgreSQL, a new key")
        .system("quorate", move || {
            ours += 1;
            let once = once.clone();
            let key = ours.to_string();
            async move { assert!(!pay(&once, &key).await) }
        })
        .system("by hand", move || {
            theirs += 1;
            let pool = by_hand.clone();
            let key = theirs.to_string();
            async move { assert!(request(&pool, &key).await.is_none()) }
        });

    let by_hand = pool.clone();
    let replay = Table::new("PostgreSQL, a replay")
        .system("quorate", move || {
            let once = layer.clone();
            async move { assert!(pay(&once, "known").await) }
        })
        .system("by hand", move || {
            let pool = by_hand.clone();
            async move { assert!(request(&pool, "known").await.is_some()) }
        });

    let by_hand = pool.clone();
    let renewal = Table::new("PostgreSQL, a renewal of a lock")
        .system("quorate", move || {
            let held = held.clone();
            async move { held.lock().await.renew().await }
        })
        .system("by hand", move || {
            let pool = by_hand.clone();
            async move {
                let renew = "update lock set until = now() + interval '10 s' where name = $1 and \
                             holder = $2";
                let renewed = query(renew).bind("report").bind("ann").execute(&pool).await;
                assert_eq!(renewed.expect("the server is up").rows_affected(), 1);
            }
        });

    let contended = contention::table(pool.clone());
    let new = new.system("floor: a round trip", move || {
        let pool = pool.clone();
        async move {
            let answer = query("select 1").execute(&pool).await;
            answer.expect("the server is up");
        }
    });
    Ok([new, replay, renewal, contended])
}

/// Runs a new request and stores its answer. Returns the stored answer of a known one.
async fn request(pool: &PgPool, key: &str) -> Option<String> {
    let claim = "insert into request (key) values ($1) on conflict do nothing";
    let claimed = query(claim).bind(key).execute(pool).await;
    if claimed.expect("the server is up").rows_affected() == 0 {
        let answer = query_scalar("select answer from request where key = $1");
        let answer = answer.bind(key).fetch_one(pool).await;
        return Some(answer.expect("the key is known"));
    }
    let done = query("update request set answer = $2 where key = $1");
    let done = done.bind(key).bind("paid").execute(pool).await;
    done.expect("the server is up");
    None
}
