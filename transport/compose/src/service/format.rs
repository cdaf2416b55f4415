//! The bytes of commands and snapshots: a marker, a version, and a value in postcard.
//!
//! Data without the marker has version 0.

use quorate_clocks::{Instant, WallTime};
use quorate_transport::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Result;
use super::app::{Action, Answer};
use super::protocol::{Request, decode, encode};
use super::state::{Command, Operation, State};

/// Version 0 begins with a number, and this is no number in postcard. So a program of version 0
/// exits instead of misreading newer data.
const MARKER: [u8; 10] = [0xff; 10];
const VERSION: u8 = 1;

pub fn encode_command(command: &Command) -> Bytes {
    versioned(command)
}

pub fn apply_command(state: &mut State, bytes: &[u8]) -> Result<Option<Answer>> {
    match split_version(bytes)? {
        (0, body) => apply_version_0(state, body),
        (_, body) => Ok(state.apply(decode(body)?)),
    }
}

pub fn encode_state(state: &State) -> Result<Bytes> {
    let data =
        exact_json(&state.data).map_err(|why| format!("cannot save `Data` as JSON: {why}"))?;
    Ok(versioned(&(
        &state.keys,
        &state.sessions,
        &state.opens,
        &state.leases,
        data,
    )))
}

/// Fails unless the JSON reads back as `value`. A snapshot replaces the log, so a difference would
/// lose data, or make the replicas diverge.
pub fn exact_json<T: DeserializeOwned + PartialEq + Serialize>(value: &T) -> Result<String> {
    let json = serde_json::to_string(value)?;
    if !serde_json::from_str::<T>(&json).is_ok_and(|read| read == *value) {
        return Err("it does not read back unchanged; look for a NaN or an infinity".into());
    }
    Ok(json)
}

pub fn decode_state(bytes: &[u8]) -> Result<State> {
    let mut state = State::default();
    let State {
        keys,
        sessions,
        opens,
        leases,
        data,
    } = &mut state;
    match split_version(bytes)? {
        (0, body) => {
            (*keys, *leases, data.fence, data.report, data.total) = decode(body)?;
        }
        (_, body) => {
            let json: String;
            (*keys, *sessions, *opens, *leases, json) = decode(body)?;
            *data = serde_json::from_str(&json)?;
        }
    }
    Ok(state)
}

fn versioned(value: &impl Serialize) -> Bytes {
    [&MARKER[..], &[VERSION], &encode(value)].concat().into()
}

fn split_version(bytes: &[u8]) -> Result<(u8, &[u8])> {
    match bytes.strip_prefix(&MARKER).and_then(<[u8]>::split_first) {
        None => Ok((0, bytes)),
        Some((&version, body)) if version <= VERSION => Ok((version, body)),
        Some((version, _)) => {
            Err(format!("it has version {version}, and this program reads up to {VERSION}").into())
        }
    }
}

fn apply_version_0(state: &mut State, body: &[u8]) -> Result<Option<Answer>> {
    // The second time is that of the leases. Both began at zero, and advanced together.
    let (time, _, date, request): (Instant, Instant, WallTime, Option<Request>) = decode(body)?;
    let is_lock = request.as_ref().is_some_and(|it| it.action == Action::Lock);
    let fence = state.data.fence.clone();
    let answer = state.apply(Command {
        time,
        date,
        operation: request.map_or(Operation::Tick, Operation::Run),
    });
    // A grant of version 0 leaves the fence. A later write may have passed because of that, and
    // it must pass again.
    if is_lock {
        state.data.fence = fence;
    }
    Ok(answer)
}
