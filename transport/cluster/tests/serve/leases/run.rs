//! `quorate lease run` ties the lease to the life of its job. The tests signal only processes that
//! they have started.

use std::io::{BufRead, BufReader, PipeWriter, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};
use std::thread;

use quorate::api::LeaseState;
use quorate_test_kit::{Process, Signal, block_until, not_tested};
use rustix::process::{Pid, kill_process, kill_process_group};

use crate::serve::processes::{Node, quorate, start};
use crate::serve::support::directory;

/// Prints the id of a worker that has left the process group and whose parent has ended.
const DAEMON: &str = "(setsid sh -c 'echo $$; exec sleep 100' &); sleep 100";

pub(super) fn lease(node: &Node, arguments: &[&str]) -> Command {
    unignore_signals();
    let mut command = quorate(&["lease", "--timeout", "60", "--server", node.http.address()]);
    command
        .args(arguments)
        .stdin(Stdio::null())
        .process_group(0);
    command
}

pub(super) fn job(node: &Node, name: &str, ttl: &str, script: &str) -> Command {
    lease(node, &["run", name, "--ttl", ttl, "--", "sh", "-c", script])
}

pub(super) fn code(mut command: Command) -> Option<i32> {
    Process::start(&mut command).wait().code()
}

/// Starts a job that prints a process id first.
pub(super) fn started(command: &mut Command) -> (Process, Pid) {
    let wrapper = Process::start(command);
    let id = wrapper
        .line()
        .expect("the job has started")
        .parse()
        .unwrap();
    (wrapper, Pid::from_raw(id).unwrap())
}

/// The state as `ps` shows it. `None` if the process has ended.
pub(super) fn state(id: Pid) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", id.as_raw_pid())).ok()?;
    stat.rsplit_once(") ")?
        .1
        .chars()
        .next()
        .filter(|state| *state != 'Z')
}

/// Acquires the lease as the next holder.
#[track_caller]
pub(super) fn assert_ends_before_next_holder(node: &Node, name: &str, worker: Pid) {
    assert_eq!(
        code(lease(node, &["acquire", name, "--wait", "60"])),
        Some(0),
        "{name}"
    );
    assert_eq!(state(worker), None, "{name}");
}

#[test]
#[ignore = "slow"]
fn the_job_ends_before_the_next_holder_whatever_signal_the_wrapper_gets() {
    let dir = directory();
    let node = &start(dir.path(), &[]);
    let signals = [
        Signal::KILL,
        Signal::STOP,
        Signal::TSTP,
        Signal::TERM,
        Signal::QUIT,
        Signal::USR1,
    ];
    thread::scope(|scope| {
        for signal in signals {
            scope.spawn(move || {
                let name = signal.as_raw().to_string();
                // A shell starts background commands with SIGQUIT ignored.
                let script = if signal == Signal::QUIT {
                    "ulimit -c 0; echo $$; exec sleep 100"
                } else {
                    DAEMON
                };
                let (mut wrapper, worker) = started(&mut job(node, &name, "3", script));
                kill_process_group(Pid::from_child(wrapper.child()), signal).unwrap();
                assert_ends_before_next_holder(node, &name, worker);
            });
        }
        scope.spawn(|| {
            let (mut wrapper, worker) = started(&mut job(
                node,
                "deaf",
                "3",
                &format!("trap '' TERM; {DAEMON}"),
            ));
            wrapper.kill();
            assert_ends_before_next_holder(node, "deaf", worker);
        });
        scope.spawn(|| {
            let (mut wrapper, worker) =
                started(&mut job(node, "stopped", "3", "echo $$; kill -STOP $$"));
            assert_ends_before_next_holder(node, "stopped", worker);
            assert_eq!(wrapper.wait().code(), Some(124));
        });
    });
}

#[test]
#[ignore = "needs Linux and its tools"]
fn the_wrapper_kills_the_job_when_the_watchdog_dies() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let (mut wrapper, watchdog) = started(&mut job(
        &node,
        "job",
        "60",
        &format!("echo $PPID; {DAEMON}"),
    ));
    let worker = Pid::from_raw(wrapper.line().unwrap().parse().unwrap()).unwrap();
    kill_process(watchdog, Signal::KILL).unwrap();
    assert_eq!(wrapper.wait().code(), Some(125));
    assert_eq!(state(worker), None);
}

#[test]
#[ignore = "slow"]
fn the_lease_is_held_until_the_last_child_has_ended() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    // The worker reads the standard input of the wrapper.
    let worker = "sh -c 'trap \"\" TERM; echo $PPID; read line; echo $line' <&3";
    for (script, exit) in [
        (format!("exec 3<&0; {worker}; true"), 143),
        ("exec 3<&0; echo $$; head -n 1 <&3 & exit 7".to_owned(), 7),
    ] {
        let (mut wrapper, shell) = started(job(&node, "job", "60", &script).stdin(Stdio::piped()));
        if exit == 143 {
            wrapper.signal(Signal::TERM);
        }
        block_until("the end of the shell", || state(shell).is_none());
        assert_eq!(code(job(&node, "job", "60", "true")), Some(124));
        writeln!(wrapper.child().stdin.as_ref().unwrap(), "done").unwrap();
        assert_eq!(wrapper.line().unwrap(), "done");
        assert_eq!(wrapper.wait().code(), Some(exit));
    }
    assert_eq!(code(job(&node, "job", "60", "true")), Some(0));
}

#[test]
#[ignore = "needs Linux and its tools"]
fn the_watchdog_hides_the_command_and_passes_on_ignored_signals() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let script = "kill -INT $$; tr '\\0' ' ' </proc/$PPID/cmdline; env | grep -c QUORATE_JOB";
    let job = job(&node, "ignored", "5", script);
    let mut shell = Command::new("sh");
    shell
        .args(["-c", "trap '' INT; exec \"$@\"", "sh"])
        .arg(job.get_program())
        .args(job.get_args());
    shell.envs(
        job.get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    assert_eq!(
        String::from_utf8_lossy(&shell.output().unwrap().stdout),
        "lease-watchdog 0\n"
    );
}

#[test]
#[ignore = "needs Linux and its tools"]
fn a_signal_reaches_a_stopped_job() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let (mut wrapper, shell) = started(&mut job(
        &node,
        "job",
        "600",
        "trap 'exit 9' INT; echo $$; kill -STOP $$; sleep 100",
    ));
    block_until("the stop", || state(shell) == Some('T'));
    wrapper.signal(Signal::INT);
    assert_eq!(wrapper.wait().code(), Some(9));
}

/// A shell ends its script after Ctrl-C only if the command has died of SIGINT.
#[test]
#[ignore = "needs Linux and its tools"]
fn the_wrapper_dies_of_sigint_with_its_job_after_the_release() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let job = |script| job(&node, "job", "600", script);
    let (mut wrapper, _) = started(&mut job("echo $$; exec sleep 100"));
    wrapper.signal(Signal::INT);
    assert_eq!(wrapper.wait().signal(), Some(2));
    // A job in the foreground of a terminal gets the signal alone.
    assert_eq!(job("kill -INT $$").status().unwrap().signal(), Some(2));
    assert_eq!(code(job("exit 130")), Some(130));
}

#[test]
#[ignore = "slow"]
fn signals_for_a_reload_reach_only_the_command() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let script = "for s in USR1 USR2 40; do trap \"echo $s\" $s; done; \
        sh -c 'echo $$; exec sleep 100' & while kill -0 $!; do sleep 0.05; done";
    let (mut wrapper, worker) = started(&mut job(&node, "job", "600", script));
    for signal in ["USR1", "USR2", "40"] {
        let kill = format!("kill -{signal} {}", wrapper.child().id());
        Command::new("sh").args(["-c", &kill]).status().unwrap();
        assert_eq!(wrapper.line().unwrap(), signal);
        assert!(state(worker).is_some(), "{signal}");
    }
    // The command dies of this one, so its worker must end, too.
    wrapper.signal(Signal::ALARM);
    assert_eq!(wrapper.wait().code(), Some(142));
    let script = "trap 'exit 138' USR1; sh -c 'echo $$; exec sleep 600' & wait";
    let (mut wrapper, _) = started(&mut job(&node, "job", "600", script));
    wrapper.signal(Signal::USR1);
    assert_eq!(wrapper.wait().code(), Some(138));
}

#[test]
#[ignore = "slow"]
fn a_process_that_outlives_the_command_is_named_and_can_be_ended() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let script = "trap '' TERM; setsid sleep 100 & echo $!; exit 7";
    let (stderr, writer) = std::io::pipe().unwrap();
    let (mut waiting, named) = started(job(&node, "waits", "600", script).stderr(writer));

    let run = ["run", "ends", "--ttl=5", "--linger=0", "sh", "-c", script];
    let (mut ending, helper) = started(&mut lease(&node, &run));
    assert_eq!((ending.wait().code(), state(helper)), (Some(7), None));
    assert_eq!(code(job(&node, "ends", "600", "true")), Some(0));

    let said = BufReader::new(stderr).lines().next().unwrap().unwrap();
    assert!(
        said.contains(&format!("{} (sleep)", named.as_raw_pid())),
        "{said}"
    );
    waiting.signal(Signal::USR1);
    assert_eq!(waiting.wait().code(), Some(7));
}

/// In a container, the leaders of the session and of the process group may be outside.
#[test]
#[ignore = "needs Linux and its tools"]
fn a_stopped_job_ends_in_a_container() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let job = job(&node, "job", "3", "kill -STOP $$");
    let in_container = |program: &Command| {
        let mut unshare = Command::new("unshare");
        unshare.args(["--map-root-user", "--pid", "--fork", "--mount-proc"]);
        unshare.arg(program.get_program()).args(program.get_args());
        unshare.status().ok()?.code()
    };
    if in_container(&Command::new("true")) != Some(0) {
        return not_tested("`unshare` cannot create a container here");
    }
    assert_eq!(in_container(&job), Some(124));
}

fn fill(pipe: &mut PipeWriter) {
    rustix::io::ioctl_fionbio(&*pipe, true).unwrap();
    while pipe.write(&[0; 4_096]).is_ok() {}
    rustix::io::ioctl_fionbio(&*pipe, false).unwrap();
}

#[test]
#[ignore = "slow"]
fn a_job_ends_with_its_lease_although_stderr_is_closed_or_full() {
    let dir = directory();
    let mut node = start(dir.path(), &[]);
    let (_, closed) = std::io::pipe().unwrap();
    let (_unread, mut full) = std::io::pipe().unwrap();
    fill(&mut full);
    let jobs = [("closed", closed), ("full", full)]
        .map(|(name, stderr)| started(job(&node, name, "3", DAEMON).stderr(stderr)));
    node.process.signal(Signal::STOP);
    for (mut wrapper, worker) in jobs {
        assert_eq!(wrapper.wait().code(), Some(124));
        assert_eq!(state(worker), None);
    }
}

#[test]
#[ignore = "slow"]
fn only_a_held_lease_exits_with_124() {
    let dir = directory();
    let node = start(dir.path(), &[]);
    let run =
        |name: &str, program: &str| code(lease(&node, &["run", name, "--hold", "600", program]));
    // A command that has not started does not keep the lease.
    assert_eq!(run("job", "/does/not/exist"), Some(127));
    assert_eq!(run("job", "/"), Some(126));
    assert_eq!(run(&"too long".repeat(1_000), "true"), Some(125));
    assert_eq!(run("job", "true"), Some(0));
    assert_eq!(run("job", "true"), Some(124));
    let shown = lease(&node, &["show", "job", "--json"]).output().unwrap();
    let shown: LeaseState = serde_json::from_slice(&shown.stdout).unwrap();
    assert!(shown.remaining_ms > 30_000, "{shown:?}");
}

/// The allocator of `quorate` disables them with a flag that child processes inherit.
#[cfg(target_os = "linux")]
#[test]
fn a_job_may_use_transparent_huge_pages() {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    if !status.contains("THP_enabled:\t1") {
        // The kernel has none, or this test has inherited the flag itself.
        return;
    }
    let dir = directory();
    let node = start(&dir.path().join("data"), &[]);
    let script = "grep -q 'THP_enabled:.1' /proc/self/status";
    assert_eq!(code(job(&node, "pages", "60", script)), Some(0));
}

/// Tests in the background of a shell ignore SIGINT and SIGQUIT, and so would their children. A
/// handler is not inherited.
fn unignore_signals() {
    use tokio::signal::unix::{SignalKind, signal};
    let status = Command::new("sh").args(["-c", "kill -INT $$"]).status();
    if status.unwrap().success() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let _inside = runtime.enter();
        for kind in [SignalKind::interrupt(), SignalKind::quit()] {
            drop(signal(kind).unwrap());
        }
    }
}
