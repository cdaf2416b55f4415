//! The store goes back to an earlier state, and its clock jumps.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post as route_post;
use bytes::Bytes;
use quorate_cells::{
    BoxFuture, CellError, CellStore, Faults, FaultyCells, MemoryCells, Seen, Swap, SwapIn, Swapped,
};
use quorate_clocks::SplitMix64;
use quorate_idempotency_http::{Attempt, AttemptToken, Failure};
use quorate_test_kit::{bound, seeds};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::world::{layer, post, send};

type Cells = Arc<FaultyCells<MemoryCells>>;

fn stores() -> [Cells; 2] {
    [MemoryCells::new(), MemoryCells::without_clock()]
        .map(|cells| Arc::new(FaultyCells::new(cells, Faults::NONE, 0).with_history(1_000)))
}

/// A handler that works for a second, and ends with the status in the header `status`. Also returns
/// the tokens of its runs.
fn app(cells: &Cells) -> (Router, Arc<Mutex<Vec<AttemptToken>>>) {
    let tokens = Arc::<Mutex<Vec<_>>>::default();
    let noted = Arc::clone(&tokens);
    let work = async move |attempt: Attempt, status: String| {
        noted.lock().unwrap().push(attempt.token());
        sleep(Duration::from_secs(1)).await;
        status.parse::<axum::http::StatusCode>().unwrap()
    };
    let app = Router::new().route("/pay", route_post(work));
    (app.layer(layer(Arc::clone(cells)).repeatable()), tokens)
}

#[tokio::test(start_paused = true)]
async fn the_next_token_is_larger_than_those_of_lost_attempts() {
    for cells in stores() {
        let (app, tokens) = app(&cells);
        for lost in [0, 0, 0, 4, 2, 0] {
            cells.lose_last_writes(lost).await;
            assert_eq!(send(&app, post("/pay", "a", "500")).await.status, 500);
        }
        let tokens = tokens.lock().unwrap();
        assert_eq!(tokens.len(), 6);
        assert!(
            tokens.is_sorted_by(|earlier, later| earlier < later),
            "{tokens:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_claim_is_lost_still_records_its_answer() {
    for cells in stores() {
        let (app, tokens) = app(&cells);
        let failover = async {
            sleep(Duration::from_millis(500)).await;
            assert_eq!(cells.lose_last_writes(1).await, 1);
        };
        let (first, ()) = tokio::join!(send(&app, post("/pay", "a", "201")), failover);
        let retry = send(&app, post("/pay", "a", "201")).await;
        assert_eq!((first.status.as_u16(), retry.status.as_u16()), (201, 201));
        assert!(retry.is_replayed() && tokens.lock().unwrap().len() == 1);
    }
}

/// A database whose transactions have one effect each. The effects are in one history with the
/// cells.
#[derive(Clone)]
struct Database {
    cells: Cells,
    /// Locked by commits and failovers, which makes a commit atomic.
    effects: Arc<tokio::sync::Mutex<Vec<Bytes>>>,
}

impl Database {
    async fn commit(&self, swap: Swap) -> Result<(), Failure> {
        let mut effects = self.effects.lock().await;
        let effect = Swap::new(format!("effect {}", effects.len()), None, swap.key.clone());
        let Swapped::Done { .. } = self.cells.swap(&swap).await? else {
            return Err("the transaction has a conflict".into());
        };
        let _ = self.cells.swap(&effect).await?;
        effects.push(swap.key);
        Ok(())
    }

    async fn fail_over(&self, writes: usize) {
        let mut effects = self.effects.lock().await;
        for _ in 0..writes {
            self.cells.lose_last_writes(1).await;
            let last = format!("effect {}", effects.len().wrapping_sub(1));
            if !effects.is_empty()
                && self
                    .cells
                    .load(last.as_bytes())
                    .await
                    .unwrap()
                    .entry
                    .is_none()
            {
                // The other write of the same transaction.
                self.cells.lose_last_writes(1).await;
                effects.pop();
            }
        }
    }
}

impl CellStore for Database {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        self.cells.load(key)
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            let _between_commits = self.effects.lock().await;
            self.cells.swap(swap).await
        })
    }
}

impl SwapIn<Option<Swap>> for Database {
    fn swap_in<'a>(
        &'a self,
        transaction: &'a mut Option<Swap>,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        *transaction = Some(swap.clone());
        let version = quorate_cells::Version(swap.write.0);
        Box::pin(async move {
            Ok(Swapped::Done {
                version,
                time: None,
            })
        })
    }
}

fn server(database: &Database, faults: Faults, seed: u64) -> Router {
    let layer = layer(FaultyCells::new(database.clone(), faults, seed)).repeatable();
    let database = database.clone();
    let pay = async move |attempt: Attempt, seconds: String| -> Result<Response, Failure> {
        sleep(Duration::from_secs(seconds.parse()?)).await;
        let mut transaction = None;
        let answer = attempt
            .record_in(&database, &mut transaction, "paid".into_response())
            .await?;
        database.commit(transaction.unwrap()).await?;
        Ok(answer)
    };
    Router::new().route("/pay", route_post(pay)).layer(layer)
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_is_lost_before_the_answer_is_no_success() {
    // The commit alone, or the claim too.
    for (lost, cells) in [1, 2].into_iter().zip(stores()) {
        let database = Database {
            cells,
            effects: Arc::default(),
        };
        let layer = layer(database.clone());
        let pay = async move |attempt: Attempt| -> Result<Response, Failure> {
            let mut transaction = None;
            let answer = attempt
                .record_in(&database, &mut transaction, "paid".into_response())
                .await?;
            database.commit(transaction.unwrap()).await?;
            database.fail_over(lost).await;
            Ok(answer)
        };
        let app = Router::new().route("/pay", route_post(pay)).layer(layer);
        assert_eq!(
            send(&app, post("/pay", "a", "")).await.problem(),
            "NotCommitted"
        );
    }
}

/// Each key is the number of seconds that its work takes.
const KEYS: [&str; 4] = ["0", "3", "15", "40"];

#[tokio::test(start_paused = true)]
async fn work_in_a_transaction_is_there_once_after_any_failovers() {
    for (seed, cells) in seeds(0..bound(3, 25)).flat_map(|seed| stores().map(|cells| (seed, cells)))
    {
        let mut random = SplitMix64::new(seed);
        let database = Database {
            cells,
            effects: Arc::default(),
        };
        let servers = [(); 3].map(|()| server(&database, Faults::COMMON, random.next_u64()));
        let mut clients = JoinSet::new();
        for key in KEYS.repeat(2) {
            let servers = servers.clone();
            let mut random = SplitMix64::new(random.next_u64());
            clients.spawn(async move {
                for _ in 0..10 {
                    sleep(Duration::from_millis(random.below(20_000))).await;
                    let sent = send(&servers[random.index(3)], post("/pay", key, key));
                    drop(timeout(Duration::from_secs(5), sent).await);
                }
            });
        }
        for _ in 0..6 {
            sleep(Duration::from_millis(random.below(30_000))).await;
            database.fail_over(random.index(12)).await;
            database
                .cells
                .move_clock_forward(Duration::from_secs(random.below(100)));
            database
                .cells
                .move_clock_back(Duration::from_secs(random.below(100)));
        }
        clients.join_all().await;

        let healthy = server(&database, Faults::NONE, 0);
        for key in KEYS {
            let answered = async {
                while send(&healthy, post("/pay", key, key)).await.status != 200 {
                    sleep(Duration::from_secs(5)).await;
                }
            };
            timeout(Duration::from_secs(300), answered)
                .await
                .expect("every key is answered");
        }
        let mut counts = BTreeMap::<Bytes, usize>::new();
        for key in database.effects.lock().await.iter() {
            *counts.entry(key.clone()).or_default() += 1;
        }
        assert_eq!(
            counts.into_values().collect::<Vec<_>>(),
            [1; 4],
            "seed {seed}"
        );
    }
}
