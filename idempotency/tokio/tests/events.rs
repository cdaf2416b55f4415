//! Each outcome is an event and a count.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use quorate_idempotency_tokio::{Mark, Once, Resolution, Run, Work};
use tokio::time::{sleep, timeout};
use tracing::Level;

use crate::world::{
    Database, Outcome, SECOND, Transaction, fail, hang, key, listed, outcome, succeed,
};

/// The outcomes of [`cause_each_outcome`] with their keys, besides `store_error`.
const EVENTS: [(&str, &str); 13] = [
    ("ran", "a"),
    ("replayed", "a"),
    ("mismatch", "a"),
    ("failed", "b"),
    ("in_doubt", "b"),
    ("taken_over", "b"),
    ("failed", "b"),
    ("resolved", "b"),
    ("replayed", "b"),
    ("busy", "c"),
    ("marked", "d"),
    ("duplicate", "d"),
    ("no_effect", "e"),
];

async fn cause_each_outcome() {
    let database = Database::default();
    let once = Once::new(database.clone());
    assert!(matches!(succeed(&once, "a").await, Outcome::Ran(_)));
    assert!(matches!(succeed(&once, "a").await, Outcome::Replayed(_)));
    let other = outcome(&once, &key("a"), &1, async |_| unreachable!())
        .await
        .unwrap();
    assert!(matches!(other, Outcome::Mismatch));
    fail(&once, "b").await;
    assert!(matches!(succeed(&once, "b").await, Outcome::InDoubt));
    fail(&once.clone().repeatable(), "b").await;
    let token = listed(&once, &database).await[0].1;
    once.resolve(&key("b"), token, Resolution::Done)
        .await
        .unwrap();
    assert!(matches!(succeed(&once, "b").await, Outcome::Replayed(_)));
    hang(&once, "c").await.abort();
    assert!(matches!(succeed(&once, "c").await, Outcome::Busy));
    for expected in [Mark::New, Mark::Duplicate] {
        let mut transaction = Transaction::default();
        let mark = once.admit_in(&database, &mut transaction, &key("d")).await;
        assert_eq!(mark.unwrap(), expected);
        database.commit(transaction).await.unwrap();
    }
    let refused = async |run: Run| {
        run.had_no_effect();
        Err("refused".into())
    };
    outcome(&once, &key("e"), &(), refused).await.unwrap_err();
    database.set_down(true);
    outcome(&once, &key("e"), &(), async |_| unreachable!())
        .await
        .unwrap_err();
}

thread_local!(static LINES: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) });

/// The lines that the thread of one test writes.
pub(crate) struct Log;

impl Log {
    pub(crate) fn start() -> Self {
        // With a subscriber for one thread, another test could disable an event by reaching it
        // first.
        static INSTALL: std::sync::Once = std::sync::Once::new();
        INSTALL.call_once(|| {
            let subscriber = tracing_subscriber::fmt().with_max_level(Level::DEBUG);
            subscriber.with_ansi(false).with_writer(|| Self).init();
        });
        LINES.take();
        Self
    }

    fn text(&self) -> String {
        String::from_utf8(LINES.with_borrow(Vec::clone)).unwrap()
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let text = self.text();
        let warnings = text.lines().filter(|line| line.contains("WARN"));
        warnings.map(str::to_owned).collect()
    }
}

impl io::Write for Log {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        LINES.with_borrow_mut(|lines| lines.extend(line));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn each_outcome_is_an_event_with_its_scope_and_key() {
    let log = Log::start();
    cause_each_outcome().await;
    let text = log.text();
    let events: Vec<_> = text
        .lines()
        .filter(|line| line.contains("outcome="))
        .collect();
    assert_eq!(events.len(), EVENTS.len(), "{text}");
    for (line, (outcome, key)) in events.iter().zip(EVENTS) {
        let fields = format!("outcome={outcome:?} scope=\"#jobs\" key={key:?}");
        assert!(line.contains(&fields), "{line}");
    }

    let once = Once::new(Database::default());
    let long = async |_| {
        sleep(1_500 * SECOND).await;
        anyhow::Ok(())
    };
    once.call(&key("unlimited"), &(), long).await.unwrap();
    let _hung = hang(&once.clone().longest_run(600 * SECOND), "limited").await;
    sleep(1_500 * SECOND).await;
    let text = log.text();
    let is_in_span = |line: &str| line.contains(r##" once{scope="#jobs" key="unlimited"}: "##);
    assert!(text.lines().any(is_in_span), "{text}");
    let warnings = text
        .lines()
        .filter(|line| line.contains("WARN") && line.contains("`longest_run`"));
    let fields: Vec<_> = warnings
        .map(|line| line.rsplit_once("key=").unwrap().1)
        .collect();
    assert_eq!(
        fields,
        [
            r#""unlimited" age=600s"#,
            r#""unlimited" age=1200s"#,
            r#""limited" longest_run=600s"#
        ]
    );

    let job =
        |name, seconds: u32| once.every(name, seconds * SECOND, Work::Repeatable, async |_| ());
    let jobs = async { tokio::join!(job("twin", 60), job("twin", 90), job("single", 60)) };
    timeout(600 * SECOND, jobs).await.unwrap_err();
    let text = log.text();
    for warning in ["have one name", "has started with another schedule"] {
        let lines = Vec::from_iter(text.lines().filter(|line| line.contains(warning)));
        let is_once = matches!(lines[..], [line] if line.contains(r#"name="twin""#));
        assert!(is_once, "{lines:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_outcome_is_counted_without_its_key() {
    let recorder = DebuggingRecorder::new();
    let _guard = metrics::set_default_local_recorder(&recorder);
    cause_each_outcome().await;
    let mut counted = Vec::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        if let ("quorate_once_total", DebugValue::Counter(count)) = (key.key().name(), value) {
            let labels = key.key().labels();
            let labels: String = labels
                .map(|it| format!("{}={}", it.key(), it.value()))
                .collect();
            counted.extend(vec![labels; count as usize]);
        }
    }
    let outcomes = EVENTS
        .iter()
        .map(|(outcome, _)| *outcome)
        .chain(["store_error"]);
    let mut expected: Vec<_> = outcomes
        .map(|outcome| format!("outcome={outcome}"))
        .collect();
    counted.sort();
    expected.sort();
    assert_eq!(counted, expected);
}

#[tokio::test(start_paused = true)]
async fn each_series_exists_before_its_first_event_also_in_a_late_recorder() {
    let [early, late] = [(); 2].map(|()| DebuggingRecorder::new());
    let once = metrics::with_local_recorder(&early, || Once::new(Database::default()));
    fail(&once, "without a recorder").await;
    let _guard = metrics::set_default_local_recorder(&late);
    fail(&once, "a").await;
    for recorder in [&early, &late] {
        let mut missing = BTreeSet::from(EVENTS.map(|(outcome, _)| outcome));
        missing.insert("store_error");
        for (key, _, description, _) in recorder.snapshotter().snapshot().into_vec() {
            if key.key().name() == "quorate_once_total" {
                assert!(description.is_some());
                assert!(missing.remove(key.key().labels().next().unwrap().value()));
            }
        }
        assert!(missing.is_empty(), "{missing:?}");
    }
}
