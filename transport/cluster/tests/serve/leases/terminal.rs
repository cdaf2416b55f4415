//! `quorate lease run` on a terminal, which the program `script` provides.

use std::io::Write;
use std::process::{Command, Stdio};

use quorate_test_kit::{Process, block_until};
use rustix::process::Pid;

use super::run::state;
use crate::serve::processes::{Node, start};
use crate::serve::support::directory;

/// An interactive shell, in which `$RUN` is the wrapper.
struct Shell(Process);

impl Shell {
    fn start(node: &Node) -> Self {
        let run = format!(
            "{} lease run job --ttl 600 --timeout 60 --",
            env!("CARGO_BIN_EXE_quorate")
        );
        let mut script = Command::new("script");
        script.args(["-qc", "bash --norc --noediting +o history -i", "/dev/null"]);
        script
            .env("RUN", run)
            .env("QUORATE_SERVER", node.http.address())
            .env("SHELL", "/bin/sh");
        Self(Process::start(
            script.stdin(Stdio::piped()).stdout(Stdio::piped()),
        ))
    }

    fn types(&mut self, text: &str) {
        self.0
            .child()
            .stdin
            .as_ref()
            .unwrap()
            .write_all(text.as_bytes())
            .unwrap();
    }

    /// Types `word` at the next prompt of `$ASK`, which must read it.
    fn answers(&mut self, word: &str) {
        self.shows("asks");
        self.types(&format!("{word}\n"));
        assert_eq!(self.shows("word"), word);
    }

    /// Waits for a line with `name=` and a value without variables. The terminal also shows what
    /// was typed.
    fn shows(&self, name: &str) -> String {
        loop {
            let line = self.0.line().expect("the shell runs");
            if let Some((_, value)) = line
                .split_once(&format!("{name}="))
                .filter(|_| !line.contains("echo"))
            {
                return value.trim().to_owned();
            }
        }
    }
}

#[test]
#[ignore = "needs Linux and its tools"]
fn prompts_work_in_a_pipeline_of_a_script_that_reads_the_terminal_afterwards() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let mut shell = Shell::start(&node);
    shell.types("export ASK='echo asks=1; read word </dev/tty; echo word=$word'\n");
    shell.types("sh -c 'true | $RUN sh -c \"$ASK\"; eval \"$ASK\"'\n");
    shell.answers("blue");
    shell.answers("red");
}

#[test]
#[ignore = "needs Linux and its tools"]
fn a_script_gets_its_terminal_back_if_the_watchdog_dies_after_a_prompt() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let mut shell = Shell::start(&node);
    shell.types("export ASK='echo asks=1; read word; echo word=$word'\n");
    shell.types("export JOB=\"$ASK\"'; kill -KILL $PPID; exec sleep 100'\n");
    shell.types("sh -c '$RUN sh -c \"$JOB\"; eval \"$ASK\"'\n");
    shell.answers("blue");
    shell.answers("red");
}

#[test]
#[ignore = "needs Linux and its tools"]
fn ctrl_z_stops_the_job_and_ctrl_c_ends_it() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let mut shell = Shell::start(&node);
    for rest in ["", "| cat"] {
        shell.types(&format!("$RUN sh -c 'echo id=$$; exec sleep 100' {rest}\n"));
        let job = Pid::from_raw(shell.shows("id").parse().unwrap()).unwrap();
        shell.types("\x1a");
        block_until("the stop", || state(job) == Some('T'));
        shell.types("echo prompt=1; fg\n");
        shell.shows("prompt");
        block_until("the job to continue", || state(job) == Some('S'));
        shell.types("\x03");
        block_until("the end of the job", || state(job).is_none());
        shell.types("$RUN true; echo code=$?\n");
        assert_eq!(shell.shows("code"), "0");
    }
}

#[test]
#[ignore = "needs Linux and its tools"]
fn ctrl_c_after_a_prompt_ends_the_script_around_the_job() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let mut shell = Shell::start(&node);
    shell.types("export ASK='echo asks=1; read word; echo id=$$; read word'\n");
    shell.types("bash -c '$RUN sh -c \"$ASK\"; echo next=script'\n");
    shell.shows("asks");
    shell.types("blue\n");
    let job = Pid::from_raw(shell.shows("id").parse().unwrap()).unwrap();
    shell.types("\x03");
    block_until("the end of the job", || state(job).is_none());
    shell.types("echo next=prompt\n");
    assert_eq!(shell.shows("next"), "prompt");
}
