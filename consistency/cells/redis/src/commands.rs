//! The commands that read and write a cell, and how their answers are read.

use std::sync::LazyLock;
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_cells::{CellError, Entry, Seen, Swap, Swapped, Version};
use quorate_clocks::WallTime;
use redis::aio::ConnectionLike;
use redis::{Pipeline, RedisError, RedisResult};

use crate::script::Script;

/// The value under a key is the write id in 16 bytes, and then the value of the cell. `GETEX`
/// without options reads like `GET`, but replicas refuse it.
static LOAD: LazyLock<Script> =
    LazyLock::new(|| Script::new("return {redis.call('TIME'), redis.call('GETEX', KEYS[1])}"));

/// Takes the expected write id or nothing, the new content, and the options of `SET`. Returns one
/// string, which is faster to parse than a list: the time, and then `y` if it has written, or `n`
/// and the content that it has found.
///
/// Only calls `GETEX` if it writes nothing, because Redis lets a script exceed `maxmemory` after
/// that.
static SWAP: LazyLock<Script> = LazyLock::new(|| {
    Script::new(
        "local time = redis.call('TIME')
        time = struct.pack('>I4I4', time[1], time[2])
        if string.sub(redis.call('GET', KEYS[1]) or '', 1, 16) == ARGV[1] then
            redis.call('SET', KEYS[1], unpack(ARGV, 2))
            return time .. 'y'
        end
        return time .. 'n' .. (redis.call('GETEX', KEYS[1]) or '')",
    )
});

/// The answer to `TIME`: seconds and microseconds.
type Time = (u64, u64);

/// The value under a key, if there is one.
type Content = Option<Vec<u8>>;

/// `keep` is limited to this time, because Redis refuses much longer ones.
const MAX_KEEP: Duration = Duration::from_secs(1_000 * 365 * 86_400);

pub(crate) async fn load(
    mut connection: impl ConnectionLike,
    key: &[u8],
) -> Result<Seen, CellError> {
    let answer = LOAD.run(&mut connection, &[key], None::<u8>).await;
    let (time, content) = answer.map_err(classify)?;
    seen(time, content)
}

/// `key` includes the prefix, unlike `swap.key`.
pub(crate) async fn swap(
    mut connection: impl ConnectionLike,
    key: &[u8],
    swap: &Swap,
) -> Result<Swapped, CellError> {
    if swap.expected.is_none()
        && let Some(swapped) = create(&mut connection, key, swap).await?
    {
        return Ok(swapped);
    }
    let expected = swap.expected.map(|Version(write)| write.to_be_bytes());
    let expected = expected.as_ref().map_or(&[][..], |expected| expected);
    let arguments = (expected, content(swap), expiry(swap));
    let answer = SWAP.run(&mut connection, &[key], arguments).await;
    let answer: Vec<u8> = answer.map_err(classify)?;
    let mut rest = &answer[..];
    let mut number = || rest.try_get_u32().map(u64::from);
    match (number(), number(), rest) {
        (Ok(seconds), Ok(micros), b"y") => Ok(done(swap, (seconds, micros))),
        (Ok(seconds), Ok(micros), [b'n', found @ ..]) => {
            let found = (!found.is_empty()).then(|| found.to_vec());
            refused(swap, (seconds, micros), found)
        }
        _ => {
            let message = format!("cannot read the script's answer of {} bytes", answer.len());
            Err(CellError::Unknown(message.into()))
        }
    }
}

/// Creates a cell without a script, which would cost the server more than the rest of the call.
///
/// Returns `None` if the server refuses the command: Redis 6.2 does not know it, and a full server
/// refuses it even if the cell exists.
async fn create(
    connection: &mut impl ConnectionLike,
    key: &[u8],
    swap: &Swap,
) -> Result<Option<Swapped>, CellError> {
    let mut commands = Pipeline::with_capacity(2);
    commands
        .ignore_errors()
        .cmd("SET")
        .arg(key)
        .arg(content(swap))
        .arg(("NX", "GET", expiry(swap)))
        .cmd("TIME");
    let answers = commands.query_async(connection).await;
    let (found, time): (RedisResult<Content>, RedisResult<Time>) = answers.map_err(classify)?;
    let Ok(found) = found else { return Ok(None) };
    let time = time.map_err(|error| CellError::Unknown(error.into()))?;
    match found {
        None => Ok(Some(done(swap, time))),
        found => refused(swap, time, found).map(Some),
    }
}

fn content(swap: &Swap) -> Vec<u8> {
    [&swap.write.0.to_be_bytes(), &swap.value[..]].concat()
}

/// The options of `SET` that keep a cell long enough.
fn expiry(swap: &Swap) -> Option<(&'static str, u64)> {
    let millis = swap.keep?.min(MAX_KEEP).as_millis() as u64;
    Some(("PX", millis + 1))
}

fn done(swap: &Swap, time: Time) -> Swapped {
    Swapped::Done {
        version: Version(swap.write.0),
        time: Some(wall_time(time)),
    }
}

/// The answer to a write that has found another version. An earlier copy of the same write may have
/// left it.
fn refused(swap: &Swap, time: Time, found: Content) -> Result<Swapped, CellError> {
    let seen = seen(time, found)?;
    Ok(match &seen.entry {
        Some(entry) if entry.version == Version(swap.write.0) => done(swap, time),
        _ => Swapped::Conflict(Some(seen)),
    })
}

fn seen(time: Time, content: Content) -> Result<Seen, CellError> {
    Ok(Seen {
        entry: content.map(entry).transpose()?,
        time: Some(wall_time(time)),
    })
}

fn entry(content: Vec<u8>) -> Result<Entry, CellError> {
    let Some(write) = content.first_chunk().copied() else {
        let message = "the key contains something else than a cell";
        return Err(CellError::permanent(message, "Choose another prefix"));
    };
    Ok(Entry {
        version: Version(u128::from_be_bytes(write)),
        value: Bytes::from(content).slice(write.len()..),
    })
}

fn wall_time((seconds, micros): Time) -> WallTime {
    let since_1970 = Duration::from_secs(seconds).saturating_add(Duration::from_micros(micros));
    WallTime::from_nanos(0).saturating_add(since_1970)
}

/// The scripts write with their last command, so a script that fails has done nothing. The commands
/// of a pipeline return their own errors, which do not come here. All this holds only for a command
/// that was sent once.
pub(crate) fn classify(error: RedisError) -> CellError {
    if error.code().is_some() || error.is_connection_refusal() {
        CellError::NotDone(error.into())
    } else {
        CellError::Unknown(error.into())
    }
}

/// Marks the refusals that no retry fixes. Within scripts and logins, only their texts tell.
pub(crate) fn mark_permanent(error: CellError) -> CellError {
    let text = error.to_string().to_uppercase();
    let says = |words: [&str; 3]| words.iter().any(|word| text.contains(word));
    let advice = if says(["NOPERM", "ACL FAILURE", "THE USER EXECUTING THE SCRIPT"]) {
        "Allow `+evalsha +eval +script|load +get +getex +set +time +info` and the keys of the \
         prefix"
    } else if says(["WRONGPASS", "NOAUTH", "DB INDEX IS OUT OF RANGE"]) {
        "Check the user, the password and the number of the database"
    } else {
        return error;
    };
    match error {
        CellError::NotDone(cause) => CellError::permanent(cause, advice),
        other => other,
    }
}
