//! The feature `serde`. Users store these forms, so the golden values never change.

use std::fmt::Debug;

use quorate_transport::bulk::{BulkConfig, BulkMessage, Manifest, TransferId};
use quorate_transport::{Lane, NodeId, Received, Tagged, Transmit};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Deserialize, Serialize)]
#[serde(tag = "type")]
enum Envelope<T> {
    Letter { value: T },
}

#[track_caller]
fn golden<T: Debug + DeserializeOwned + PartialEq + Serialize>(
    value: &T,
    json: &str,
    bytes: &[u8],
) {
    assert_eq!(serde_json::to_string(value).unwrap(), json);
    assert_eq!(postcard::to_vec(value).unwrap(), bytes);
    let envelope = json!(Envelope::Letter { value });
    let Envelope::<T>::Letter { value: unpacked } = serde_json::from_value(envelope).unwrap();
    for read in [
        unpacked,
        serde_json::from_reader(json.as_bytes()).unwrap(),
        postcard::from_bytes(bytes).unwrap(),
    ] {
        assert_eq!(&read, value);
    }
}

#[test]
fn the_forms_never_change() {
    let id = TransferId(7);
    golden(
        &BulkMessage::Refusal { id, attempt: 2 },
        "[1,4,7,0,0,0,0,0,0,0,2,0,0,0,0,0,0,0]",
        &[18, 1, 4, 7, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0],
    );
    let manifest = Manifest {
        id,
        length: 8,
        tag: 9,
    };
    golden(&manifest, r#"{"id":7,"length":8,"tag":9}"#, &[7, 8, 9]);
    let message = Tagged {
        channel: 3,
        message: true,
    };
    golden(
        &Transmit {
            to: NodeId(2),
            lane: Lane::Log,
            message,
        },
        r#"{"to":2,"lane":"Log","message":{"channel":3,"message":true}}"#,
        &[2, 1, 3, 1],
    );
    let received = Received {
        from: NodeId(2),
        message: true,
    };
    golden(&received, r#"{"from":2,"message":true}"#, &[2, 1]);
    golden(
        &BulkConfig::default(),
        concat!(
            r#"{"chunk_bytes":65536,"max_chunk_bytes":1048576,"window_chunks":32,"#,
            r#""max_length_bytes":1099511627776,"max_outgoing":16,"max_incoming":8,"#,
            r#""max_incoming_per_peer":4,"retry_base":{"secs":0,"nanos":200000000},"#,
            r#""retry_cap":{"secs":5,"nanos":0},"patience":{"secs":60,"nanos":0}}"#,
        ),
        b"\x80\x80\x04\x80\x80\x40\x20\x80\x80\x80\x80\x80\x20\x10\x08\x04\
          \0\x80\x84\xaf\x5f\x05\0\x3c\0",
    );
}

#[test]
fn settings_have_defaults_and_are_checked() {
    let read = |json| serde_json::from_value::<BulkConfig>(json).map_err(|it| it.to_string());
    assert_eq!(read(json!({})), Ok(BulkConfig::default()));
    for (json, why) in [
        (json!({"window_chunks": 65}), "between 1 and 64"),
        (json!({"window": 8}), "unknown field `window`"),
    ] {
        assert!(read(json).unwrap_err().contains(why), "{why}");
    }
}
