//! Saves a state in memory, and checks that a member can start from the result.
//!
//! The apply thread only copies or encodes the state. Another thread writes the bytes, frees them,
//! and reads them back from the file. So the bytes and the second state are not in memory together.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_raft_node::Frozen;
use quorate_raft_node::env::Draft;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::App;
use crate::app::MAX_STATE_DEPTH;
use crate::codec::{self, Encoding};

/// Which snapshots of a replica are read back. By default, all are.
#[derive(Clone, Default)]
pub(crate) struct ReadBack {
    pub(crate) max_bytes: Option<u64>,
    /// Whether a readable snapshot passes although another encoding might keep more of the state.
    pub(crate) accepts_changes: bool,
    /// After one unreadable snapshot, all are read back. The apply thread then chooses their
    /// encoding, because only the state itself can be written in each one.
    has_failed: Arc<AtomicBool>,
}

/// A snapshot of `head`, followed by the state.
pub(crate) fn freeze<A: App + Serialize + DeserializeOwned>(
    app: &A,
    encoding: Encoding,
    head: Vec<u8>,
    read_back: ReadBack,
) -> Frozen {
    let has_failed = read_back.has_failed.load(Ordering::Relaxed);
    let (copy, mut bytes) = (app.cheap_copy().filter(|_| !has_failed), Vec::new());
    let mut encoded = match copy {
        Some(_) => Ok(None),
        None if has_failed => codec::write_readable(encoding, &mut bytes, app).map(|()| None),
        None => codec::write_unchecked(encoding, &mut bytes, app),
    };
    Frozen::drafted(move |draft| {
        draft.write_all(&head)?;
        draft.write_all(&std::mem::take(&mut bytes))?;
        if let Some(copy) = copy {
            encoded = codec::write_stream(encoding, draft, &copy);
        }
        if encoded.as_ref().is_err_and(|it| it == codec::WRONG_LENGTH) {
            read_back.has_failed.store(true, Ordering::Relaxed);
        }
        let fingerprint = encoded.map_err(io::Error::other)?;
        let is_large = read_back.max_bytes.is_some_and(|most| draft.size() > most);
        if is_large && fingerprint.is_none() && !has_failed {
            return Ok(());
        }
        let checked = check::<A>(draft, &head, fingerprint);
        // glibc returns the small blocks of the second state to the system only when it frees a
        // block of this size. Do that before another allocation takes one of them.
        drop(std::hint::black_box(Vec::<u8>::with_capacity(64 << 10)));
        let checked = checked?.and_then(|is_kept| {
            let changed = || "it changes. The next attempt tries another encoding".to_owned();
            (is_kept || read_back.accepts_changes)
                .then_some(())
                .ok_or_else(changed)
        });
        checked.map_err(|error| {
            read_back.has_failed.store(true, Ordering::Relaxed);
            io::Error::other(format!("the state cannot be read back: {error}"))
        })
    })
}

/// Reads the state back, and removes its marks if the type needs that. Returns whether it is
/// unchanged. The outer error is one of the disk.
fn check<A: Serialize + DeserializeOwned>(
    draft: &mut dyn Draft,
    head: &[u8],
    fingerprint: Option<u64>,
) -> io::Result<Result<bool, String>> {
    let is_kept = |back: A| fingerprint.is_none_or(|it| codec::fingerprint(&back) == Ok(it));
    let (start, mut buffer) = (head.len() as u64, Vec::new());
    if codec::read_stream(draft, start, &mut buffer, MAX_STATE_DEPTH).is_some_and(is_kept) {
        return Ok(Ok(true));
    }
    // A start has all bytes in memory, so this attempt decides.
    buffer.resize(draft.size() as usize - head.len(), 0);
    draft.read_at(&mut buffer, start)?;
    let with_marks = codec::read_all(&buffer, MAX_STATE_DEPTH).map(is_kept);
    if fingerprint.is_some() && with_marks != Ok(true) {
        buffer = codec::without_marks(&buffer);
        if codec::read_all(&buffer, MAX_STATE_DEPTH).is_ok_and(is_kept) {
            draft.clear()?;
            draft.write_all(head)?;
            return draft.write_all(&buffer).map(|()| Ok(true));
        }
    }
    Ok(with_marks)
}
