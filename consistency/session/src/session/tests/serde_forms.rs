//! The serde forms of the values that a user sends or saves.

use core::fmt::Debug;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::session::{Indexes, Lineage, Position, SealedToken, Token, VectorToken};

#[derive(Debug, Deserialize, PartialEq, Serialize)]
#[serde(tag = "type")]
enum Tagged<T> {
    Sent { value: T },
}

#[track_caller]
fn survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(
    value: T,
    json: &str,
    bytes: &[u8],
) {
    assert_eq!(serde_json::to_string(&value).unwrap(), json);
    assert_eq!(
        serde_json::from_reader::<_, T>(json.as_bytes()).unwrap(),
        value
    );
    assert_eq!(postcard::to_vec(&value).unwrap(), bytes);
    assert_eq!(postcard::from_bytes::<T>(bytes).unwrap(), value);
    let tagged = Tagged::Sent { value };
    let tree = serde_json::to_value(&tagged).unwrap();
    assert_eq!(serde_json::from_value::<Tagged<T>>(tree).unwrap(), tagged);
}

#[test]
fn tokens_are_their_text() {
    let token: Token = "2.AgAEAAIi".parse().unwrap();
    survives(token, r#""2.AgAEAAIi""#, b"\x0a2.AgAEAAIi");
    let sealed: SealedToken = "2.AgAEAAIi.tQ".parse().unwrap();
    survives(sealed, r#""2.AgAEAAIi.tQ""#, b"\x0d2.AgAEAAIi.tQ");
    let vector = super::vectors::token();
    survives(vector, r#""v1.BAEBAQMBAgEE""#, b"\x0fv1.BAEBAQMBAgEE");
    assert!(serde_json::from_str::<SealedToken>(r#""2.AgAEAAIi""#).is_err());
    assert!(serde_json::from_str::<VectorToken>(r#""v1.BAEB""#).is_err());
}

#[test]
fn positions_and_lineages() {
    survives(Position::new(1, 17), r#"{"epoch":1,"index":17}"#, &[1, 17]);
    let mut lineage = Lineage::new(7, 0);
    lineage.failover(1, 15, Indexes::Continue).unwrap();
    survives(
        lineage,
        "[1,7,1,0,1,7,0,15,1]",
        &[9, 1, 7, 1, 0, 1, 7, 0, 15, 1],
    );
    assert!(serde_json::from_str::<Lineage>("[1,7]").is_err());
}
