//! Recorded histories of etcd and of Porcupine's tests, in the folder that `QUORATE_HISTORIES`
//! names.

use std::error::Error;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_consistency::formats::{EventModel, Notation, read_events};
use quorate_consistency::{
    Checker, Fuel, History, Model, ReadLimits, Register, Strings, Together, Verdict,
};
use quorate_measure::{Rounds, Row, Summary};
use todc_utils::linearizability::WGLChecker;
use todc_utils::specifications::etcd::{EtcdSpecification, history_from_log};

use crate::output::Output;

/// Key-value history of ten clients. The published times of Porcupine are for this one, checked as
/// one object.
const LARGEST: &str = "c10-ok.txt";

pub(super) fn report(runs: usize, output: Output) {
    let Some(folder) = folder() else {
        output.explain(
            "\nTo check recorded histories, too, set QUORATE_HISTORIES to a folder with \
             `jepsen-log` and `kv`.",
        );
        return;
    };
    report_registers(&files(&folder.join("jepsen-log")), runs, output);
    report_key_values(&files(&folder.join("kv")), runs, output);
}

fn report_registers(logs: &[PathBuf], runs: usize, output: Output) {
    let read = |path: &PathBuf| read_history(&Register::new(), path, Notation::Log);
    let histories: Vec<_> = logs.iter().map(read).collect();
    let check_all = || -> Vec<bool> {
        histories
            .iter()
            .map(|history| holds(&Register::new(), history))
            .collect()
    };
    let theirs: Vec<_> = logs
        .iter()
        .map(|path| history_from_log(path.display().to_string()))
        .collect();
    let check =
        |history: &_| WGLChecker::<EtcdSpecification>::is_linearizable(Clone::clone(history));
    let check_all_theirs = || -> Vec<bool> { theirs.iter().map(check).collect() };
    let title = format!("{} histories of etcd by Jepsen", logs.len());
    let systems = time(
        runs,
        [("quorate", &check_all), ("todc-utils", &check_all_theirs)],
    );
    output.show(&Row::new(title, "ms", systems));
    output.explain(
        "  Porcupine 1.1, by its own benchmark on another machine: 397 ms on one core for 102 of \
         these histories",
    );
}

fn report_key_values(histories: &[PathBuf], runs: usize, output: Output) {
    for path in histories {
        let history = read_history(&Strings, path, Notation::Edn);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let each_key = || holds(&Strings, &history);
        let together = || holds(&Together(Strings), &history);
        let systems = time(
            runs,
            [
                ("quorate, each key", &each_key),
                ("quorate, as one object", &together),
            ],
        );
        let title = format!("the key-value history {name} of Porcupine's tests");
        output.show(&Row::new(title, "ms", systems));
    }
    output.explain(&format!(
        "  Porcupine 1.1, by its own benchmark on another machine: 2,700-3,200 ms and 300 MB for \
         {LARGEST} as one object"
    ));
    if let Some(memory) = peak_memory() {
        output.explain(&format!(
            "  Peak memory of Quorate for {LARGEST} as one object: {memory}"
        ));
    }
}

/// Checks the largest history and prints the peak memory of this process.
pub(super) fn print_peak_memory() {
    let Some(folder) = folder() else {
        return;
    };
    let path = folder.join("kv").join(LARGEST);
    let history = read_history(&Strings, &path, Notation::Edn);
    std::hint::black_box(holds(&Together(Strings), &history));
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    println!("{}", peak.unwrap_or("unknown").trim());
}

/// Runs [`print_peak_memory`] in a new process, because this one has held other histories.
fn peak_memory() -> Option<String> {
    let program = std::env::current_exe().ok()?;
    let output = Command::new(program)
        .args(["histories", "--peak-memory"])
        .output()
        .ok()?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn folder() -> Option<PathBuf> {
    std::env::var_os("QUORATE_HISTORIES").map(PathBuf::from)
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries.map(|entry| entry.path()).collect();
    files.sort();
    files
}

fn read_history<M: EventModel>(
    model: &M,
    path: &Path,
    notation: Notation,
) -> History<M::Input, M::Output> {
    let read = || -> Result<_, Box<dyn Error>> {
        let file = BufReader::new(File::open(path)?);
        Ok(read_events(model, file, notation, ReadLimits::default())?)
    };
    read().unwrap_or_else(|error| {
        crate::exit_with(&format!("cannot read {}: {error}", path.display()))
    })
}

fn holds<M: Model>(model: &M, history: &History<M::Input, M::Output>) -> bool {
    let mut checker = Checker::new(model, history);
    loop {
        // Small slices of fuel keep Quorate from minimizing a violation, which the others do not do
        // either.
        match checker.run(&mut Fuel::new(10_000)) {
            None => {}
            Some(Verdict::Holds(_)) => return true,
            Some(Verdict::Violated(_)) => return false,
            Some(Verdict::Unknown(reason)) => panic!("no verdict: {reason}"),
        }
    }
}

/// Measures the processor time of the checkers in milliseconds, and asserts that they agree.
fn time<V: PartialEq>(runs: usize, checkers: [(&str, &dyn Fn() -> V); 2]) -> Vec<Summary> {
    let [(first, check), _] = checkers;
    let expected = check();
    Rounds::new(checkers.map(|(name, _)| name), runs).measure(|at| {
        let (name, check) = checkers[at];
        let started = crate::processor_time();
        assert!(
            check() == expected,
            "{name} and {first} return different verdicts"
        );
        (crate::processor_time() - started).as_secs_f64() * 1e3
    })
}
