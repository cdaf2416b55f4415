//! Processes that stop at any call of the store, and random requests that are compared with the
//! pure machine.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post as route_post;
use quorate_cells::{
    BoxFuture, CellError, CellStore, Faults, FaultyCells, MemoryCells, Seen, Swap, SwapIn, Swapped,
};
use quorate_clocks::{Instant, SplitMix64};
use quorate_idempotency::{Claim, Fingerprint, Key, KeyStore, Limits, Request};
use quorate_idempotency_http::{Attempt, Class, Failure};
use quorate_test_kit::{bound, seeds};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::world::{Runs, Store, Transaction, layer, post, send};

/// One process, which stops before or after its call number `stops_at`. Nothing in it ever goes on
/// then.
#[derive(Clone)]
struct Process {
    cells: Arc<dyn CellStore>,
    store: Store,
    calls: Arc<AtomicUsize>,
    stops_at: usize,
    /// How long it stands still. A process that crashed never wakes.
    pause: Duration,
    wakes_at: Arc<OnceLock<tokio::time::Instant>>,
}

impl Process {
    /// Every call passes here twice: before and after it.
    async fn step(&self) {
        if self.calls.fetch_add(1, Ordering::SeqCst) == self.stops_at {
            self.wakes_at
                .get_or_init(|| tokio::time::Instant::now() + self.pause);
        }
        // Renewals and other requests stand still, too.
        if let Some(at) = self.wakes_at.get() {
            tokio::time::sleep_until(*at).await;
        }
    }
}

impl CellStore for Process {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async {
            self.step().await;
            let seen = self.cells.load(key).await;
            self.step().await;
            seen
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            self.step().await;
            let swapped = self.cells.swap(swap).await;
            self.step().await;
            swapped
        })
    }
}

impl SwapIn<Transaction> for Process {
    fn swap_in<'a>(
        &'a self,
        transaction: &'a mut Transaction,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            self.step().await;
            self.store.swap_in(transaction, swap).await
        })
    }
}

const CRASH: Duration = Duration::from_secs(1_000_000);
const SLOW: Duration = Duration::from_secs(45);

/// A server with the process `process`. The steps of the handler count, too.
fn server(process: &Process, effects: &Arc<AtomicUsize>, is_transactional: bool) -> Router {
    let layer = layer(process.clone());
    let process = process.clone();
    let effects = Arc::clone(effects);
    let pay = async move |attempt: Attempt| -> Result<Response, Failure> {
        process.step().await;
        let answer = format!("paid by {}", attempt.token()).into_response();
        if !is_transactional {
            effects.fetch_add(1, Ordering::SeqCst);
            process.step().await;
            return Ok(answer);
        }
        let mut transaction = Transaction::default();
        transaction.effects += 1;
        let answer = attempt
            .record_in(&process, &mut transaction, answer)
            .await?;
        process.step().await;
        transaction.commit(&process.store, &effects).await?;
        process.step().await;
        Ok(answer)
    };
    let layer = if is_transactional {
        layer.repeatable()
    } else {
        layer
    };
    Router::new().route("/pay", route_post(pay)).layer(layer)
}

/// Sends a request to a process that stops at a step, and then retries at a second one. Returns how
/// often the request took effect, the last status, and whether the first process stopped.
async fn trial(stops_at: usize, pause: Duration, is_transactional: bool) -> (usize, u16, bool) {
    let store = Store::default();
    let effects = Arc::default();
    let process = |stops_at| Process {
        cells: Arc::new(store.clone()),
        store: store.clone(),
        calls: Arc::default(),
        wakes_at: Arc::default(),
        stops_at,
        pause,
    };
    let first = process(stops_at);
    let old = server(&first, &effects, is_transactional);
    let request = tokio::spawn(async move { send(&old, post("/pay", "a", "")).await });
    let new = server(&process(usize::MAX), &effects, is_transactional);
    let mut status = 0;
    for _ in 0..12 {
        tokio::time::sleep(Duration::from_secs(7)).await;
        status = send(&new, post("/pay", "a", "")).await.status.as_u16();
    }
    request.abort();
    let has_stopped = first.calls.load(Ordering::SeqCst) > stops_at;
    (effects.load(Ordering::SeqCst), status, has_stopped)
}

#[tokio::test(start_paused = true)]
async fn work_in_a_transaction_happens_once_wherever_a_process_stops() {
    for pause in [CRASH, SLOW] {
        let mut steps = 0;
        while let (effects, status, true) = trial(steps, pause, true).await {
            assert_eq!(
                (effects, status),
                (1, 200),
                "stopped for {pause:?} at step {steps}"
            );
            steps += 1;
        }
        assert!(steps > 6, "{steps}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_work_never_happens_twice_wherever_a_process_stops() {
    for pause in [CRASH, SLOW] {
        let mut steps = 0;
        while let (effects, status, true) = trial(steps, pause, false).await {
            let is_sound = (effects == 1 && status == 200) || (effects <= 1 && status == 409);
            assert!(
                is_sound,
                "{effects} effects, status {status}, stopped for {pause:?} at step {steps}"
            );
            steps += 1;
        }
        assert!(steps > 5, "{steps}");
    }
}

/// Three servers that crash or stand still, a network that loses answers, and clients that retry at
/// random times.
async fn chaos(seed: u64, is_transactional: bool) {
    let mut random = SplitMix64::new(seed);
    let store = Store::default();
    let effects = Arc::default();
    let faulty = FaultyCells::new(store.clone(), Faults::COMMON, random.next_u64());
    let cells: Arc<dyn CellStore> = Arc::new(faulty);
    let mut servers = Vec::new();
    for _ in 0..3 {
        let process = Process {
            cells: Arc::clone(&cells),
            store: store.clone(),
            calls: Arc::default(),
            wakes_at: Arc::default(),
            stops_at: random.index(25),
            pause: [CRASH, Duration::from_secs(random.below(90))][random.index(2)],
        };
        servers.push(server(&process, &effects, is_transactional));
    }
    let mut clients = JoinSet::new();
    for client in 0..4 {
        let servers = servers.clone();
        let mut random = SplitMix64::new(seed ^ client << 32);
        clients.spawn(async move {
            let mut paid = BTreeSet::new();
            for _ in 0..12 {
                tokio::time::sleep(Duration::from_millis(random.below(15_000))).await;
                let server = &servers[random.index(3)];
                let patience = Duration::from_secs(1 + random.below(20));
                let answer = timeout(patience, send(server, post("/pay", "a", ""))).await;
                paid.extend(
                    answer
                        .ok()
                        .filter(|answer| answer.status == 200)
                        .map(|answer| answer.body),
                );
            }
            paid
        });
    }
    let mut paid: BTreeSet<String> = clients.join_all().await.into_iter().flatten().collect();
    // In the end one server works, and so does the network.
    let healthy = Process {
        cells: Arc::new(store.clone()),
        store,
        calls: Arc::default(),
        wakes_at: Arc::default(),
        stops_at: usize::MAX,
        pause: CRASH,
    };
    let healthy = server(&healthy, &effects, is_transactional);
    tokio::time::sleep(Duration::from_secs(120)).await;
    let last = send(&healthy, post("/pay", "a", "")).await;
    if last.status == 200 {
        paid.insert(last.body);
    }
    assert!(paid.len() <= 1, "seed {seed}: different answers {paid:?}");
    let effects = effects.load(Ordering::SeqCst);
    if is_transactional {
        assert_eq!((effects, paid.len()), (1, 1), "seed {seed}");
    } else {
        assert!(
            effects <= 1 && paid.len() <= effects,
            "seed {seed}: {effects} effects"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn no_request_takes_effect_twice_among_crashing_servers() {
    for seed in seeds(0..bound(6, 60)) {
        chaos(seed, seed % 2 == 0).await;
    }
}

/// The cells answer as one store in memory would.
#[tokio::test(start_paused = true)]
async fn random_requests_get_the_answers_of_the_pure_machine() {
    for seed in seeds(0..bound(6, 40)) {
        let mut random = SplitMix64::new(seed);
        let cells = if seed % 2 == 0 {
            MemoryCells::new()
        } else {
            MemoryCells::without_clock()
        };
        // The body of a request is the status that its handler returns.
        let runs = Runs::default();
        let run = {
            let runs = runs.clone();
            async move |status: String| {
                runs.next();
                axum::http::StatusCode::from_bytes(status.as_bytes()).unwrap()
            }
        };
        let app = Router::new()
            .route("/pay", route_post(run))
            .layer(layer(cells));
        let mut machine = KeyStore::new(Limits::default());
        let started = tokio::time::Instant::now();
        let mut expected_runs = 0;
        for _ in 0..60 {
            let hours = [0, 0, 0, 3, 13][random.index(5)];
            tokio::time::sleep(Duration::from_secs(hours * 3_600 + 1)).await;
            let name = ["a", "b", "c"][random.index(3)];
            let (status, class) = [
                (200, Class::Success),
                (404, Class::Rejection),
                (429, Class::Transient),
                (500, Class::Indeterminate),
            ][random.index(4)];
            let key = Key::new("ann", name).unwrap();
            let now = Instant::ORIGIN + started.elapsed();
            let request = Request::new(&key, Fingerprint(status.into()));
            let mut tried = machine.clone();
            let expected = match tried.claim(now, request).unwrap() {
                Claim::Run(attempt) => {
                    expected_runs += 1;
                    let response = status.to_string().into();
                    tried
                        .complete(now, &key, attempt.token, class, response)
                        .unwrap();
                    machine = tried;
                    status
                }
                Claim::Replay(response) => std::str::from_utf8(&response).unwrap().parse().unwrap(),
                Claim::Mismatch { .. } => 422,
                Claim::TakeOver(_) => 409,
                other => panic!("{other:?}"),
            };
            let answer = send(&app, post("/pay", name, status.to_string())).await;
            assert_eq!(answer.status.as_u16(), expected, "seed {seed}");
        }
        assert_eq!(runs.count(), expected_runs, "seed {seed}");
    }
}
