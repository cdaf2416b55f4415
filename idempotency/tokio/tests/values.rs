//! The inputs and the results of `call`.
#![allow(clippy::disallowed_types, reason = "hash order must not matter")]

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::CString;
use std::fmt::Debug;

use quorate_idempotency::Claim;
use quorate_idempotency_tokio::{CallError, Fingerprint, Once, OnceError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::world::{Database, MOST_BYTES, key, stored};

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
enum Payment {
    Cash,
    Coupon(char),
    Split(i8, bool),
    Card {
        number: u128,
        fee: f32,
        note: Option<String>,
    },
}

async fn is_same_input(first: impl Serialize, second: impl Serialize) -> bool {
    let once = Once::new(Database::default());
    let work = async |_| anyhow::Ok(());
    once.call(&key("a"), &first, work).await.unwrap();
    match once.call(&key("a"), &second, work).await {
        Err(CallError::Mismatch) => false,
        other => other.map(|()| true).unwrap(),
    }
}

/// What a retry gets, or `None` if the result is lost.
async fn replay<T: Serialize + DeserializeOwned>(
    result: impl Serialize + DeserializeOwned,
) -> Option<T> {
    let once = Once::new(Database::default()).repeatable();
    once.call(&key("a"), &(), async |_| anyhow::Ok(result))
        .await
        .unwrap();
    match once.call(&key("a"), &(), async |_| Err("ran again")).await {
        Err(CallError::ResultLost(_)) => None,
        other => Some(other.unwrap()),
    }
}

/// Stored keys have these formats, so the two texts never change.
#[tokio::test]
async fn the_formats_of_an_input_and_a_result_are_pinned() {
    let card = Payment::Card {
        number: 7,
        fee: 0.5,
        note: None,
    };
    let payments = vec![
        Payment::Cash,
        Payment::Coupon('é'),
        Payment::Split(-1, true),
        card,
    ];
    let map = HashMap::from([(2, Some(())), (10, None)]);
    let input = (
        &payments,
        map,
        HashSet::from([2, 1]),
        f64::NAN,
        CString::from(c"x"),
    );
    let text = format!(
        r#"[[4"Cash,6"Coupon2"é,5"Split[-1,true,],4"Card[3"fee:f3fe0000000000000,6"number:7,],],m[10:none,2:?(),],[1,2,],nan,b{},]"#,
        Fingerprint::of([("bytes", &b"x"[..])])
    );
    let json = r#"["Cash",{"Coupon":"é"},{"Split":[-1,true]},{"Card":{"number":7,"fee":0.5,"note":null}}]"#;
    let once = Once::new(Database::default());
    let work = async |_| anyhow::Ok(payments.clone());
    for _ in 0..2 {
        assert_eq!(once.call(&key("a"), &input, work).await.unwrap(), payments);
    }
    let fingerprint = Fingerprint::of([("input", text.as_bytes())]);
    let record = stored(&once, &key("a"), fingerprint).await;
    assert_eq!(record, Claim::Replay(json.into()));
}

#[tokio::test]
async fn only_the_value_of_an_input_counts() {
    let map = || -> HashMap<_, HashSet<_>> {
        (0..20)
            .map(|n| ((n, u128::MAX), (0..n).collect()))
            .collect()
    };
    assert!(is_same_input(map(), map()).await);
    assert!(is_same_input(f64::NAN, -f64::NAN).await);
    assert!(!is_same_input(f64::NAN, f64::INFINITY).await);
    assert!(!is_same_input(vec![1, 2], vec![2, 1]).await);
    assert!(!is_same_input(json!({"a": []}), json!({"a": {}})).await);
    assert!(!is_same_input(None::<()>, Some(None::<()>)).await);
    assert!(!is_same_input(["a", "b"], ["a,1\"b"]).await);

    /// A number of `serde_json` with its feature `arbitrary_precision`.
    #[derive(Serialize)]
    struct Number {
        #[serde(rename = "$serde_json::private::Number")]
        digits: &'static str,
    }
    let [one, more] = ["1.0", "1.000000000000000001"].map(|digits| Number { digits });
    assert!(!is_same_input(one, more).await);
}

#[tokio::test]
async fn an_input_that_cannot_be_serialized_runs_nothing() {
    let before_1970 = std::time::UNIX_EPOCH - crate::world::SECOND;
    let once = Once::new(Database::default());
    let result = once
        .call(&key("a"), &before_1970, async |_| Err::<(), _>("ran"))
        .await;
    assert!(matches!(result, Err(CallError::Other(OnceError::Input(_)))));
}

#[tokio::test]
async fn a_replay_equals_the_result_or_is_an_error() {
    async fn check<T: Clone + Debug + DeserializeOwned + PartialEq + Serialize>(
        result: T,
        is_kept: bool,
    ) {
        assert_eq!(replay(result.clone()).await, is_kept.then_some(result));
    }
    for n in 1..100 {
        check(1e-7 / f64::from(n), true).await;
    }
    check((u128::MAX, json!({"a": [null, 0.1]})), true).await;
    check((0..50).collect::<HashSet<_>>(), true).await;
    check(Some(f64::NAN), false).await;
    check(Some(None::<u8>), false).await;
    check(BTreeMap::from([((1, 2), 3)]), false).await;
    check(Some("x".repeat(MOST_BYTES)), false).await;
    // A deploy has changed the type.
    assert_eq!(replay::<u32>(Payment::Cash).await, None);
}

#[tokio::test]
async fn a_call_can_be_spawned_with_an_input_that_is_not_sync() {
    let once = Once::new(Database::default());
    let input = std::cell::Cell::new(7);
    let call = async move { once.call(&key("a"), &input, async |_| anyhow::Ok(())).await };
    tokio::spawn(call).await.unwrap().unwrap();
}
