use std::sync::{Arc, Mutex};
use std::time::Duration;

use new_cells::{Faults, FaultyCells};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::{Old, stores};

/// The tokens in the order of their terms, and whether somebody works.
#[derive(Default)]
struct Terms {
    tokens: Vec<u64>,
    is_busy: bool,
}

/// Works for up to several renewals.
async fn work(terms: &Mutex<Terms>, token: u64, seconds: u64) {
    {
        let mut terms = terms.lock().unwrap();
        assert!(!terms.is_busy, "two holders");
        assert!(terms.tokens.last() < Some(&token), "tokens only grow");
        terms.tokens.push(token);
        terms.is_busy = true;
    }
    sleep(Duration::from_secs(seconds)).await;
    terms.lock().unwrap().is_busy = false;
}

/// Five terms of one process. The two versions have the same methods, but other types.
macro_rules! take_turns {
    ($leases:expr, $terms:expr) => {{
        let leases = $leases;
        let terms = Arc::clone(&$terms);
        async move {
            for seconds in [0, 25, 1, 4, 12] {
                let lease = leases.acquire("job").await.unwrap();
                work(&terms, lease.token().0, seconds).await;
                assert!(lease.is_held());
                lease.release().await;
                sleep(Duration::from_secs(3)).await;
            }
        }
    }};
}

#[tokio::test(start_paused = true)]
async fn one_process_holds_the_lease_and_tokens_grow() {
    for (seed, cells) in (0..20).flat_map(|seed| stores().map(|cells| (seed, cells))) {
        let faults = Faults {
            refused_per_mille: 10,
            lost_answer_per_mille: 20,
            late_per_mille: 10,
            ..Faults::COMMON
        };
        let cells = Arc::new(FaultyCells::new(cells, faults, seed));
        let terms = Arc::<Mutex<Terms>>::default();
        let mut processes = JoinSet::new();
        for _ in 0..2 {
            let old = old_leases::Leases::on_this_runtime(Old(cells.clone()));
            processes.spawn(take_turns!(old, terms));
            let new = new_leases::Leases::on_this_runtime(cells.clone());
            processes.spawn(take_turns!(new, terms));
        }
        processes.join_all().await;
        assert_eq!(terms.lock().unwrap().tokens.len(), 20);
    }
}

/// The holder's runtime ends, so that its lease is neither renewed nor released.
macro_rules! die_holding {
    ($leases:expr) => {{
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()
            .unwrap();
        let lease = runtime.block_on(async {
            $leases
                .with_ttl(Duration::from_secs(1))
                .acquire("job")
                .await
                .unwrap()
        });
        drop(runtime);
        lease.token().0
    }};
}

#[test]
fn each_version_takes_over_from_a_dead_holder_of_the_other() {
    for cells in stores() {
        let mut tokens = Vec::new();
        for _ in 0..2 {
            tokens.push(die_holding!(old_leases::Leases::on_this_runtime(Old(
                Arc::new(cells.clone())
            ))));
            tokens.push(die_holding!(new_leases::Leases::on_this_runtime(
                cells.clone()
            )));
        }
        assert!(
            tokens.is_sorted_by(|earlier, later| earlier < later),
            "{tokens:?}"
        );
    }
}
