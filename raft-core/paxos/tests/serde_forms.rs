//! The feature `serde`.

use std::fmt::Debug;

use quorate_paxos::{Config, Expected, Instant, NodeId, Paxos, Recovered, Save, Version, lease};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn assert_survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    let json = serde_json::to_string(value).unwrap();
    assert_eq!(&serde_json::from_str::<T>(&json).unwrap(), value);
    let bytes = postcard::to_vec(value).unwrap();
    assert_eq!(&postcard::from_bytes::<T>(&bytes).unwrap(), value);
}

#[test]
fn what_a_driver_sends_and_saves_survives_serde() {
    let now = Instant::ORIGIN;
    let config = Config::new(NodeId(1), [1, 2].map(NodeId));
    let mut paxos = Paxos::new(config, Recovered::default(), None, 1, now).unwrap();
    let swap = paxos.swap("key".into(), Expected::Any, "value".into(), now);
    swap.unwrap();
    let mut kinds = (false, false);
    while let Some(write) = paxos.poll_write() {
        assert_survives(&write.what);
        match &write.what {
            Save::Data(_) => kinds.0 = true,
            Save::Disk(_) => kinds.1 = true,
        }
        paxos.handle_written(write.receipt, now);
    }
    assert_eq!(kinds, (true, true));
    assert_survives(&paxos.poll_transmit().unwrap());
    let ballot = lease::Ballot::default();
    assert_survives(&lease::Message::Refused { ballot, round: 7 });
    assert_eq!(serde_json::to_string(&Version(7)).unwrap(), "7");
}

#[test]
fn a_message_is_its_version_its_kind_and_its_body() {
    let ballot = lease::Ballot::default();
    let bytes = postcard::to_vec(&lease::Message::Prepare { ballot }).unwrap();
    assert_eq!(bytes, [&[26, 1, 1][..], &[0; 24]].concat());
    assert!(postcard::from_bytes::<lease::Message>(&[1, 1]).is_err());
}
