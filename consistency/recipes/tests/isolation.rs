//! Each level of a real server keeps its promise, also when connections are lost.

use std::process::Command;

use postgres::IsolationLevel;
use quorate_consistency::isolation::{Diagnosis, Isolation, Options, Order, Promise, diagnose};
use quorate_consistency::{Outcome, Seen, Transactions};
use quorate_consistency_recipes::isolation::record;
use quorate_test_kit::{Cut, Proxy};
use quorate_test_servers::Postgres;

const MONOTONIC_VIEW: Promise = Promise::new(Isolation::MonotonicView, Order::RealTime);
const SNAPSHOTS: Promise = Promise::new(Isolation::Snapshot, Order::RealTime);
/// How often a level may run without the anomaly that it allows. Nearly every run shows it.
const MAX_RUNS: usize = 20;

fn judge(history: &Transactions) -> Diagnosis {
    diagnose(history, &Options::default()).expect("each value is written once")
}

fn count(history: &Transactions, is_counted: fn(&Outcome<Vec<Seen>>) -> bool) -> usize {
    let outcomes = history.operations.iter().map(|operation| &operation.output);
    outcomes.filter(|outcome| is_counted(outcome)).count()
}

#[test]
fn each_level_keeps_its_promise_and_no_more() {
    let Some(server) = Postgres::start() else {
        return;
    };
    for (level, kept, allowed) in [
        (
            IsolationLevel::ReadCommitted,
            MONOTONIC_VIEW,
            Some(Promise::SNAPSHOT_ISOLATION),
        ),
        (
            IsolationLevel::RepeatableRead,
            SNAPSHOTS,
            Some(Promise::SERIALIZABLE),
        ),
        (IsolationLevel::Serializable, Promise::SERIALIZABLE, None),
    ] {
        let shows_anomaly = || {
            let history = record(&server.url(), level).expect("the server is up");
            assert!(count(&history, |outcome| matches!(outcome, Outcome::Ok(_))) > 0);
            let diagnosis = judge(&history);
            assert!(diagnosis.verdict(kept).holds(), "{:?}", diagnosis.broken());
            allowed.is_none_or(|promise| diagnosis.verdict(promise).violation().is_some())
        };
        assert!(
            (0..MAX_RUNS).any(|_| shows_anomaly()),
            "no anomaly in {MAX_RUNS} runs"
        );
    }
}

#[test]
fn a_transaction_whose_commit_has_no_answer_is_unknown() {
    let Some(server) = Postgres::start() else {
        return;
    };
    let proxy = Proxy::start(server.port());
    let cuts = [Cut::BeforeRequest, Cut::BeforeAnswer, Cut::WithinAnswer].repeat(3);
    cuts.iter().for_each(|cut| proxy.cut("COMMIT", *cut));
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", proxy.port());
    let history = record(&url, IsolationLevel::RepeatableRead).expect("clients connect again");
    assert_eq!(proxy.planned(), 0);
    let unknown = count(&history, |outcome| matches!(outcome, Outcome::Unknown));
    assert_eq!(unknown, cuts.len());
    let diagnosis = judge(&history);
    assert!(
        diagnosis.verdict(SNAPSHOTS).holds(),
        "{:?}",
        diagnosis.broken()
    );
}

#[test]
fn the_program_of_the_guide_reports_each_level() {
    let Some(server) = Postgres::start() else {
        return;
    };
    let guide = include_str!("../../../docs/checking-a-history.md");
    let package = env!("CARGO_PKG_NAME");
    let line = format!("$ cargo run -p {package} --bin quorate-postgres-isolation postgres://");
    assert!(guide.contains(&line));

    let mut program = Command::new(env!("CARGO_BIN_EXE_quorate-postgres-isolation"));
    let output = program.arg(server.url()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let levels = |text: &str| -> Vec<String> {
        let reports = text
            .lines()
            .filter(|it| it.ends_with("of 400 transactions committed"));
        reports
            .map(|it| it.split(':').next().unwrap().into())
            .collect()
    };
    assert_eq!(levels(guide).len(), 3);
    assert_eq!(
        levels(str::from_utf8(&output.stdout).unwrap()),
        levels(guide)
    );
}
