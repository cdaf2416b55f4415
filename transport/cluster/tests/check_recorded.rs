//! Runs `quorate check` on what a recorder in another language writes: JSON, and standard input.

use std::io::{ErrorKind, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use quorate_test_kit::not_tested;

/// Runs `quorate check`, and writes its standard input in pieces of this size. Returns the exit
/// code and all output.
fn check(args: &[&str], input: &[u8], piece: usize) -> (Option<i32>, String) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .arg("check")
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    // The command may refuse the input before it has read all.
    let _ = input.chunks(piece).try_for_each(|piece| {
        std::thread::yield_now();
        stdin.write_all(piece)
    });
    drop(stdin);
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), said)
}

const LISTS: &str = r#"{"process":1,"call_ns":0,"return_ns":9,"op":{"txn":[{"append":{"key":1,"value":1}}]},"result":"failed"}
{"process":2,"call_ns":5,"return_ns":8,"op":{"txn":[{"read":{"key":1}}]},"result":{"ok":{"results":[{"value":[1]}]}}}
"#;

const REGISTER: &str = "{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
";

#[test]
#[ignore = "slow"]
fn a_slow_pipe_is_read_like_a_file_in_every_format() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("history");
    let name = file.to_str().unwrap();
    let events = r#"{"process":0,"type":"invoke","f":"txn","value":[["append",1,1]]}
{"process":0,"type":"ok","f":"txn","value":[["append",1,1]]}"#;
    let log = "a line before the events
INFO  jepsen.util - 0\t:invoke\t:write\t1
INFO  jepsen.util - 0\t:ok\t:write\t1
";
    let register = &["--model", "register"][..];
    for (args, history, code) in [
        (&[][..], LISTS, 1),
        (&[], events, 0),
        (&[], "w(1,1,0,0)\nr(1,1,1,1)\n", 0),
        (register, REGISTER, 0),
        (register, log, 0),
        // These errors have hints.
        (&[], REGISTER, 2),
        (register, LISTS, 2),
        (&[], "", 2),
    ] {
        std::fs::write(&file, history).unwrap();
        let (of_file, expected) = check(&[args, &[name]].concat(), b"", 1);
        assert_eq!(of_file, Some(code), "{expected}");
        for pipe in ["-"].into_iter().chain(cfg!(unix).then_some("/dev/stdin")) {
            let said = check(&[args, &[pipe]].concat(), history.as_bytes(), 1);
            assert_eq!(said, (Some(code), expected.replace(name, pipe)));
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_pipe_is_read_beyond_the_bytes_that_are_kept() {
    let spaces = format!("\n{}\n", " ".repeat(1 << 20)).repeat(9);
    let history = LISTS.replacen('\n', &spaces, 1);
    let (code, said) = check(&["-"], history.as_bytes(), 1 << 16);
    assert_eq!(code, Some(1), "{said}");
    let (code, said) = check(&["-"], format!("{history}wrong").as_bytes(), 1 << 16);
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("line 20"), "{said}");
}

#[test]
#[ignore = "needs Linux and its tools"]
fn standard_input_is_refused_twice() {
    let (code, said) = check(&["-", "-"], LISTS.as_bytes(), 1 << 16);
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("give - only once"), "{said}");
}

#[test]
#[ignore = "needs Linux and its tools"]
fn the_transaction_in_the_help_passes() {
    let (_, help) = check(&["--help"], b"", 1);
    let line = help.lines().find(|line| line.contains(r#"{"txn":"#));
    let (code, said) = check(&["-"], line.unwrap().as_bytes(), 1 << 16);
    assert_eq!(code, Some(0), "{said}");
}

#[test]
#[ignore = "slow"]
fn the_recorder_in_python_passes_only_with_transactions() {
    let recorder =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../consistency/examples/record_sqlite.py");
    for (flag, expected, verdict) in [
        (None, 0, "keeps strict serializable"),
        (Some("--no-transaction"), 1, "lost update"),
    ] {
        let recorded = match Command::new("python3").arg(&recorder).args(flag).output() {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return not_tested("`python3` is not installed");
            }
            recorded => recorded.expect("python3 is installed"),
        };
        let errors = String::from_utf8_lossy(&recorded.stderr);
        assert!(recorded.status.success(), "{errors}");
        let (code, said) = check(
            &["--expect", "serializable", "-"],
            &recorded.stdout,
            1 << 16,
        );
        assert_eq!(code, Some(expected), "{said}");
        assert!(said.contains(verdict), "{said}");
    }
}
