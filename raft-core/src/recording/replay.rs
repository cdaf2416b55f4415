//! Reads a recording, and makes its calls again.

use alloc::format;
use alloc::string::String;
use core::fmt;

use bytes::{Buf, Bytes};
use quorate_clocks::Instant;
use quorate_clocks::codec::{Reader, add_difference};
use quorate_clocks::internal::excerpt;
use quorate_transport::WireError;

use super::call::Call;
use super::{CRATE_VERSION, MAGIC, VERSION, hash};
use crate::saved::Saved;
use crate::wire::{invalid, take_varint};
use crate::{Raft, StartError};

/// A decoded recording. See [the module](crate::recording) for an example.
#[derive(Clone, Debug)]
pub struct Recording {
    raft: Raft,
    /// The saved `raft` lacks its summary, and a leader with one plans its questions differently.
    has_summary: bool,
    last: Instant,
    folded: u64,
    calls: Bytes,
    end: u64,
}

/// Why a recording cannot be read.
///
/// ```
/// use quorate_raft_core::recording::{Recording, RecordingError};
///
/// let error = Recording::decode("a log of requests".into()).unwrap_err();
/// assert!(matches!(error, RecordingError::NotARecording));
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum RecordingError {
    #[error("this is no recording of a Raft machine")]
    NotARecording,
    #[error(
        "the recording has format {version}, but this version reads {known}; use the version that \
         wrote it"
    )]
    UnknownVersion { version: u32, known: u32 },
    /// The hash in the file is wrong.
    #[error("the recording is truncated or damaged: its hash is wrong")]
    Damaged,
    /// Another version of this crate wrote the recording.
    #[error(
        "the recording was written by another version of quorate-raft-core; use that version ({0})"
    )]
    Malformed(WireError),
    #[error("the recording has invalid settings: {0}")]
    Setting(StartError),
}

#[doc(hidden)]
impl From<WireError> for RecordingError {
    fn from(error: WireError) -> Self {
        Self::Malformed(error)
    }
}

/// One call of a replay, and its result.
///
/// `Display` writes one line. `{step:.80}` cuts the call and the result after 80 characters each.
pub struct Step<'a> {
    /// Counts from 1.
    pub number: u64,
    /// When the call was made. For a poll, the time of the call before.
    pub now: Instant,
    /// The call with its arguments.
    pub asked: &'a dyn fmt::Debug,
    /// The result, unless it is `()` or `None`.
    pub gave: Option<&'a dyn fmt::Debug>,
}

impl fmt::Debug for Step<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Step<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limit = f.precision().unwrap_or(usize::MAX);
        let Self { number, now, .. } = self;
        write!(f, "#{number} {now} ")?;
        put_cut(self.asked, limit, f)?;
        if let Some(gave) = self.gave {
            f.write_str(" -> ")?;
            put_cut(gave, limit, f)?;
        }
        Ok(())
    }
}

/// Writes the first `limit` characters, without building the whole text first.
fn put_cut(what: &dyn fmt::Debug, limit: usize, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    f.write_str(&excerpt(limit, |_| 1, |to| write!(to, "{what:?}")))
}

/// The result of a [replay](Recording::replay).
#[derive(Clone, Debug)]
pub struct Replayed {
    /// The state after the last call.
    pub raft: Raft,
    /// The number of calls.
    pub steps: u64,
    /// The first step after which the state differed from the recorded one. `0` if it differed at
    /// the start, `None` if it never did.
    pub differs_at: Option<u64>,
}

impl Recording {
    /// Reads the bytes of [`RecordedRaft::recording`](super::RecordedRaft::recording).
    ///
    /// # Errors
    ///
    /// If the bytes are damaged, are no recording, or were written by another version.
    pub fn decode(mut bytes: Bytes) -> Result<Self, RecordingError> {
        let whole = bytes.clone();
        if bytes.len() < MAGIC.len() || bytes.split_to(MAGIC.len()) != MAGIC[..] {
            return Err(RecordingError::NotARecording);
        }
        let version = u32::load(&mut bytes)?;
        if version != VERSION {
            let known = VERSION;
            return Err(RecordingError::UnknownVersion { version, known });
        }
        let Some((body, end)) = whole.split_last_chunk() else {
            return Err(RecordingError::Damaged);
        };
        if hash::of_bytes(body) != u64::from_le_bytes(*end) {
            return Err(RecordingError::Damaged);
        }
        let writer = String::load(&mut bytes)?;
        if writer != CRATE_VERSION {
            let versions = format!("{writer:?} wrote it, and this is {CRATE_VERSION:?}");
            return Err(RecordingError::Malformed(invalid(versions)));
        }
        let recording = Self {
            raft: Saved::load(&mut bytes)?,
            has_summary: Saved::load(&mut bytes)?,
            last: Saved::load(&mut bytes)?,
            folded: Saved::load(&mut bytes)?,
            calls: Saved::load(&mut bytes)?,
            end: Saved::load(&mut bytes)?,
        };
        recording
            .raft
            .config
            .check()
            .map_err(RecordingError::Setting)?;
        // Check all calls now, so that a replay cannot fail.
        let mut calls = recording.calls.clone();
        while calls.has_remaining() {
            take_call(&mut calls)?;
        }
        Ok(recording)
    }

    /// The state before the first call.
    pub const fn start(&self) -> &Raft {
        &self.raft
    }

    /// Makes all calls again, and passes each with its result to `tell`.
    ///
    /// If the recorded [`Raft`] panicked, this panics too.
    pub fn replay(&self, mut tell: impl FnMut(Step<'_>)) -> Replayed {
        let mut raft = self.raft.clone();
        if self.has_summary {
            raft.summarize();
        }
        let mut now = self.last;
        let mut folded = self.folded;
        let mut steps = 0;
        let mut differs_at = None;
        let mut calls = self.calls.clone();
        while calls.has_remaining()
            && let Ok((call, stamp)) = take_call(&mut calls)
        {
            if let Some(Stamp { since, vitals }) = stamp {
                now = Instant::from_nanos(add_difference(now.as_nanos(), since));
                folded = raft.fold_vitals(folded);
                if folded as u8 != vitals {
                    differs_at = differs_at.or(Some(steps));
                }
            }
            steps += 1;
            let asked = call.clone();
            let gave = call.make(&mut raft, now);
            tell(Step {
                number: steps,
                now,
                asked: &asked,
                gave: gave.as_deref(),
            });
        }
        if hash::of_machine(&raft) != self.end {
            differs_at = differs_at.or(Some(steps));
        }
        Replayed {
            raft,
            steps,
            differs_at,
        }
    }
}

/// When a call was made, and in which state.
struct Stamp {
    /// The encoded time since the last call.
    since: u64,
    /// The checksum of the state before the call.
    vitals: u8,
}

/// Takes a call and its stamp. A poll has no stamp.
fn take_call(calls: &mut Bytes) -> Result<(Call, Option<Stamp>), WireError> {
    let call = Call::load(calls)?;
    if call.is_poll() {
        return Ok((call, None));
    }
    let mut reader = Reader::new(calls);
    let since = take_varint(&mut reader)?;
    let taken = reader.position();
    calls.advance(taken);
    let vitals = u8::load(calls)?;
    Ok((call, Some(Stamp { since, vitals })))
}
