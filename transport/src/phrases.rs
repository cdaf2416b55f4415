//! The parts of messages that another process searches for, because 0.1.4 sends and reads these
//! facts only as text. They are in this crate, since all of their writers and readers depend on it.
//! A reader uses a phrase only if the answer lacks the typed form of its fact.
//!
//! **Never reword a phrase, drop it from its message, or use it for another fact.** Released
//! programs write and match these exact bytes, so a mixed cluster would silently decide otherwise.
//! The rest of each message may change. `transport/cluster/tests/phrases.rs` checks the messages.
//!
//! Add no phrase. A new fact gets a typed field or message.

/// Ends the refusal of a node that asks for the place of a running member, after `node ID `. That
/// node then writes its file `duplicate-ID`.
pub const STILL_ANSWERS: &str =
    "still answers on its old disk. Stop it before you replace it, or use another id";

/// Begins the refusal of an unknown request. The caller concludes that the member is older.
pub const UNKNOWN_REQUEST: &str = "cannot read the request (";

/// Refuses the new address of a node, which then stops as a removed member.
pub const WAS_REMOVED: &str = "it was removed before its first entry";

/// In an explanation, tells `quorate status` that the node has met another cluster.
pub const IGNORE_EACH_OTHER: &str = "They ignore each other";

/// Like [`IGNORE_EACH_OTHER`], if the other cluster comes from a recovery.
pub const RECOVERED_WITHOUT: &str = "has recovered the cluster without";

/// In a line of an explanation that begins with a follower's id, tells `quorate status` that this
/// follower lacks a snapshot. That lowers the failure tolerance.
pub const NEEDS_SNAPSHOT: &str = "needs a snapshot";

/// Like [`NEEDS_SNAPSHOT`], during the transfer.
pub const RECEIVES_SNAPSHOT: &str = "bytes of a snapshot";

/// Like [`NEEDS_SNAPSHOT`], if the snapshot is too large.
pub const REFUSES_SNAPSHOT: &str = "refuses its snapshot";
