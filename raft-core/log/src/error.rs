//! One error type per operation.

use std::error::Error;
use std::fmt;
use std::io;
use std::path::PathBuf;

use quorate_raft_core::{Index, Position};
use thiserror::Error;

/// An error of [`Log::open`](crate::Log::open). It leaves the files unchanged.
///
/// ```
/// use quorate_raft_log::{Log, LogOptions, OpenError};
///
/// let directory = tempfile::tempdir()?;
/// let _log = Log::open(directory.path(), LogOptions::default())?;
/// let second = Log::open(directory.path(), LogOptions::default());
/// assert!(matches!(second, Err(OpenError::Locked { .. })));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// A call to the operating system failed.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The path is a file, not a directory.
    #[error("{} is not a directory; give each log its own directory", path.display())]
    NotADirectory {
        /// The path.
        path: PathBuf,
    },
    /// The directory has no log, and [`LogOptions::must_exist`](crate::LogOptions::must_exist) is
    /// set.
    #[error(
        "{} has no log, although this member has run before. Check that the right volume is \
         mounted. If the disk is lost, remove this member from the cluster and add a new one: \
         without its log, it would forget its vote and entries that it has acknowledged",
        path.display()
    )]
    Missing {
        /// The directory.
        path: PathBuf,
    },
    /// This process or another one has the directory open.
    #[error(
        "{} is locked by another process, or by another log in this process. Stop the other \
         member, or give this one its own directory",
        path.display()
    )]
    Locked {
        /// The lock file.
        path: PathBuf,
    },
    /// A newer version of this crate wrote the file.
    #[error(
        "{} has format version {version}, and this program reads versions up to {newest}. Start \
         the newer program that wrote the file",
        path.display()
    )]
    UnknownVersion {
        /// The file.
        path: PathBuf,
        /// Its format version.
        version: u32,
        /// The newest version that this crate reads.
        newest: u32,
    },
    /// The log is damaged in a place that a crash cannot damage. A vote or acknowledged entries may
    /// be lost.
    #[error(
        "{} is damaged at byte {offset}: {what}. The log is intact up to entry {intact}. Nothing \
         was changed. Remove this member from the cluster and add a new one; if it restarts with \
         an empty directory or an old copy, it forgets its vote and entries that it has \
         acknowledged. A member without peers needs a backup, or `Log::salvage`",
        path.display()
    )]
    Corrupt {
        /// The file. It may be missing.
        path: PathBuf,
        /// The byte at which the damage begins.
        offset: u64,
        /// What is wrong.
        what: String,
        /// The last intact entry.
        intact: Index,
    },
    /// The log does not start at the first entry, and no intact snapshot contains the entries
    /// before it.
    #[error(
        "the log in {} starts after {start}, and no intact snapshot contains the entries before: \
         {what}. Nothing was changed. Remove this member from the cluster and add a new one; if \
         it restarts with an empty directory or an old copy, it forgets its vote and entries that \
         it has acknowledged. A member without peers needs a backup, or `Log::salvage`",
        path.display()
    )]
    SnapshotMissing {
        /// The directory.
        path: PathBuf,
        /// The last entry before the log.
        start: Position,
        /// What was found instead of a snapshot.
        what: String,
    },
    /// The directory does not contain a [`SharedLog`](crate::SharedLog), or a damaged one.
    #[error("{} is not a shared log that can be opened: {what}", path.display())]
    NotShared {
        /// The directory.
        path: PathBuf,
        /// The reason.
        what: String,
    },
}

impl OpenError {
    /// Whether files of the log are damaged or missing, so that another attempt cannot help.
    pub fn is_damage(&self) -> bool {
        self.damage().is_some()
    }

    /// The damage, without advice.
    pub(crate) fn damage(&self) -> Option<String> {
        match self {
            Self::Corrupt { path, what, .. } | Self::SnapshotMissing { path, what, .. } => {
                Some(format!("{}: {what}", path.display()))
            }
            _ => None,
        }
    }
}

/// An error of the methods of [`Log`](crate::Log) that write.
///
/// ```
/// use quorate_raft_core::{Entry, Index, Payload, Persist, Position, Term};
/// use quorate_raft_log::{Log, LogOptions};
///
/// let directory = tempfile::tempdir()?;
/// let (mut log, _) = Log::open(directory.path(), LogOptions::default())?;
/// let position = Position { term: Term(1), index: Index(5) };
/// let entries = vec![Entry { position, payload: Payload::Empty }].into();
/// let refused = log.write(&Persist { entries, ..Persist::default() }).unwrap_err();
/// assert_eq!(
///     refused.to_string(),
///     "cannot write 5/t1 after 0/t0: entries between them are missing"
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum WriteError {
    /// A call to the operating system failed. The content of the disk is unknown, so the log
    /// refuses all further calls. Drop it, and open it again.
    #[error("cannot {doing} {}: {source}. Open the log again", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// An earlier call failed with [`WriteError::Io`].
    #[error("the log refuses writes after an earlier failure: {first}")]
    Poisoned {
        /// The message of the earlier failure.
        first: String,
    },
    /// The record is too long. Nothing was written, and the log can be used.
    #[error(
        "cannot write a record of {bytes} bytes: LogOptions::max_record_bytes is {limit}. Write \
         fewer entries in one call, or raise the limit"
    )]
    TooLarge {
        /// The length of the record.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// The entries are not consecutive, do not continue the log, or would replace entries of a
    /// snapshot. Nothing was written, and the log can be used.
    #[error("cannot write {found} after {after}: {what}")]
    OutOfOrder {
        /// The position before the refused one.
        after: Position,
        /// The refused entry or snapshot.
        found: Position,
        /// The reason.
        what: &'static str,
    },
    /// The log does not have the last entry of this member's own snapshot. Nothing was written, and
    /// the log can be used.
    #[error(
        "cannot save a snapshot at {position}: the log has only the entries after {start} up to \
         {last}"
    )]
    SnapshotOutsideLog {
        /// The last entry in the snapshot.
        position: Position,
        /// The last entry before the log.
        start: Position,
        /// The last entry of the log.
        last: Position,
    },
}

/// An error of the methods that read. Reading purged entries is no error, and returns none.
///
/// ```
/// use quorate_raft_core::Index;
/// use quorate_raft_log::{Log, LogOptions, ReadError};
///
/// let directory = tempfile::tempdir()?;
/// let (log, _) = Log::open(directory.path(), LogOptions::default())?;
/// match log.entries(Index(1), Index(9), 1 << 20) {
///     Ok(entries) => assert!(entries.is_empty()),
///     Err(damaged @ ReadError::Corrupt { .. }) => return Err(damaged.into()),
///     Err(other) => return Err(other.into()),
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ReadError {
    /// A call to the operating system failed.
    #[error("cannot {doing} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file is damaged.
    #[error("{} is damaged at byte {offset}: {what}. Check the disk", path.display())]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The byte at which the damage begins.
        offset: u64,
        /// What is wrong.
        what: String,
    },
    /// A write failed earlier, so the content of the disk is unknown.
    #[error("the log refuses reads after an earlier failure: {first}")]
    Poisoned {
        /// The message of the earlier failure.
        first: String,
    },
}

/// An error of a [`LogStore`](crate::LogStore). The operator `?` makes it from any other error, and
/// from a text.
///
/// ```
/// use std::fs;
///
/// use quorate_raft_log::StoreError;
///
/// fn size() -> Result<u64, StoreError> {
///     let size = fs::metadata("/missing/file")?.len();
///     Err(format!("the file has {size} bytes"))?
/// }
/// assert!(size().unwrap_err().to_string().contains("No such file"));
/// ```
///
/// That conversion keeps `StoreError` from being an [`Error`](trait@Error) itself. To pass it on as
/// a `Box<dyn Error>`, or to find its cause, call [`into_inner`](Self::into_inner):
///
/// ```
/// use std::error::Error;
///
/// use quorate_raft_log::{LogStore, StoreError};
///
/// fn flush(store: &mut dyn LogStore) -> Result<(), Box<dyn Error + Send + Sync>> {
///     store.sync().map_err(StoreError::into_inner)
/// }
/// ```
pub struct StoreError(Box<dyn Error + Send + Sync>);

impl StoreError {
    /// Whether the disk or a quota is full.
    #[doc(hidden)]
    pub fn is_full(&self) -> bool {
        self.0.downcast_ref().is_some_and(WriteError::is_full)
            || self.0.downcast_ref().is_some_and(is_full)
    }

    #[doc(hidden)]
    pub fn io_kind(&self) -> Option<io::ErrorKind> {
        self.0.downcast_ref().map(io::Error::kind)
    }

    /// The cause, which is an [`Error`](trait@Error).
    pub fn into_inner(self) -> Box<dyn Error + Send + Sync> {
        self.0
    }
}

// If this type were an `Error`, it could not be made from every error.
impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for StoreError {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl fmt::Debug for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl WriteError {
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_full(source))
    }
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}
