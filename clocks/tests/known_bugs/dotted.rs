//! Dots and dotted version vector sets.

use quorate_clocks::{
    Actor, DottedPutError, DottedSet, Incarnation, NodeId, Relation, VersionVector,
};

const fn actor(node: u64, incarnation: u64) -> Actor {
    Actor::new(NodeId(node), Incarnation(incarnation))
}

const A: Actor = actor(1, 1);
const B: Actor = actor(2, 1);

fn values<V: Clone>(set: &DottedSet<V>) -> Vec<V> {
    set.values().cloned().collect()
}

/// With one version vector for each value, every write by a client that has not seen the latest one
/// looks concurrent to all earlier writes, and the values pile up (riak_test #383).
#[test]
fn two_interleaved_writers_never_make_more_than_two_values() {
    let mut key = DottedSet::new();
    // Both clients read, then both write, again and again.
    let mut seen = [key.context(), key.context()];
    for round in 0..1_000_u32 {
        for (client, seen) in seen.iter_mut().enumerate() {
            key.put(seen, A, (client, round)).unwrap();
            assert!(key.len() <= 2, "{} values in round {round}", key.len());
            *seen = key.context();
        }
    }
    // The same with contexts that are always one write old.
    let mut key = DottedSet::new();
    let mut stale = key.context();
    for round in 0..1_000_u32 {
        let fresh = key.context();
        key.put(&stale, A, round).unwrap();
        stale = fresh;
        assert!(key.len() <= 2, "{} values in round {round}", key.len());
    }
}

#[test]
fn a_write_replaces_what_it_saw_and_nothing_else() {
    let nothing = VersionVector::new();
    let mut key = DottedSet::new();
    key.put(&nothing, A, 1).unwrap();
    let first = key.context();
    key.put(&nothing, A, 2).unwrap();
    assert_eq!(values(&key), [1, 2], "an empty context has seen nothing");

    let mut stale = key.clone();
    stale.put(&first, A, 3).unwrap();
    assert_eq!(values(&stale), [2, 3], "a stale one drops what it saw");
    let all = key.context();
    key.put(&all, A, 4).unwrap();
    assert_eq!(values(&key), [4], "a full one replaces all");
}

/// Two nodes with the same id wrote different values with the same actor and counter (riak_kv
/// #814).
#[test]
fn sync_is_idempotent_and_commutative_and_refuses_skewed_dots() {
    let nothing = VersionVector::new();
    let mut ours = DottedSet::new();
    let mut theirs = DottedSet::new();
    ours.put(&nothing, A, "a").unwrap();
    theirs.put(&nothing, B, "b").unwrap();
    let mut there = theirs.clone();
    there.sync(&ours).unwrap();
    let mut here = ours.clone();
    here.sync(&theirs).unwrap();
    assert_eq!(here, there);
    assert_eq!(values(&here), ["a", "b"]);
    here.sync(&there).unwrap();
    assert_eq!(here, there);
    assert_eq!(here.relation(&ours), Relation::After);
    assert_eq!(ours.relation(&theirs), Relation::Concurrent);

    let mut skewed = DottedSet::new();
    skewed.put(&nothing, B, "x").unwrap();
    skewed.put(&nothing, A, "not a").unwrap();
    let before = ours.clone();
    assert_eq!(ours.sync(&skewed).unwrap_err().dot.actor, A);
    assert_eq!(ours, before, "a refused sync changes nothing");
}

/// If a deletion left no trace, a replica that was away would undo it.
#[test]
fn what_was_deleted_does_not_come_back() {
    let mut key = DottedSet::new();
    key.put(&VersionVector::new(), A, "old").unwrap();
    let away = key.clone();
    key.delete(&key.context(), A).unwrap();
    assert!(key.is_empty());
    key.sync(&away).unwrap();
    assert!(key.is_empty(), "the replica that was away brought it back");
    let mut away = away;
    away.sync(&key).unwrap();
    assert!(away.is_empty());

    // A deletion only removes the values that it has seen.
    let seen = {
        let mut other = DottedSet::new();
        other.put(&VersionVector::new(), B, "other").unwrap();
        key.sync(&other).unwrap();
        key.context()
    };
    key.put(&VersionVector::new(), A, "new").unwrap();
    key.delete(&seen, A).unwrap();
    assert_eq!(values(&key), ["new"]);
}

/// A key was deleted and created again with the first counter, after one replica had dropped its
/// tombstone. The tombstone of another replica then deleted the new value (riak_kv #1094,
/// "doomstone").
#[test]
fn a_key_created_again_is_not_covered_by_its_old_tombstone() {
    let mut tombstone = DottedSet::new();
    tombstone.put(&VersionVector::new(), A, "old").unwrap();
    let seen = tombstone.context();
    tombstone.delete(&seen, A).unwrap();

    // If the key is created as a new incarnation, old knowledge does not affect it.
    let mut again = DottedSet::new();
    let restarted = A.next_life().unwrap();
    again.put(&VersionVector::new(), restarted, "new").unwrap();
    again.sync(&tombstone).unwrap();
    assert_eq!(values(&again), ["new"]);
    tombstone.sync(&again).unwrap();
    assert_eq!(values(&tombstone), ["new"]);

    // If it is created as the old incarnation, a client that remembers the old values reveals the
    // error.
    let mut doomed = DottedSet::new();
    match doomed.put(&seen, A, "new") {
        Err(DottedPutError::Amnesia { value, amnesia }) => {
            assert_eq!((value, amnesia.ours, amnesia.theirs), ("new", 0, 1));
        }
        other => panic!("{other:?}"),
    }
    assert!(doomed.delete(&seen, A).is_err());
    assert_eq!(doomed, DottedSet::new());
}
