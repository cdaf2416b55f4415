//! Checks the serde forms, and that reading them applies the same checks as decoding bytes.
#![cfg(all(feature = "serde", feature = "alloc"))]

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use postcard::{de_flavors, ser_flavors};
use proptest::prelude::*;
use quorate_clocks::internal::as_bytes;
use quorate_clocks::text::{AsText, Text};
use quorate_clocks::{
    Actor, BroadcastLimits, BroadcastMessage, CausalBroadcast, CausalContext, Dot, DotRange,
    DottedSet, HybridStamp, Incarnation, Instant, LamportStamp, MatrixClock, NodeId, NodeStamp,
    PackedStamp, PrunedVector, Relation, Retired, TimeInterval, TimeMessage, TreeStamp,
    VectorClock, VersionVector, WallTime,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

const A: Actor = Actor::new(NodeId(1), Incarnation(1));
const B: Actor = Actor::new(NodeId(2), Incarnation(1));

/// Checks that a value is written as this JSON, and read from it.
#[track_caller]
fn survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T, json: &str) {
    assert_eq!(serde_json::to_string(value).unwrap(), json);
    assert_eq!(&serde_json::from_str::<T>(json).unwrap(), value);
}

/// Checks that each JSON is refused, for this reason.
#[track_caller]
fn refuses<T: DeserializeOwned + Debug>(reason: &str, json: &[&str]) {
    for json in json {
        let error = serde_json::from_str::<T>(json).expect_err(json).to_string();
        assert!(error.contains(reason), "{json}: {error}");
    }
}

/// The JSON of a dot.
fn dot(node: u64, counter: u64) -> String {
    format!(r#"{{"actor":{{"node":{node},"incarnation":1}},"counter":{counter}}}"#)
}

fn list(dots: &[(u64, u64)]) -> String {
    let dots: Vec<_> = dots
        .iter()
        .map(|(node, counter)| dot(*node, *counter))
        .collect();
    format!("[{}]", dots.join(","))
}

fn vector(a: u64, b: u64) -> VersionVector {
    [Dot::new(A, a), Dot::new(B, b)].into_iter().collect()
}

#[test]
fn numbers() {
    survives(&NodeId(7), "7");
    survives(&Incarnation(7), "7");
    survives(&Instant::from_nanos(7), "7");
    survives(&WallTime::from_nanos(7), "7");
    survives(&HybridStamp::new(1, 2).unwrap(), "65538");
    survives(&Relation::Concurrent, r#""Concurrent""#);
    survives(
        &LamportStamp {
            time: 3,
            node: NodeId(7),
        },
        r#"{"time":3,"node":7}"#,
    );
    let stamp = NodeStamp {
        stamp: HybridStamp::new(1, 2).unwrap(),
        node: NodeId(7),
    };
    survives(&stamp, r#"{"stamp":65538,"node":7}"#);
}

/// JavaScript rounds numbers above 2^53. Of 40 stamps, 37 came back from a browser as others.
#[test]
fn texts_survive_a_browser() {
    let rounded = |json: &str| (json.parse::<f64>().unwrap() as u64).to_string();
    let stamp = HybridStamp::new(1_700_000_000_000, 7).unwrap();
    let number = serde_json::to_string(&stamp).unwrap();
    assert!(serde_json::from_str::<HybridStamp>(&rounded(&number)).unwrap() < stamp);

    let node = NodeId(3);
    let actor = Actor::new(NodeId(3), Incarnation(1));
    survives(&AsText(stamp), r#""001700000000000+00007""#);
    let stamped = AsText(NodeStamp { stamp, node });
    survives(&stamped, r#""001700000000000+00007@n00000000000000000003""#);
    survives(&AsText(actor), r#""n3.1""#);
    survives(
        &AsText(PackedStamp::<20>::MAX),
        r#""17592186044415+1048575""#,
    );
}

#[test]
fn texts_are_keys_of_maps_and_the_default_forms_are_read() {
    let stamp = HybridStamp::new(1, 2).unwrap();
    let stamped = NodeStamp {
        stamp,
        node: NodeId(7),
    };
    survives(
        &BTreeMap::from([(AsText(stamped), AsText(A))]),
        r#"{"000000000000001+00002@n00000000000000000007":"n1.1"}"#,
    );
    // Also the number as the key of a map.
    for json in ["65538", r#""65538""#, r#""1+2""#] {
        assert_eq!(
            serde_json::from_str::<AsText<_>>(json).unwrap(),
            AsText(stamp)
        );
    }
    let json = r#"{"stamp":65538,"node":7}"#;
    assert_eq!(
        serde_json::from_str::<AsText<_>>(json).unwrap(),
        AsText(stamped)
    );
    let json = r#"{"node":1,"incarnation":1}"#;
    assert_eq!(serde_json::from_str::<AsText<_>>(json).unwrap(), AsText(A));

    refuses::<AsText<HybridStamp>>(
        "expected a hybrid stamp, such as",
        &[r#""""#, r#""1+""#, r#""-1""#],
    );
    refuses::<AsText<NodeStamp>>(
        "expected a stamp and its node",
        &[r#""1+2""#, r#""1+2@n""#, r#""1+2@7""#],
    );
    refuses::<AsText<Actor>>(
        "expected a node and its incarnation",
        &[r#""n1""#, r#""n+1.1""#, r#""1.1""#],
    );
    refuses::<AsText<Actor>>("neither a text nor the default form", &["7", "[]", "null"]);
}

proptest! {
    #[test]
    fn texts_sort_like_stamps(a: (u64, u64), b: (u64, u64), near in 0..3_u64) {
        // Neighbours, too.
        let b = if near == 0 { b } else { (a.0.saturating_add(near - 1), b.1) };
        let stamped = |(stamp, node)| NodeStamp { stamp: HybridStamp::from_u64(stamp), node: NodeId(node) };
        let a = stamped(a);
        let b = stamped(b);
        let text = |stamped| serde_json::to_string(&AsText(stamped)).unwrap();
        prop_assert_eq!(text(a).cmp(&text(b)), a.cmp(&b));
        let text = |stamped: NodeStamp| serde_json::to_string(&AsText(stamped.stamp)).unwrap();
        prop_assert_eq!(text(a).cmp(&text(b)), a.stamp.cmp(&b.stamp));
    }
}

#[test]
fn a_dot_counts_from_one() {
    survives(&Dot::new(A, u64::MAX), &dot(1, u64::MAX));
    refuses::<Dot>("counter zero", &[&dot(1, 0)]);
}

#[test]
fn a_range_has_an_event() {
    let range = |first: u64, last: u64| {
        format!(r#"{{"actor":{{"node":1,"incarnation":1}},"first":{first},"last":{last}}}"#)
    };
    survives(&DotRange::new(A, 1, u64::MAX).unwrap(), &range(1, u64::MAX));
    refuses::<DotRange>("is empty or begins with", &[&range(0, 1), &range(3, 2)]);
}

#[test]
fn a_vector_is_ascending_without_zeros() {
    survives(&VersionVector::new(), "[]");
    survives(&vector(3, 1), &list(&[(1, 3), (2, 1)]));
    let ascending = [list(&[(2, 1), (1, 3)]), list(&[(1, 3), (1, 3)])];
    refuses::<VersionVector>("not ascending", &ascending.each_ref().map(|json| &json[..]));
    refuses::<VersionVector>("counter zero", &[&list(&[(1, 3), (2, 0)])]);
}

#[test]
fn a_context_has_the_longest_runs() {
    let runs = |runs: &[(u64, u64, u64)]| {
        let runs: Vec<_> = runs
            .iter()
            .map(|(node, first, last)| {
                format!(
                    r#"{{"actor":{{"node":{node},"incarnation":1}},"first":{first},"last":{last}}}"#
                )
            })
            .collect();
        format!("[{}]", runs.join(","))
    };
    let seen: CausalContext = [1, 2, 5]
        .map(|counter| Dot::new(A, counter))
        .into_iter()
        .collect();
    survives(&seen, &runs(&[(1, 1, 2), (1, 5, 5)]));
    let wrong = [
        runs(&[(1, 1, 2), (1, 3, 5)]), // adjacent
        runs(&[(1, 1, 4), (1, 3, 5)]), // overlapping
        runs(&[(1, 5, 5), (1, 1, 2)]),
        runs(&[(2, 1, 1), (1, 1, 1)]),
    ];
    refuses::<CausalContext>(
        "not ascending, or touch",
        &wrong.each_ref().map(|json| &json[..]),
    );
    refuses::<CausalContext>("begins with", &[&runs(&[(1, 0, 2)])]);
}

#[test]
fn a_dotted_set_has_no_more_values_than_events() {
    let part = |node: u64, counter: u64, values: &str| {
        format!(
            r#"{{"actor":{{"node":{node},"incarnation":1}},"counter":{counter},"values":{values}}}"#
        )
    };
    let mut set = DottedSet::new();
    set.put(&VersionVector::new(), A, 10_u64).unwrap();
    set.put(&VersionVector::new(), A, 20).unwrap();
    set.put(&vector(0, 7), B, 30).unwrap_err();
    set.delete(&vector(1, 0), A).unwrap();
    survives(&set, &format!("[{}]", part(1, 2, "[20]")));
    type Set = DottedSet<u64>;
    refuses::<Set>(
        "more values than events",
        &[&format!("[{}]", part(1, 1, "[1,2]"))],
    );
    refuses::<Set>("counter zero", &[&format!("[{}]", part(1, 0, "[]"))]);
    let a = part(1, 1, "[1]");
    let b = part(2, 1, "[1]");
    refuses::<Set>(
        "not ascending",
        &[&format!("[{b},{a}]"), &format!("[{a},{a}]")],
    );
}

#[test]
fn a_table_and_what_it_left_out_fit() {
    let mut matrix = MatrixClock::with_members([A, B]).unwrap();
    matrix.record(A, &vector(0, 4)).unwrap();
    matrix.remove(B, &vector(0, 4)).unwrap();
    let mut retired = Retired::new();
    retired.retire(&matrix.certificate()).unwrap();
    survives(&retired, &list(&[(2, 4)]));
    refuses::<Retired>("is listed twice", &[&list(&[(2, 4), (2, 4)])]);
    refuses::<Retired>("counter zero", &[&list(&[(2, 0)])]);

    let pruned = |table: u64, left: &[(u64, u64)], lacking: &[(u64, u64)]| {
        let left = list(left);
        let lacking = list(lacking);
        format!(r#"{{"table":{table},"left":{left},"lacking":{lacking}}}"#)
    };
    let name = retired.name();
    let value = retired.prune(&vector(3, 3)).unwrap();
    survives(&value, &pruned(name, &[(1, 3)], &[(2, 1)]));
    refuses::<PrunedVector>("table is empty", &[&pruned(0, &[], &[(2, 1)])]);
    refuses::<PrunedVector>("still has an entry", &[&pruned(name, &[(2, 1)], &[(2, 1)])]);
}

#[test]
fn a_matrix_has_no_strangers() {
    let matrix = |members: &[(u64, &[(u64, u64)])], removed: &[(u64, u64)]| {
        let actor = |node: u64| format!(r#"{{"node":{node},"incarnation":1}}"#);
        let members = members
            .iter()
            .map(|(node, row)| format!("[{},{}]", actor(*node), list(row)));
        let removed = removed
            .iter()
            .map(|(node, last)| format!("[{},{last}]", actor(*node)));
        let members = members.collect::<Vec<_>>();
        let removed = removed.collect::<Vec<_>>();
        format!(
            r#"{{"members":[{}],"removed":[{}]}}"#,
            members.join(","),
            removed.join(",")
        )
    };
    let mut value = MatrixClock::with_members([A, B]).unwrap();
    value.record(A, &vector(3, 4)).unwrap();
    value.remove(B, &vector(0, 5)).unwrap();
    survives(&value, &matrix(&[(1, &[(1, 3), (2, 4)])], &[(2, 5)]));
    refuses::<MatrixClock>("never was a member", &[&matrix(&[(1, &[(2, 4)])], &[])]);
    refuses::<MatrixClock>(
        "after the last one",
        &[&matrix(&[(1, &[(2, 6)])], &[(2, 5)])],
    );
    refuses::<MatrixClock>("is a member", &[&matrix(&[(1, &[]), (2, &[])], &[(2, 5)])]);
    refuses::<MatrixClock>("only member", &[&matrix(&[], &[(2, 5)])]);
    let twice = [
        matrix(&[(2, &[]), (1, &[])], &[]),
        matrix(&[(1, &[]), (1, &[])], &[]),
    ];
    refuses::<MatrixClock>("not ascending", &twice.each_ref().map(|json| &json[..]));
    let many: Vec<(u64, &[(u64, u64)])> = (0..1025).map(|node| (node, [].as_slice())).collect();
    refuses::<MatrixClock>("1024", &[&matrix(&many, &[])]);
}

#[test]
fn a_message_is_counted_by_its_sender() {
    let json = |sender: u64, vector: &[(u64, u64)]| {
        let vector = list(vector);
        format!(
            r#"{{"sender":{{"node":{sender},"incarnation":1}},"vector":{vector},"payload":"hi"}}"#
        )
    };
    let message = BroadcastMessage::new(A, vector(3, 1), String::from("hi")).unwrap();
    survives(&message, &json(1, &[(1, 3), (2, 1)]));
    refuses::<BroadcastMessage<String>>("no entry for its sender", &[&json(2, &[(1, 3)])]);
    refuses::<BroadcastMessage<String>>("not ascending", &[&json(1, &[(2, 1), (1, 3)])]);
}

#[test]
fn an_interval_does_not_end_before_it_begins() {
    let interval = TimeInterval::new(WallTime::from_nanos(3), WallTime::from_nanos(5)).unwrap();
    survives(&interval, "[3,5]");
    refuses::<TimeInterval>("cannot end at", &["[5,3]"]);

    survives(
        &TimeMessage::Request { nonce: 9 },
        r#"{"Request":{"nonce":9}}"#,
    );
    let json = |sent: &str, secs: u64| {
        format!(r#"{{"Response":{{"nonce":9,"sent":{sent},"held":{{"secs":{secs},"nanos":7}}}}}}"#)
    };
    let held = Duration::new(2, 7);
    survives(
        &TimeMessage::Response {
            nonce: 9,
            sent: interval,
            held,
        },
        &json("[3,5]", 2),
    );
    refuses::<TimeMessage>("cannot end at", &[&json("[5,3]", 2)]);
}

/// JavaScript rounds large numbers, and leaves strings alone.
#[test]
fn types_with_random_ids_are_one_string_and_still_read_their_default_form() {
    #[track_caller]
    fn check<T: Text + Debug + PartialEq>(value: T) {
        let default = serde_json::to_value(&value).unwrap();
        let value = AsText(value);
        let text = serde_json::to_value(&value).unwrap();
        assert!(text.is_string(), "{text}");
        for json in [default, text] {
            assert_eq!(serde_json::from_value::<AsText<T>>(json).unwrap(), value);
        }
        refuses::<AsText<T>>(T::EXPECTED, &[r#""""#, r#""0é0""#, r#""00a""#]);
    }
    let node = NodeId(0x9E37_79B9_7F4A_7C15);
    let device = Actor::new(node, Incarnation(u64::MAX));
    let vector = VersionVector::from(Dot::new(device, 3));
    check(node);
    check(LamportStamp { time: 3, node });
    check(Dot::new(device, 3));
    check(DotRange::new(device, 2, 3).unwrap());
    check(CausalContext::from(&vector));
    check(MatrixClock::with_members([A, device]).unwrap());
    check(Retired::new().prune(&vector).unwrap());
    check(Retired::new());
    let json = r#""{n11400714819323198485.18446744073709551615: 3}""#;
    survives(&AsText(vector.clone()), json);
    check(vector);
}

/// Like `survives`, and also from a reader, from a `Value`, in a tagged enum and in postcard.
#[track_caller]
fn survives_everywhere<T>(value: T, json: &str, bytes: &[u8])
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    #[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
    #[serde(tag = "type")]
    enum Tagged<T> {
        Saved { value: T },
    }

    survives(&value, json);
    assert_eq!(
        serde_json::from_reader::<_, T>(json.as_bytes()).unwrap(),
        value
    );
    assert_eq!(postcard::to_vec(&value).unwrap(), bytes);
    assert_eq!(postcard::from_bytes::<T>(bytes).unwrap(), value);
    let tagged = Tagged::Saved { value };
    let tree = serde_json::to_value(&tagged).unwrap();
    assert_eq!(serde_json::from_value::<Tagged<T>>(tree).unwrap(), tagged);
}

#[test]
fn a_type_with_an_encoding_is_a_sequence_of_bytes() {
    let stamp = TreeStamp::seed();
    let bytes = stamp.to_bytes();
    let json = format!("{bytes:?}").replace(' ', "");
    survives_everywhere(stamp, &json, &[&[bytes.len() as u8], &bytes[..]].concat());
}

/// Counts the calls that a flavor of postcard gets.
struct Counted<'a, F>(F, &'a Cell<usize>);

impl<F> Counted<'_, F> {
    fn call(&mut self) -> &mut F {
        self.1.set(self.1.get() + 1);
        &mut self.0
    }
}

impl<F: ser_flavors::Flavor> ser_flavors::Flavor for Counted<'_, F> {
    type Output = F::Output;
    type PushError = F::PushError;
    type FinalizeError = F::FinalizeError;

    fn try_push(&mut self, byte: u8) -> Result<(), F::PushError> {
        self.call().try_push(byte)
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), F::PushError> {
        self.call().try_extend(bytes)
    }

    fn finalize(self) -> Result<F::Output, F::FinalizeError> {
        self.0.finalize()
    }
}

impl<'de, F: de_flavors::Flavor<'de>> de_flavors::Flavor<'de> for Counted<'de, F> {
    type Remainder = F::Remainder;
    type PopError = F::PopError;
    type FinalizeError = F::FinalizeError;

    fn pop(&mut self) -> Result<u8, F::PopError> {
        self.call().pop()
    }

    fn try_take_n(&mut self, count: usize) -> Result<&'de [u8], F::PopError> {
        self.call().try_take_n(count)
    }

    fn finalize(self) -> Result<F::Remainder, F::FinalizeError> {
        self.0.finalize()
    }
}

#[test]
fn postcard_gets_the_bytes_of_a_sequence_in_one_piece() {
    let bytes = Vec::from_iter((0..=u8::MAX).cycle().take(1_000));
    let calls = Cell::new(0);
    let mut buffer = [0; 1_002];
    let out = Counted(ser_flavors::Slice::new(&mut buffer), &calls);
    let mut serializer = postcard::Serializer::from_flavor(out);
    as_bytes::serialize(&bytes, &mut serializer).unwrap();
    assert_eq!(buffer[..], postcard::to_vec(&bytes).unwrap());
    assert!(calls.take() <= 3);

    let read = |input| {
        let input = Counted(de_flavors::Slice::new(input), &calls);
        let mut deserializer = postcard::Deserializer::from_flavor(input);
        as_bytes::deserialize(&mut deserializer, Ok::<_, String>).ok()
    };
    assert_eq!(read(&buffer), Some(bytes));
    assert!(calls.take() <= 3);
    assert_eq!(read(&buffer[..1_001]), None);
}

/// A stream without a buffer.
struct Unbuffered(std::vec::IntoIter<u8>);

impl<'de> de_flavors::Flavor<'de> for Unbuffered {
    type Remainder = ();
    type PopError = std::fmt::Error;
    type FinalizeError = std::fmt::Error;

    fn pop(&mut self) -> Result<u8, std::fmt::Error> {
        self.0.next().ok_or(std::fmt::Error)
    }

    fn try_take_n(&mut self, _: usize) -> Result<&'de [u8], std::fmt::Error> {
        Err(std::fmt::Error)
    }

    fn finalize(self) -> std::fmt::Result {
        Ok(())
    }
}

#[test]
fn postcard_reads_an_encoding_from_a_stream_without_a_buffer() {
    let stream = Unbuffered(postcard::to_vec(&TreeStamp::seed()).unwrap().into_iter());
    let mut deserializer = postcard::Deserializer::from_flavor(stream);
    let read: TreeStamp = serde::Deserialize::deserialize(&mut deserializer).unwrap();
    assert_eq!(read, TreeStamp::seed());
}

#[test]
fn a_vector_clock() {
    let json = |dots| format!(r#"{{"actor":{{"node":1,"incarnation":1}},"vector":{dots}}}"#);
    let clock = VectorClock::resume(A, vector(3, 4));
    survives_everywhere(
        clock,
        &json(list(&[(1, 3), (2, 4)])),
        &[1, 1, 2, 1, 1, 3, 2, 1, 4],
    );
    refuses::<VectorClock>("not ascending", &[&json(list(&[(2, 4), (1, 3)]))]);
}

fn message(sender: Actor, a: u64, b: u64) -> BroadcastMessage<String> {
    BroadcastMessage::new(sender, vector(a, b), "m".to_owned()).unwrap()
}

/// `A` keeps its first message, and has buffered the second one of `B`.
fn busy_member() -> CausalBroadcast<String> {
    let limits = BroadcastLimits {
        pending_messages: 4,
        pending_bytes: 100,
        kept_messages: 5,
        kept_bytes: 101,
        relay: true,
    };
    let group = MatrixClock::with_members([A, B]).unwrap();
    let mut member = CausalBroadcast::new(A, group, limits).unwrap();
    assert_eq!(member.broadcast("m".to_owned()), Ok(message(A, 1, 0)));
    member.receive(message(B, 0, 2)).unwrap();
    member
}

#[test]
fn a_causal_broadcast() {
    let json = r#"{
        "me": $A,
        "limits": {
            "pending_messages": 4, "pending_bytes": 100,
            "kept_messages": 5, "kept_bytes": 101, "relay": true
        },
        "matrix": {"members": [[$A, $OURS], [$B, $THEIRS]], "removed": []},
        "delivered": $OURS,
        "kept": [{"sender": $A, "vector": $OURS, "payload": "m"}],
        "pending": [{"sender": $B, "vector": $THEIRS, "payload": "m"}],
        "counts": {
            "broadcast": 1, "delivered": 0, "duplicates": 0,
            "refused": 0, "evicted": 0, "uncounted": 0
        }
    }"#;
    let json = json
        .replace(char::is_whitespace, "")
        .replace("$A", r#"{"node":1,"incarnation":1}"#)
        .replace("$B", r#"{"node":2,"incarnation":1}"#)
        .replace("$OURS", &list(&[(1, 1)]))
        .replace("$THEIRS", &list(&[(2, 2)]));
    let bytes = [
        1, 1, // me
        4, 100, 5, 101, 1, // limits
        2, 1, 1, 1, 1, 1, 1, 2, 1, 1, 2, 1, 2, 0, // matrix
        1, 1, 1, 1, // delivered
        1, 1, 1, 1, 1, 1, 1, 1, b'm', // kept
        1, 2, 1, 1, 2, 1, 2, 1, b'm', // pending
        1, 0, 0, 0, 0, 0, // counts
    ];
    survives_everywhere(busy_member(), &json, &bytes);

    let mut member: CausalBroadcast<String> = postcard::from_bytes(&bytes).unwrap();
    member.receive(message(B, 0, 1)).unwrap();
    assert_eq!(member.poll_deliver(), Some(message(B, 0, 1)));
    assert_eq!(member.poll_deliver(), Some(message(B, 0, 2)));
}

#[test]
fn a_causal_broadcast_after_a_member_has_left() {
    for (leaver, last) in [(A, 0), (A, 1), (B, 1), (B, 2)] {
        let mut member = busy_member();
        member.leave(leaver, last).unwrap();
        survives(&member, &serde_json::to_string(&member).unwrap());
    }
}

#[test]
fn a_causal_broadcast_finds_the_kept_messages_after_a_gap() {
    let matrix = MatrixClock::with_members([A, B]).unwrap();
    let mut member = CausalBroadcast::new(A, matrix, BroadcastLimits::default()).unwrap();
    let sent = ["1", "2", "3", "4"].map(|text| member.broadcast(text.to_owned()).unwrap());
    let mut saved = serde_json::json!(member);
    saved["kept"].as_array_mut().unwrap().remove(1);
    let member: CausalBroadcast<String> = serde_json::from_value(saved).unwrap();
    assert!(member.kept(DotRange::new(A, 3, 4).unwrap()).eq(&sent[2..]));
}

#[test]
fn a_causal_broadcast_that_contradicts_itself_is_refused() {
    use serde_json::json;

    for (field, value, reason) in [
        ("/me/node", json!(3), "never was a member"),
        ("/delivered", json!([]), "differs"),
        ("/kept/0", json!(message(A, 2, 0)), "not delivered"),
        ("/kept", json!(vec![message(A, 1, 0); 2]), "not ascending"),
        ("/limits/kept_bytes", json!(1), "exceed the limits"),
        ("/limits/pending_messages", json!(1), "a pending message"),
        ("/limits/pending_bytes", json!(1), "a pending message"),
        ("/pending/0", json!(message(A, 1, 0)), "a pending message"),
        ("/pending/0", json!(message(B, 2, 1)), "a pending message"),
    ] {
        let mut saved = json!(busy_member());
        *saved.pointer_mut(field).unwrap() = value;
        refuses::<CausalBroadcast<String>>(reason, &[&saved.to_string()]);
    }
}
