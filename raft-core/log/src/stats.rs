/// Counters since the log was opened, and its current size.
///
/// ```
/// use quorate_raft_log::{Log, LogOptions};
///
/// let directory = tempfile::tempdir()?;
/// let (log, _) = Log::open(directory.path(), LogOptions::default())?;
/// assert_eq!((log.stats().segments, log.stats().syncs), (1, 0));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct LogStats {
    /// Records written.
    pub records: u64,
    /// Syncs, without those that had nothing to do.
    pub syncs: u64,
    /// Bytes written to segments and snapshots, including zeros written in advance.
    pub written_bytes: u64,
    /// Snapshots written.
    pub snapshots: u64,
    /// Number of segments.
    pub segments: u64,
    /// Bytes of records in the segments.
    pub log_bytes: u64,
}
