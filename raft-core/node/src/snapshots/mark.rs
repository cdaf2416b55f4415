//! The file `diverged` beside the folder of the snapshots. Its line is `index=` and the index at
//! which the state was found to differ.

use std::io;
use std::path::{Path, PathBuf};

use quorate_raft_core::Index;
use quorate_raft_log::files::Mode;

use super::{Folder, about};

const NAME: &str = "diverged";
const MAX_BYTES: u64 = 64;

impl Folder {
    fn mark_path(&self) -> PathBuf {
        self.path().with_file_name(NAME)
    }

    /// A damaged file is still a mark, at the first index.
    pub(crate) fn read_mark(&self) -> io::Result<Option<Index>> {
        let path = self.mark_path();
        let file = match self.files().open(&path, Mode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(about(&path))?,
        };
        let mut bytes = vec![0; file.size()?.min(MAX_BYTES) as usize];
        file.read_to_check(&mut bytes, 0).map_err(about(&path))?;
        let text = String::from_utf8_lossy(&bytes);
        let index = text.trim().strip_prefix("index=");
        let index = index.and_then(|index| index.parse().ok());
        Ok(Some(Index(index.unwrap_or(1).max(1))))
    }

    /// Saves or removes the mark durably.
    pub(super) fn write_mark(&self, mark: Option<Index>) -> io::Result<()> {
        let path = self.mark_path();
        let directory = path.parent().unwrap_or_else(|| Path::new("."));
        // A group gets its directory with its first file.
        self.files().establish(directory)?;
        let written = match mark {
            Some(Index(index)) => {
                let line = format!("index={index}\n");
                (self.files()).replace(directory, "diverged.new", NAME, line.as_bytes())
            }
            None => (self.remove(&path)).and_then(|()| self.files().sync_directory(directory)),
        };
        written.map_err(about(&path))
    }
}
