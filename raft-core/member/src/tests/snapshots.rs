//! Which thread encodes a state, and when it is read back.

#![allow(clippy::disallowed_types, reason = "the tests need a random order")]

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use quorate_raft_node::{Frozen, Index, Node, NodeId, NodeOptions, RestoreError, StateMachine};
use quorate_test_kit::{soon, until};
use serde::de::DeserializeOwned;
use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Value, json};

use crate::codec::{self, Encoding};
use crate::replica::Replica;
use crate::snapshot::{ReadBack, freeze, read};
use crate::{App, ReadLevel};

thread_local! {
    static WRITES: Cell<u32> = const { Cell::new(0) };
    static READS: Cell<u32> = const { Cell::new(0) };
}

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
struct State {
    has_copy: bool,
    filler: Vec<String>,
    #[serde(serialize_with = "count_write", deserialize_with = "count_read")]
    is_bad: bool,
    marked: Option<Option<u8>>,
    #[serde(default, deserialize_with = "some")]
    #[serde(skip_serializing_if = "Option::is_none")]
    patch: Option<Option<u8>>,
    #[serde(deserialize_with = "borrowed")]
    borrowed: Option<String>,
    #[serde(serialize_with = "without_empty")]
    filtered: Vec<String>,
    #[serde(deserialize_with = "lossy_as_text")]
    number: u8,
}

/// Announces too many items.
fn without_empty<S: Serializer>(items: &[String], out: S) -> Result<S::Ok, S::Error> {
    let mut list = out.serialize_seq(Some(items.len()))?;
    for item in items.iter().filter(|item| !item.is_empty()) {
        list.serialize_element(item)?;
    }
    list.end()
}

/// Survives only the first encoding.
fn lossy_as_text<'de, D: Deserializer<'de>>(field: D) -> Result<u8, D::Error> {
    let is_text = field.is_human_readable();
    u8::deserialize(field).map(|number| if is_text { 0 } else { number })
}

fn count_write<S: Serializer>(is_bad: &bool, out: S) -> Result<S::Ok, S::Error> {
    WRITES.set(WRITES.get() + 1);
    is_bad.serialize(out)
}

fn count_read<'de, D: Deserializer<'de>>(field: D) -> Result<bool, D::Error> {
    READS.set(READS.get() + 1);
    let good = Some(bool::deserialize(field)?).filter(|is_bad| !is_bad);
    good.ok_or_else(|| serde::de::Error::custom("it is bad"))
}

fn some<'de, D: Deserializer<'de>>(field: D) -> Result<Option<Option<u8>>, D::Error> {
    Option::deserialize(field).map(Some)
}

fn borrowed<'de, D: Deserializer<'de>>(field: D) -> Result<Option<String>, D::Error> {
    Ok(Option::<&str>::deserialize(field)?.map(str::to_owned))
}

impl App for State {
    type Command = ();
    type Response = ();

    fn cheap_copy(&self) -> Option<Self> {
        self.has_copy.then(|| self.clone())
    }
}

impl StateMachine for State {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        unreachable!("the node calls `freeze`")
    }

    fn freeze(&self) -> Frozen {
        freeze(self, Encoding::Second, vec![7], ReadBack::default())
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        *self = codec::read_all(&data[1..], 8).map_err(RestoreError::new)?;
        Ok(())
    }
}

fn state(change: impl FnOnce(&mut State)) -> State {
    let mut state = State::default();
    change(&mut state);
    state
}

#[test]
fn the_apply_thread_reads_nothing_back_and_encodes_no_cheap_copy() {
    for has_copy in [false, true] {
        let state = state(|it| (it.has_copy, it.marked) = (has_copy, Some(None)));
        WRITES.set(0);
        READS.set(0);
        let frozen = state.freeze();
        assert_eq!((WRITES.get() == 0, READS.get()), (has_copy, 0));
        let bytes = frozen.into_bytes().unwrap();
        assert_eq!(READS.get(), 1);
        assert!(codec::read(&bytes[1..]) == Ok(state));
    }
}

#[test]
fn a_snapshot_above_the_limit_is_read_back_only_with_a_mark_or_after_a_failure() {
    let mut read_back = ReadBack::default();
    read_back.max_bytes = Some(1_000);
    let is_saved = |bytes, marked, read_back: ReadBack| {
        let filler = vec!["x".repeat(bytes)];
        let state = state(|it| (it.is_bad, it.filler, it.marked) = (true, filler, marked));
        let frozen = freeze(&state, Encoding::Second, Vec::new(), read_back);
        frozen.into_bytes().is_ok()
    };
    assert!(!is_saved(2_000, None, ReadBack::default()));
    assert!(is_saved(2_000, None, read_back.clone()));
    assert!(!is_saved(2_000, Some(None), read_back.clone()));
    assert!(!is_saved(2_000, None, read_back));
}

#[test]
fn what_the_snapshot_thread_cannot_keep_is_saved_by_the_next_attempt() {
    for mut state in [
        state(|it| it.filtered = vec!["x".repeat(70_000), String::new()]),
        state(|it| (it.patch, it.number) = (Some(None), 7)),
    ] {
        state.has_copy = true;
        let read_back = ReadBack::default();
        let save = || freeze(&state, Encoding::Second, Vec::new(), read_back.clone()).into_bytes();
        assert!(save().is_err());
        let saved = save().unwrap();
        state.filtered.truncate(1);
        assert!(codec::read(&saved) == Ok(state));
    }
}

#[tokio::test]
async fn a_snapshot_in_a_file_replaces_the_log_only_if_it_can_be_read() {
    let states = [
        state(|it| it.has_copy = true),
        state(|it| it.patch = Some(None)),
        state(|it| it.borrowed = Some("text".into())),
        state(|it| (it.has_copy, it.is_bad) = (true, true)),
    ];
    for mut state in states {
        state.filler = vec!["x".repeat(1_000); 1_200];
        let id = NodeId(1);
        let directory = tempfile::tempdir().unwrap();
        let open = |state| {
            let mut options = NodeOptions::new(quorate_raft_node::Config::new(id, [id]));
            options.snapshot_every = 1;
            let mut mesh = quorate_raft_node::Memory::mesh([id], 8).into_iter();
            Node::open(directory.path(), options, mesh.next().unwrap(), state).unwrap()
        };
        let node = open(state.clone());
        let _ = node.campaign().await;
        until("a snapshot", || {
            let counters = node.status().counters;
            counters.snapshots_saved + counters.snapshots_failed > 0
        })
        .await;
        assert_eq!(node.status().snapshot == Index::ZERO, state.is_bad);
        node.shutdown().await.unwrap();
        let node = open(State::default());
        let read = node.read(ReadLevel::Local, |state: &State, _| state.clone());
        assert_eq!(soon("a read", read).await.unwrap() != state, state.is_bad);
        node.shutdown().await.unwrap();
    }
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Job {
    has_copy: bool,
    #[serde(default = "three", skip_serializing_if = "is_zero")]
    retries: u8,
}

const fn three() -> u8 {
    3
}

const fn is_zero(number: &u8) -> bool {
    *number == 0
}

impl App for Job {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) -> Result<(), crate::StoreError> {
        Ok(())
    }

    fn cheap_copy(&self) -> Option<Self> {
        self.has_copy.then(|| self.clone())
    }
}

#[test]
fn a_state_that_comes_back_changed_is_refused_by_the_name_of_its_field() {
    for encoding in [Encoding::First, Encoding::Second] {
        for (has_copy, retries) in [(false, 0), (true, 0), (false, 1), (true, 1)] {
            let job = Job { has_copy, retries };
            let saved = freeze(&job, encoding, Vec::new(), ReadBack::default()).into_bytes();
            let is_named = saved.map_err(|it| it.to_string().contains("`retries` is left out"));
            assert_eq!(is_named.err(), (retries == 0).then_some(true));
            let shared = Replica::first(job).as_first();
            assert_eq!(shared.is_err(), retries == 0);
        }
    }
}

/// A program of version 2 with a state of any type.
#[derive(Deserialize, Serialize)]
#[serde(transparent)]
struct Second<T>(T);

impl<T: Send + 'static> App for Second<T> {
    type Command = ();
    type Response = ();
    const VERSION: u32 = 2;
}

/// Why version 2 refuses this state.
fn refusal<T: DeserializeOwned + Send + Serialize + 'static>(
    written_by: u32,
    state: &Value,
) -> Option<String> {
    let [first, second] = [Encoding::First, Encoding::Second].map(|encoding| {
        let mut bytes = Vec::new();
        codec::write_unchecked(encoding, &mut bytes, state).unwrap();
        read::<Second<T>>(&bytes, written_by).err()
    });
    assert_eq!(first, second);
    first
}

#[derive(Default, Deserialize, Eq, Hash, PartialEq, Serialize)]
#[serde(default)]
struct Account {
    #[serde(alias = "sum")]
    balance: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    note: Option<String>,
}

#[derive(Deserialize, Serialize)]
enum Holder {
    Person(Account),
    Nobody,
}

#[derive(Deserialize, Serialize)]
#[serde(tag = "type")]
enum Tagged {
    Open(Account),
    Closed(Account),
}

#[derive(Default, Deserialize, Serialize)]
struct Flat {
    #[serde(flatten)]
    account: Account,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Bank {
    by_name: HashMap<String, Account>,
    set: HashSet<Account>,
    holders: Vec<Option<Holder>>,
    tagged: Vec<Tagged>,
    flat: Flat,
    #[serde(skip)]
    _cache: u8,
}

/// Has `account` at one place, and sound accounts at all places.
fn banks_with(account: &Value) -> [(&'static str, Value); 5] {
    let sound = json!({"balance": 1, "note": "vip"});
    let bank = json!({
        "by_name": {"ann": sound, "bob": {"balance": 2}},
        "set": [sound, {"balance": 2}],
        "holders": [{"Person": sound}, "Nobody", null, {"Person": sound}],
        "tagged": [{"type": "Open", "balance": 1}, {"type": "Closed", "balance": 1}],
        "flat": sound,
    });
    [
        ("by_name.*", "/by_name/bob"),
        ("set.*", "/set/1"),
        ("holders.*.Person", "/holders/3/Person"),
        ("tagged.*", "/tagged/1"),
        ("flat", "/flat"),
    ]
    .map(|(path, pointer)| {
        let mut bank = bank.clone();
        let fields = bank.pointer_mut(pointer).unwrap().as_object_mut().unwrap();
        fields.retain(|name, _| name == "type");
        fields.extend(account.as_object().unwrap().clone());
        (path, bank)
    })
}

#[test]
fn an_unknown_field_beside_a_lacking_one_is_refused_at_any_place() {
    for (path, bank) in banks_with(&json!({"funds": 5})) {
        let why = refusal::<Bank>(3, &bank).unwrap();
        let names = format!("unknown field `{path}.funds`, and lacks the field `{path}.balance`");
        assert!(why.contains(&names), "{why}");
        for written_by in [1, 2] {
            let why = refusal::<Bank>(written_by, &bank).unwrap();
            assert!(
                why.contains("unknown field") && why.contains("funds"),
                "{why}"
            );
        }
    }
    let moved = json!([{"note": "vip"}, {"balance": 1, "first_balance": 5}]);
    assert!(refusal::<(Account, Account)>(3, &moved).is_some());
}

#[test]
fn added_skipped_and_aliased_fields_are_read() {
    for (written_by, account) in [
        // A rollback of an added field, beside one that is absent by right.
        (3, json!({"balance": 5, "limit": {"daily": 9}})),
        (3, json!({"balance": 5, "limit": 9, "note": null})),
        (3, json!({"sum": 5})),
        // An upgrade that adds `balance`, or renames it.
        (1, json!({"note": null})),
        (1, json!({"sum": 5})),
        (2, json!({"note": null})),
        (2, json!({"sum": 5})),
    ] {
        for (path, bank) in banks_with(&account) {
            assert_eq!(refusal::<Bank>(written_by, &bank), None, "{path} {account}");
        }
    }
}

#[test]
fn a_rename_is_found_behind_a_part_with_more_places_than_are_followed() {
    #[derive(Deserialize, Serialize)]
    struct Large {
        #[serde(flatten)]
        counts: BTreeMap<String, u8>,
    }

    #[derive(Deserialize, Serialize)]
    struct State<L, A> {
        large: L,
        account: A,
    }

    let large = &BTreeMap::from_iter((0..66_000).map(|number| (number.to_string(), 1)));
    let read_with = |account: Value| {
        let bytes = codec::write_own(Vec::new(), &State { large, account });
        read::<Second<State<Large, Account>>>(&bytes, 3).is_ok()
    };
    assert!(read_with(json!({"balance": 5, "limit": 9})));
    assert!(!read_with(json!({"funds": 5})));
}

#[test]
fn a_stream_fails_for_a_type_that_ignores_that_it_cannot_borrow() {
    struct Lenient;

    impl<'de> Deserialize<'de> for Lenient {
        fn deserialize<D: Deserializer<'de>>(field: D) -> Result<Self, D::Error> {
            let _ = <&str>::deserialize(field);
            Ok(Self)
        }
    }

    let mut bytes = codec::write_own(Vec::new(), &"text");
    assert!(codec::read_all::<Lenient>(&bytes, 8).is_ok());
    assert!(codec::read_stream::<Lenient>(&mut bytes, 0, &mut Vec::new(), 8).is_none());
}
