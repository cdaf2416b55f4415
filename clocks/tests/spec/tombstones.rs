//! Follows the advice of `DottedSet` on forgetting a deleted key, on replicas that restart.
//! Leaving out any part of the advice must lose a value, or bring one back.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::{
    Actor, DottedSet, Incarnation, MatrixClock, NodeId, SplitMix64, VersionVector,
};
use quorate_test_kit::{bound, seeds};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    DeletesAreNotCounted,
    DropsWithoutCertificate,
    MergesOldMessages,
    KeepsItsIncarnation,
    /// Takes a new incarnation only if a client finds the key missing.
    KeepsItsIncarnationInSync,
    SendsBeforeSaving,
    MatrixIsNotSaved,
    IncarnationIsNotSaved,
    /// One replica learns of a replacement only from its first message.
    JoinsLate,
}

#[derive(Clone)]
struct Entry {
    set: DottedSet<usize>,
    changes: VersionVector,
    writer: Actor,
}

/// A replica's state, which is also its message.
#[derive(Clone)]
struct Replica {
    me: Actor,
    applied: VersionVector,
    matrix: MatrixClock,
    last_writer: Actor,
    keys: BTreeMap<u64, Entry>,
}

impl Replica {
    fn new(at: usize) -> Self {
        let members = [0, 1, 2].map(|node| Actor::new(NodeId(node), Incarnation(0)));
        Self {
            me: members[at],
            applied: VersionVector::new(),
            matrix: MatrixClock::with_members(members).unwrap(),
            last_writer: members[at],
            keys: BTreeMap::new(),
        }
    }

    fn entry(&mut self, key: u64, keeps_incarnation: bool) -> &mut Entry {
        self.keys.entry(key).or_insert_with(|| {
            if !keeps_incarnation {
                self.last_writer = self.last_writer.next_life().unwrap();
            }
            Entry {
                set: DottedSet::new(),
                changes: VersionVector::new(),
                writer: self.last_writer,
            }
        })
    }

    fn values(&self) -> BTreeSet<usize> {
        let entries = self.keys.values();
        entries.flat_map(|it| it.set.values().copied()).collect()
    }
}

/// A key, and the set that a client read from it.
type Read = (u64, DottedSet<usize>);

struct World {
    mistake: Option<Mistake>,
    replicas: [Replica; 3],
    disks: [Replica; 3],
    /// The written values that no client has replaced or deleted. No clock is involved in this.
    expected: BTreeSet<usize>,
    refusals: usize,
    drops: usize,
}

impl World {
    fn new(mistake: Option<Mistake>) -> Self {
        Self {
            mistake,
            replicas: [0, 1, 2].map(Replica::new),
            disks: [0, 1, 2].map(Replica::new),
            expected: BTreeSet::new(),
            refusals: 0,
            drops: 0,
        }
    }

    fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn save(&mut self, at: usize) {
        self.disks[at] = self.replicas[at].clone();
    }

    fn restart(&mut self, at: usize) {
        self.replicas[at] = self.disks[at].clone();
        if self.makes(Mistake::MatrixIsNotSaved) {
            self.replicas[at].matrix = Replica::new(at).matrix;
        }
        if self.makes(Mistake::IncarnationIsNotSaved) {
            self.replicas[at].last_writer = Replica::new(at).last_writer;
        }
    }

    /// Replaces a replica that loses its disk after the others have got its writes.
    fn replace(&mut self, at: usize, node: NodeId) {
        let [donor, other] = [(at + 1) % 3, (at + 2) % 3];
        let lost = self.send(at);
        self.receive(donor, &lost);
        self.receive(other, &lost);
        let me = Actor::new(node, Incarnation(0));
        let start = self.replicas[donor].applied.clone();
        for peer in [donor, other] {
            let is_late = peer == other && self.makes(Mistake::JoinsLate);
            let matrix = &mut self.replicas[peer].matrix;
            let has_joined = is_late || matrix.join(me, &start).is_ok();
            let has_left = matrix.remove(lost.me, &lost.applied).is_ok();
            self.refusals += usize::from(!has_joined || !has_left);
            self.save(peer);
        }
        let mut copy = self.replicas[donor].clone();
        copy.me = me;
        copy.last_writer = me;
        copy.keys.values_mut().for_each(|entry| entry.writer = me);
        self.replicas[at] = copy;
        self.save(at);
    }

    fn read(&mut self, at: usize, key: u64) -> Read {
        self.save(at);
        let entry = self.replicas[at].keys.get(&key);
        (key, entry.map(|it| it.set.clone()).unwrap_or_default())
    }

    /// Deletes if there is no value.
    fn write(&mut self, at: usize, (key, read): &Read, value: Option<usize>) {
        let counts = value.is_some() || !self.makes(Mistake::DeletesAreNotCounted);
        let keeps_incarnation = self.makes(Mistake::KeepsItsIncarnation);
        let replica = &mut self.replicas[at];
        let change = counts.then(|| replica.applied.increment(replica.me).unwrap());
        let entry = replica.entry(*key, keeps_incarnation);
        entry.changes.extend(change);
        let accepted = match value {
            Some(value) => entry.set.put(&read.context(), entry.writer, value).is_ok(),
            None => entry.set.delete(&read.context(), entry.writer).is_ok(),
        };
        if accepted {
            self.expected
                .retain(|it| !read.values().any(|seen| seen == it));
            self.expected.extend(value);
        } else {
            self.refusals += 1;
        }
        self.save(at);
    }

    fn send(&mut self, at: usize) -> Replica {
        if !self.makes(Mistake::SendsBeforeSaving) {
            self.save(at);
        }
        self.replicas[at].clone()
    }

    fn receive(&mut self, at: usize, message: &Replica) {
        let joins_late = self.makes(Mistake::JoinsLate);
        let matrix = &mut self.replicas[at].matrix;
        if joins_late {
            let _ = matrix.join(message.me, &message.applied);
        }
        if !matrix.is_member(message.me) {
            return;
        }
        let is_old = !message.applied.includes(&self.replicas[at].matrix.stable());
        if is_old && !self.makes(Mistake::MergesOldMessages) {
            return;
        }
        let keeps_incarnation = self.makes(Mistake::KeepsItsIncarnation)
            || self.makes(Mistake::KeepsItsIncarnationInSync);
        let replica = &mut self.replicas[at];
        for (key, theirs) in &message.keys {
            let entry = replica.entry(*key, keeps_incarnation);
            self.refusals += usize::from(entry.set.sync(&theirs.set).is_err());
            entry.changes.merge(&theirs.changes);
        }
        replica.applied.merge(&message.applied);
        replica.matrix.record(message.me, &message.applied).unwrap();
    }

    fn collect(&mut self, at: usize) {
        let is_hasty = self.makes(Mistake::DropsWithoutCertificate);
        let replica = &mut self.replicas[at];
        replica.matrix.record(replica.me, &replica.applied).unwrap();
        let proof = replica.matrix.certificate();
        replica.keys.retain(|_, entry| {
            let drops = entry.set.is_empty() && (is_hasty || proof.includes(&entry.changes));
            self.drops += usize::from(drops);
            !drops
        });
    }

    /// Afterwards, every replica has all changes, and knows that the others have them.
    fn exchange(&mut self) {
        for from in [0, 1, 2, 0, 1] {
            let message = self.send(from);
            self.receive((from + 1) % 3, &message);
            self.receive((from + 2) % 3, &message);
        }
    }

    fn is_right(&self) -> bool {
        self.replicas.iter().all(|it| it.values() == self.expected)
    }
}

/// Fails with the first step after which the values are wrong.
fn run(seed: u64, mistake: Option<Mistake>) -> Result<World, usize> {
    const STEPS: usize = 200;
    let mut random = SplitMix64::new(seed);
    let mut world = World::new(mistake);
    // Every message and every context can arrive at any later time, and any number of times.
    let mut messages = vec![world.send(0)];
    let mut reads = vec![world.read(0, 0)];
    for step in 0..=STEPS {
        let at = random.index(3);
        match if step == STEPS { 0 } else { random.below(12) } {
            0 => {
                world.exchange();
                if !world.is_right() {
                    return Err(step);
                }
            }
            1 | 2 => {
                let read = world.read(random.index(3), random.below(2));
                world.write(at, &read, random.one_in(3).then_some(step));
                reads.push(read);
            }
            3 => {
                let stale = &reads[random.index(reads.len())];
                world.write(at, stale, random.one_in(3).then_some(step));
            }
            4 | 5 => {
                let message = world.send(at);
                world.receive(random.index(3), &message);
                messages.push(message);
            }
            6 | 7 => world.receive(at, &messages[random.index(messages.len())]),
            8 => world.restart(at),
            // A mistake must do its harm without a replacement.
            9 if step % 8 == 0 && mistake.is_none() => {
                world.replace(at, NodeId(3 + step as u64));
            }
            _ => world.collect(at),
        }
    }
    Ok(world)
}

#[test]
fn the_advice_keeps_all_values_and_drops_all_tombstones() {
    let mut drops = 0;
    for seed in seeds(0..bound(100, 10_000)) {
        let mut world = run(seed, None).unwrap_or_else(|step| panic!("seed {seed}, step {step}"));
        assert_eq!(world.refusals, 0, "seed {seed}");
        drops += world.drops;
        for at in 0..3 {
            world.collect(at);
            let mut entries = world.replicas[at].keys.values();
            assert!(entries.all(|it| !it.set.is_empty()), "seed {seed}");
        }
    }
    assert!(drops > 0);
}

#[test]
fn each_part_of_the_advice_is_needed() {
    for mistake in [
        Mistake::DeletesAreNotCounted,
        Mistake::DropsWithoutCertificate,
        Mistake::MergesOldMessages,
        Mistake::KeepsItsIncarnation,
        Mistake::KeepsItsIncarnationInSync,
        Mistake::SendsBeforeSaving,
        Mistake::MatrixIsNotSaved,
        Mistake::IncarnationIsNotSaved,
    ] {
        let fails = |seed| run(seed, Some(mistake)).is_err();
        assert!((0..1_000).any(fails), "{mistake:?} did no harm");
    }
}

#[test]
fn a_set_that_returns_from_a_peer_needs_a_new_incarnation_too() {
    for mistake in [None, Some(Mistake::KeepsItsIncarnationInSync)] {
        let mut world = World::new(mistake);
        let missing = world.read(0, 0);
        world.write(0, &missing, Some(1));
        let first = world.read(0, 0);
        world.write(0, &first, None);
        world.exchange();
        world.collect(0);
        world.collect(1);
        assert_eq!(world.drops, 2);

        // Replica 0 gets the key again, without its own counter. Replica 2 has the tombstone.
        world.write(1, &missing, Some(2));
        let message = world.send(1);
        world.receive(0, &message);
        world.write(0, &missing, Some(3));
        world.exchange();
        assert_eq!(world.is_right(), mistake.is_none());
    }
}

#[test]
fn every_replica_must_know_a_replacement_before_it_takes_part() {
    for mistake in [None, Some(Mistake::JoinsLate)] {
        let mut world = World::new(mistake);
        let missing = world.read(0, 0);
        world.write(0, &missing, Some(1));
        world.exchange();
        world.replace(2, NodeId(3));
        let read = world.read(1, 0);
        world.write(1, &read, None);
        // Replica 1 may drop the tombstone before the new replica has seen it.
        for (from, to) in [(1, 0), (0, 1), (1, 2), (2, 0)] {
            let message = world.send(from);
            world.receive(to, &message);
            world.collect(to);
        }
        world.exchange();
        assert_eq!(world.is_right(), mistake.is_none());
    }
}
