//! The commands of the guides for a terminal. Those for Kubernetes are in `pods` and `production`.

mod machines;
mod rotation;
mod terminal;

use std::os::unix::fs::symlink;

use quorate::seam::Cli;
use quorate_test_kit::{block_for, block_until, not_tested};

pub(super) use self::machines::Machine;
pub(super) use self::terminal::{Terminal, block, commands};
use super::processes::Cluster;
use super::support::directory;
use crate::pages::root;

/// Repeats a command until it prints these words, because a node can lag or a disk can be slow.
fn prints(terminal: &Terminal, command: &str, words: &str) -> String {
    block_for(&format!("{words:?} from `{command}`"), || {
        let printed = String::from_utf8(terminal.output(command).stdout).unwrap();
        printed.contains(words).then_some(printed)
    })
}

#[test]
#[ignore = "slow"]
fn the_service_is_deployed_with_systemd_and_tls_and_is_restored() {
    let cluster = Cluster::new();
    let mut machines = Machine::three(&cluster);
    let variables = block("operations.md", "QUORATE_TLS_CERT=");
    assert_eq!(variables, include_str!("../../deploy/systemd/quorate.env"));
    for machine in &mut machines {
        machine.configure("quorate", &variables);
        for command in commands("operations.md", "systemctl enable") {
            machine.run(&command);
        }
    }
    let first = &mut machines[0].terminal;
    let [export, init, status] = commands("operations.md", "# export").try_into().unwrap();
    first.run(&export);
    first.run(&init);
    prints(first, &status, "leads the cluster prod.example");
    first.run("quorate kv put colour crimson");
    first.exits_with(2, "QUORATE_TOKEN_FILE= quorate kv get colour");
    let [curl] = commands("operations.md", "--cacert").try_into().unwrap();
    prints(first, &format!("cd /etc/quorate; {curl}"), "crimson");
    let scrape = curl.replace("data.token", "metrics.token");
    let scrape = format!("cd /etc/quorate; {scrape} -o /dev/null -w %{{http_code}}");
    assert_eq!(first.run(&scrape.replace("v1/kv/colour", "metrics")), "200");
    assert_eq!(first.run(&scrape), "403");

    first.follow("recovery.md", "quorate backup monday.jsonl");
    first.run("quorate kv put colour blue");
    first.follow("recovery.md", "quorate restore monday.jsonl");
    Machine::empty_all(&mut machines, "recovery.md#restore");
    let first = &mut machines[0].terminal;
    first.follow("recovery.md", "--from /var/lib/quorate");
    assert_eq!(first.run("quorate kv get colour"), "crimson");

    let third = &mut machines[2];
    prints(
        &third.terminal,
        &format!("{export}; {status}"),
        "tolerance: 1",
    );
    for command in commands("recovery.md#lost-disk", "systemctl") {
        third.run(&command);
    }
    let first = &mut machines[0].terminal;
    prints(first, &status, "tolerance: 1");

    first.run("ln -s \"$(command -v quorate)\" quorate");
    // The loop of the guide would wait forever for a node that fails.
    first.replace("sleep 1;", "sleep 1; test $SECONDS -lt 120;");
    for command in commands("upgrading.md", "systemctl restart") {
        machines[0].run(&command);
    }
    assert_eq!(machines[0].terminal.run("quorate kv get colour"), "crimson");
}

#[test]
fn a_node_whose_data_cannot_be_copied_keeps_it_and_stays_stopped() {
    for section in ["recovery.md#lost-disk", "recovery.md#restore"] {
        let dir = directory();
        let mut terminal = Terminal::new(dir.path());
        terminal.replace("/var/lib/", "./");
        terminal.run("mkdir -p quorate/log");
        // A terminal goes on after an error.
        let machine = "set +e; systemctl() { echo $1; }\n";
        let steps = commands(section, "mktemp").join("\n");
        let full = format!("{machine}cp() {{ false; }}; mv() {{ false; }}\n{steps}");
        let said = terminal.exits_with(1, &full);
        assert!(!said.contains("start") && dir.path().join("quorate/log").exists());
        // The second time, the directory is empty, as after the loss of a disk.
        for _ in 0..2 {
            let said = terminal.exits_with(0, &format!("{machine}{steps}"));
            assert!(said.contains("start") && !dir.path().join("quorate/log").exists());
        }
        terminal.run("ls -d quorate-old.*/log");
    }
}

/// Starts the three nodes of the guide to the command. They are the terminal's jobs.
fn three_local_nodes(cluster: &Cluster) -> Terminal {
    let mut terminal = Terminal::new(cluster.dir.path());
    for id in 1..=4 {
        terminal.replace(&format!("127.0.0.1:710{id}"), &cluster.raft(id));
        terminal.replace(&format!("127.0.0.1:810{id}"), &cluster.http(id));
    }
    // This replaces the default address, too.
    terminal.run("export QUORATE_SERVER=127.0.0.1:8101");
    for command in commands("command.md", "quorate init") {
        if command.starts_with("curl") {
            prints(&terminal, &command, "hello");
        } else if command == "quorate status" {
            prints(&terminal, &command, "leads the cluster");
        } else {
            terminal.run(&command);
        }
    }
    terminal
}

#[test]
#[ignore = "slow"]
fn local_nodes_answer_at_each_level() {
    let cluster = Cluster::new();
    let mut terminal = three_local_nodes(&cluster);
    let write = "curl -iL -X PUT -d apples http://127.0.0.1:8101/v1/kv/cart";
    let answer = prints(&terminal, write, "200 OK");
    let (_, rest) = answer.rsplit_once("session-token: ").unwrap();
    let token = rest.lines().next().unwrap();
    terminal.run(&format!("export TOKEN_OF_THE_LAST_ANSWER='{token}'"));
    for command in commands("consistency-levels.md", "--consistency") {
        prints(&terminal, &command, "apples");
    }
}

#[test]
#[ignore = "slow"]
fn local_nodes_survive_a_lost_disk_and_a_lost_majority() {
    let cluster = Cluster::new();
    let mut terminal = three_local_nodes(&cluster);
    terminal.jobs[1].kill();
    let [join, replace] = commands("recovery.md", "replace 2 4").try_into().unwrap();
    terminal.run(&join);
    prints(&terminal, "quorate members", &cluster.raft(4));
    terminal.run(&replace);
    assert!(!terminal.run("quorate members").contains(&cluster.raft(2)));

    terminal.jobs.truncate(1);
    assert!(
        terminal
            .follow("recovery.md", "--allow-stale")
            .contains("STALE")
    );
    let [ask] = commands("recovery.md", "$ quorate members recover")
        .try_into()
        .unwrap();
    let plan = prints(&terminal, &ask, "--lost 3,4");
    let recover = plan.lines().last().unwrap();
    block_until("a recovery", || terminal.output(recover).status.success());
    assert_eq!(terminal.run("quorate kv get greeting"), "hello");

    terminal.jobs.clear();
    terminal.follow("recovery.md", "restore ./n1");
    terminal
        .run("quorate serve --id 1 --data new1 --listen 127.0.0.1:7101 --http 127.0.0.1:8101 &");
    prints(&terminal, "quorate kv get greeting", "hello");
}

#[test]
#[ignore = "slow"]
fn the_histories_get_their_verdicts() {
    let guide = "checking-a-history.md";
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    let [write, read, check] = commands(guide, "--model kv").try_into().unwrap();
    terminal.run(&write);
    terminal.run(&read);
    terminal.exits_with(1, &check);
    assert!(dir.path().join("history.html").exists());

    // The transaction of the guide reads what this one has appended.
    let earlier = serde_json::json!({
        "process": 2, "call_ns": 0, "return_ns": 50,
        "op": {"txn": [{"append": {"key": "x", "value": 3}}, {"append": {"key": "x", "value": 5}}]},
        "result": {"ok": {"results": [{}, {}]}},
    });
    terminal.write(
        "lists.jsonl",
        &format!("{earlier}\n{}", block(guide, "txn")),
    );
    terminal.run("quorate check --expect serializable lists.jsonl");

    if !terminal.output("python3 --version").status.success() {
        return not_tested("`python3` is not installed");
    }
    symlink(root().join("consistency"), dir.path().join("consistency")).unwrap();
    let [passes, fails] = commands(guide, "record_sqlite").try_into().unwrap();
    terminal.run(&passes);
    assert!(terminal.exits_with(1, &fails).contains("lost update"));
}

#[test]
#[ignore = "slow"]
fn the_simulations_run_with_fewer_seeds() {
    let dir = directory();
    let mut terminal = Terminal::new(dir.path());
    terminal.replace("0..2000 ", "0..3 ");
    terminal.replace("0..200 ", "0..1 ");
    for command in commands("command.md", "quorate sim") {
        let finds_a_bug = command.contains("--plant");
        terminal.exits_with(i32::from(finds_a_bug), &command);
    }
}

/// The tests of the demo run it for a shorter time.
#[test]
#[ignore = "needs Linux and its tools"]
fn the_options_of_the_demo_are_valid() {
    for command in commands("command.md", "quorate demo") {
        Cli::from_words(command.split(' ')).unwrap();
    }
}
