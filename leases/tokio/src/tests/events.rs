//! What `tracing` and `metrics` are told.

use std::fmt::{self, Write};
use std::future::{Ready, pending};
use std::sync::{Arc, Mutex};

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use quorate_cells::MemoryCells;
use quorate_clocks::internal::{catch_panic, panic_message};
use quorate_leases::FencingToken;
use tokio::time::sleep;
use tracing::field::Field;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Event, Metadata, Subscriber, span};

use super::known_bugs::{TTL, process};
use super::store::{BreakableCells, State};
use crate::Lease;

/// Ann releases the lease, Bob loses it to a revocation, and Cid takes it over.
async fn three_terms() -> ([FencingToken; 3], Lease) {
    let cells = MemoryCells::new();
    let store = BreakableCells::new(cells.clone());
    let [ann, bob] = ["ann", "bob"].map(|owner| process(&store).with_owner(owner));
    let first = ann.acquire("job").await.unwrap();
    assert!(bob.try_acquire("job").await.unwrap().is_none());
    let first_token = first.token();
    first.release().await;
    let second = bob.acquire("job").await.unwrap();
    for _ in 0..2 {
        assert!(ann.revoke("job", second.token()).await.unwrap());
    }
    let block = ann.holder("job").await.unwrap().unwrap().token;
    second.lost().await;
    sleep(TTL).await;

    // The first answer about the grant is lost, so Cid finds its own grant when it asks again.
    let lossy = BreakableCells::new(cells);
    lossy.set(State::LosesAnswers);
    let cid = process(&lossy).with_owner("cid");
    let (third, ()) = tokio::join!(cid.acquire("job"), async {
        sleep(TTL * 2 / 5).await;
        lossy.set(State::Works);
    });
    ([first_token, second.token(), block], third.unwrap())
}

/// Keeps a line for each span, and for each event about the life of a lease.
pub(super) struct Lines(pub(super) Arc<Mutex<Vec<String>>>);

impl Subscriber for Lines {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let targets = [
            "quorate_leases_tokio::election",
            "quorate_leases_tokio::events",
            "quorate_leases_tokio::keeper",
            "quorate_leases_tokio::rivals",
        ];
        metadata.is_span() || targets.contains(&metadata.target())
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = event.metadata().level().to_string();
        event.record(&mut |_: &Field, value: &dyn fmt::Debug| write!(line, ", {value:?}").unwrap());
        self.0.lock().unwrap().push(line);
    }

    fn new_span(&self, span: &span::Attributes<'_>) -> span::Id {
        let mut line = span.metadata().name().to_owned();
        span.record(&mut |_: &Field, value: &dyn fmt::Debug| write!(line, " {value:?}").unwrap());
        self.0.lock().unwrap().push(line);
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[tokio::test(start_paused = true)]
async fn each_grant_release_loss_takeover_and_revocation_is_an_event() {
    // While only one subscriber exists, `tracing` lets the first thread that reaches an event
    // disable it for all threads.
    let _second = Dispatch::new(NoSubscriber::new());
    let lines = Arc::default();
    let _default = tracing::subscriber::set_default(Lines(Arc::clone(&lines)));
    let ([ann, bob, block], third) = three_terms().await;
    let cid = third.token();
    let lines = lines.lock().unwrap().clone().into_iter();
    let lines = lines.filter(|line| !line.contains("did not answer"));
    let (events, spans): (Vec<_>, Vec<_>) = lines.partition(|line| line.contains(','));
    let [waits, tries] = [r#"acquire "job""#, r#"try_acquire "job""#];
    assert_eq!(spans, [waits, tries, waits, waits]);
    assert_eq!(
        events,
        [
            format!("INFO, acquired the lease, job, ann, {ann}"),
            format!("INFO, released the lease, job, ann, {ann}"),
            format!("INFO, acquired the lease, job, bob, {bob}"),
            format!("WARN, revoked the lease, job, bob, {bob}, ann"),
            format!("WARN, lost the lease, job, bob, {bob}, the lock service ended the grant"),
            format!("INFO, acquired the lease, job, cid, {cid}"),
            format!("INFO, took over an expired lease, job, cid, {cid}, (revoked), {block}"),
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_nested_acquire_warns_once() {
    let _second = Dispatch::new(NoSubscriber::new());
    let lines = Arc::default();
    let _default = tracing::subscriber::set_default(Lines(Arc::clone(&lines)));
    let store = BreakableCells::new(MemoryCells::new());
    let leases = process(&store);
    let _held = leases.acquire("job").await.unwrap();
    for (waiter, wait, expected) in [
        (process(&store), TTL * 5, 0),
        (leases.clone(), TTL / 2, 0),
        (leases.clone(), TTL * 5, 1),
    ] {
        let waited = tokio::time::timeout(wait, waiter.acquire("job")).await;
        assert!(waited.is_err());
        let lines = lines.lock().unwrap();
        let warnings = lines.iter().filter(|line| line.contains("not reentrant"));
        assert_eq!(warnings.count(), expected);
    }
}

#[test]
fn events_are_counted_and_the_gauge_follows_the_terms() {
    for shuts_down in [false, true] {
        let recorder = DebuggingRecorder::new();
        let _default = metrics::set_default_local_recorder(&recorder);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        let _third = runtime.block_on(three_terms());
        if shuts_down {
            drop(runtime);
        }
        let mut lines = Vec::new();
        for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
            let labels = key.key().labels();
            let labels: String = labels
                .map(|it| format!(" {}={}", it.key(), it.value()))
                .collect();
            let name = key.key().name();
            match value {
                DebugValue::Counter(count) => lines.push(format!("{name}{labels} {count}")),
                DebugValue::Gauge(level) => lines.push(format!("{name}{labels} {level}")),
                DebugValue::Histogram(_) => assert_eq!(name, "quorate_cell_call_seconds"),
            }
        }
        lines.sort();
        let (lost, held) = if shuts_down { (2, 0) } else { (1, 1) };
        assert_eq!(
            lines,
            [
                "quorate_lease_events_total event=granted 3",
                &format!("quorate_lease_events_total event=lost {lost}"),
                "quorate_lease_events_total event=released 1",
                "quorate_lease_events_total event=revoked 1",
                "quorate_lease_events_total event=taken_over 1",
                &format!("quorate_leases_held {held}"),
            ]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn each_call_of_the_store_is_timed_with_its_result() {
    let recorder = DebuggingRecorder::new();
    let _default = metrics::set_default_local_recorder(&recorder);
    let store = BreakableCells::new(MemoryCells::new());
    let [ann, bob] = [(); 2].map(|()| process(&store));
    store.set(State::Slow(TTL / 10));
    let both = tokio::join!(ann.try_acquire("job"), bob.try_acquire("job"));
    drop(both);
    sleep(TTL).await;
    assert!(ann.list(&store).next().await.unwrap().is_none());
    for state in [State::Refuses, State::Hangs] {
        store.set(state);
        ann.holder("job").await.unwrap_err();
    }

    let mut lines = Vec::new();
    let mut calls = 0;
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        if let DebugValue::Histogram(seconds) = value {
            let labels = key.key().labels();
            let labels: String = labels
                .map(|it| format!("{}={} ", it.key(), it.value()))
                .collect();
            lines.push(format!("{labels}{}", seconds[0]));
            calls += seconds.len();
        }
    }
    lines.sort();
    assert_eq!(
        lines,
        [
            "call=list result=ok 1",
            "call=load result=cancelled 10",
            "call=load result=error 0",
            "call=load result=ok 1",
            "call=swap result=conflict 1",
            "call=swap result=ok 1",
        ]
    );
    assert_eq!(calls, store.calls() as usize);
}

#[tokio::test]
async fn all_series_exist_before_the_first_event() {
    let recorder = DebuggingRecorder::new();
    let _default = metrics::set_default_local_recorder(&recorder);
    let _leases = process(&BreakableCells::new(MemoryCells::new()));
    let series = recorder.snapshotter().snapshot().into_vec();
    let count = |value| series.iter().filter(|it| it.3 == value).count();
    assert_eq!(count(DebugValue::Counter(0)), 5);
    assert_eq!(count(DebugValue::Gauge(0.0.into())), 1);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_an_election_is_logged_and_passed_on_after_the_release() {
    fn fail<T>() -> T {
        panic!("bad message")
    }
    let _second = Dispatch::new(NoSubscriber::new());
    for place in ["future", "closure", "stop"] {
        let lines = Arc::default();
        let _default = tracing::subscriber::set_default(Lines(Arc::clone(&lines)));
        let cells = MemoryCells::new();
        let store = BreakableCells::new(cells.clone());
        store.set(State::Slow(TTL / 10));
        let leases = process(&store);
        let never = pending::<()>;
        let stop = async {
            sleep(TTL).await;
            fail::<()>();
        };
        let election = async {
            match place {
                "future" => drop(
                    leases
                        .lead_until("job", never(), async |_| fail::<()>())
                        .await,
                ),
                "closure" => drop(
                    leases
                        .lead_until("job", never(), |_| fail::<Ready<()>>())
                        .await,
                ),
                _ => drop(leases.lead_until("job", stop, |_| never()).await),
            }
        };
        let panic = catch_panic(election).await.unwrap_err();
        assert_eq!(panic_message(&*panic), "bad message");
        let other = process(&BreakableCells::new(cells));
        assert_eq!(other.holder("job").await.unwrap(), None, "{place}");
        let mut errors = lines.lock().unwrap().clone();
        errors.retain(|line| line.starts_with("ERROR, cannot lead"));
        assert_eq!(errors.len(), 1, "{place}");
        assert!(errors[0].ends_with(r#""job", "bad message""#), "{errors:?}");
    }
}
