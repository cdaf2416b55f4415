/// Limits for files. A larger file is refused with an error.
///
/// ```
/// use quorate_consistency::ReadLimits;
///
/// let small = ReadLimits { records: 1_000, ..ReadLimits::default() };
/// assert_eq!(small.line_bytes, 4 << 20);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct ReadLimits {
    /// The maximum length of a line in bytes, without its end. In EDN, the maximum length of an
    /// event. Default: 4 MiB.
    pub line_bytes: usize,
    /// The maximum number of records or events. Default: 10 million.
    pub records: usize,
    /// The maximum depth of nested values. Default: 32.
    pub depth: usize,
}

impl Default for ReadLimits {
    fn default() -> Self {
        Self {
            line_bytes: 4 << 20,
            records: 10_000_000,
            depth: 32,
        }
    }
}
