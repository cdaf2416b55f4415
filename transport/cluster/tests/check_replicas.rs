//! Runs `quorate check --eventual` on simulated replicas. The expected verdict follows from the
//! defect that the simulation was given.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::process::Command;

use quorate_sim::{Draws, Knob};
use quorate_test_kit::seeds;
use serde_json::Value;

const REPLICAS: usize = 4;
const ROUNDS: usize = 40;
/// The elements or amounts that the clients choose from.
const USUAL: usize = 4;
/// The element or amount of the update that a defect strikes. No other updates can make up for it.
const STRUCK: i64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Counter,
    AddWins,
    LastWriterWins,
    /// A removal is for ever.
    TwoPhase,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Defect {
    /// One replica never gets an acknowledged update.
    Diverges,
    /// All replicas lose an acknowledged update.
    Forgets,
    /// All replicas apply an update that was reported as failed.
    AppliesFailed,
    /// One replica has an update without an answer, and never passes it on.
    KeepsUnknown,
    /// One replica answers no final read.
    Silent,
}

struct Update {
    key: usize,
    value: i64,
    is_removal: bool,
    /// The updates that its replica had applied before.
    seen: BTreeSet<usize>,
}

/// Each replica has one client.
struct Simulation {
    kind: Kind,
    draws: Draws,
    drawn: u64,
    updates: Vec<Update>,
    /// For each replica, the updates that it has applied.
    applied: [BTreeSet<usize>; REPLICAS],
    /// Updates that timed out, and arrive when the faults end.
    delayed: Vec<usize>,
    processes: [usize; REPLICAS],
    edn: String,
}

impl Simulation {
    fn new(kind: Kind, seed: u64) -> Self {
        Self {
            kind,
            draws: Draws::new(seed),
            drawn: 0,
            updates: Vec::new(),
            applied: Default::default(),
            delayed: Vec::new(),
            processes: std::array::from_fn(|replica| replica),
            edn: String::new(),
        }
    }

    fn below(&mut self, end: usize) -> usize {
        self.drawn += 1;
        self.draws
            .below(Knob::named("replicas"), 0, 0, self.drawn, end as u64) as usize
    }

    /// What a replica answers to a read if it is of this kind.
    fn value(&self, kind: Kind, replica: usize, key: usize) -> String {
        let applied = self.applied[replica]
            .iter()
            .map(|id| (*id, &self.updates[*id]));
        let applied = Vec::from_iter(applied.filter(|(_, update)| update.key == key));
        let additions = applied.iter().filter(|(_, update)| !update.is_removal);
        if kind == Kind::Counter {
            return additions
                .map(|(_, update)| update.value)
                .sum::<i64>()
                .to_string();
        }
        let survives = |(id, addition): &&(usize, &Update)| {
            !applied.iter().any(|(other, removal)| {
                let wins = match kind {
                    Kind::AddWins => removal.seen.contains(id),
                    Kind::LastWriterWins => other > id,
                    _ => true,
                };
                removal.is_removal && removal.value == addition.value && wins
            })
        };
        let elements = additions
            .filter(survives)
            .map(|(_, update)| update.value.to_string());
        format!(
            "#{{{}}}",
            Vec::from_iter(BTreeSet::from_iter(elements)).join(" ")
        )
    }

    /// Records an operation. `end` is the type of its second event.
    fn record(
        &mut self,
        replica: usize,
        f: &str,
        values: [&str; 2],
        key: usize,
        end: &str,
        mark: &str,
    ) {
        let process = self.processes[replica];
        for (kind, value) in ["invoke", end].into_iter().zip(values) {
            let fields = format!(":process {process}, :type :{kind}, :f :{f}");
            writeln!(self.edn, "{{{fields}, :value [{key} {value}]{mark}}}").unwrap();
        }
        if end == "info" {
            self.processes[replica] += REPLICAS;
        }
    }

    fn read(&mut self, replica: usize, key: usize, mark: &str) {
        let value = self.value(self.kind, replica, key);
        self.record(replica, "read", ["nil", &value], key, "ok", mark);
    }

    /// Records an update, and returns its number. No replica has applied it yet.
    fn send(
        &mut self,
        replica: usize,
        key: usize,
        value: i64,
        is_removal: bool,
        end: &str,
    ) -> usize {
        let f = if is_removal { "remove" } else { "add" };
        let text = value.to_string();
        self.record(replica, f, [&text, &text], key, end, "");
        let seen = self.applied[replica].clone();
        self.updates.push(Update {
            key,
            value,
            is_removal,
            seen,
        });
        self.updates.len() - 1
    }

    /// A client reads or updates its replica, which may hear from another one first.
    fn step(&mut self, key: usize) {
        let replica = self.below(REPLICAS);
        if self.below(4) == 0 {
            let heard = self.below(REPLICAS);
            let heard = self.applied[heard].clone();
            self.applied[replica].extend(heard);
        }
        if self.below(3) == 0 {
            return self.read(replica, key, "");
        }
        let value = self.below(USUAL) as i64 - 1;
        let is_removal = self.kind != Kind::Counter && self.below(2) == 0;
        let fate = self.below(16);
        let end = match fate {
            0 => "fail",
            1..=3 => "info",
            _ => "ok",
        };
        let id = self.send(replica, key, value, is_removal, end);
        match fate {
            0 | 1 => {}
            2 => self.delayed.push(id),
            _ => self.applied[replica].extend([id]),
        }
    }

    /// Runs the workload, lets the replicas converge, and reads them all. Returns the victim of the
    /// defect.
    fn run(&mut self, defect: Option<Defect>) -> usize {
        let keys = 1 + self.below(5);
        let is_key_by_key = self.below(2) == 0;
        let mark = ["", ", :final? true"][self.below(2)];
        for round in 0..ROUNDS * keys {
            let key = if is_key_by_key {
                round / ROUNDS
            } else {
                self.below(keys)
            };
            self.step(key);
        }
        let victim = self.below(REPLICAS);
        let key = self.below(keys);
        let end = match defect {
            Some(Defect::AppliesFailed) => "fail",
            Some(Defect::KeepsUnknown) => "info",
            _ => "ok",
        };
        let struck = self.send(0, key, STRUCK, false, end);
        // The clients keep reading while the replicas are still apart.
        (0..REPLICAS).for_each(|replica| self.read(replica, key, ""));
        let all = BTreeSet::from_iter(self.applied.iter().flatten().chain(&self.delayed).copied());
        for (replica, applied) in self.applied.iter_mut().enumerate() {
            applied.clone_from(&all);
            let has_struck = match defect {
                Some(Defect::Diverges) => replica != victim,
                Some(Defect::Forgets) => false,
                Some(Defect::KeepsUnknown) => replica == victim,
                _ => true,
            };
            applied.extend(has_struck.then_some(struck));
        }
        let client = self.processes[victim];
        for key in 0..keys {
            for replica in 0..REPLICAS {
                if defect == Some(Defect::Silent) && replica == victim {
                    let end = ["fail", "info"][self.below(2)];
                    self.record(replica, "read", ["nil", "nil"], key, end, mark);
                } else {
                    self.read(replica, key, mark);
                }
            }
        }
        client
    }
}

struct Run {
    simulation: Simulation,
    /// The client of the replica that the defect struck.
    victim: usize,
    report: Value,
}

/// Simulates each seed, and checks all histories with one command.
fn runs(kind: Kind, defect: Option<Defect>, count: u64) -> Vec<Run> {
    let directory = tempfile::tempdir().unwrap();
    let model = if kind == Kind::Counter {
        "counter"
    } else {
        "set"
    };
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.args(["check", "--eventual", "--json", "--model", model]);
    let mut simulations = Vec::new();
    for seed in seeds(0..count) {
        let mut simulation = Simulation::new(kind, seed);
        let victim = simulation.run(defect);
        let file = directory
            .path()
            .join(format!("{kind:?}-{defect:?}-seed-{seed}"));
        std::fs::write(&file, &simulation.edn).unwrap();
        command.arg(file);
        simulations.push((simulation, victim));
    }
    let output = String::from_utf8(command.output().unwrap().stdout).unwrap();
    assert_eq!(output.lines().count(), simulations.len(), "{output}");
    let run = |((simulation, victim), line)| Run {
        simulation,
        victim,
        report: serde_json::from_str(line).unwrap(),
    };
    simulations
        .into_iter()
        .zip(output.lines())
        .map(run)
        .collect()
}

const KINDS: [Kind; 4] = [
    Kind::Counter,
    Kind::AddWins,
    Kind::LastWriterWins,
    Kind::TwoPhase,
];

#[test]
#[ignore = "slow"]
fn correct_replicas_pass_and_only_other_rules_than_last_writer_wins_get_a_note() {
    for kind in KINDS {
        let mut notes = 0;
        for Run {
            simulation, report, ..
        } in runs(kind, None, 25)
        {
            assert_eq!(report["verdict"], "holds", "{report}");
            if report["notes"].to_string().contains("last-writer-wins") {
                notes += 1;
                let differs = |update: &Update| {
                    let value = |kind| simulation.value(kind, 0, update.key);
                    value(kind) != value(Kind::LastWriterWins)
                };
                assert!(simulation.updates.iter().any(differs), "{report}");
            }
        }
        assert_eq!(
            notes > 0,
            matches!(kind, Kind::AddWins | Kind::TwoPhase),
            "{kind:?}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn broken_replicas_fail() {
    for kind in KINDS {
        for defect in [
            Defect::Diverges,
            Defect::Forgets,
            Defect::AppliesFailed,
            Defect::KeepsUnknown,
        ] {
            for Run { report, .. } in runs(kind, Some(defect), 6) {
                assert_eq!(report["verdict"], "violated", "{report}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_silent_replica_has_not_converged() {
    for kind in KINDS {
        for Run { victim, report, .. } in runs(kind, Some(Defect::Silent), 6) {
            assert_eq!(report["verdict"], "unknown", "{report}");
            let reason = report["reason"].as_str().unwrap();
            assert!(
                reason.contains(&format!("client {victim} in line")),
                "{report}"
            );
        }
    }
}
