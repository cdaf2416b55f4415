//! Saves a state in memory, checks that a member can start from the result, and reads it.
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
use crate::codec::{self, Encoding, Gaps, Written};

pub(crate) const CHANGED: &str = "the state comes back changed from its snapshot";

/// Which snapshots of a replica are read back. By default, all are.
#[derive(Clone, Default)]
pub(crate) struct ReadBack {
    pub(crate) max_bytes: Option<u64>,
    /// Whether each readable snapshot passes, also where another encoding might keep more.
    pub(crate) accepts_changes: bool,
    /// After one unreadable snapshot, all are read back. The apply thread then chooses their
    /// encoding, because only the state itself can be written in each one.
    has_failed: Arc<AtomicBool>,
}

/// What the apply thread hands to the thread that writes.
enum Taken<A> {
    Copy(A),
    Encoded(Vec<u8>, Result<Written, String>),
}

fn encode<A: Serialize + DeserializeOwned>(
    app: &A,
    encoding: Encoding,
    has_failed: bool,
) -> Taken<A> {
    let mut bytes = Vec::new();
    let written = if has_failed {
        codec::write_readable(encoding, &mut bytes, app).map(|()| Written {
            fingerprint: codec::fingerprint(app).ok(),
            // `write_readable` has already decided about them.
            has_marks: false,
        })
    } else {
        codec::write_state(encoding, &mut bytes, app)
    };
    Taken::Encoded(bytes, written)
}

/// A snapshot of `head`, followed by the state.
pub(crate) fn freeze<A: App + Serialize + DeserializeOwned>(
    app: &A,
    encoding: Encoding,
    head: Vec<u8>,
    read_back: ReadBack,
) -> Frozen {
    let has_failed = read_back.has_failed.load(Ordering::Relaxed);
    let taken = match app.cheap_copy().filter(|_| !has_failed) {
        Some(copy) => Taken::Copy(copy),
        None => encode(app, encoding, has_failed),
    };
    Frozen::drafted(move |draft| {
        draft.write_all(&head)?;
        let encoded = match taken {
            Taken::Copy(copy) => codec::write_stream(encoding, draft, &copy),
            Taken::Encoded(bytes, written) => draft.write_all(&bytes).map(|()| written)?,
        };
        if encoded.as_ref().is_err_and(|it| it == codec::WRONG_LENGTH) {
            read_back.has_failed.store(true, Ordering::Relaxed);
        }
        let written = encoded.map_err(io::Error::other)?;
        let is_large = read_back.max_bytes.is_some_and(|most| draft.size() > most);
        if is_large && !written.has_marks && !has_failed {
            return Ok(());
        }
        let checked = check::<A>(draft, &head, written);
        // glibc returns the small blocks of the second state to the system only when it frees a
        // block of this size. Do that before another allocation takes one of them.
        drop(std::hint::black_box(Vec::<u8>::with_capacity(64 << 10)));
        let checked = match checked? {
            Checked::Unreadable(error) => Err(format!("the state cannot be read back: {error}")),
            Checked::Unchanged => Ok(()),
            Checked::Changed if read_back.accepts_changes => Ok(()),
            Checked::Changed if written.has_marks => Err(format!(
                "{CHANGED}. The next attempt tries another encoding"
            )),
            Checked::Changed if A::SNAPSHOTS_MAY_CHANGE_STATE => Ok(()),
            Checked::Changed => Err(explain_change::<A>(&state_in(draft, &head)?, encoding)),
        };
        checked.map_err(|error| {
            read_back.has_failed.store(true, Ordering::Relaxed);
            io::Error::other(error)
        })
    })
}

#[cold]
fn explain_change<A: Serialize + DeserializeOwned>(bytes: &[u8], encoding: Encoding) -> String {
    let back = codec::read::<A>(bytes).ok();
    let gaps = back.and_then(|back| Gaps::between(&back, bytes));
    let cause = match gaps.as_ref().and_then(|gaps| gaps.lacking.first()) {
        Some(field) => format!(
            "`{field}` is left out, and gets another value. Let its `default` match its \
             `skip_serializing_if`"
        ),
        None if encoding == Encoding::First => {
            "The encoding of this cluster cannot keep values such as `Some(None)`. Call \
             `Member::upgrade_encoding`, and check each `Deserialize` that is written by hand"
                .to_owned()
        }
        None => "Check each `untagged` enum, and each `Deserialize` that is written by hand".into(),
    };
    format!(
        "{CHANGED}. {cause}. If `{}` changes on purpose, set `App::SNAPSHOTS_MAY_CHANGE_STATE`",
        std::any::type_name::<A>()
    )
}

fn state_in(draft: &mut dyn Draft, head: &[u8]) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; draft.size() as usize - head.len()];
    draft.read_at(&mut bytes, head.len() as u64).map(|()| bytes)
}

/// How a state comes back from its snapshot.
enum Checked {
    Unchanged,
    Changed,
    Unreadable(String),
}

/// Reads the state back, and removes its marks if the type needs that. Fails only if the disk does.
fn check<A: Serialize + DeserializeOwned>(
    draft: &mut dyn Draft,
    head: &[u8],
    written: Written,
) -> io::Result<Checked> {
    let is_kept =
        |back: A| (written.fingerprint).is_none_or(|it| codec::fingerprint(&back) == Ok(it));
    let start = head.len() as u64;
    match codec::read_stream(draft, start, &mut Vec::new(), MAX_STATE_DEPTH).map(is_kept) {
        Some(true) => return Ok(Checked::Unchanged),
        Some(false) if !written.has_marks => return Ok(Checked::Changed),
        Some(false) | None => {}
    }
    // A start has all bytes in memory, so this attempt decides.
    let mut buffer = state_in(draft, head)?;
    let with_marks = codec::read_all(&buffer, MAX_STATE_DEPTH).map(is_kept);
    if written.has_marks && with_marks != Ok(true) {
        buffer = codec::without_marks(&buffer);
        if codec::read_all(&buffer, MAX_STATE_DEPTH).is_ok_and(is_kept) {
            draft.clear()?;
            draft.write_all(head)?;
            return draft.write_all(&buffer).map(|()| Checked::Unchanged);
        }
    }
    Ok(match with_marks {
        Ok(true) => Checked::Unchanged,
        Ok(false) => Checked::Changed,
        Err(error) => Checked::Unreadable(error),
    })
}

/// Reads a state that a program with the version `written_by` has saved.
pub(crate) fn read<A: App + Serialize + DeserializeOwned>(
    bytes: &[u8],
    written_by: u32,
) -> Result<A, String> {
    // The cluster has not reached a newer version, so its migration will still set the fields that
    // it has added.
    let is_newer = written_by > A::VERSION;
    let app: A = if is_newer {
        codec::read(bytes)?
    } else {
        codec::read_all(bytes, MAX_STATE_DEPTH)?
    };
    // The decoder has refused each unknown field of the same version, unless serde hides it.
    if (written_by != A::VERSION || codec::may_hide_fields::<A>())
        && let Some(gaps) = Gaps::between(&app, bytes)
    {
        if !gaps.lacking.is_empty()
            && let Some(unknown) = gaps.unknown::<A>()
        {
            return Err(format!(
                "it has the unknown field `{unknown}`, and lacks the field `{}`. Version \
                 {written_by} has written it, and this program would lose data that was renamed or \
                 moved",
                gaps.lacking.join("` and `")
            ));
        }
        let fields = gaps.unwritten();
        if is_newer && !fields.is_empty() {
            tracing::info!(?fields, written_by, "skips fields of a newer snapshot");
        }
    }
    Ok(app)
}
