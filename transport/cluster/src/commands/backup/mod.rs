//! `quorate backup` and `quorate restore`.

mod download;
mod raft;
mod restore;
mod salvage;
mod save;
pub(crate) mod source;
mod target;

use std::path::{Path, PathBuf};
use std::process::ExitCode;

pub(crate) use restore::restore;
pub(crate) use save::save;

use crate::commands::{CommandError, say};
use crate::serve::numbering::NumberingError;
use crate::service::backup_file::FormatError;

/// Why there is no backup, or no new cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    #[error("cannot get a backup: {0}")]
    Cluster(#[from] CommandError),
    #[error(
        "cannot get a current backup: {0}. To save the state of a node without a leader, which \
         may lack the newest writes, add --allow-stale"
    )]
    NotCurrent(CommandError),
    #[error("cannot get a backup from {node}: {what}")]
    Node { node: String, what: String },
    #[error("cannot write {}: {what}", path.display())]
    Write { path: PathBuf, what: String },
    #[error("cannot use {}: {source}", path.display())]
    File { path: PathBuf, source: FormatError },
    #[error("cannot read the data directory {}: {what}", path.display())]
    Salvage { path: PathBuf, what: String },
    #[error(transparent)]
    Numbering(#[from] NumberingError),
    #[error("interrupted by signal {0}. The backup is not complete")]
    Interrupted(i32),
}

impl BackupError {
    fn write(path: &Path, error: impl ToString) -> Self {
        Self::Write {
            path: path.to_owned(),
            what: error.to_string(),
        }
    }

    /// Prints the error, and returns the exit code.
    fn report(&self, command: &str) -> ExitCode {
        say(command, self);
        match self {
            Self::Cluster(error) if error.exit_code() == 2 => ExitCode::from(2),
            _ => ExitCode::FAILURE,
        }
    }
}

/// Whether the argument FILE means standard input or output.
fn is_dash(file: &Path) -> bool {
    file.as_os_str() == "-"
}
