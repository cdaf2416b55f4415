use std::collections::BTreeMap;

use serde::de::IgnoredAny;

use super::*;

mod values;

#[derive(Debug, Deserialize, Serialize)]
enum Filter {
    All,
    Not(Box<Self>),
}

#[test]
fn a_chain_of_variants_is_refused_before_it_overflows_the_stack() {
    let chain = |length| [b"\x81\xa3Not".repeat(length), b"\xa3All".to_vec()].concat();
    assert!(read_all::<Filter>(&chain(64), 64).is_ok());
    for length in [65, 200_000] {
        let refused = read_all::<Filter>(&chain(length), 64).unwrap_err();
        assert_eq!(refused, "it is nested more than 64 levels deep");
    }
}

#[test]
fn only_lists_and_maps_count_as_levels() {
    // Their bytes look like the heads of lists.
    let integers = (
        0x91_u8,
        0x9191_u16,
        0x9191_9191_u32,
        u64::MAX / 255 * 0x91,
        -0x6f_i8,
        -0x6e6f_i16,
    );
    let floats = (f32::from_bits(0x9191_9191), f64::from_bits(integers.3));
    let long = [2, 40, 300, 70_000].map(|length| {
        let map = BTreeMap::from_iter((0..length).map(|key| (key, ())));
        let bytes = Bytes::from(vec![0x91; length]);
        ("ё".repeat(length), bytes, vec![true; length], map)
    });
    let bytes = write_own(Vec::new(), &(integers, floats, long, [[[0]]]));
    assert!(decode::read::<IgnoredAny, false>(&bytes, 4, Unknown::Skip).is_ok());
    assert!(decode::read::<IgnoredAny, false>(&bytes, 3, Unknown::Skip).is_err());
}

#[test]
fn own_types_are_read_only_in_the_form_that_releases_write() {
    #[derive(Debug, Deserialize, PartialEq, Serialize)]
    enum Request {
        Ping,
        Pin { cluster: u128, ids: Vec<u8> },
        Wait(std::time::Duration, BTreeMap<u8, Option<Box<Self>>>),
    }
    let cluster = u128::MAX - 0x1234;
    let ids = vec![1, 200];
    let pin = Request::Pin { cluster, ids };
    let unnamed = rmp_serde::to_vec(&pin).unwrap();
    assert_eq!(read(&unnamed).as_ref(), Ok(&pin));
    let refused = read_own::<Request>(&unnamed).unwrap_err();
    assert_eq!(refused, "expected a map, in `Pin`");
    assert_eq!(read_own::<Request>(&[0]).unwrap_err(), "expected a name");
    let refused = read_own::<Vec<u8>>(&[0xc4, 1, 7]).unwrap_err();
    assert_eq!(refused, "expected a list");

    let all = [
        (1, Some(pin.into())),
        (2, Some(Request::Ping.into())),
        (3, None),
    ];
    let request = Request::Wait(std::time::Duration::MAX, all.into());
    let bytes = write_own(Vec::new(), &request);
    assert_eq!(read_all_own(&bytes, 8), Ok(request));
}

#[test]
fn values_that_share_a_buffer_keep_their_bytes() {
    let values = Vec::from_iter((0..=u8::MAX).map(|byte| vec![byte; usize::from(byte) % 80]));
    let frozen = Vec::from_iter(values.iter().cloned().map(freeze));
    assert_eq!(frozen, values);
    assert_eq!(frozen[1].as_ptr_range().end, frozen[2].as_ptr());
}

#[test]
fn an_unknown_field_is_refused_in_every_container() {
    #[derive(Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
    struct Old {
        known: u128,
    }
    #[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd, Serialize)]
    struct New {
        known: u128,
        extra: u8,
    }
    #[derive(Debug, Deserialize, PartialEq, Serialize)]
    struct Newtype<T>(T);
    #[derive(Debug, Deserialize, PartialEq, Serialize)]
    enum Within<T: Ord> {
        List(Vec<Option<Newtype<T>>>),
        Tuple(u8, T),
        Struct { field: T },
        Value(BTreeMap<u8, T>),
        Key(BTreeMap<T, u8>),
    }
    fn all<T: Ord>(value: impl Fn() -> T) -> [Within<T>; 5] {
        [
            Within::List(vec![None, Some(Newtype(value()))]),
            Within::Tuple(0, value()),
            Within::Struct { field: value() },
            Within::Value([(0, value())].into()),
            Within::Key([(value(), 0)].into()),
        ]
    }
    for old in all(|| Old { known: u128::MAX }) {
        assert_eq!(read_all(&write_own(Vec::new(), &old), 64), Ok(old));
    }
    let ends = ["extra`", "extra`", "field.extra`", "0.extra`", "Key.extra`"];
    for (new, end) in all(|| New { known: 1, extra: 2 }).iter().zip(ends) {
        let refused = read_all::<Within<Old>>(&write_own(Vec::new(), new), 64).unwrap_err();
        assert_eq!(
            read_all::<Within<Old>>(&second(new), 64).unwrap_err(),
            refused
        );
        assert!(read::<Within<Old>>(&second(new)).is_ok());
        assert!(
            refused.starts_with("unknown field") && refused.ends_with(end),
            "{refused}"
        );
    }
}

#[test]
fn any_byte_after_the_value_is_refused() {
    assert_eq!(read_all(&[7], 1), Ok(7_u8));
    for byte in 0..=u8::MAX {
        assert!(read_all::<u8>(&[7, byte], 1).is_err(), "{byte}");
    }
}

fn second(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode::write(&mut bytes, value, Marks::Write).unwrap();
    bytes
}

#[test]
fn a_chain_of_marks_is_refused_before_it_overflows_the_stack() {
    let refused = read::<IgnoredAny>(&vec![MARK; 200_000]).unwrap_err();
    assert_eq!(refused, "it is nested more than 1024 levels deep");
    assert!(read::<IgnoredAny>(&b"\x81\x00".repeat(200_000)).is_err());
}

#[test]
fn the_second_encoding_and_the_hash_never_change() {
    let value = (
        [None, Some(None), Some(Some(()))],
        std::net::Ipv4Addr::LOCALHOST,
        (7_u128, -1_i8, 0.5_f32, true, std::marker::PhantomData::<u8>),
        BTreeMap::from([('k', vec![Filter::Not(Box::new(Filter::All))])]),
        Bytes::from("b"),
    );
    let bytes =
        b"\xc1\x95\x93\xc0\xc1\xc0\xc1\xc1\xc0\xa9127.0.0.1\x95\x07\xff\xca\x3f\0\0\0\xc3\xc0\
        \x81\xa1k\x91\x81\xa3Not\xa3All\xc4\x01b";
    assert_eq!(second(&value), bytes);
    assert_eq!(hash(&value), Ok(15_996_856_578_861_737_480));
}

#[test]
fn the_hash_ignores_order_widths_and_the_names_of_types() {
    #[derive(Serialize)]
    struct Reversed {
        b: Vec<i128>,
        a: Vec<u8>,
    }
    let reversed = Reversed {
        b: vec![3, -2],
        a: vec![1],
    };
    let map = BTreeMap::from([("a", vec![1]), ("b", vec![-2, 3])]);
    assert_eq!(hash(&reversed), hash(&map));
    assert_eq!(hash(&f32::NAN), hash(&f64::from_bits(u64::MAX)));
}

#[test]
fn similar_values_have_different_hashes() {
    let mut hashes = vec![
        hash(&u128::MAX),
        hash(&-1),
        hash(&u64::MAX),
        hash(&(1_u128 << 64)),
    ];
    hashes.extend([None, Some(None), Some(Some(()))].iter().map(hash));
    for a in 0..100_usize {
        hashes.extend([hash(&a), hash(&"\0".repeat(a)), hash(&vec![(); a])]);
        hashes.extend([Ok(a), Err(a)].iter().map(hash));
        for b in 0..100 {
            hashes.extend([hash(&(a, b)), hash(&((a,), b)), hash(&((a, b),))]);
            hashes.push(hash(&BTreeMap::from([(0, a), (1, b)])));
        }
        for b in 0..=a {
            hashes.extend([hash(&vec![a, b]), hash(&vec![vec![a], vec![b]])]);
            hashes.push(hash(&vec![vec![a, b], vec![]]));
        }
    }
    assert_eq!(
        std::collections::BTreeSet::from_iter(&hashes).len(),
        hashes.len()
    );
}

#[test]
fn a_fingerprint_sees_each_byte_of_a_long_text() {
    let text = "x".repeat(300);
    let unchanged = fingerprint(&text);
    for at in 0..text.len() {
        let mut changed = text.clone();
        changed.replace_range(at..=at, "y");
        assert_ne!(fingerprint(&changed), unchanged, "byte {at}");
    }
}

/// Under a tag, 0.1.4 would refuse a byte string. It would also give one another hash.
#[test]
fn a_type_with_its_own_encoding_stays_a_list_of_numbers() {
    #[derive(Debug, Deserialize, PartialEq, Serialize)]
    #[serde(tag = "type")]
    enum Command<T> {
        Merge { stamp: T },
    }
    const WRITTEN_BY_0_1_4: &[u8] = b"\x82\xa4type\xa5Merge\xa5stamp\x94@\x00\xcc\xc8\x01";
    let numbers = vec![64, 0, 200, 1];
    let stamp = quorate_clocks::TreeStamp::from_bytes(&numbers).unwrap();
    let command = Command::Merge { stamp };
    assert_eq!(write_own(Vec::new(), &command), WRITTEN_BY_0_1_4);
    assert_eq!(second(&command), [&[MARK], WRITTEN_BY_0_1_4].concat());
    assert_eq!(hash(&command), hash(&Command::Merge { stamp: numbers }));
    assert_eq!(read(WRITTEN_BY_0_1_4), Ok(command));
}
