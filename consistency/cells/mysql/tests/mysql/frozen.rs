//! Holders that hang in a fenced transaction.

use std::time::Duration;

use quorate_cells::{Fencing, WriteId};
use quorate_cells_mysql::{FencedTransaction, MySqlCells};
use quorate_leases_tokio::Leases;
use quorate_test_kit::PATIENCE;
use sqlx::MySqlPool;

use crate::server::{Database, execute, number};
use crate::shared::stale;

/// The lease `report` with this token and this TTL.
pub(crate) struct Held(pub(crate) u64, pub(crate) Duration);

pub(crate) const SHORT: Duration = Duration::from_secs(1);
/// A successor with this TTL ends no session, however busy the machine is.
pub(crate) const LONG: Duration = PATIENCE.saturating_mul(2);

impl Fencing for Held {
    fn fencing(&self) -> (&str, u64, u128) {
        ("report", self.0, 1)
    }

    fn ttl(&self) -> Duration {
        self.1
    }
}

/// Cells for a new user, who has only the four permissions on the tables.
async fn user(db: &Database) -> (String, MySqlCells) {
    let name = format!("u{:x}", WriteId::random().0 as u64);
    let grant = format!("create user {name}; grant select, insert, update, delete on * to {name}");
    execute(&db.pool, &grant).await;
    let cells = log_in(db, &name);
    (name, cells)
}

fn log_in(db: &Database, name: &str) -> MySqlCells {
    let options = (*db.pool.connect_options()).clone().username(name);
    MySqlCells::new(MySqlPool::connect_lazy_with(options))
}

async fn begin(cells: &MySqlCells, resource: &str, token: u64) -> FencedTransaction {
    let fence = cells.raise_fence_for(resource, token, 1).await.unwrap();
    fence.begin().await.unwrap()
}

#[tokio::test]
async fn a_successor_ends_the_transactions_of_the_older_holder_and_no_others() {
    let (Some(db), Some(other_db)) = (Database::new().await, Database::new().await) else {
        return;
    };
    let (_, cells) = user(&db).await;
    let fence = cells.raise_fence_for("report", 1, 1).await.unwrap();
    let mut first = fence.begin().await.unwrap();
    execute(&mut *first, "insert into effect values (1)").await;
    let second = fence.begin().await.unwrap();
    let other_fence = begin(&cells, "other", 1).await;
    let other_database = begin(&other_db.cells, "report", 1).await;
    // This session has held the fence before.
    let reused = db.single(db.port, "do 0");
    let earlier = begin(&MySqlCells::new(reused.clone()), "report", 1).await;
    earlier.commit().await.unwrap();
    let mut unrelated = reused.begin().await.unwrap();
    execute(&mut *unrelated, "insert into effect values (2)").await;

    let lease = Leases::new(cells.clone()).with_ttl(SHORT);
    let lease = lease.acquire("report").await.unwrap();
    cells.fence(&lease).await.unwrap();
    first.commit().await.unwrap_err();
    second.commit().await.unwrap_err();
    stale(fence.begin().await, "newer holder");
    other_fence.commit().await.unwrap();
    other_database.commit().await.unwrap();
    unrelated.commit().await.unwrap();
    assert_eq!(number(&db.pool, "select sum(id) from effect").await, 2);
}

#[tokio::test]
async fn a_successor_needs_one_connection_and_leaves_its_settings() {
    let Some(db) = Database::new().await else {
        return;
    };
    let settings = "set innodb_lock_wait_timeout = 777, sql_select_limit = 0 \
        /*M! , max_statement_time = 3.5 */";
    let pool = db.single(db.port, settings);
    let cells = MySqlCells::new(pool.clone());
    let session = "select connection_id() * 1000 + @@innodb_lock_wait_timeout limit 1";
    let before = number(&pool, session).await;
    let frozen = begin(&db.cells, "report", 1).await;
    let fence = cells.fence(&Held(2, 4 * SHORT)).await.unwrap();
    frozen.commit().await.unwrap_err();
    fence.begin().await.unwrap().commit().await.unwrap();
    assert_eq!(number(&pool, session).await, before);
}

#[tokio::test]
async fn a_transaction_survives_unless_a_successor_has_waited_for_its_ttl() {
    let Some(db) = Database::new().await else {
        return;
    };
    let fence = db.cells.fence(&Held(2, SHORT)).await.unwrap();
    let mut slow = fence.begin().await.unwrap();
    db.cells.fence(&Held(2, SHORT)).await.unwrap();
    stale(db.cells.fence(&Held(1, SHORT)).await, "newer holder");
    // The server's own limit for a wait is shorter than the TTL.
    let cells = MySqlCells::new(db.single(db.port, "set innodb_lock_wait_timeout = 1"));
    let (raised, ()) = tokio::join!(cells.fence(&Held(3, LONG)), async {
        db.blocked(1).await;
        execute(&mut *slow, "insert into effect select sleep(2.5)").await;
        slow.commit().await.unwrap();
    });
    raised.unwrap();
    assert_eq!(db.effects().await, 1);
}

#[tokio::test]
async fn a_session_that_locks_the_row_of_a_fence_is_not_ended() {
    let Some(db) = Database::new().await else {
        return;
    };
    db.cells.raise_fence_for("report", 1, 1).await.unwrap();
    let mut backup = db.begin().await;
    execute(
        &mut *backup,
        "select * from quorate_fence lock in share mode",
    )
    .await;
    let error = db.cells.fence(&Held(2, SHORT)).await.unwrap_err();
    assert!(error.to_string().contains("innodb_trx"), "{error}");
    backup.commit().await.unwrap();
}

#[tokio::test]
async fn a_successor_with_another_user_names_the_permissions_that_it_lacks() {
    let Some(db) = Database::new().await else {
        return;
    };
    let (_, holder) = user(&db).await;
    let (name, _) = user(&db).await;
    let mut frozen = begin(&holder, "report", 1).await;
    let is_mariadb = number(&db.pool, "select version() like '%MariaDB%'").await == 1;
    let admin = if is_mariadb {
        "CONNECTION ADMIN"
    } else {
        "CONNECTION_ADMIN"
    };
    for permission in ["PROCESS", admin] {
        let error = log_in(&db, &name).fence(&Held(2, SHORT)).await.unwrap_err();
        assert!(error.to_string().contains(permission), "{error}");
        execute(&mut *frozen, "do 0").await;
        execute(&db.pool, &format!("grant {permission} on *.* to {name}")).await;
    }
    log_in(&db, &name).fence(&Held(2, SHORT)).await.unwrap();
    frozen.commit().await.unwrap_err();
}

#[tokio::test]
async fn a_session_that_a_successor_is_about_to_end_does_not_return_to_its_pool() {
    let Some(db) = Database::new().await else {
        return;
    };
    let pool = db.single(db.port, "do 0");
    let mut tx = begin(&MySqlCells::new(pool.clone()), "report", 1).await;
    let session = number(&mut *tx, "select connection_id()").await;
    let mut successor = db.pool.acquire().await.unwrap();
    let warrant = format!("do get_lock('quorate ends {session}', 0)");
    execute(&mut *successor, &warrant).await;
    tx.commit().await.unwrap();
    assert_ne!(number(&pool, "select connection_id()").await, session);
}

/// A view imitates a server that refuses the statement with the user-level lock.
#[tokio::test]
async fn a_fence_works_on_a_server_without_user_level_locks() {
    let Some(db) = Database::new().await else {
        return;
    };
    let pool = db.single(db.port, "do 0");
    let cells = MySqlCells::new(pool.clone());
    let fence = cells.raise_fence_for("report", 1, 1).await.unwrap();
    let refuse_once = "create function refuse() returns int reads sql data begin \
        if @refused is null then set @refused = 1; \
        signal sqlstate '42000' set mysql_errno = 1235; end if; return 1; end; \
        rename table quorate_fence to fence; \
        create view quorate_fence as select * from fence where refuse()";
    execute(&db.pool, refuse_once).await;
    fence.begin().await.unwrap().commit().await.unwrap();
    assert_eq!(number(&pool, "select @refused").await, 1);
}
