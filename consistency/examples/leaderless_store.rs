//! A Dynamo-style store: every replica accepts writes, and concurrent values become siblings.
//!
//! Clients move between replicas with a session, tombstones are collected, replicas crash, and
//! messages are lost, delayed and duplicated. The history is causally consistent, but only with
//! sessions. The numbered rules are those of `DottedSet`, under "Forgetting a deleted key".
//!
//! Every replica has all keys, and saves and sends all of them. A larger store would save only the
//! changed entries, and send those whose `changes` the peer lacks.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::{
    Actor, Dot, DottedSet, Incarnation, MatrixClock, NodeId, SplitMix64, VersionVector,
};
use quorate_consistency::isolation::{Diagnosis, Options, Promise, diagnose};
use quorate_consistency::session::{Guarantees, Op, VectorSession, WriteOrder};
use quorate_consistency::{Action, Operation, Seen};
use serde::{Deserialize, Serialize};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

/// How many steps a tombstone stays unchanged before it is dropped. A real store would wait hours.
/// A wrong clock only changes how large the contexts get.
const TOMBSTONE_STEPS: u64 = 10;

#[derive(Clone, Deserialize, Serialize)]
struct Entry {
    set: DottedSet<u64>,
    /// The puts and deletes of this key, as counted in `applied`.
    changes: VersionVector,
    /// The time of the latest of them.
    changed_at: u64,
    /// This replica's actor in `set`. Peers ignore it.
    writer: Actor,
}

/// What a replica saves, and sends to its peers.
#[derive(Clone, Deserialize, Serialize)]
struct State {
    me: Actor,
    keys: BTreeMap<String, Entry>,
    /// The puts and deletes of all keys.
    applied: VersionVector,
    /// What each replica has applied.
    matrix: MatrixClock,
    last_writer: Actor,
}

struct Replica {
    state: State,
    /// Stands for a file that is replaced atomically, with fsync.
    disk: Vec<u8>,
}

impl Replica {
    /// Only for the first start. A replica that lost its disk needs a new `NodeId`.
    fn bootstrap(me: Actor, members: [Actor; 3]) -> Result<Self> {
        let state = State {
            me,
            keys: BTreeMap::new(),
            applied: VersionVector::new(),
            matrix: MatrixClock::with_members(members)?,
            last_writer: me,
        };
        Self::restart(serde_json::to_vec(&state)?)
    }

    fn restart(disk: Vec<u8>) -> Result<Self> {
        let state = serde_json::from_slice(&disk)?;
        Ok(Self { state, disk })
    }

    /// Rule 4: every answer and every message comes from a saved state.
    fn save(&mut self) -> Result<&State> {
        self.disk = serde_json::to_vec(&self.state)?;
        Ok(&self.state)
    }

    /// Returns the siblings and their context, or `None` if this replica is behind the session.
    fn read(&mut self, session: &mut VectorSession, key: &str) -> Result<Option<DottedSet<u64>>> {
        if !session.admit(Op::Read, &self.state.applied).is_serve() {
            return Ok(None);
        }
        session.observe_read(&self.save()?.applied);
        let set = self.state.keys.get(key).map(|entry| entry.set.clone());
        Ok(Some(set.unwrap_or_default()))
    }

    /// Replaces the values in `context`, or deletes them. `None` if this replica is behind.
    fn write(
        &mut self,
        session: &mut VectorSession,
        key: &str,
        context: &VersionVector,
        value: Option<u64>,
        now: u64,
    ) -> Result<Option<Dot>> {
        if !session.admit(Op::Write, &self.state.applied).is_serve() {
            return Ok(None);
        }
        let change = self.state.applied.increment(self.state.me)?;
        let entry = self.entry(key);
        if let Some(value) = value {
            entry.set.put(context, entry.writer, value)?;
        } else {
            entry.set.delete(context, entry.writer)?;
        }
        entry.changes.observe(change);
        entry.changed_at = entry.changed_at.max(now);
        self.save()?;
        session.observe_write(change);
        Ok(Some(change))
    }

    /// Merges all keys in one step, so that no write is visible before its predecessors. After an
    /// error, the replica must restart.
    fn receive(&mut self, peer: &State, now: u64) -> Result<()> {
        // Rule 2: an old message can carry a value whose tombstone is gone.
        let matrix = &self.state.matrix;
        if !matrix.is_member(peer.me) || !peer.applied.includes(&matrix.stable()) {
            return Ok(());
        }
        self.state.matrix.record(peer.me, &peer.applied)?;
        for (key, theirs) in &peer.keys {
            let entry = self.entry(key);
            entry.set.sync(&theirs.set)?;
            entry.changes.merge(&theirs.changes);
            entry.changed_at = entry.changed_at.max(theirs.changed_at);
        }
        let state = &mut self.state;
        state.applied.merge(&peer.applied);
        state.matrix.record(state.me, &state.applied)?;
        // Rule 1: a tombstone stays until every replica has it.
        let proof = state.matrix.certificate();
        let is_needed = |entry: &Entry| !entry.set.is_empty() || !proof.includes(&entry.changes);
        // A busy key keeps its set, because each new set adds an actor to its context.
        let is_busy = |entry: &Entry| now < entry.changed_at + TOMBSTONE_STEPS;
        state.keys.retain(|_, it| is_needed(it) || is_busy(it));
        Ok(())
    }

    /// Rule 3: each new set gets a new incarnation.
    fn entry(&mut self, key: &str) -> &mut Entry {
        self.state.keys.entry(key.to_owned()).or_insert_with(|| {
            self.state.last_writer.incarnation.0 += 1;
            Entry {
                set: DottedSet::new(),
                changes: VersionVector::new(),
                changed_at: 0,
                writer: self.state.last_writer,
            }
        })
    }
}

/// An acknowledged put or delete, for the checks.
struct Change {
    key: &'static str,
    dot: Dot,
    value: Option<u64>,
    replaced: Vec<u64>,
}

/// The `applied` changes of a key. The checker sees a key as this growing set, because a register
/// cannot express siblings and deletes.
fn visible<'a>(log: &'a [Change], key: &str, applied: &VersionVector) -> Vec<&'a Change> {
    let changes = log.iter().filter(|it| it.key == key);
    changes.filter(|it| applied.contains(it.dot)).collect()
}

/// Checks that `set` has exactly the values that these changes leave.
fn check_values(set: &DottedSet<u64>, changes: &[&Change]) {
    let mut expected: BTreeSet<_> = changes.iter().filter_map(|it| it.value).collect();
    expected.retain(|value| !changes.iter().any(|it| it.replaced.contains(value)));
    assert_eq!(expected, set.values().copied().collect());
}

fn run(seed: u64, guarantees: Guarantees) -> Result<Diagnosis> {
    const STEPS: u64 = 400;
    const KEYS: [&str; 3] = ["cart", "photo", "album"];
    let mut random = SplitMix64::new(seed);
    let members = [1, 2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1)));
    let replicas = members.iter().map(|me| Replica::bootstrap(*me, members));
    let mut replicas = replicas.collect::<Result<Vec<_>>>()?;
    let mut sessions = vec![VectorSession::new(guarantees, WriteOrder::Everywhere)?; 3];
    let mut last_reads = vec![(KEYS[0], DottedSet::new()); 3];
    let mut network = vec![replicas[0].save()?.clone()];
    let mut log = Vec::new();
    let mut history = Vec::new();
    for now in 0..STEPS {
        let replica = &mut replicas[random.index(3)];
        let client = random.index(3);
        let session = &mut sessions[client];
        let mut record = |action, seen| {
            let done = Operation::ok(client as u64, vec![action], vec![seen], now, now);
            history.push(done);
        };
        match random.below(12) {
            0 => *replica = Replica::restart(replica.disk.clone())?,
            1 => replica.receive(&network[random.index(network.len())], now)?,
            2..=6 => {
                network.push(replica.save()?.clone());
                replicas[random.index(3)].receive(&network[network.len() - 1], now)?;
            }
            7..=9 => {
                let key = KEYS[random.index(3)];
                if let Some(set) = replica.read(session, key)? {
                    let changes = visible(&log, key, &replica.state.applied);
                    // Without this guarantee, a context can carry a change ahead of `applied`.
                    if guarantees.contains(Guarantees::WRITES_FOLLOW_READS) {
                        check_values(&set, &changes);
                    }
                    let seen =
                        Seen::List(changes.iter().map(|it| it.dot.to_string().into()).collect());
                    record(Action::Read { key: key.into() }, seen);
                    last_reads[client] = (key, set);
                }
            }
            _ => {
                let (key, ref read) = last_reads[client];
                let value = random.one_in(2).then_some(now);
                if let Some(dot) = replica.write(session, key, &read.context(), value, now)? {
                    let replaced = read.values().copied().collect();
                    log.push(Change {
                        key,
                        dot,
                        value,
                        replaced,
                    });
                    let key = key.into();
                    let value = dot.to_string().into();
                    record(Action::Append { key, value }, Seen::Done);
                }
            }
        }
    }

    // Once the network is reliable, the replicas converge and drop every tombstone.
    for from in [0, 1, 2, 0, 1] {
        let message = replicas[from].save()?.clone();
        replicas
            .iter_mut()
            .try_for_each(|to| to.receive(&message, STEPS + TOMBSTONE_STEPS))?;
    }
    let all = log.iter().map(|change| change.dot).collect();
    for replica in &mut replicas {
        assert!(replica.state.keys.values().all(|it| !it.set.is_empty()));
        for key in KEYS {
            let set = replica.read(&mut sessions[0], key)?;
            check_values(
                &set.ok_or("a replica is behind")?,
                &visible(&log, key, &all),
            );
        }
    }
    let options = Options {
        sets: true,
        ..Options::default()
    };
    Ok(diagnose(&history.into(), &options)?)
}

fn main() -> Result<()> {
    for seed in 0..5 {
        let with = run(seed, Guarantees::CAUSAL)?;
        assert!(with.verdict(Promise::CAUSAL).holds(), "seed {seed}");
        let without = run(seed, Guarantees::NONE)?;
        let verdict = without.verdict(Promise::CAUSAL);
        let anomaly = &verdict.violation().ok_or("no anomaly was found")?.kind;
        println!("Seed {seed} is causal with sessions. Without them: {anomaly}.");
    }
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}

#[test]
fn a_busy_key_has_a_small_context_only_if_its_tombstones_stay() -> Result<()> {
    // The key is written and deleted in turns. Syncs see each tombstone as older by `extra_age`.
    let actors_after = |changes: u64, extra_age: u64| -> Result<usize> {
        let mut random = SplitMix64::new(1);
        let members = [1, 2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1)));
        let replicas = members.iter().map(|me| Replica::bootstrap(*me, members));
        let mut replicas = replicas.collect::<Result<Vec<_>>>()?;
        let mut session = VectorSession::new(Guarantees::CAUSAL, WriteOrder::Everywhere)?;
        let mut most = 0;
        let mut now = 0;
        while now < changes {
            let replica = &mut replicas[random.index(3)];
            if let Some(set) = replica.read(&mut session, "flag")? {
                let value = set.is_empty().then_some(now);
                replica.write(&mut session, "flag", &set.context(), value, now)?;
                most = most.max(set.context().len());
                now += 1;
            }
            for _ in 0..3 {
                let from = random.index(3);
                let message = replicas[from].state.clone();
                replicas[(from + 1 + random.index(2)) % 3].receive(&message, now + extra_age)?;
            }
        }
        Ok(most)
    };
    assert!(actors_after(500, TOMBSTONE_STEPS)? > 40);
    assert_eq!(actors_after(500, 0)?, 3);
    Ok(())
}

#[test]
fn more_seeds_are_causal() {
    for seed in quorate_test_kit::seeds(5..quorate_test_kit::bound(15, 500)) {
        let diagnosis = run(seed, Guarantees::CAUSAL).unwrap();
        assert!(diagnosis.verdict(Promise::CAUSAL).holds(), "seed {seed}");
    }
}
