//! A process is killed between any two of its steps, on a store that loses answers and writes late.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use quorate_cells::{BoxFuture, CellError, CellStore, Faults, FaultyCells, Seen, Swap, Swapped};
use quorate_idempotency_tokio::{BoxError, Mark, Once, Policy, Resolution, Run};
use quorate_test_kit::{bound, seeds};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::world::{Database, Outcome, Transaction, key, listed, outcome};

/// Short, since a waiting process loads its key ten times a second.
const LEASE: Duration = Duration::from_secs(8);

fn once_on(store: impl CellStore + 'static) -> Once {
    let policy = Policy {
        lease: LEASE,
        ..Policy::default()
    };
    Once::new(store).policy(policy).unwrap()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Plain,
    RecordIn,
    AdmitIn,
}

struct Process {
    store: Arc<FaultyCells<Database>>,
    steps_left: AtomicI32,
    killed: Notify,
}

impl Process {
    /// The process can be killed before and after `call`.
    async fn step<T>(&self, call: impl Future<Output = T>) -> T {
        self.may_be_killed().await;
        let answer = call.await;
        self.may_be_killed().await;
        answer
    }

    async fn may_be_killed(&self) {
        if self.steps_left.fetch_sub(1, Ordering::SeqCst) <= 0 {
            self.killed.notify_one();
            pending().await
        }
    }

    /// Does the job, whose work takes long enough for heartbeats.
    async fn job(self: &Arc<Self>, way: Way) -> Result<Option<Outcome>, BoxError> {
        let database = self.store.inner();
        let key = key("a");
        let mut once = once_on(self.clone()).wait(10 * LEASE);
        let mut transaction = Transaction::default();
        if way == Way::AdmitIn {
            let mark = once.admit_in(database, &mut transaction, &key);
            if self.step(mark).await? == Mark::New {
                self.step(database.commit(transaction)).await?;
            }
            return Ok(None);
        }
        if way == Way::RecordIn {
            once = once.repeatable();
        }
        let work = |run: Run| async move {
            sleep(LEASE / 2).await;
            if way == Way::RecordIn {
                self.step(run.record_result_in(database, &mut transaction, "done".to_owned()))
                    .await?;
            }
            self.step(database.commit(transaction)).await?;
            Ok("done".into())
        };
        Ok(Some(outcome(&once, &key, &(), work).await?))
    }
}

impl CellStore for Process {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.step(self.store.load(key)))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.step(self.store.swap(swap)))
    }
}

/// Starts a process for the job. Returns `None` if it is killed after `steps`.
async fn start(
    store: &Arc<FaultyCells<Database>>,
    way: Way,
    steps: i32,
) -> Option<Option<Outcome>> {
    let process = Arc::new(Process {
        store: store.clone(),
        steps_left: steps.into(),
        killed: Notify::new(),
    });
    tokio::select! {
        biased;
        () = process.killed.notified() => None,
        outcome = process.job(way) => Some(outcome.unwrap()),
    }
}

#[tokio::test(start_paused = true)]
async fn no_effect_happens_twice_wherever_a_process_is_killed() {
    for way in [Way::Plain, Way::RecordIn, Way::AdmitIn] {
        for seed in seeds(0..bound(2, 6)) {
            for steps in 0.. {
                let case = format!("{way:?}, seed {seed}, killed after {steps} steps");
                let database = Database::with_and_without_clock()[seed as usize % 2].clone();
                let store = Arc::new(FaultyCells::new(database.clone(), Faults::COMMON, seed));
                let has_survived = start(&store, way, steps).await.is_some();
                // The next process is killed too, and two more race.
                start(&store, way, steps).await;
                let (one, other) =
                    tokio::join!(start(&store, way, i32::MAX), start(&store, way, i32::MAX));
                assert!(database.effects() <= 1, "{case}");
                if [one, other].contains(&Some(Some(Outcome::InDoubt))) {
                    assert_eq!(way, Way::Plain, "{case}");
                    let tool = once_on(store.clone());
                    let token = listed(&tool, &store).await[0].1;
                    let truth = [Resolution::NotDone, Resolution::Done][database.effects()];
                    tool.resolve(&key("a"), token, truth).await.expect(&case);
                    start(&store, way, i32::MAX).await;
                }
                assert_eq!(database.effects(), 1, "{case}");
                if has_survived {
                    break;
                }
            }
        }
    }
}
