//! Opens a file, a pipe or standard input.

use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use bytes::Bytes;
use quorate_clocks::internal::lock;

/// A pipe that is shorter can be read again, for example to try another model for a hint.
const KEPT_BYTES: u64 = 8 << 20;

/// The last pipe that was opened, and its bytes if they were all kept.
static LAST_PIPE: Mutex<Option<(PathBuf, Option<Bytes>)>> = Mutex::new(None);

pub(super) fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns a reader at the beginning of the history, and its length in bytes: 0 for a pipe.
///
/// The first read of a pipe is as long as that of a file, so that the format can be detected from
/// it.
pub(super) fn open(path: &Path) -> io::Result<(Box<dyn Read + Send>, u64)> {
    let mut last_pipe = lock(&LAST_PIPE);
    if let Some((_, kept)) = last_pipe.as_ref().filter(|(last, _)| last == path) {
        let kept = kept.clone().ok_or_else(|| {
            io::Error::other("a long pipe can be read only once; save the history to a file")
        })?;
        return Ok((Box::new(Cursor::new(kept)), 0));
    }
    let mut pipe: Box<dyn Read + Send> = if is_stdin(path) {
        Box::new(io::stdin())
    } else {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        if metadata.is_file() {
            return Ok((Box::new(file), metadata.len()));
        }
        Box::new(file)
    };
    let mut beginning = Vec::new();
    pipe.by_ref().take(KEPT_BYTES).read_to_end(&mut beginning)?;
    let beginning = Bytes::from(beginning);
    if (beginning.len() as u64) < KEPT_BYTES {
        *last_pipe = Some((path.to_owned(), Some(beginning.clone())));
        Ok((Box::new(Cursor::new(beginning)), 0))
    } else {
        *last_pipe = Some((path.to_owned(), None));
        Ok((Box::new(Cursor::new(beginning).chain(pipe)), 0))
    }
}
