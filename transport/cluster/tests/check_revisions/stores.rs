//! Short runs of simulated stores, with each meaning of revision 0. Writes time out, and some
//! stores return no revision for them.

use std::path::PathBuf;
use std::process::Command;

use quorate_clocks::SplitMix64;
use serde_json::{Value, json};

use super::{Request, directory, line};

const MEANINGS: [&str; 3] = ["absent", "first", "never"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    /// A condition on revision 0 holds for a key with a higher revision.
    Overwrites,
    /// A write is acknowledged, but not stored.
    Forgets,
}

/// A store with one key, and its history.
struct Store {
    meaning: &'static str,
    tells_revisions: bool,
    random: SplitMix64,
    value: Option<String>,
    next_revision: u64,
    steps: u64,
    history: String,
}

impl Store {
    fn revision(&self) -> Option<u64> {
        self.value.as_ref().map(|_| self.next_revision - 1)
    }

    fn write(&mut self, value: Option<&str>, mut answer: Value) -> Value {
        if self.tells_revisions {
            answer["revision"] = self.next_revision.into();
        }
        self.value = value.map(str::to_owned);
        self.next_revision += 1;
        answer
    }

    fn answer(&mut self, request: Request<'_>) -> Value {
        let revision = self.revision().unwrap_or(0);
        let holds = |expected| match self.revision() {
            Some(revision) => revision == expected,
            None => expected == 0 && self.meaning == "absent",
        };
        match request {
            Request::Get => json!({"value": self.value, "revision": revision}),
            Request::Put(value) => self.write(Some(value), json!({})),
            Request::Delete => self.write(None, json!({})),
            Request::Swap(expected, value) if holds(expected) => {
                self.write(Some(value), json!({"swapped": true}))
            }
            Request::Swap(..) => json!({"swapped": false, "revision": revision}),
        }
    }

    /// The operation overlaps up to `overlap` later ones.
    fn record(&mut self, request: Request<'_>, answer: &Value, overlap: u64) {
        let times = [2 * self.steps, 2 * (self.steps + overlap) + 1];
        self.history += &line(self.steps, times, "k", request, answer);
        self.steps += 1;
    }

    fn ask(&mut self, request: Request<'_>) {
        let answer = self.answer(request);
        self.record(request, &answer, 0);
    }

    fn random_step(&mut self) {
        let value = self.steps.to_string();
        let request = match self.random.below(8) {
            0 => Request::Get,
            1 => Request::Delete,
            2..5 => Request::Put(&value),
            5 => Request::Swap(0, &value),
            _ => Request::Swap(self.revision().unwrap_or(0), &value),
        };
        let mut answer = self.answer(request);
        if self.random.one_in(4) {
            answer = Value::Null;
        }
        let overlap = self.random.below(2);
        self.record(request, &answer, overlap);
    }
}

fn history(meaning: &'static str, defect: Option<Defect>, seed: u64) -> String {
    let mut store = Store {
        meaning,
        tells_revisions: seed.is_multiple_of(2),
        random: SplitMix64::new(seed),
        value: None,
        next_revision: u64::from(meaning != "first"),
        steps: 0,
        history: String::new(),
    };
    // The defect comes first, so that no write without an answer can explain it.
    if let Some(defect) = defect {
        while store.revision() <= Some(0) {
            store.ask(Request::Put("old"));
        }
        if defect == Defect::Overwrites {
            let answer = store.write(Some("new"), json!({"swapped": true}));
            store.record(Request::Swap(0, "new"), &answer, 0);
        } else {
            store.record(Request::Put("new"), &json!({}), 0);
        }
        store.ask(Request::Get);
    }
    for _ in 0..6 {
        store.random_step();
    }
    store.ask(Request::Put("last"));
    store.ask(Request::Get);
    store.history
}

fn reports(files: &[PathBuf], options: &[&str]) -> Vec<Value> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["check", "--model=kv", "--json"]);
    let output = command.args(options).args(files).output().unwrap();
    let lines = str::from_utf8(&output.stdout).unwrap().lines();
    let reports = Vec::from_iter(lines.map(|line| serde_json::from_str(line).unwrap()));
    assert_eq!(reports.len(), files.len(), "{output:?}");
    reports
}

/// Asserts that the option gives the right verdict, and that no verdict is wrong without it.
/// Returns whether some history needs the option.
fn needs_the_option(meaning: &'static str, defect: Option<Defect>) -> bool {
    let dir = directory();
    let files = Vec::from_iter((0..100).map(|seed| {
        let file = dir.path().join(format!("{meaning}-{defect:?}-{seed}"));
        std::fs::write(&file, history(meaning, defect, seed)).unwrap();
        file
    }));
    let right = defect.map_or("holds", |_| "violated");
    let mut is_needed = false;
    for report in reports(&files, &[]) {
        let is_undecided = report["reason"].to_string().contains("--revision-zero");
        is_needed |= is_undecided;
        assert!(report["verdict"] == right || is_undecided, "{report}");
    }
    for report in reports(&files, &["--revision-zero", meaning]) {
        assert_eq!(report["verdict"], right, "{report}");
    }
    is_needed
}

#[test]
#[ignore = "slow"]
fn correct_stores_raise_no_false_alarm() {
    let needed = MEANINGS.map(|meaning| needs_the_option(meaning, None));
    assert_eq!(needed, [false, true, false]);
}

#[test]
#[ignore = "slow"]
fn broken_stores_are_caught() {
    let needed = |defect| MEANINGS.map(|meaning| needs_the_option(meaning, Some(defect)));
    assert_eq!(needed(Defect::Overwrites), [true, false, true]);
    assert_eq!(needed(Defect::Forgets), [false; 3]);
}
