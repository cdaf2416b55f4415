use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use bytes::Bytes;
use serde::{Deserialize, Deserializer};

use super::*;

trait Value: Default + Serialize + DeserializeOwned + 'static {}
impl<T: Default + Serialize + DeserializeOwned + 'static> Value for T {}

#[derive(Default, Deserialize, Serialize)]
struct Old {
    sum: u32,
}

#[derive(Default, Deserialize, Serialize)]
struct New {
    sum: u32,
    #[serde(default)]
    fee: u32,
}

fn type_of<T: Serialize + DeserializeOwned + 'static>(value: &T) -> TypeHash {
    let hashed = hash_state(value, &|| Duration::MAX).unwrap();
    assert_eq!(Ok(hashed.value), crate::codec::hash(value));
    hashed.of_type
}

#[test]
fn the_outline_shows_a_new_field_at_each_place() {
    #[derive(Deserialize, Serialize)]
    enum Answer<T> {
        Nothing,
        Pair(String, T),
        Named { value: T },
    }
    #[derive(Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
    struct Id(u64);
    fn outlines<T: Value>() -> [&'static Outline; 6] {
        [
            Outline::of::<T>(),
            Outline::of::<Result<Option<Box<T>>, String>>(),
            Outline::of::<Vec<Answer<T>>>(),
            Outline::of::<BTreeMap<Id, T>>(),
            Outline::of::<(bool, Old, Answer<u8>, Vec<u8>, Bytes, T)>(),
            Outline::of::<BTreeMap<(String, u8), [T; 2]>>(),
        ]
    }
    let all = [outlines::<Old>(), outlines::<New>()].concat();
    assert!(all.iter().all(|it| !it.is_partial), "{all:?}");
    let hashes = BTreeSet::from_iter(all.iter().map(|it| it.hash));
    assert_eq!(hashes.len(), all.len());
}

#[test]
fn other_values_names_of_types_and_widths_leave_the_type_equal() {
    #[derive(Deserialize, Serialize)]
    struct Wider {
        sum: u64,
    }
    let expected = type_of(&Ok::<_, String>(Some(Old { sum: 1 })));
    for value in [Ok(Some(Wider { sum: 2 })), Ok(None), Err(String::new())] {
        assert_eq!(type_of(&value), expected);
    }
}

#[test]
fn the_values_show_a_new_field_that_the_outline_hides() {
    #[derive(Deserialize, Serialize)]
    #[serde(tag = "kind")]
    enum Tagged<T> {
        Paid(T),
    }
    #[derive(Deserialize, Serialize)]
    #[serde(untagged)]
    enum Untagged<T> {
        Paid(T),
    }
    #[derive(Deserialize, Serialize)]
    struct Flat<T> {
        #[serde(flatten)]
        inner: T,
    }
    fn types<T: Value>(value: impl Fn() -> T) -> [TypeHash; 4] {
        let address = SocketAddr::from(([127, 0, 0, 1], 1));
        [
            type_of(&Tagged::Paid(value())),
            type_of(&Untagged::Paid(value())),
            type_of(&Flat { inner: value() }),
            type_of(&(address, value())),
        ]
    }
    assert_eq!(types(Old::default), types(|| Old { sum: 7 }));
    for (old, new) in types(Old::default).into_iter().zip(types(New::default)) {
        assert_ne!(old.short(), new.short());
    }
}

#[test]
fn a_recursive_type_and_one_that_panics_have_an_outline() {
    #[derive(Default, Deserialize, Serialize)]
    struct Tree {
        left: Option<Box<Self>>,
        right: Option<Box<Self>>,
    }
    struct Fragile;
    impl<'de> Deserialize<'de> for Fragile {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            assert_eq!(String::deserialize(from)?, "expected");
            Ok(Self)
        }
    }
    assert!(Outline::of::<(Fragile, u8)>().is_partial);
    assert_eq!(type_of(&Some(Tree::default())), type_of(&None::<Tree>));
}

#[test]
fn the_hashing_of_a_large_state_gives_up_when_no_time_is_left() {
    let is_hashed = |state: &(Vec<u8>, Bytes), left| hash_state(state, &|| left).is_ok();
    let small = (vec![0; 100], Bytes::new());
    let many = (vec![0; 10_000], Bytes::new());
    let long = (Vec::new(), Bytes::from(vec![0; 1 << 20]));
    assert!(is_hashed(&small, Duration::ZERO));
    assert!(!is_hashed(&many, Duration::ZERO));
    assert!(is_hashed(&many, Duration::from_millis(1)));
    assert!(!is_hashed(&long, Duration::from_millis(1)));
    assert!(is_hashed(&long, Duration::from_millis(2)));
}
