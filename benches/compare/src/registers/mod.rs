//! Paxos registers beside logs: the messages, the instructions and the time of each operation, and
//! the delay when several nodes write at the same time.

mod contention;
mod delays;
mod instructions;

use bytes::Bytes;
use quorate_benches::{PaxosCluster, RaftCluster, Replicated};

use crate::omni_paxos::{OmniPaxosCluster, OwnBytes};
use crate::table::{self, Arguments, Table, system};

const KEYS: usize = 1_000;

pub(crate) fn report(arguments: &Arguments) {
    if instructions::is_counted(&tables()) {
        return;
    }
    crate::allocator::keep_memory();
    let is_for_people = !arguments.output.is_json();
    if is_for_people {
        delays::report();
        println!();
        contention::report();
        println!();
    }
    table::report(
        "Nanoseconds per operation, until all members have handled it. Three members run in one \
         thread; network and disks take no time. Values have 256 bytes, and there are 1,000 keys. \
         The logs are floors: they append at one fixed leader, and have no keys.",
        tables(),
        arguments,
    );
    if is_for_people {
        println!();
        instructions::report(&tables());
    }
}

fn tables() -> Vec<Table> {
    let log = "floor: a log in quorate-raft-core";
    let raft = || RaftCluster::new(3);
    let omni_paxos = || OmniPaxosCluster::<OwnBytes>::new(3, 1);
    let write = |writer: &str, nodes: usize| Table {
        title: format!("write: {writer}"),
        systems: vec![
            system("quorate-paxos", Registers::new, move |it| it.write(nodes)),
            system(log, raft, |it| it.commit(1, &[7; 256])),
            system("floor: a log in omnipaxos", omni_paxos, |it| {
                it.commit(1, &[7; 256])
            }),
        ],
    };
    vec![
        write("the node that has written the key before", 1),
        write("another node than before", 3),
        Table {
            title: "linearizable read".to_owned(),
            systems: vec![
                system("quorate-paxos", Registers::new, Registers::read),
                system(log, raft, |it| it.read(1)),
            ],
        },
    ]
}

struct Registers {
    cluster: PaxosCluster,
    keys: Vec<Bytes>,
    next: usize,
}

impl Registers {
    fn new() -> Self {
        let mut registers = Self {
            cluster: PaxosCluster::new(3),
            keys: (0..KEYS).map(|key| format!("key {key}").into()).collect(),
            next: 0,
        };
        (0..KEYS).for_each(|_| registers.write(1));
        registers
    }

    /// Writes the next key. The nodes take turns, each time after all keys.
    fn write(&mut self, nodes: usize) {
        let key = self.next % KEYS;
        let node = self.next / KEYS % nodes;
        self.next += 1;
        let value = Bytes::copy_from_slice(&[7; 256]);
        self.cluster.write(node, &self.keys[key], value);
    }

    fn read(&mut self) -> Option<Bytes> {
        self.next += 1;
        self.cluster.read(0, &self.keys[self.next % KEYS])
    }
}
