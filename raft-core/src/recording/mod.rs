//! Records the last calls on a [`Raft`](crate::Raft), and replays them.
//!
//! A rare bug of a distributed system shows on one node after a million messages, and logs have
//! only what their author thought of. But the state of a [`Raft`](crate::Raft) depends only on the
//! calls made on it. With a recording of these calls you can reproduce the bug, look at every step,
//! and keep it as a test.
//!
//! | to | use |
//! |---|---|
//! | record | [`RecordedRaft`] in place of `Raft`. It keeps the last calls, up to a limit in bytes |
//! | get the file | [`RecordedRaft::recording`] |
//! | replay it | [`Recording::decode`], then [`Recording::replay`] |
//!
//! A replay checks the state before each call. If it differs from the recorded one,
//! [`Replayed::differs_at`] names the step. Then the recording was made by a build of other
//! sources, or something changed the state without a call.
//!
//! A recording contains the commands and everything else in the messages: protect it like the data
//! itself.
//!
//! # Example
//!
//! ```
//! use quorate_clocks::{Instant, NodeId};
//! use quorate_raft_core::recording::{RecordedRaft, Recording};
//! use quorate_raft_core::{Config, Raft, Recovered, Role};
//!
//! let config = Config::new(NodeId(1), [NodeId(1)]);
//! let raft = Raft::start(config, Recovered::default(), None, Instant::ORIGIN)?;
//! let mut raft = RecordedRaft::new(raft, 1 << 20);
//! let now = raft.poll_timeout().unwrap();
//! raft.handle_timeout(now);
//! while let Some(write) = raft.poll_write() {
//!     raft.handle_written(write.receipt, now);
//! }
//! assert_eq!(raft.role(), Role::Leader);
//!
//! // Later, on another computer.
//! let recording = Recording::decode(raft.recording().unwrap())?;
//! let replayed = recording.replay(|step| println!("{step}"));
//! assert_eq!(replayed.differs_at, None);
//! assert_eq!(replayed.raft.role(), Role::Leader);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # The file
//!
//! | bytes | field |
//! |---|---|
//! | 8 | `QRTFLY\r\n` |
//! | 4 | format version: 3 |
//! | 8, then that many | the version of this crate, as text |
//! | | the state before the first call |
//! | 8, 8 | when the call before that was made, and the checksum of the states up to there |
//! | 8, then that many | the calls: kind 1, arguments; except for polls also the time since the last call 1 to 10, and a checksum of the state before the call 1 |
//! | 8 | hash of the state after the last call |
//! | 8 | hash of everything above |
//!
//! Only the version of this crate that wrote a recording reads it. In other versions, the state has
//! other fields, or the same calls have other results. Formats 1 and 2 do not name their version:
//! 0.1.2 writes format 2, and earlier versions write format 1.

mod call;
mod hash;
mod recorder;
mod replay;
#[cfg(test)]
mod tests;

pub(crate) use hash::Fold;
pub use recorder::RecordedRaft;
pub use replay::{Recording, RecordingError, Replayed, Step};

const MAGIC: [u8; 8] = *b"QRTFLY\r\n";
const VERSION: u32 = 3;
const CRATE_VERSION: &str = env!("CARGO_PKG_VERSION");
