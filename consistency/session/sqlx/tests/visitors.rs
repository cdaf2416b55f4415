//! Users who keep sending requests through the layer while a standby is promoted.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::StatusCode;
use quorate_clocks::SplitMix64;
use quorate_session_sqlx::{Guarantees, PgSession, Reader, Writer};
use quorate_test_kit::{soon, until};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::*;

/// What a visitor does between two reads.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Habit {
    Writer,
    FailingWriter,
    OwnPool,
    Beacon,
    MonotonicReads,
}

const HABITS: [Habit; 5] = [
    Habit::Writer,
    Habit::FailingWriter,
    Habit::OwnPool,
    Habit::Beacon,
    Habit::MonotonicReads,
];

pub(crate) fn table() -> String {
    let last = HABITS.len() - 1;
    format!(
        "create table visit as select generate_series(0, {last}) as id, 0::bigint as count; \
         grant all on visit to app"
    )
}

pub(crate) struct Visitors {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
}

#[derive(Default)]
struct Shared {
    /// How many times each visitor has followed its habit, and then read.
    turns: [AtomicUsize; HABITS.len()],
    is_stopping: AtomicBool,
    is_crashing: AtomicBool,
    has_new_primary: AtomicBool,
}

impl Visitors {
    pub(crate) fn start(processes: &[PgReplicas; 2], primary: u16, seed: u64) -> Self {
        let shared = Arc::<Shared>::default();
        let own_pool = pool(&url(primary));
        let mut random = SplitMix64::new(seed);
        let mut tasks = JoinSet::new();
        for habit in HABITS {
            let apps = processes.each_ref().map(|it| app(it, habit, &own_pool));
            tasks.spawn(visit(habit, apps, shared.clone(), random.next_u64()));
        }
        Self { shared, tasks }
    }

    /// Waits until each visitor has begun and ended a turn.
    pub(crate) async fn progress(&self) {
        let turns = &self.shared.turns;
        let before = turns.each_ref().map(|it| it.load(SeqCst));
        until("a turn of each visitor", || {
            let mut counts = turns.iter().zip(before);
            counts.all(|(now, before)| now.load(SeqCst) >= before + 2)
        })
        .await;
    }

    pub(crate) fn expect_stop(&self, is_clean: bool) {
        self.shared.is_crashing.store(!is_clean, SeqCst);
        self.shared.is_stopping.store(true, SeqCst);
    }

    /// Waits until each visitor has read after the promotion.
    pub(crate) async fn finish(self) {
        self.shared.has_new_primary.store(true, SeqCst);
        soon("the last reads", self.tasks.join_all()).await;
    }
}

fn app(process: &PgReplicas, habit: Habit, own_pool: &PgPool) -> Router {
    async fn count(db: &mut PgConnection, id: usize) -> Result<String, SessionError> {
        let update = format!("update visit set count = count + 1 where id = {id} returning count");
        let row = db.fetch_one(AssertSqlSafe(update)).await?;
        Ok(row.get::<i64, _>(0).to_string())
    }
    async fn read(mut db: Reader, Path(id): Path<usize>) -> Result<String, SessionError> {
        let select = format!("select count from visit where id = {id}");
        let row = db.fetch_one(AssertSqlSafe(select)).await?;
        Ok(row.get::<i64, _>(0).to_string())
    }
    async fn write(mut db: Writer, Path(id): Path<usize>) -> Result<String, SessionError> {
        count(&mut db, id).await
    }
    async fn fail(mut db: Writer) -> Result<StatusCode, SessionError> {
        db.execute("select pg_sleep(0.02)").await?;
        Ok(StatusCode::INTERNAL_SERVER_ERROR)
    }
    async fn on_pool(pool: State<PgPool>, Path(id): Path<usize>) -> Result<String, SessionError> {
        count(&mut *pool.acquire().await?, id).await
    }
    let mut process = process.clone();
    let action = match habit {
        Habit::Writer => post(write),
        Habit::FailingWriter => post(fail),
        Habit::OwnPool => post(on_pool),
        Habit::Beacon => post(async || "0"),
        Habit::MonotonicReads => {
            process = process.with_guarantees(Guarantees::READS);
            post(async |session: PgSession| {
                session.wrote_nothing();
                "0"
            })
        }
    };
    let routes = Router::new().route("/{id}", get(read).merge(action));
    routes.layer(process.layer()).with_state(own_pool.clone())
}

/// Checks that no read is stale, and that each report of a loss has a reason.
async fn visit(habit: Habit, apps: [Router; 2], shared: Arc<Shared>, seed: u64) {
    let id = habit as usize;
    let mut random = SplitMix64::new(seed);
    let mut user = User::default();
    let mut saved = 0;
    // Whether a `Writer` has succeeded while the primary stopped, so that it may have no position.
    let mut is_excused = false;
    let mut mistakes = Vec::new();
    let mut reports = 0;
    loop {
        let is_last = shared.has_new_primary.load(SeqCst);
        let mut any_app = || &apps[(random.next_u64() % 2) as usize];
        // The last turn only reads, so that no new write covers a lost one.
        if !is_last && let (200, count) = user.send(any_app(), &format!("POST /{id}")).await {
            saved = count.parse().unwrap();
            is_excused |= habit == Habit::Writer && shared.is_stopping.load(SeqCst);
        }
        let (status, text) = user.send(any_app(), &format!("GET /{id}")).await;
        let has_crashed = shared.is_crashing.load(SeqCst);
        match status {
            // A crash can lose a write on the program's pool before its position is recorded.
            200 if has_crashed && habit == Habit::OwnPool => {}
            200 if text.parse::<i64>().unwrap() >= saved => {}
            409 if reports == 0 && (has_crashed || is_excused) => {
                reports += 1;
                saved = 0;
            }
            503 if shared.is_stopping.load(SeqCst) => {}
            _ => mistakes.push(format!("{status} {text}, after saving {saved}")),
        }
        if is_last && status == 200 {
            break;
        }
        shared.turns[id].fetch_add(1, SeqCst);
        sleep(Duration::from_millis(random.next_u64() % 40)).await;
    }
    assert!(mistakes.is_empty(), "{habit:?}: {mistakes:#?}");
}
