//! The feature `serde`. Users store these forms, so the golden values never change.

use std::fmt::Debug;

use expect_test::expect;
use quorate_clocks::NodeId;
use quorate_raft_core::multi::{GroupId, GroupPersist, MultiConfig, Parcel};
use quorate_raft_core::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::admission::{leader, three};
use super::wire::{at, hex};
use crate::common::ANY_DISK;
use crate::common::TIMEOUT;

#[derive(Deserialize, Serialize)]
#[serde(tag = "type")]
enum Envelope<T> {
    Letter { value: T },
}

/// Reads `value` back in every way. Returns its JSON and its postcard bytes, on a line each.
fn round_trip<T: Debug + DeserializeOwned + PartialEq + Serialize>(value: &T) -> String {
    let json = serde_json::to_string(value).unwrap();
    let bytes = postcard::to_vec(value).unwrap();
    let envelope = serde_json::to_string(&Envelope::Letter { value }).unwrap();
    let Envelope::<T>::Letter { value: unpacked } = serde_json::from_str(&envelope).unwrap();
    for read in [
        unpacked,
        serde_json::from_reader(json.as_bytes()).unwrap(),
        serde_json::from_value(json!(value)).unwrap(),
        postcard::from_bytes(&bytes).unwrap(),
    ] {
        assert_eq!(&read, value);
        // `==` ignores the records of a membership.
        assert_eq!(postcard::to_vec(&read).unwrap(), bytes);
    }
    format!("{json}\n{}", hex(&bytes))
}

#[track_caller]
fn refuses<T: Debug + DeserializeOwned>(json: Value, why: &str) {
    let error = serde_json::from_value::<T>(json).unwrap_err().to_string();
    assert!(error.contains(why), "{error}");
}

/// Like [`round_trip`], for a value whose form is bytes. Also damages them.
fn encoded<T: Debug + DeserializeOwned + PartialEq + Serialize>(value: &T) -> String {
    let bytes: Vec<u8> = serde_json::from_value(json!(value)).unwrap();
    refuses::<T>(json!([&[99], &bytes[1..]].concat()), "version 99");
    refuses::<T>(json!([&bytes[..], &[0]].concat()), "follow the end");
    for at in 0..bytes.len() {
        refuses::<T>(json!(bytes[..at]), "ends early");
        let mut damaged = bytes.clone();
        damaged[at] ^= 0xff;
        if let Ok(other) = serde_json::from_value::<T>(json!(damaged)) {
            round_trip(&other);
        }
    }
    round_trip(value)
}

fn members() -> Membership {
    let voters = Membership::of_voters([1, 2].map(NodeId)).unwrap();
    let members = voters.with_witnesses([NodeId(2)]).unwrap();
    members.with_learners([NodeId(3)]).unwrap()
}

fn persist() -> Persist {
    let payloads = [
        Payload::Empty,
        Payload::Command("x".into()),
        Payload::Membership(members()),
    ];
    let entry = |(index, payload)| Entry {
        position: at(index, 4),
        payload,
    };
    Persist {
        hard_state: Some(HardState {
            term: Term(4),
            vote: Some(NodeId(2)),
        }),
        snapshot: Some(Snapshot {
            position: at(7, 3),
            membership: members(),
            data: "ab".into(),
        }),
        entries: (8..).zip(payloads).map(entry).collect(),
    }
}

#[test]
fn the_forms_never_change() {
    let group = GroupId(7);
    let message = Message::Commit(Commit {
        term: Term(3),
        commit: Index(9),
    });
    let persist = persist();
    let entries = Vec::from(persist.entries.clone());
    let change = MembershipChange::of(Index(5), &members())
        .read_replica(NodeId(4))
        .at(NodeId(4), "d:1")
        .through(Transition::Joint)
        .even_if_behind();
    let mut config = Config::founding(NodeId(1), members());
    config.founding = quorate_raft_core::Founding::Auto;
    config.zones = [(NodeId(1), 10), (NodeId(u64::MAX), 20)].into();
    config.log_regression = LogRegression::Halt;
    config.clock_drift_ppm = 10_000;
    let mut multi = MultiConfig::new(config.clone());
    multi.hibernate_after = None;
    let forms = [
        ("Message", encoded(&message)),
        ("Parcel::Group", encoded(&Parcel::Group { group, message })),
        ("Parcel::Beats", encoded(&Parcel::Beats(Box::default()))),
        ("HardState", encoded(&persist.hard_state.unwrap())),
        ("Snapshot", encoded(persist.snapshot.as_ref().unwrap())),
        ("Entries", encoded(&persist.entries)),
        ("Payload", encoded(&entries[1].payload)),
        ("Vec<Entry>", round_trip(&entries)),
        ("Persist", round_trip(&Persist::default())),
        ("GroupPersist", round_trip(&GroupPersist { group, persist })),
        ("Membership", encoded(&members())),
        ("QuorumSet", encoded(members().voters())),
        ("MembershipChange", encoded(&change)),
        ("DiskRecord", encoded(&DiskRecord::of_member(DiskId(7)))),
        ("ids", round_trip(&(DiskId(7), ClusterId(u128::MAX)))),
        ("enums", round_trip(&(Role::Leader, Transition::Joint))),
        ("Config", round_trip(&config)),
        ("MultiConfig", round_trip(&multi)),
    ];
    let forms = forms.map(|(name, form)| format!("# {name}\n{form}\n"));
    let golden = include_str!("serde_forms.txt");
    assert_eq!(golden.lines().count(), 3 * forms.len());
    for form in forms {
        assert!(golden.contains(&form), "{form}");
    }
}

#[test]
fn borrowed_values_serialise_like_owned_ones() {
    let owned = persist();
    let write = PersistRef {
        hard_state: owned.hard_state,
        snapshot: owned.snapshot.as_ref(),
        entries: &owned.entries,
    };
    let entry = owned.entries.last().unwrap();
    let bytes = postcard::to_vec(&(write, entry)).unwrap();
    assert_eq!(
        postcard::from_bytes(&bytes),
        Ok((persist(), entry.to_owned()))
    );
    assert_eq!(json!((write, entry)), json!((persist(), entry.to_owned())));
}

#[test]
fn the_records_of_a_running_cluster_come_back() {
    let mut cluster = three();
    cluster.run(TIMEOUT);
    let id = leader(&cluster);
    round_trip(cluster.node(id).disk.record.as_ref().unwrap());
    let status = cluster.raft(id).status();
    let read: Membership = serde_json::from_value(json!(status.membership)).unwrap();
    assert!(read.cluster().is_some() && read.is_identical(&status.membership));

    let shown = json!(status);
    let disk = read.contact(NodeId(2)).unwrap().disk.unwrap();
    assert_eq!(shown["membership"]["contacts"]["2"]["disk"], json!(disk));
    assert_eq!(shown["peers"][0]["matched"], status.commit.0);
    // A settings file has no place for these records, and must not drop them silently.
    serde_json::to_value(Config::founding(NodeId(id), read)).unwrap_err();
}

#[test]
fn a_status_is_readable() {
    let config = Config::founding(NodeId(1), members());
    let raft = Raft::new(
        config,
        Recovered::default(),
        ANY_DISK,
        1,
        quorate_clocks::Instant::ORIGIN,
    )
    .unwrap();
    let mut status = raft.status();
    status.rejected = Some(Rejection::Removed { by: NodeId(2) });
    status.conflicts.push(Conflict::OtherFounders {
        peer: NodeId(2),
        ours: members(),
        theirs: Membership::default(),
    });
    expect![[r#"{"id":1,"role":"Follower","term":0,"leader":null,"last":{"term":0,"index":0},"start":{"term":0,"index":0},"commit":0,"applied":0,"durable":0,"membership":{"voters":[1,2],"outgoing":null,"learners":[3],"witnesses":[2],"contacts":{}},"membership_index":0,"transferring":null,"peers":[],"is_admitted":true,"unaware_founders":[],"rejected":{"Removed":{"by":2}},"conflicts":[{"OtherFounders":{"peer":2,"ours":{"voters":[1,2],"outgoing":null,"learners":[3],"witnesses":[2],"contacts":{}},"theirs":{"voters":[],"outgoing":null,"learners":[],"witnesses":[],"contacts":{}}}}],"dropped_messages":0,"cluster":null,"previous_cluster":null,"paused_by":null,"lost":null,"remembered":[]}"#]].assert_eq(&serde_json::to_string(&status).unwrap());
    expect!["010000000000000000000002010200010301020000000001000102020100020201020001030102000000000000000000000000"].assert_eq(&hex(&postcard::to_vec(&status).unwrap()));
}

#[test]
fn missing_settings_get_their_defaults() {
    let read = serde_json::from_value(json!({"id": 1, "founders": {"voters": [3, 1, 2]}}));
    assert_eq!(
        read.ok(),
        Some(Config::new(NodeId(1), [1, 2, 3].map(NodeId)))
    );
    let read = serde_json::from_value(json!({"groups": {"id": 4}}));
    assert_eq!(
        read.ok(),
        Some(MultiConfig::new(Config::joining(NodeId(4))))
    );
}

#[test]
fn founders_have_weights_and_groups_up_to_the_greatest_depth() {
    let mut set = QuorumSet::weighted([(NodeId(1), 2), (NodeId(2), 1)]).unwrap();
    let mut founders = json!({"voters": [1, 2], "weights": {"1": 2}});
    for id in 3..6 {
        let other = QuorumSet::majority([NodeId(id)]).unwrap();
        set = QuorumSet::weighted_of([(set, 1), (other, 3)]).unwrap();
        founders = json!({"groups": [founders, {"weight": 3, "voters": [id]}]});
        let read: Config = serde_json::from_value(json!({"id": 1, "founders": founders})).unwrap();
        assert_eq!(read.founders.voters(), &set);
        round_trip(&read);
    }
    refuses::<Config>(
        json!({"id": 1, "founders": {"groups": [founders]}}),
        "nested",
    );
}

#[test]
fn invalid_values_are_refused_with_the_reason() {
    for (config, why) in [
        (json!({}), "missing field `id`"),
        (json!({"id": 1, "max_read": 1}), "unknown field `max_read`"),
        (json!({"id": 1, "max_reads": 0}), "`max_reads` must be"),
        (json!({"id": 1, "zones": {"a": 1}}), "a node id"),
    ] {
        refuses::<MultiConfig>(json!({"groups": config}), why);
        refuses::<Config>(config, why);
    }
    for (founders, why) in [
        (json!({"voter": [1]}), "unknown field `voter`"),
        (json!({"voters": [1, 1]}), "n1 is named twice"),
        (json!({"voters": [1], "learners": [1]}), "n1 is named twice"),
        (json!({"voters": [1], "witnesses": [1]}), "nobody could"),
        (json!({"voters": [1], "weights": {"1": 0}}), "weight 0"),
        (json!({"voters": [1], "weights": {"2": 2}}), "n2 is in"),
        (json!({"groups": [{}]}), "a group is empty"),
    ] {
        refuses::<Config>(json!({"id": 1, "founders": founders}), why);
    }
    refuses::<MultiConfig>(json!({"groups": {"id": 1}, "max_beats": 0}), "max_beats");
    refuses::<DiskId>(json!(DiskId(u128::MAX).to_string()), "32 hexadecimal");
}

#[test]
fn an_invalid_change_keeps_its_error() {
    let full = Membership::of_voters((1..=1024).map(NodeId)).unwrap();
    let change = MembershipChange::of(Index(1), &full).voter(NodeId(0));
    assert_eq!(change.target(), Err(MembershipError::TooMany));
    round_trip(&change);
}
