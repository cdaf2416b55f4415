//! Runs `quorate check` on histories that exceed its limits.

use std::fmt::Write as _;
use std::io::{BufRead, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, Command, Output, Stdio};

use serde_json::Value;
use tempfile::TempDir;

const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");
const TRANSACTIONS: &str = "\
{:process 0, :type :invoke, :f :txn, :value [[:append 1 1]]}
{:process 0, :type :ok, :f :txn, :value [[:append 1 1]]}
{:process 0, :type :invoke, :f :txn, :value [[:r 1 nil]]}
{:process 0, :type :ok, :f :txn, :value [[:r 1 [1]]]}
";
const REGISTER: &str = "\
{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
{:process 0, :type :invoke, :f :read, :value nil}
{:process 0, :type :ok, :f :read, :value 1}
";

fn file(text: &str) -> (TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("history");
    std::fs::write(&path, text).unwrap();
    (directory, path)
}

fn start(command: &mut Command) -> Child {
    let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    command.stderr(Stdio::piped()).spawn().unwrap()
}

/// Feeds a command with writes of large values until it ends. `open` and `close` stand around each
/// value.
fn feed_without_end(command: &mut Command, open: &str, close: &str) -> Output {
    let mut child = start(command);
    let mut stdin = child.stdin.take().unwrap();
    let padding = "x".repeat(30_000);
    for number in 0.. {
        let line =
            format!("{{:process {number}, :type :invoke, {open}\"{number}{padding}\"{close}}}\n");
        if stdin.write_all(line.as_bytes()).is_err() {
            break;
        }
    }
    child.wait_with_output().unwrap()
}

/// Asserts that the first file was given up for this reason, and that the second one was still
/// checked.
#[track_caller]
fn assert_given_up(output: &Output, reason: &str) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{errors}");
    assert!(errors.contains(reason), "{errors}");
    assert_eq!(errors.lines().count(), 1, "{errors}");
    let verdict = |line: std::io::Result<String>| {
        serde_json::from_str::<Value>(&line.unwrap()).unwrap()["verdict"].take()
    };
    let verdicts: Vec<_> = output.stdout.lines().map(verdict).collect();
    assert!(verdicts.len() == 2 && verdicts[0] == "unknown" && verdicts[1] != "unknown");
    assert_ne!(verdicts[1], "unreadable");
}

#[test]
#[ignore = "slow"]
fn a_history_that_exceeds_the_memory_is_given_up() {
    for (model, small, open, close) in [
        (&[][..], TRANSACTIONS, ":f :txn, :value [[:w 1 ", "]]"),
        (&["--model", "register"], REGISTER, ":f :write, :value ", ""),
    ] {
        let (_directory, small) = file(small);
        let mut command = Command::new(QUORATE);
        command.args(["check", "--json", "--memory", "50", "/dev/stdin"]);
        let output = feed_without_end(command.arg(small).args(model), open, close);
        assert_given_up(&output, "no answer within 50 MiB. Raise --memory");
    }
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "slow"]
fn an_allocation_that_fails_does_not_abort_the_command() {
    let (_directory, small) = file(TRANSACTIONS);
    // The program and the allocator's first 128 MiB must leave room for the stack.
    let script = r#"ulimit -v 260000 && exec "$0" check --json --seconds 900 /dev/stdin "$1""#;
    let mut command = Command::new("sh");
    command.args(["-c", script, QUORATE]).arg(small);
    let output = feed_without_end(&mut command, ":f :txn, :value [[:w 1 ", "]]");
    assert_given_up(&output, "Check `ulimit -v`");
}

#[test]
#[ignore = "needs Linux and its tools"]
fn a_worker_sends_its_verdict_before_the_rest_of_the_work() {
    let stale = REGISTER.replace(":ok, :f :read, :value 1", ":ok, :f :read, :value nil");
    for (model, text, verdict) in [
        (&[][..], TRANSACTIONS, "holds"),
        (&["--model", "register"], &stale, "violated"),
    ] {
        let (_directory, path) = file(text);
        let mut command = Command::new(QUORATE);
        command.args(["check", "--json"]).args(model).arg(path);
        let output = command.env("QUORATE_CHECK_SKIP", "0").output().unwrap();
        let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
        let first = messages.map(Result::unwrap).find(Value::is_object).unwrap();
        let report = first["Fallback"]["report"].as_str().unwrap();
        let report: Value = serde_json::from_str(report).unwrap();
        assert_eq!(report["verdict"], verdict);
        assert!(report["cut_off"].is_string());
    }
}

#[test]
#[ignore = "needs Linux and its tools"]
fn the_time_for_reading_counts() {
    let (_directory, small) = file(TRANSACTIONS);
    let mut command = Command::new(QUORATE);
    command.args(["check", "--json", "--seconds", "2", "/dev/stdin"]);
    let mut child = start(command.arg(small));
    let _silent = child.stdin.take();
    let output = child.wait_with_output().unwrap();
    assert_given_up(&output, "no answer within 2 s. Raise --seconds");
}

#[test]
#[ignore = "needs Linux and its tools"]
fn a_killed_command_leaves_no_process_behind() {
    let (_directory, small) = file(TRANSACTIONS);
    let mut command = Command::new(QUORATE);
    command.args(["check", "--json", "--seconds", "86400"]);
    let mut child = start(command.arg(small).arg("/dev/stdin"));
    let mut stdin = child.stdin.take().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    lines.next().unwrap().unwrap();
    child.kill().unwrap();
    child.wait().unwrap();
    // Writing fails when the last reader has ended.
    while stdin.write_all(b"\n").is_ok() {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
}

#[test]
#[ignore = "slow"]
fn levels_that_are_not_expected_do_not_use_up_the_time() {
    // A serializable store, listed session by session and without times.
    let mut random = quorate_clocks::SplitMix64::new(1);
    let mut values = vec![0; 5_000];
    let mut sessions = vec![String::new(); 20];
    for transaction in 0..2_000 {
        let session = random.index(20);
        for action in 0..8 {
            let key = random.index(5_000);
            let kind = ["r", "w"][random.index(2)];
            if kind == "w" {
                values[key] = transaction * 8 + action + 1;
            }
            let text = &mut sessions[session];
            let value = values[key];
            writeln!(text, "{kind}({key},{value},{session},{transaction})").unwrap();
        }
    }
    let (_directory, path) = file(&sessions.concat());
    let mut command = Command::new(QUORATE);
    command.args(["check", "--expect", "read-committed", "--seconds", "86400"]);
    assert_eq!(command.arg(path).output().unwrap().status.code(), Some(0));
}

#[test]
#[ignore = "slow"]
fn a_file_with_too_many_records_is_refused_without_keeping_them() {
    let (_directory, path) = file(&"w 1 1\n".repeat(10_000_001));
    let mut command = Command::new(QUORATE);
    command.args(["check", "--memory", "50", "--seconds", "600"]);
    let output = command.arg(path).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{errors}");
    assert!(errors.contains("more than 10000000 records"), "{errors}");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs Linux and its tools"]
fn a_long_check_of_transactions_shows_its_progress_on_a_terminal() {
    let (_directory, path) = file(TRANSACTIONS);
    // The empty lines exceed a pipe's buffer, so the pause begins after the check has opened its
    // input.
    let line = r#"(yes '' | head -200000; sleep 1; cat "$FILE") | "$QUORATE" check --format edn -"#;
    let mut command = Command::new("script");
    command.args(["-qc", line, "/dev/null"]);
    command.envs([
        ("QUORATE", QUORATE),
        ("SHELL", "/bin/sh"),
        ("TERM", "xterm"),
    ]);
    let mut child = start(command.env("FILE", path));
    let _open = child.stdin.take();
    let shown = child.wait_with_output().unwrap().stdout;
    let shown = String::from_utf8_lossy(&shown);
    assert!(shown.contains("0/2 transactions in order"), "{shown}");
}
