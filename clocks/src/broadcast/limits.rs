//! Limits and counters of the causal broadcast.

/// Limits of a [`CausalBroadcast`](crate::CausalBroadcast). They apply to each sender separately.
///
/// Use the same limits on all members, because each must be able to buffer what the others may
/// send. Sizes are those of [`BroadcastMessage::size`](crate::BroadcastMessage::size).
///
/// ```
/// use quorate_clocks::BroadcastLimits;
///
/// let limits = BroadcastLimits { pending_messages: 64, ..BroadcastLimits::default() };
/// assert!(limits.relay);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct BroadcastLimits {
    /// How far past the last delivered message of a sender its messages are buffered.
    /// Default: 1024. At least one.
    pub pending_messages: u64,
    /// Maximum size of the buffered messages. Also limits each single message. Default: 16 MiB.
    pub pending_bytes: usize,
    /// How many delivered messages are kept to send them again. When this many of our own messages
    /// are not acknowledged by all members, [`broadcast`](crate::CausalBroadcast::broadcast) fails.
    /// Default: 1024. At least one.
    pub kept_messages: usize,
    /// Maximum size of the kept messages. Also limits each single message. Default: 16 MiB.
    pub kept_bytes: usize,
    /// Whether messages of others are kept too. Default: true.
    ///
    /// Without this, a sender that fails in the middle of a broadcast leaves some members with a
    /// message that the others can never get.
    pub relay: bool,
}

impl Default for BroadcastLimits {
    fn default() -> Self {
        Self {
            pending_messages: 1024,
            pending_bytes: 16 << 20,
            kept_messages: 1024,
            kept_bytes: 16 << 20,
            relay: true,
        }
    }
}

impl BroadcastLimits {
    /// The maximum size of a message.
    pub(super) fn message(&self) -> usize {
        self.pending_bytes.min(self.kept_bytes)
    }
}

/// Counters of a [`CausalBroadcast`](crate::CausalBroadcast), for monitoring.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct BroadcastCounts {
    /// Messages that this member has sent.
    pub broadcast: u64,
    /// Messages of others that were delivered.
    pub delivered: u64,
    /// Received messages that were duplicates.
    pub duplicates: u64,
    /// Received messages that were refused.
    pub refused: u64,
    /// Buffered messages that were dropped to make room for earlier ones.
    pub evicted: u64,
    /// Buffered messages that were dropped because their sender left before sending them.
    pub uncounted: u64,
}
