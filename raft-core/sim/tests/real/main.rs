//! The shipped `Node`, `Host`, `Member` and `Groups` on simulated computers, with their real log
//! and snapshot files.
//!
//! `QUORATE_SEEDS=100..200` chooses other seeds. The ignored test prints all events of one.
//!
//! Any change to a driver can change the run of each seed. So a regression test scripts its
//! situation, and asserts that it occurred. The features of a build change no run: see [`replay`].

mod book;
mod clients;
mod damage;
mod dialer;
mod groups;
mod host;
mod ledger;
mod member;
mod node;
mod operator;
mod races;
mod replay;
mod script;
mod settings;
mod site;
mod slips;
mod state;
mod switch;
mod twins;
mod wall_clock;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::marker::PhantomData;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::Durable;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Lab, Program, Report, plan};
use quorate_sim::{Failure, Faults};
use quorate_test_kit::{bound, is_thorough, seeds};

use book::Book;
use damage::damage;
use groups::groups;
use ledger::{ledgers, operations};
use script::Script;
use settings::Settings;
use slips::{bad_machines, slips};
use state::{Engine, InMemory, State};
use twins::twins;

/// Runs a seed. With a trace, it also records all events there.
type Run = fn(u64, &Plan, Option<&mut Vec<String>>) -> Result<Report, Failure>;

const RUNS: [(&str, Run); 9] = [
    ("nodes", nodes),
    ("hosts", hosts),
    ("twins", twins),
    ("ledgers", ledgers),
    ("operations", operations),
    ("slips", slips),
    ("bad", bad_machines),
    ("damage", damage),
    ("groups", groups),
];

fn nodes(seed: u64, plan: &Plan, trace: Option<&mut Vec<String>>) -> Result<Report, Failure> {
    if (seed / 8).is_multiple_of(2) {
        nodes_of::<InMemory>(seed, plan, trace)
    } else {
        nodes_of::<Durable<Engine>>(seed, plan, trace)
    }
}

fn nodes_of<S: State>(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    let book = Book::founded_by(plan.nodes);
    let settings = Arc::new(Settings::new(seed, plan));
    let script = Script {
        seed,
        plan,
        settings: &settings.clone(),
        groups: vec![(Arc::clone(&book), node::DIRECTORY.into())],
    };
    let state = PhantomData::<S>;
    run(
        &script,
        node::Nodes {
            book,
            settings,
            state,
        },
        trace,
    )
}

fn hosts(seed: u64, plan: &Plan, trace: Option<&mut Vec<String>>) -> Result<Report, Failure> {
    let books = vec![(); 3]
        .into_iter()
        .map(|()| Book::founded_by(plan.nodes));
    let books = Vec::from_iter(books);
    let settings = Arc::new(Settings::new(seed, plan));
    let mut groups = Vec::from_iter(books.iter().cloned().zip((0..).map(host::directory)));
    groups.rotate_left((seed / 8 % 3) as usize);
    let script = Script {
        seed,
        plan,
        settings: &settings.clone(),
        groups,
    };
    run(&script, host::Hosts { books, settings }, trace)
}

fn run<P: Program>(
    script: &Script<'_>,
    program: P,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    let mut lab = Lab::new(script.seed, script.plan, program);
    if trace.is_some() {
        lab.record_trace();
    }
    let report = lab.run(|lab| script.run(lab));
    if let Some(trace) = trace {
        *trace = lab.trace();
    }
    report
}

fn plan_of(seed: u64) -> Plan {
    plan(seed, [3, 3, 3, 5, 2, 3, 1][(seed % 7) as usize])
}

/// Fails with one seed for each kind of failure, or if a rare path was never taken.
fn sweep(run: Run, usual: Range<u64>, paths: &[&str]) {
    let mut sum = Report::default();
    let mut failures = BTreeMap::<String, Vec<Failure>>::new();
    for seed in seeds(usual) {
        match run(seed, &plan_of(seed), None) {
            Ok(report) => sum.add(&report),
            Err(failure) => failures
                .entry(failure.kind().to_owned())
                .or_default()
                .push(failure),
        }
    }
    println!("{sum}");
    let mut text = String::new();
    for failure in failures.values().flat_map(|same| same.iter().take(8)) {
        let count = failures[failure.kind()].len();
        writeln!(
            text,
            "seed {} (one of {count}): {}",
            failure.seed, failure.what
        )
        .unwrap();
    }
    assert!(text.is_empty(), "{text}");
    if is_thorough() {
        assert_eq!(sum.never(paths), [""; 0], "rare paths were never taken");
    }
}

/// Runs a script without random faults. It must take `path` with every seed.
fn scripted(script: fn(u64, &Plan) -> Result<Report, Failure>, path: &str) {
    for seed in seeds(0..bound(1, 6)) {
        let report = script(seed, &calm_plan(3)).unwrap_or_else(|failure| panic!("{failure}"));
        assert_eq!(report.never(&[path]), [""; 0], "seed {seed}");
    }
}

fn calm_plan(nodes: u64) -> Plan {
    Plan {
        faults: Faults::NONE,
        ..plan(0, nodes)
    }
}

const PATHS: [&str; 35] = [
    "a caller drops its future",
    "a command finds the node overloaded",
    "a command is lost",
    "a copy of a durable state is opened",
    "a disk is full",
    "a file operation fails",
    "a founder is absent",
    "a leader has answered before its own sync",
    "a learner is promoted",
    "a member ends because of its disk",
    "a member is removed",
    "a member is replaced",
    "a member learns of its removal",
    "a member runs on a snapshot of another",
    "a node shuts down",
    "a part of a snapshot outlives its node",
    "a read finds no lease",
    "a read finds the node overloaded",
    "a read is served anywhere",
    "a read is served on a lease",
    "a state is restored from a file",
    "a voter becomes a learner",
    "a witness that has joined has a snapshot",
    "a worker stalls",
    "dies in a removal",
    "dies in a rename",
    "dies in a sync",
    "dies in a trap",
    "dies in a write",
    "dies in the sync of a directory",
    "dies while it creates a file",
    "the last handle is dropped",
    "the power fails",
    "the result of a command is unknown",
    "the runtime is dropped",
];

#[test]
fn nodes_keep_their_promises() {
    let paths = ["a node finds its directory locked"];
    sweep(nodes, bound(6..10, 0..200), &[&PATHS[..], &paths].concat());
}

#[test]
fn hosts_keep_their_promises() {
    let paths = [
        "a host removes its member",
        "a host shuts down",
        "a host refuses to found a group again",
    ];
    sweep(hosts, 0..bound(2, 70), &[&PATHS[..], &paths].concat());
}

#[test]
fn twins_keep_their_distance() {
    let paths = [
        "a cluster begins with a backup",
        "a cluster is recovered",
        "a lost majority gives way",
        "a member is removed and added again",
        "a member meets a leader that has missed its return",
        "a member of another cluster is added",
        "a message reaches a stranger",
        "a recovery is refused while a majority runs",
        "a recovery names the newer survivor",
        "a running member is removed",
        "a verdict arrives late",
        "an upgraded cluster gets an id",
        "the logs of the survivors have forked",
    ];
    sweep(twins, 0..bound(2, 72), &paths);
}

#[test]
fn ledgers_apply_each_command_once() {
    let paths = [
        "a bundle finds its session ended",
        "a bundle in doubt loses its session",
        "a bundle runs without its large command",
        "a call ends with a part of its commands",
        "a caller drops its future",
        "a member learns of its removal",
        "a member shuts down",
        "a note replaces the others",
        "a part of a bundle runs in a retry",
        "a read is answered",
        "a request is lost",
        "a start replays notes",
        "a subscriber begins again",
        "a task starts on a leader",
        "a write is not done",
        "a write is refused",
        "a write needs an upgrade",
        "a writer repeats a command that has run",
        "an answer is lost",
        "an entry has several commands",
        "an upgrade has switched bundles on",
        "several callers share a request",
        "a write ends while its caller is not polled",
        "the outcome of a write is unknown",
        "the power fails",
    ];
    sweep(ledgers, 0..bound(2, 80), &paths);
}

#[test]
fn ledgers_and_operations_have_bundles() {
    for run in [ledgers, operations] {
        let mut reports = (0..20).map(|seed| run(seed, &plan_of(seed), None).unwrap());
        assert!(reports.any(|report| report.never(&["an entry has several commands"]).is_empty()));
    }
}

#[test]
fn the_switch_to_bundles_waits_for_each_member_and_host() {
    for seed in seeds(0..bound(1, 6)) {
        switch::all(seed, &plan_of(seed), None).unwrap_or_else(|failure| panic!("{failure}"));
    }
}

#[test]
fn operations_lose_no_command() {
    let paths = [
        "a backup fails",
        "a bad command is refused",
        "a calendar is far ahead",
        "a client continues after an index",
        "a client gets a change",
        "a cluster has a first state",
        "a cluster has the first encoding",
        "a different response is found",
        "a different state is found",
        "a mark outlasts a restart",
        "a member saves a backup",
        "a number outlives a restore",
        "a restore meets faults",
        "an entry has several commands",
        "an operator hands over",
        "an operator recovers the cluster",
        "an operator removes a member",
        "an operator saves a backup",
        "responses are compared",
        "states are compared",
    ];
    sweep(operations, 0..bound(2, 16), &paths);
}

#[test]
fn slips_lose_no_command() {
    let paths = [
        "a cluster is founded a second time",
        "a founder never runs",
        "a leader pauses",
        "a lost member is replaced",
        "a member is refused",
        "a volume is empty",
        "an address changes",
        "an earlier volume returns",
    ];
    sweep(slips, 0..bound(3, 24), &paths);
}

#[test]
fn a_sole_member_is_refused_beside_another_cluster() {
    let report = slips::founder_beside_its_cluster(4, &calm_plan(1)).unwrap();
    assert_eq!(report.never(&["a member is refused"]), [""; 0]);
}

#[test]
fn bad_machines_cost_no_command() {
    let paths = [
        "a bit flips",
        "a block is zeroed",
        "a block is unreadable",
        "a file is cut",
        "a file vanishes",
        "a lost member is replaced",
        "a majority is damaged",
        "a member has lost entries",
        "a stalled leader hands over",
        "a stalled leader leaves a backlog",
        "damage meets other faults",
    ];
    sweep(bad_machines, 0..bound(3, 36), &paths);
}

/// The seeds have a `Node`, a `Host` and a `Member`.
#[test]
fn the_only_founder_without_its_files_founds_a_second_cluster_which_pauses() {
    for seed in 0..bound(1, 6) {
        slips::founder_without_files(seed, &plan_of(seed)).unwrap();
    }
}

#[test]
fn a_group_has_no_leader_after_one_of_two_voters_has_lost_its_volume() {
    let report = groups::one_of_two_voters_is_lost(0, &plan_of(0)).unwrap();
    assert_eq!(report.never(&["a group loses its majority"]), [""; 0]);
}

#[test]
fn damage_and_recoveries_hide_no_command() {
    let paths = [
        "a group is repaired",
        "a learner is repaired",
        "a lease read meets a repair",
        "a node is repaired",
        "a recovery reports dropped commands",
        "a repair meets a joint membership",
        "a repair meets a state on disk",
        "a repaired member recovers after a loss",
        "a repaired member survives",
        "a state on disk refuses a recovery",
        "a witness is repaired",
        "an empty member survives",
        "dies in the start after damage",
        "several members heal at once",
        "states on disk are recovered",
    ];
    sweep(damage, 0..bound(3, 80), &paths);
}

#[test]
fn damage_reaches_the_limits_of_repair_and_recovery() {
    scripted(
        damage::scripts::unknown_member,
        "no survivor knows a damaged member",
    );
    scripted(
        damage::scripts::dropped_commands,
        "a recovery reports dropped commands",
    );
    scripted(
        damage::scripts::damaged_sole_voter,
        "the only voter is damaged",
    );
    scripted(
        damage::scripts::log_without_seat,
        "the only log ends before its seat",
    );
}

#[test]
fn a_state_ahead_of_all_logs_prevents_a_recovery_and_answers_no_read() {
    scripted(damage::scripts::state_ahead, "states on disk are recovered");
    scripted(
        damage::scripts::read_of_dropped_state,
        "a dropped state refuses a read",
    );
}

#[test]
fn an_admin_follows_its_own_recovery() {
    scripted(
        damage::scripts::three_recoveries,
        "an admin misses a recovery",
    );
}

#[test]
fn a_recovery_asks_a_learner_that_no_other_log_names() {
    scripted(
        damage::scripts::unnamed_learner,
        "a refusal names an unknown learner",
    );
}

#[test]
fn groups_keep_their_keys() {
    let paths = [
        "a copy is deleted",
        "a group moves",
        "a host is damaged",
        "a lost copy is replaced",
        "a range is split",
        "a split is cancelled",
        "a volume is empty",
        "an address changes",
        "an earlier volume returns",
        "the power fails everywhere",
    ];
    sweep(groups, 0..bound(1, 24), &paths);
}

#[test]
fn three_nodes_work_for_a_minute_without_faults() {
    let seconds = bound(6, 60);
    let plan = Plan {
        faults: Faults::NONE,
        operated: false,
        safety: Duration::from_secs(seconds),
        ..plan_of(0)
    };
    let report = nodes(0, &plan, None).unwrap();
    assert!(
        report.paths["a command is acknowledged"] > 200 * seconds / 60,
        "{report}"
    );
    assert!(!report.paths.contains_key("a command is lost"), "{report}");
}

#[test]
fn a_new_session_is_used_at_once() {
    scripted(races::evicted_session, "a session is evicted");
}

#[test]
fn a_founding_that_is_not_durable_is_no_cluster() {
    scripted(races::undone_bootstrap, "a bootstrap is undone");
}

#[test]
fn a_seed_repeats_each_message_and_file_operation() {
    for (run, seed) in [
        nodes as Run,
        hosts,
        twins,
        ledgers,
        slips,
        groups,
        operations,
    ]
    .into_iter()
    .cycle()
    .zip(seeds(0..bound(7, 12)))
    {
        let mut first = Vec::new();
        let mut second = Vec::new();
        let reports = [&mut first, &mut second].map(|trace| run(seed, &plan_of(seed), Some(trace)));
        let difference = first.iter().zip(&second).find(|(one, other)| one != other);
        assert_eq!(difference, None, "seed {seed}");
        assert!(
            first
                .iter()
                .any(|line| line.contains("SyncDirectory /data"))
        );
        assert_eq!(reports[0], reports[1]);
        assert_eq!(reports[0], run(seed, &plan_of(seed), None));
    }
}

#[test]
#[ignore = "prints all events of the first seed, of nodes, or of the run that QUORATE_RUN names"]
#[allow(clippy::disallowed_methods, reason = "reads a variable")]
fn print_a_trace() {
    let name = std::env::var("QUORATE_RUN").unwrap_or_else(|_| "nodes".to_owned());
    let Some((_, run)) = RUNS.iter().find(|(known, _)| *known == name) else {
        let names = RUNS.map(|(name, _)| name);
        panic!("QUORATE_RUN is {name:?}; set it to one of {names:?}");
    };
    let seed = seeds(0..1).start;
    let mut trace = Vec::new();
    let ran = run(seed, &plan_of(seed), Some(&mut trace));
    println!("{}", trace.join("\n"));
    ran.unwrap_or_else(|failure| panic!("{}", failure.what));
}
