//! The flight recorder: writes the last calls of the Raft core to a file after a failure.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_raft_core::Raft;
use quorate_raft_core::recording::RecordedRaft;
use quorate_raft_log::files::{FileSystem, Mode};

/// Records the last calls of the Raft core, so that a failure can be
/// [replayed](quorate_raft_core::recording).
///
/// The node writes the file after a fault or a panic, and replaces an older one.
/// [`Node::recording`](crate::Node::recording) returns the same bytes at any time. They contain
/// commands and snapshots, so protect them like your data. `quorate replay FILE` prints them.
///
/// ```
/// use quorate_raft_node::{Config, FlightRecorder, NodeId, NodeOptions};
///
/// let mut options = NodeOptions::new(Config::new(NodeId(1), [NodeId(1)]));
/// options.flight_recorder = Some(FlightRecorder::new("n1.flight", 16 << 20));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct FlightRecorder {
    /// The file to write.
    pub path: PathBuf,
    /// The approximate maximum size of the recorded calls.
    /// [`RecordedRaft::new`](quorate_raft_core::recording::RecordedRaft::new) describes the other
    /// costs.
    pub max_bytes: usize,
}

impl FlightRecorder {
    /// Keeps about `max_bytes` of calls, and writes them to `path`.
    pub fn new(path: impl Into<PathBuf>, max_bytes: usize) -> Self {
        let path = path.into();
        Self { path, max_bytes }
    }
}

/// The core of a single node, and the file for its recording.
pub(crate) struct Recorder {
    pub(crate) raft: RecordedRaft,
    file: Option<(Arc<dyn FileSystem>, PathBuf)>,
}

impl Recorder {
    pub(crate) fn new(
        raft: Raft,
        recorder: Option<&FlightRecorder>,
        files: &Arc<dyn FileSystem>,
    ) -> Self {
        if let Some(FlightRecorder { path, .. }) = recorder {
            // An older recording stays until the next failure.
            let is_ours = |name: &str| path.file_name().is_some_and(|own| own == name);
            files.make_private(&path.with_file_name("."), &is_ours);
        }
        let max_bytes = recorder.map_or(0, |recorder| recorder.max_bytes);
        Self {
            raft: RecordedRaft::new(raft, max_bytes),
            file: recorder.map(|recorder| (Arc::clone(files), recorder.path.clone())),
        }
    }

    /// Writes the recording after a failure.
    pub(crate) fn write_recording(&self) {
        let Some((files, path)) = &self.file else {
            return;
        };
        let Some(bytes) = self.raft.recording() else {
            return;
        };
        let id = self.raft.config().id.0;
        match replace(&**files, path, &bytes) {
            Ok(()) => {
                tracing::warn!(
                    id,
                    path = %path.display(),
                    "wrote the flight recording; `quorate replay` prints it"
                )
            }
            Err(error) => {
                tracing::warn!(
                    id,
                    path = %path.display(),
                    %error,
                    "cannot write the flight recording"
                );
            }
        }
    }
}

/// Replaces a file. If that fails, for example on a full disk, an older one stays.
///
/// Unlike `FileSystem::replace`, this does not sync: the node is failing, often because of its
/// disk, and no guarantee depends on the file.
fn replace(files: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    let new = Path::new(&new);
    let written = files.open(new, Mode::Create)?.write_all_at(bytes, 0);
    let replaced = written.and_then(|()| files.rename(new, path));
    if replaced.is_err() {
        let _ = files.remove(new);
    }
    replaced
}

impl Drop for Recorder {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // The core may be in the middle of a call. A second panic would abort the process.
            let _ = catch_unwind(AssertUnwindSafe(|| self.write_recording()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use quorate_raft_log::files::System;

    use super::*;

    #[test]
    fn a_failure_leaves_the_older_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("n1.flight");
        replace(&System, &path, b"old").unwrap();
        let new = directory.path().join("n1.flight.new");
        fs::create_dir(&new).unwrap();
        assert!(replace(&System, &path, b"new").is_err());
        assert_eq!(fs::read(&path).unwrap(), b"old");
        fs::remove_dir(&new).unwrap();
        replace(&System, &path, b"new").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert!(!new.exists());
    }
}
