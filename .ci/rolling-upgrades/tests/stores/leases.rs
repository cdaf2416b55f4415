use std::sync::{Arc, Mutex};
use std::time::Duration;

use new_cells::{CellStore as _, Faults, FaultyCells};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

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
        let mut faults = Faults::COMMON;
        faults.refused_per_mille = 10;
        faults.lost_answer_per_mille = 20;
        faults.late_per_mille = 10;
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

/// One process keeps taking the lease `name`, and another one asks it for pauses.
macro_rules! get_turns {
    ($name:expr, $busy:expr, $waiter:expr) => {{
        let poll = Duration::from_secs(1);
        let work = Duration::from_millis(200);
        let busy = $busy.with_poll(poll);
        let waiter = $waiter.with_poll(poll);
        let name = $name.clone();
        let task = tokio::spawn(async move {
            loop {
                let lease = busy.acquire(&name).await.unwrap();
                sleep(work).await;
                lease.release().await;
            }
        });
        let documented_bound = poll * 12 + work * 3;
        for round in 1..=5 {
            sleep(documented_bound * round / 7).await;
            let lease = timeout(documented_bound, waiter.acquire(&$name)).await;
            lease.expect("it has starved").unwrap().release().await;
        }
        task.abort();
    }};
}

#[tokio::test(start_paused = true)]
async fn each_version_pauses_for_a_waiter_of_the_other() {
    for (number, cells) in stores().into_iter().enumerate() {
        let old = || old_leases::Leases::on_this_runtime(Old(Arc::new(cells.clone())));
        let new = || new_leases::Leases::on_this_runtime(cells.clone());
        // A process remembers its pauses by the name of the lease, whatever the store.
        let names = ["old", "new"].map(|busy| format!("{busy}-{number}"));
        get_turns!(names[0], old(), new());
        get_turns!(names[1], new(), old());
        for name in names {
            let wanted = cells.load(format!("lease-wanted/{name}").as_bytes()).await;
            assert!(wanted.unwrap().entry.is_some(), "{name}");
        }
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
