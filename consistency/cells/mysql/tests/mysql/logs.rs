//! Values stay out of the logs of sqlx and of the server.

use std::cell::RefCell;
use std::io::{self, Write};
use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn, Swapped, WriteId};
use quorate_cells_mysql::MySqlCells;
use sqlx::{ConnectOptions, MySqlPool};
use tracing::level_filters::LevelFilter;

use crate::server::{Database, SERVER, execute, number};
use crate::shared::done;

/// It is not valid in any character set of a connection.
const SECRET: &[u8] = b"card 4242 \xff\xfe\0";

thread_local! {
    /// `None` in the threads of the other tests, which log nothing.
    static LINES: RefCell<Option<Vec<u8>>> = const { RefCell::new(None) };
}

struct Lines;

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|lines| lines.as_mut().unwrap().write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl log::Log for Lines {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        LINES.with_borrow(Option::is_some)
    }

    fn log(&self, record: &log::Record<'_>) {
        if self.enabled(record.metadata()) {
            writeln!(Self, "{}", record.args()).unwrap();
        }
    }

    fn flush(&self) {}
}

/// Writes the secret in every way: at once, with a refusal, after a wait, and in a cancelled call.
async fn contend(db: &Database, pool: &MySqlPool) {
    let cells = MySqlCells::new(pool.clone());
    let key = WriteId::random().0.to_string();
    let swap = |version| Swap::new(key.clone(), version, SECRET);
    let first = done(cells.swap(&swap(None)).await);
    let next = swap(Some(first));

    let mut frozen = pool.begin().await.unwrap();
    done(cells.swap_in(&mut *frozen, &next).await);
    let is_kept = "select @quorate_value is not null";
    assert_eq!(number(&mut *frozen, is_kept).await, 0);
    let refusal = cells.swap_unless_locked(&next).await.unwrap_err();
    assert!(refusal.is_locked(), "{refusal}");

    // A write that fails leaves no value in its session.
    let duplicate = cells.swap_in(&mut *frozen, &swap(None)).await;
    assert_eq!(duplicate.unwrap(), Swapped::Conflict(None));
    assert_eq!(number(&mut *frozen, is_kept).await, 0);
    let single = db.single(db.port, "do 0");
    let neighbour = MySqlCells::new(single.clone());
    neighbour.swap_unless_locked(&next).await.unwrap_err();
    assert_eq!(number(&single, is_kept).await, 0);

    tokio::select! {
        answer = cells.swap(&next) => panic!("the write did not wait: {answer:?}"),
        () = db.blocked(1) => {}
    }
    let (written, ()) = tokio::join!(cells.swap(&next), async {
        db.blocked(2).await;
        frozen.rollback().await.unwrap();
    });
    done(written);
    let stored = cells.load(key.as_bytes()).await.unwrap().entry;
    assert_eq!(stored.unwrap().value, SECRET);
    execute(pool, "select 'of the user'").await;
}

#[track_caller]
fn assert_has_no_secret(log: &str) {
    for trace in ["card 4242", &hex::encode(SECRET)] {
        assert!(!log.contains(trace), "{log}");
    }
}

#[track_caller]
fn check_lines() {
    let lines = LINES.replace(Some(Vec::new())).unwrap();
    let lines = String::from_utf8_lossy(&lines);
    assert_has_no_secret(&lines);
    assert!(lines.contains("of the user"), "{lines}");
}

/// `tracing` forwards events to `log` only until any test sets a subscriber. So this is one test.
#[tokio::test]
async fn slow_and_contended_writes_log_no_value_with_log_or_tracing() {
    let Some(db) = Database::new().await else {
        return;
    };
    // For sqlx, each statement is slow.
    let options = (*db.pool.connect_options()).clone();
    let options = options.log_slow_statements(log::LevelFilter::Warn, Duration::ZERO);
    let pool = MySqlPool::connect_lazy_with(options);
    LINES.set(Some(Vec::new()));

    log::set_logger(&Lines).unwrap();
    log::set_max_level(log::LevelFilter::Warn);
    contend(&db, &pool).await;
    check_lines();

    let subscriber = tracing_subscriber::fmt().with_max_level(LevelFilter::WARN);
    let _set = tracing::subscriber::set_default(subscriber.with_writer(|| Lines).finish());
    contend(&db, &pool).await;
    check_lines();
    assert_eq!(LevelFilter::current(), LevelFilter::WARN);

    assert_has_no_secret(&SERVER.as_ref().unwrap().log());
}
