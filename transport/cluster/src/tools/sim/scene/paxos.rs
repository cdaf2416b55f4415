//! Paxos: nodes agree without a leader, beside Raft, which needs one.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_paxos::{
    Body, Config, DiskRecord, Event, Expected, Message, Outcome, Paxos, Read, Recovered, Save,
    Ticket,
};
use quorate_sim::{Faults, Ladder, Life, Link, Process, Span, World};

use super::replicas::{Clients, Response, cluster};
use super::{Answers, Played, Scene, View, row};

pub(super) const SCENE: Scene = Scene {
    name: "paxos",
    about: "Three nodes agree without a leader, and one of them dies",
    play,
};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const NODES: [NodeId; 3] = [ONE, TWO, NodeId(3)];
/// The time that each message takes.
const DELAY: Duration = Duration::from_millis(10);
const LINK: Link = Link {
    delay: Span {
        min: DELAY,
        max: DELAY,
    },
    ..Link::CLEAN
};
/// Raft loses its leader in this many runs. The table has the median.
const RUNS: u32 = 15;
const KEY: Bytes = Bytes::from_static(b"colour");

/// The Paxos core, and the results of all operations.
#[derive(Clone, Default)]
struct Registers {
    done: BTreeMap<(NodeId, Ticket), Outcome>,
}

impl Process for Registers {
    type Machine = Paxos;
    type Disk = (Recovered, Option<DiskRecord>);

    fn start(&mut self, life: Life, disk: &Self::Disk) -> Paxos {
        let config = Config::new(life.id, NODES);
        let (data, record) = disk.clone();
        Paxos::new(config, data, record, life.seed, life.now)
            .expect("the settings are those of a scene")
    }

    fn persist(&mut self, _: NodeId, (data, record): &mut Self::Disk, write: &Save) {
        match write.clone() {
            Save::Data(change) => data.apply(change),
            Save::Disk(newest) => *record = Some(*newest),
        }
    }

    fn event(&mut self, id: NodeId, _: &mut Paxos, _: &mut Self::Disk, event: Event, _: Instant) {
        if let Event::Done { ticket, outcome } = event {
            self.done.insert((id, ticket), outcome);
        }
    }

    fn label(&self, message: &Message) -> String {
        let round = message.ballot.round;
        let value = |value: &Option<Bytes>| match value {
            Some(value) => format!("{:?}", String::from_utf8_lossy(value)),
            None => "nothing".to_owned(),
        };
        match &message.body {
            Body::Prepare => format!("prepare {round}"),
            Body::Promise(held) => format!("promise {round}, has {}", value(&held.value)),
            Body::Accept { change, .. } => format!("accept {round}: {}", value(&change.value)),
            Body::Accepted => format!("accepted {round}"),
            Body::Query => "what do you have?".to_owned(),
            Body::Answer(held) => value(&held.value),
            Body::Refused(promised) => format!("refused, promised {}", promised.round),
            other => format!("{other:?}"),
        }
    }
}

/// An operation that was sent to a node.
#[derive(Clone, Copy)]
struct Asked {
    node: NodeId,
    ticket: Ticket,
    at: Instant,
}

/// Three nodes, and what their clients do.
struct Cluster(World<Registers>);

impl Cluster {
    fn new() -> Self {
        let mut faults = Faults::NONE;
        faults.link = LINK;
        let mut cluster = Self(World::new(Registers::default(), 1, faults, NODES));
        // The pictures begin after the bootstrap.
        cluster.wait(100.0);
        cluster.0.record_ladder(1_000);
        cluster
    }

    /// Runs the world for this multiple of the message delay.
    fn wait(&mut self, delays: f64) {
        let until = self.0.now() + DELAY.mul_f64(delays);
        // Scenes check no invariants. The tests of quorate-paxos do that.
        let _ = self.0.run_until(until, |_| Ok(()));
    }

    fn ask(
        &mut self,
        node: NodeId,
        operation: impl FnOnce(&mut Paxos, Instant) -> Ticket,
    ) -> Asked {
        let at = self.0.now();
        let ticket = self.0.call(node, operation).unwrap_or_default();
        Asked { node, ticket, at }
    }

    /// Sets the colour, if `expected` holds.
    fn write(&mut self, node: NodeId, expected: Expected, colour: &'static str) -> Asked {
        self.ask(node, |paxos, now| {
            let value = Bytes::from_static(colour.as_bytes());
            paxos.swap(KEY, expected, value, now).unwrap_or_default()
        })
    }

    fn read(&mut self, node: NodeId) -> Asked {
        self.ask(node, |paxos, now| {
            paxos.load(KEY, Read::Newest, now).unwrap_or_default()
        })
    }

    /// Waits for the result of an operation. Returns it, and how long it took.
    fn result(&mut self, asked: Asked) -> (Said, Duration) {
        let id = (asked.node, asked.ticket);
        for _ in 0..1_000 {
            if let Some(outcome) = self.0.process().done.get(&id) {
                return (Said(Some(outcome.clone())), self.0.now().since(asked.at));
            }
            self.wait(0.1);
        }
        (Said(None), self.0.now().since(asked.at))
    }
}

/// What a client was told.
#[derive(Debug, PartialEq)]
struct Said(Option<Outcome>);

impl fmt::Display for Said {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Some(Outcome::Applied(_)) => f.write_str("done"),
            Some(Outcome::Found(Some(cell)) | Outcome::Differs(Some(cell))) => {
                write!(f, "{:?}", String::from_utf8_lossy(&cell.value))
            }
            Some(Outcome::Found(None) | Outcome::Differs(None)) => f.write_str("nothing"),
            Some(Outcome::Unknown) => f.write_str("unknown"),
            None => f.write_str("no answer"),
        }
    }
}

/// Two nodes write at the same time. Only the first write finds the key without a value.
fn duel() -> (Ladder, [Said; 2]) {
    let mut paxos = Cluster::new();
    let red = paxos.write(ONE, Expected::Missing, "red");
    paxos.wait(0.5);
    let blue = paxos.write(TWO, Expected::Missing, "blue");
    let said = [red, blue].map(|asked| paxos.result(asked).0);
    (paxos.0.ladder(), said)
}

/// The writer dies, and its value has reached one other node.
fn lost_accept() -> (Ladder, [Said; 2]) {
    let mut paxos = Cluster::new();
    let red = paxos.write(ONE, Expected::Missing, "red");
    paxos.wait(1.5);
    paxos.0.cut(ONE, TWO);
    paxos.wait(1.0);
    paxos.0.crash(ONE);
    paxos.wait(1.0);
    let read = paxos.read(TWO);
    let seen = paxos.result(read).0;
    let done = &paxos.0.process().done;
    let written = done.get(&(red.node, red.ticket)).cloned();
    (paxos.0.ladder(), [Said(written), seen])
}

/// How long writes take.
#[derive(Debug)]
struct Times {
    first: Duration,
    /// Another write through the same node.
    repeated: Duration,
    /// The first write after a node has died, from its death.
    after_death: Duration,
}

fn paxos_loses_a_node() -> Times {
    let mut paxos = Cluster::new();
    let mut took = || {
        let write = paxos.write(ONE, Expected::Any, "red");
        paxos.result(write).1
    };
    let (first, _, repeated) = (took(), took(), took());
    paxos.0.crash(ONE);
    let next = paxos.write(TWO, Expected::Any, "blue");
    let after_death = paxos.result(next).1;
    Times {
        first,
        repeated,
        after_death,
    }
}

/// Raft with its default timeouts. The client writes as soon as there is a new leader.
fn raft_loses_its_leader() -> Option<Times> {
    let mut world = cluster(3, &|config| {
        config.election_timeout = Duration::from_millis(500);
        config.heartbeat_interval = Duration::from_millis(100);
        config.election_delay = Duration::ZERO;
    });
    for from in NODES {
        for to in NODES {
            world.set_link(from, to, Some(LINK));
        }
    }
    let leader = world.leader();
    let [
        Response::Got { took: first, .. },
        Response::Got { took: repeated, .. },
    ] = ["red", "red"].map(|colour| world.write(leader, colour))
    else {
        return None;
    };
    // How long the others wait for the leader is random.
    let pause = |run: u32| {
        let mut world = world.clone();
        world.wait(Duration::from_millis(100) * run);
        let died = world.now();
        world.crash(leader);
        let next = world.leader_besides(leader);
        world.write(next, "blue");
        world.now().since(died)
    };
    let mut pauses: Vec<Duration> = (0..RUNS).map(pause).collect();
    pauses.sort_unstable();
    let after_death = *pauses.get(pauses.len() / 2)?;
    Some(Times {
        first,
        repeated,
        after_death,
    })
}

fn table(paxos: &Times, raft: &Times) -> Vec<Vec<String>> {
    let row = |name: &str, time: fn(&Times) -> Duration| {
        let [paxos, raft] = [paxos, raft].map(|times| format!("{} ms", time(times).as_millis()));
        row([name, &paxos, &raft])
    };
    vec![
        super::row(["", "Paxos", "Raft"]),
        row("the first write of a node", |times| times.first),
        row("its next writes", |times| times.repeated),
        row("a write when a node has just died", |times| {
            times.after_death
        }),
    ]
}

fn play() -> Played {
    let (duel, [red, blue]) = duel();
    let (lost, [writer, reader]) = lost_accept();
    let mut views = vec![
        View::picture("n1 and n2 write at the same time", duel).outcome(format!(
            "Both clients want to set the colour only if it has no value. The client of n1 is \
             told: {red}. The client of n2 is told: {blue}. A client is told \"unknown\" if its \
             node proposed the value before it met that of the other. A later read may not \
             settle the question, because the colour may have been overwritten."
        )),
        View::picture("The writer dies", lost).outcome(format!(
            "The client of n1 is told: {writer}. Its value has reached n3, but not n2. n2 cannot \
             know whether a majority has accepted it, so it finishes the write before it answers: \
             {reader}."
        )),
    ];
    if let Some(raft) = raft_loses_its_leader() {
        let table = table(&paxos_loses_a_node(), &raft);
        views.push(View::table("The same in Raft", table).outcome(
            "The node that dies is the one that has written, and in Raft the leader. Raft's other \
             nodes wait for an election timeout, at least 500 ms, and then elect a new leader \
             (median of 15 runs). In Paxos no node is special.",
        ));
    }
    Played {
        story: "Three nodes store a colour. Each message takes 10 ms. Any node can write: it asks \
                the others to promise that they ignore older rounds (prepare), and then proposes \
                its value (accept). A majority decides in both steps.",
        views,
        lesson: "Raft elects a leader once and then needs one round for each write, but waits \
                 when the leader dies. Paxos without a leader needs two rounds, or one if the \
                 same node writes again, and never waits for a dead node. Take Raft for a log \
                 that many clients append to, and Paxos for small records that are written from \
                 several places.",
        answers: Answers {
            network: "Nothing for its safety: messages may be late, lost, repeated and in any \
                      order. To make progress, a majority must answer, and competing writers must \
                      leave each other time.",
            consistency: "In a majority for every write, and in a second round for every new \
                          writer.",
            partition: "The side with a majority continues at once, without an election. The \
                        other side can neither write nor read.",
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_writer_wins_and_an_unfinished_write_is_finished() {
        let (_, duel) = duel();
        let done = duel.iter().filter(|said| said.to_string() == "done");
        assert_eq!(done.count(), 1, "{duel:?}");
        let (_, [writer, reader]) = lost_accept();
        assert_eq!(
            [writer, reader].map(|said| said.to_string()),
            ["no answer", "\"red\""]
        );
    }

    #[test]
    fn only_raft_pauses_when_a_node_dies() {
        let paxos = paxos_loses_a_node();
        let raft = raft_loses_its_leader().unwrap();
        assert!(paxos.after_death < 5 * DELAY, "{paxos:?}");
        assert!(raft.after_death > Duration::from_millis(500), "{raft:?}");
        assert!(
            raft.first < paxos.first && paxos.repeated < 3 * DELAY,
            "{raft:?} {paxos:?}"
        );
    }
}
