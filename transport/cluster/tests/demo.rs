//! Runs `quorate demo`: it must keep every promise, report that, and leave no files or processes
//! behind.

use std::path::Path;
use std::process::{Command, Output, Stdio};

use quorate_test_kit::{Process, free_address};
use serde_json::Value;

fn quorate() -> Command {
    Command::new(env!("CARGO_BIN_EXE_quorate"))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Runs a short demo that keeps its temporary files in `directory`.
fn demo(directory: &Path, arguments: &[&str]) -> Output {
    quorate()
        .args(["demo", "--seconds", "8"])
        .args(arguments)
        .env("TMPDIR", directory)
        .output()
        .unwrap()
}

/// The test from end to end of a plain `cargo test`: three processes, clients and faults.
#[test]
fn a_short_run_keeps_every_promise() {
    let directory = tempfile::tempdir().unwrap();
    let json = directory.path().join("report.json");
    let history = directory.path().join("history.jsonl");
    let page = directory.path().join("run.html");
    let ended = demo(
        directory.path(),
        &[
            "--seed",
            "11",
            "--json",
            json.to_str().unwrap(),
            "--history",
            history.to_str().unwrap(),
            "--html",
            page.to_str().unwrap(),
        ],
    );
    let shown = text(&ended.stdout);
    assert_eq!(
        ended.status.code(),
        Some(0),
        "{shown}\n{}",
        text(&ended.stderr)
    );
    assert!(shown.contains("log damaged, repaired in"), "{shown}");
    assert!(shown.contains("seed 11"), "{shown}");
    assert!(
        !shown.contains("BROKEN") && !shown.contains("NOT TESTED"),
        "{shown}"
    );

    let report: Value = serde_json::from_slice(&std::fs::read(&json).unwrap()).unwrap();
    let verdicts = report["verdicts"].as_array().unwrap();
    assert!(
        verdicts
            .iter()
            .all(|verdict| verdict["judgement"] == "kept")
    );
    for promise in [
        "linearizability",
        "session guarantees",
        "exactly-once increments",
        "fencing",
    ] {
        assert!(
            verdicts.iter().any(|v| v["promise"] == promise),
            "{promise}"
        );
        assert!(shown.contains(promise), "{shown}");
    }
    let attacks = report["attacks"].as_array().unwrap();
    let (leaders, followers): (Vec<_>, Vec<_>) = attacks
        .iter()
        .partition(|attack| attack["was_leader"] == true);
    let mut attacked: Vec<_> = leaders
        .iter()
        .map(|attack| attack["phase"].as_str().unwrap())
        .collect();
    attacked.sort_unstable();
    assert_eq!(
        attacked,
        ["leader cut off", "leader frozen", "leader killed"]
    );
    assert!(
        leaders
            .iter()
            .all(|attack| attack["next_leader"] != attack["node"])
    );
    let lost = |attack: &&&Value| attack["harm"] == "lost its disk";
    assert_eq!(followers.iter().filter(lost).count(), 1, "{attacks:?}");
    assert_eq!(followers.len(), 2, "{attacks:?}");
    // A verdict means nothing without requests that could have broken the promise.
    let count = |promise: &str, what: &str| {
        let verdict = verdicts.iter().find(|v| v["promise"] == promise).unwrap();
        verdict["counts"][what].as_u64().unwrap()
    };
    assert!(count("session guarantees", "trials") > 0, "{shown}");
    assert!(count("bounded staleness", "trials") > 0, "{shown}");
    assert!(count("fencing", "refused_by_lease") > 0, "{shown}");
    assert!(count("fencing", "refused_by_key") > 0, "{shown}");
    assert!(count("fencing", "phases") > 1, "{shown}");
    // Each level has a line in each phase. A busy machine may miss a few.
    let table = report["table"].as_array().unwrap();
    assert!((5 * 6..=6 * 6).contains(&table.len()), "{shown}");
    // A node that is cut off still answers eventual reads, and refuses the stronger levels.
    let at_victim = |level: &str| {
        let line = table
            .iter()
            .find(|line| line["phase"] == "leader cut off" && line["level"] == level)
            .unwrap();
        line["victims_availability_percent"].as_f64().unwrap()
    };
    assert!(at_victim("eventual") > at_victim("bounded"), "{shown}");
    assert!(at_victim("eventual") > at_victim("linearizable"), "{shown}");

    let (details, verdict) = shown.rsplit_once("\n\n").unwrap();
    assert!(verdict.starts_with("PASSED. Clients sent"), "{shown}");
    assert!(
        details.ends_with(&format!("picture: {}", page.display())),
        "{shown}"
    );
    let page = std::fs::read_to_string(&page).unwrap();
    assert!(page.contains("answered by node"), "{page}");

    // `quorate check` reads the history and agrees with the verdict.
    let checked = quorate()
        .args(["check", "--model", "kv"])
        .arg(&history)
        .output()
        .unwrap();
    assert_eq!(checked.status.code(), Some(0), "{}", text(&checked.stderr));

    // The directory of the nodes is removed.
    let left: Vec<_> = std::fs::read_dir(directory.path())
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .filter(|name| name.to_string_lossy().starts_with("quorate-demo-"))
        .collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn a_report_that_cannot_be_written_fails_before_the_run() {
    let directory = tempfile::tempdir().unwrap();
    let ended = demo(directory.path(), &["--json", "/nowhere/at/all.json"]);
    assert_eq!(ended.status.code(), Some(2));
    let said = text(&ended.stderr);
    assert!(said.contains("cannot write /nowhere/at/all.json"), "{said}");
}

/// Tests that look at the processes of the demo in `/proc`.
#[cfg(target_os = "linux")]
mod children {
    use std::io::{self, BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::{fs, iter, thread};

    use quorate_test_kit::{Signal, block_for, block_until};
    use rustix::process::{Pid, kill_process};

    use super::*;

    /// The state of a process.
    #[derive(Clone, Copy, Debug)]
    struct Stat {
        id: i32,
        /// Tells this process from a later one with the same id.
        started: u64,
        parent: u32,
        session: u32,
        is_stopped: bool,
    }

    impl Stat {
        /// `None` if the process has ended.
        fn of(id: i32) -> Option<Self> {
            let text = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
            // The fields after the name: see proc_pid_stat(5).
            let fields: Vec<_> = text.rsplit_once(") ")?.1.split(' ').collect();
            (!["Z", "X"].contains(&fields[0])).then(|| Self {
                id,
                started: fields[19].parse().unwrap(),
                parent: fields[1].parse().unwrap(),
                session: fields[3].parse().unwrap(),
                is_stopped: fields[0] == "T",
            })
        }

        fn all() -> impl Iterator<Item = Self> {
            let entries = fs::read_dir("/proc").unwrap().flatten();
            let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
            ids.filter_map(Self::of)
        }

        fn refreshed(&self) -> Option<Self> {
            Self::of(self.id).filter(|now| now.started == self.started)
        }

        fn is_holder(&self) -> bool {
            let line = fs::read(format!("/proc/{}/cmdline", self.id)).unwrap_or_default();
            line.split(|byte| *byte == 0).nth(1) == Some(b"holder")
        }
    }

    /// A demo that runs until the test ends it. Dropping it kills the demo and its children.
    struct Demo {
        process: Process,
        /// The children that were alive at the last look.
        children: Vec<Stat>,
        _directory: tempfile::TempDir,
    }

    impl Demo {
        fn start(seed: &str, stderr: Stdio) -> Self {
            let directory = tempfile::tempdir().unwrap();
            // The children leave the demo's process group, but not its session. `setsid` becomes
            // the demo, so the process and the session have the same id.
            let mut command = Command::new("setsid");
            command
                .arg(quorate().get_program())
                .args(["demo", "--seconds", "600", "--seed", seed])
                .env("TMPDIR", directory.path())
                .stdout(Stdio::piped())
                .stderr(stderr);
            Self {
                process: Process::start(&mut command),
                children: Vec::new(),
                _directory: directory,
            }
        }

        /// The children that are alive. After the end of the demo, these are the ones that an
        /// earlier call has seen.
        fn children(&mut self) -> &[Stat] {
            let known = self.children.iter();
            self.children = known.filter_map(Stat::refreshed).collect();
            if self.process.status().is_none() {
                let demo = self.process.child().id();
                for child in Stat::all().filter(|stat| stat.parent == demo) {
                    if self.children.iter().all(|known| known.id != child.id) {
                        self.children.push(child);
                    }
                }
            }
            &self.children
        }

        fn stopped_holder(&mut self) -> Stat {
            block_for("a stopped holder", || {
                assert_eq!(self.process.status(), None, "the demo ended too early");
                let mut children = self.children().iter().copied();
                children.find(|child| child.is_stopped && child.is_holder())
            })
        }

        /// Kills only the demo. It is stopped first, so that it starts no child after the last
        /// look.
        fn kill(&mut self) {
            self.process.signal(Signal::STOP);
            let id = self.process.child().id().cast_signed();
            block_until("the demo stop", || {
                Stat::of(id).is_none_or(|demo| demo.is_stopped)
            });
            self.children();
            self.process.kill();
        }
    }

    impl Drop for Demo {
        fn drop(&mut self) {
            if self.process.status().is_none() {
                self.kill();
            }
            // The nodes outlive a demo that is killed.
            for child in self.children() {
                let _ = kill_process(Pid::from_raw(child.id).unwrap(), Signal::KILL);
            }
        }
    }

    #[test]
    #[ignore = "slow"]
    fn an_interrupted_run_still_reports_and_leaves_no_process_behind() {
        let mut demo = Demo::start("3", Stdio::piped());
        // Without a terminal, stderr has a line per phase. Clients work from the phase "healthy"
        // on.
        let mut stderr = BufReader::new(demo.process.child().stderr.take().unwrap());
        let mut line = String::new();
        while !line.contains("healthy") {
            line.clear();
            assert!(stderr.read_line(&mut line).unwrap() > 0, "ended too early");
        }
        assert!(demo.children().len() >= 3, "{:?}", demo.children);
        let session = demo.process.child().id();
        let is_in_session = |stat: &Stat| stat.session == session;
        assert!(demo.children().iter().all(is_in_session));
        demo.process.signal(Signal::INT);
        // The lease holders share this pipe, so it ends only after them. The nodes write to files.
        let drained = thread::spawn(move || io::copy(&mut stderr, &mut io::sink()));
        let ended = block_for("the end of the demo", || {
            demo.children();
            demo.process.status()
        });
        block_until("the end of stderr", || drained.is_finished());
        let lines: Vec<_> = iter::from_fn(|| demo.process.line()).collect();
        let shown = lines.join("\n");
        assert!(
            shown.contains("interrupted, so this report is incomplete"),
            "{shown}"
        );
        assert!(shown.contains("linearizability"), "{shown}");
        assert_eq!(ended.signal(), Some(2), "{shown}");

        let left: Vec<_> = Stat::all().filter(is_in_session).collect();
        assert!(left.is_empty(), "{left:?}");
    }

    #[test]
    #[ignore = "slow"]
    fn lease_holders_are_stopped_and_end_even_if_the_demo_is_killed() {
        let mut demo = Demo::start("4", Stdio::null());
        let first = demo.stopped_holder();
        // It continues, is refused, and ends. Other holders follow.
        block_until("the end of the first holder", || {
            first.refreshed().is_none()
        });
        demo.stopped_holder();
        demo.kill();
        block_until("the end of all holders", || {
            !demo.children().iter().any(Stat::is_holder)
        });
    }
}

#[test]
fn a_holder_ends_when_its_standard_input_ends() {
    // No service has this address, so the holder would retry for ever.
    let nowhere = free_address().to_string();
    let mut command = quorate();
    command
        .args(["holder", "--http", &nowhere, "--lease", "l"])
        .args(["--key", "k", "--number", "1"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut holder = Process::start(&mut command);
    let line: Value = serde_json::from_str(&holder.line().unwrap()).unwrap();
    assert_eq!(line["attempt"]["answered"], false, "{line}");
    drop(holder.child().stdin.take());
    assert_eq!(holder.wait().code(), Some(0));
}
