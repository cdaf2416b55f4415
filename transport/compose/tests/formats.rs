//! The bytes of commands and snapshots, and the errors for those that cannot be read.

use std::time::Duration;

use quorate_clocks::{Instant, SplitMix64, WallTime};
use quorate_compose::service::Result;
use quorate_compose::service::app::{Action, Answer};
use quorate_compose::service::format::{
    apply_command, decode_state, encode_command, encode_state, exact_json,
};
use quorate_compose::service::protocol::{Call, Numbered, Request, encode};
use quorate_compose::service::state::{Operation, State};
use quorate_compose::story::cluster::in_memory;
use quorate_idempotency::SessionId;
use quorate_transport::Bytes;

use crate::clients::{PAY, command, write};

/// Each line has a command in hexadecimal, and the last one has the snapshot after them.
const VERSION_1: &str = include_str!("format-1.txt");

fn request(key: &str, action: Action) -> Request {
    Request {
        client: "ann".into(),
        key: key.into(),
        action,
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn version_1_is_written_and_read() -> Result<()> {
    let operations = [
        Operation::SetLimits(Box::default()),
        Operation::Run(request("a", Action::Lock)),
        Operation::Run(request("b", write(1, "text"))),
        Operation::Open(7),
        Operation::RunNumbered(Numbered {
            session: SessionId(1),
            sequence: 0,
            action: PAY,
        }),
        Operation::Open(8),
        Operation::Close(SessionId(2)),
        Operation::Tick,
    ];
    let mut state = State::default();
    let mut written = String::new();
    for (millis, operation) in (1..).zip(operations) {
        let bytes = encode_command(&command(Instant::from_millis(millis), operation));
        apply_command(&mut state, &bytes)?;
        written += &(hex(&bytes) + "\n");
    }
    let snapshot = encode_state(&state)?;
    written += &(hex(&snapshot) + "\n");
    assert_eq!(written, VERSION_1);
    assert_eq!(encode_state(&decode_state(&snapshot)?)?, snapshot);
    Ok(())
}

#[test]
fn only_the_first_command_that_starts_the_tokens_counts() -> Result<()> {
    let start_at = |millis| {
        let mut start = command(Instant::ORIGIN, Operation::StartTokens);
        start.date = WallTime::from_millis(millis);
        encode_command(&start)
    };
    assert_eq!(hex(&start_at(1)), "ffffffffffffffffffff0100c0843d06");
    let mut state = State::default();
    for millis in [1, 2] {
        apply_command(&mut state, &start_at(millis))?;
        assert_eq!(state.leases.last_token().0, 1_000);
    }
    Ok(())
}

/// Commands and snapshots of version 0 both begin with a number.
#[test]
fn a_program_of_version_0_cannot_misread_version_1() {
    let tick = encode_command(&command(Instant::ORIGIN, Operation::Tick));
    for bytes in [tick, encode_state(&State::default()).unwrap()] {
        assert!(postcard::take_from_bytes::<u64>(&bytes).is_err());
    }
}

#[test]
fn a_snapshot_of_version_0_equals_the_replay_of_its_commands() -> Result<()> {
    let mut state = State::default();
    let mut apply = |seconds, key, action| {
        let time = Instant::ORIGIN + Duration::from_secs(seconds);
        let date = WallTime::from_millis(0);
        let command = (time, time, date, Some(request(key, action)));
        apply_command(&mut state, &encode(&command))
    };
    apply(1, "a", Action::Lock)?;
    apply(20, "b", Action::Lock)?;
    assert_eq!(apply(21, "c", write(1, "late"))?, Some(Answer::Done));
    let data = &state.data;
    let old = encode(&(
        &state.keys,
        &state.leases,
        &data.fence,
        &data.report,
        data.total,
    ));
    // The new table of sessions gets its time from the next command.
    let mut restored = decode_state(&old)?;
    for state in [&mut state, &mut restored] {
        state.apply(command(Instant::from_millis(22_000), Operation::Open(7)));
    }
    assert_eq!(encode_state(&restored)?, encode_state(&state)?);
    Ok(())
}

#[test]
fn a_float_is_saved_exactly_or_not_at_all() {
    let mut random = SplitMix64::new(1);
    let floats = (0..1_000).map(|_| f64::from_bits(random.next_u64()));
    for float in floats.chain([f64::NAN, f64::INFINITY]) {
        assert_eq!(exact_json(&float).is_ok(), float.is_finite(), "{float}");
        // `Some(NAN)` would read back as `None`.
        assert_eq!(exact_json(&Some(float)).is_ok(), float.is_finite());
    }
}

#[test]
fn a_member_exits_with_the_reason_why_it_cannot_read_a_command() -> Result<()> {
    let tick = encode_command(&command(Instant::ORIGIN, Operation::Tick));
    let with = |at: usize, byte| {
        let mut bytes = tick.to_vec();
        bytes[at] = byte;
        Bytes::from(bytes)
    };
    for (bytes, reason) in [
        (with(10, 2), "it has version 2"),
        (with(tick.len() - 1, 99), "do not match the types"),
    ] {
        let mut cluster = in_memory(1)?;
        cluster.call(0, Call::Open)?;
        let leader = cluster.leader()?;
        let raft = &mut cluster.replicas.get_mut(&leader).unwrap().raft;
        let index = raft.propose(bytes, Instant::ORIGIN)?.index;
        let error = cluster
            .wait(Duration::from_secs(60))
            .unwrap_err()
            .to_string();
        let start = format!("cannot read the command at index {index}: ");
        assert!(
            error.starts_with(&start) && error.contains(reason),
            "{error}"
        );
    }
    Ok(())
}
