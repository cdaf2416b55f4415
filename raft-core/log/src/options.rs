/// The settings of a log. They can change each time the log is opened.
///
/// ```
/// use quorate_raft_log::LogOptions;
///
/// let options = LogOptions { segment_bytes: 64 << 20, ..LogOptions::default() };
/// assert_eq!(options.tail_bytes, 16 << 20);
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LogOptions {
    /// The size at which a segment is closed and the next one begins.
    /// [`Log::purge`](crate::Log::purge) removes whole segments. At least 4 KiB; the default is 8
    /// MiB.
    ///
    /// Each segment closes earlier by a random amount, so that the members do not all begin a file
    /// at the same entry. That amount is below 256 KiB, and below a quarter of this size.
    pub segment_bytes: u64,
    /// The size of the newest entries that [`Log::open`](crate::Log::open) returns in memory,
    /// counting 64 bytes for each entry besides its payload. The default is 16 MiB.
    pub tail_bytes: usize,
    /// The largest record, which is one [`Persist`](quorate_raft_core::Persist) without its
    /// snapshot. At most 1 GiB; the default is 256 MiB.
    pub max_record_bytes: usize,
    /// Whether to refuse a directory without a log, with
    /// [`OpenError::Missing`](crate::OpenError::Missing), instead of creating a log. The default is
    /// `false`.
    ///
    /// Set it for every start of a member but the first. A volume that is not mounted looks like an
    /// empty directory, and a member that forgets its vote and entries can lose committed data.
    pub must_exist: bool,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            segment_bytes: 8 << 20,
            tail_bytes: 16 << 20,
            max_record_bytes: 256 << 20,
            must_exist: false,
        }
    }
}

impl LogOptions {
    pub(crate) fn bounded(mut self) -> Self {
        self.segment_bytes = self.segment_bytes.max(4 << 10);
        self.max_record_bytes = self.max_record_bytes.min(1 << 30);
        self
    }

    /// Lowers an internal limit for small segments, so that a small log takes the same paths as a
    /// large one.
    pub(crate) fn scaled(&self, limit_bytes: u64) -> u64 {
        limit_bytes.min(self.segment_bytes / 4)
    }
}
