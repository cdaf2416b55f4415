//! Values of serde's whole data model, under each of its attributes.
#![allow(clippy::disallowed_types, reason = "the tests need a random order")]

use std::collections::{BTreeMap, HashSet};
use std::fmt::Debug;
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use proptest::collection::{btree_map, hash_set, vec};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};
use uuid::Uuid;

use super::second;
use crate::codec::*;

macro_rules! types {
    ($($item:item)*) => {$(#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)] $item)*};
}

types! {
    struct Unit;
    struct Newtype(Option<()>);
    struct Pair(i8, char);

    enum Tree {
        Unit,
        Empty(),
        Numbers((u8, u16, u32, u64), (i16, i32, i64), (f32, f64), bool),
        Structs(Unit, Option<Unit>, Option<Newtype>, Pair),
        Text(String, Bytes),
        Readable(IpAddr, SocketAddr, Uuid, SystemTime),
        Json(Option<Value>),
        Set(HashSet<Option<Option<u8>>>),
        List(Vec<Self>),
        Map(BTreeMap<(u8, bool), Self>),
        Fields { maybe: Option<Option<Box<Self>>> },
        Internal(Box<Internal>),
        Adjacent(Box<Adjacent>),
        Untagged(Box<Untagged>),
        Tagged(Box<Tagged>),
        Flat(Box<Flat>),
    }

    #[serde(tag = "type")]
    enum Internal { Fields { tree: Tree } }
    #[serde(tag = "type", content = "content")]
    enum Adjacent { Newtype(Option<Tree>) }
    #[serde(untagged)]
    enum Untagged { Number(u8), Fields { tree: Tree } }
    #[serde(tag = "type")]
    struct Tagged { tree: Tree }
    struct Flat {
        #[serde(flatten)]
        fields: Renamed,
        #[serde(flatten)]
        others: BTreeMap<u16, Option<()>>,
    }
    #[serde(rename_all = "UPPERCASE")]
    struct Renamed {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        tree: Option<Tree>,
    }
}

fn trees() -> impl Strategy<Value = Tree> {
    let json = [
        None,
        Some(json!(null)),
        Some(json!({"a": [null, -1, 0.5, u64::MAX, {}]})),
    ];
    let leaves = prop_oneof![
        Just(Tree::Unit),
        any::<((u8, u16, u32, u64), (i16, i32, i64), (f32, f64), bool)>()
            .prop_map(|(a, b, c, d)| Tree::Numbers(a, b, c, d)),
        any::<(bool, Option<Option<()>>, i8, char)>().prop_map(|(a, b, c, d)| {
            Tree::Structs(Unit, a.then_some(Unit), b.map(Newtype), Pair(c, d))
        }),
        (".*", vec(NIL..=MARK, 0..300)).prop_map(|(text, bytes)| Tree::Text(text, bytes.into())),
        any::<(IpAddr, u16, u128)>().prop_map(|(ip, port, id)| {
            let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(id as u64);
            Tree::Readable(ip, (ip, port).into(), Uuid::from_u128(id), time)
        }),
        prop::sample::select(json.to_vec()).prop_map(Tree::Json),
        hash_set(any::<Option<Option<u8>>>(), 0..20).prop_map(Tree::Set),
    ];
    leaves.prop_recursive(4, 32, 2, |tree| {
        let maybe = || prop::option::of(tree.clone());
        let others = btree_map(any::<u16>(), any::<Option<()>>(), 0..20);
        prop_oneof![
            vec(tree.clone(), 0..3).prop_map(Tree::List),
            btree_map(any::<(u8, bool)>(), tree.clone(), 0..3).prop_map(Tree::Map),
            prop::option::of(maybe().prop_map(|tree| tree.map(Box::new)))
                .prop_map(|maybe| Tree::Fields { maybe }),
            (tree.clone()).prop_map(|tree| Tree::Internal(Internal::Fields { tree }.into())),
            maybe().prop_map(|tree| Tree::Adjacent(Adjacent::Newtype(tree).into())),
            (tree.clone()).prop_map(|tree| Tree::Untagged(Untagged::Fields { tree }.into())),
            (tree.clone()).prop_map(|tree| Tree::Tagged(Tagged { tree }.into())),
            (maybe(), others).prop_map(|(tree, others)| {
                let fields = Renamed { tree };
                Tree::Flat(Flat { fields, others }.into())
            }),
        ]
    })
}

/// The seed is fixed.
fn for_all<S: Strategy>(values: S, test: impl Fn(S::Value)) {
    let mut runner = TestRunner::deterministic();
    for _ in 0..quorate_test_kit::bound(200, 1000) {
        test(values.new_tree(&mut runner).unwrap().current());
    }
}

fn comes_back<T: Debug + DeserializeOwned + PartialEq + Serialize>(value: &T) {
    let (bytes, back) = write_checked(Encoding::Second, value, 64).unwrap();
    assert_eq!((&back, hash(&back)), (value, hash(value)));
    assert_eq!(bytes, second(value));
}

#[test]
fn a_stream_has_the_same_bytes_and_values_wherever_a_piece_ends() {
    for_all(
        (trees(), 0..200_usize, any::<i128>()),
        |(tree, room, wide)| {
            let value = (Some("x".repeat(PIECE_BYTES - room)), Some(tree), wide);
            let mut bytes = Vec::new();
            write_stream(Encoding::Second, &mut bytes, &value).unwrap();
            assert!(bytes == second(&value));
            let mut unmarked = Vec::new();
            encode::write(&mut unmarked, &value, Marks::Omit).unwrap();
            assert!(without_marks(&bytes) == unmarked);
            let read = |bytes: &mut Vec<u8>| read_stream(bytes, 0, &mut Vec::new(), 64);
            assert!(read(&mut bytes) == Some(value));
            bytes.push(0);
            assert!(read(&mut bytes).is_none());
            bytes.truncate(bytes.len() - 2);
            assert!(read(&mut bytes).is_none());
        },
    );
}

#[test]
fn a_stream_has_only_a_piece_in_memory() {
    struct Pieces(Vec<u8>);
    impl Write for Pieces {
        fn write(&mut self, piece: &[u8]) -> std::io::Result<usize> {
            assert!(piece.len() < 2 * PIECE_BYTES);
            self.0.write(piece)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    for encoding in [Encoding::First, Encoding::Second] {
        let value = Some(vec!["x".repeat(1_000); 1_000]);
        let mut out = Pieces(Vec::new());
        let mut buffer = Vec::new();
        write_stream(encoding, &mut out, &value).unwrap();
        assert!(read_stream(&mut out.0, 0, &mut buffer, 2) == Some(value));
        assert!(buffer.capacity() <= 2 * PIECE_BYTES);
    }
}

#[test]
fn the_second_encoding_keeps_every_value() {
    for_all(trees(), |tree| comes_back(&tree));
    for_all(any::<(u128, i128)>(), |(unsigned, signed)| {
        let wide = (unsigned >> (signed & 127), signed >> (unsigned & 127));
        comes_back(&wide);
        assert_eq!(write_checked(Encoding::First, &wide, 1).unwrap().1, wide);
    });
    comes_back(&Tree::Empty());
    let (_, nan) = write_checked(Encoding::Second, &f64::from_bits(!0), 1).unwrap();
    assert_eq!(nan.to_bits(), !0);
}

#[test]
fn the_first_encoding_refuses_exactly_the_values_that_it_does_not_keep() {
    for_all(trees(), |tree| {
        let bytes = write_own(Vec::new(), &tree);
        let is_kept = read_all(&bytes, 64).as_ref() == Ok(&tree);
        let checked = write_checked(Encoding::First, &tree, 64);
        assert_eq!(checked.ok(), is_kept.then_some((bytes, tree)));
    });
}

#[test]
fn sound_and_damaged_bytes_mean_the_same_as_in_rmp_serde() {
    for_all((trees(), any::<(usize, u8)>()), |(tree, (place, byte))| {
        let mut bytes = write_own(Vec::new(), &tree);
        assert_eq!(
            read::<Tree>(&bytes).ok(),
            rmp_serde::from_slice(&bytes).ok()
        );
        let place = 1 + place % (bytes.len() - 1);
        assert!(read::<Tree>(&bytes[..place]).is_err());
        bytes[place] = byte;
        let ours = read::<Tree>(&bytes);
        let theirs = rmp_serde::from_slice::<Tree>(&bytes);
        assert_eq!(hash(&ours.ok()), hash(&theirs.ok()), "{bytes:x?}");
    });
}

#[test]
fn an_extension_comes_back() {
    types! {
        #[serde(rename = "_ExtStruct")]
        struct Extension((i8, Bytes));
    }
    for length in [0, 1, 3, 16, 300] {
        let value = Extension((-3, vec![7; length].into()));
        assert_eq!(write_checked(Encoding::First, &value, 1).unwrap().1, value);
        comes_back(&value);
    }
}

#[test]
fn a_field_that_adds_its_own_some_comes_back() {
    fn some<'de, D: serde::Deserializer<'de>>(field: D) -> Result<Option<Option<u8>>, D::Error> {
        Option::deserialize(field).map(Some)
    }
    types! {
        #[serde(tag = "type")]
        struct Patch {
            #[serde(default, deserialize_with = "some", skip_serializing_if = "Option::is_none")]
            limit: Option<Option<u8>>,
        }
    }
    for limit in [None, Some(None), Some(Some(1))] {
        let mut bytes = vec![0];
        write_readable(Encoding::Second, &mut bytes, &Patch { limit }).unwrap();
        assert_eq!(read(&bytes[1..]), Ok(Patch { limit }));
    }
}

#[test]
fn a_refusal_names_the_part() {
    let set = Tree::Set((0..50).map(|number| Some(Some(number))).collect());
    let list = Tree::List(vec![set, Tree::Fields { maybe: Some(None) }]);
    let refused = write_checked(Encoding::First, &list, 64).unwrap_err();
    assert_eq!(refused, "`List.Fields.maybe` would come back changed");
    // `rmp-serde` cannot read this command.
    let refused = write_checked(Encoding::First, &Tagged { tree: Tree::Unit }, 64).unwrap_err();
    assert_eq!(refused, "unknown field `type`");

    types! {
        #[serde(untagged)]
        enum Amount { Small(u8), Large(u64), Wide(u128) }
        enum Command { Pay(Amount) }
    }
    let refused = |amount| write_checked(Encoding::Second, &Command::Pay(amount), 64).unwrap_err();
    assert_eq!(refused(Amount::Large(1)), "`Pay` would come back changed");
    assert!(refused(Amount::Wide(u128::MAX)).ends_with("enum Amount, in `Pay`"));
}
