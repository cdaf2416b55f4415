//! The guide's steps to replace the certificate authority (CA).

use std::fs;

use quorate::api::{MemberRole, Members};
use quorate_test_kit::{block_for, block_until};

use super::{Machine, Terminal, block, commands, prints};
use crate::serve::processes::Cluster;

const IDS: [u64; 4] = [1, 2, 3, 4];

/// Waits for three voters and a read replica. Returns the leader.
fn complete(terminal: &Terminal) -> u64 {
    block_for("three voters and a read replica", || {
        let printed = terminal.output("quorate members --json").stdout;
        let view: Members = serde_json::from_slice(&printed).ok()?;
        let mut members = view.members.iter();
        let voters = members.clone().filter(|it| it.role == MemberRole::Voter);
        let is_complete = voters.count() == 3 && members.any(|it| it.read_replica);
        view.leader.filter(|_| is_complete)
    })
}

fn times_logged(machine: &Machine, words: &str) -> usize {
    let log = fs::read_to_string(machine.terminal.directory.join("log"));
    log.unwrap().matches(words).count()
}

#[test]
#[ignore = "slow"]
fn after_a_new_ca_a_replaced_node_votes_again_beside_a_read_replica() {
    let cluster = Cluster::new();
    let mut machines = Machine::several(&cluster, IDS);
    let variables = block("operations.md", "QUORATE_TLS_CERT=");
    for machine in &mut machines[..3] {
        machine.configure("quorate", &variables);
        machine.run("systemctl start quorate");
    }
    let [export, init, _] = commands("operations.md", "# export").try_into().unwrap();
    let replica = &mut machines[3];
    replica.run(&export);
    replica.run(&init);
    replica.configure(
        "quorate",
        &format!("{variables}QUORATE_READ_REPLICA=true\n"),
    );
    replica.run("systemctl start quorate");
    complete(&replica.terminal);
    replica.run("quorate kv watch --timeout 600 > watched &");

    Machine::certify(&cluster, &IDS, "new");
    for step in [
        "cat ../new/ca.pem >> /etc/quorate/ca.pem",
        "cp ../new/node-$id.* /etc/quorate",
        "cp ../new/ca.pem /etc/quorate",
    ] {
        let loads = |machine: &Machine| times_logged(machine, "loaded the certificates");
        let before = machines.each_ref().map(loads);
        for machine in &mut machines {
            machine.run(&format!("id={}; {step}", machine.id));
        }
        for (machine, before) in machines.iter().zip(before) {
            block_until(step, || loads(machine) > before);
        }
    }

    let operator = &machines[3].terminal;
    let leader = complete(operator);
    let replaced = &mut machines[leader as usize - 1];
    replaced.run("systemctl stop quorate");
    fs::remove_dir_all(replaced.terminal.directory.join("var/lib/quorate")).unwrap();
    let joins = times_logged(replaced, "joined the cluster");
    replaced.run("systemctl start quorate");
    block_until("the join", || {
        times_logged(replaced, "joined the cluster") > joins
    });
    // Only a voter can take the leadership.
    let operator = &machines[3].terminal;
    let transfer = format!("quorate members transfer {leader}");
    block_until("the transfer", || {
        operator.output(&transfer).status.success()
    });
    complete(operator);

    // The watch began on node 1, and needs the new CA for its next connection.
    machines[0].run("systemctl restart quorate");
    let operator = &machines[3].terminal;
    prints(
        operator,
        "quorate kv put colour red >&2; cat watched",
        "colour",
    );
}
