//! The interface of the application.

use std::io::{self, Read};

use bytes::Bytes;
use quorate_raft_core::Index;

use crate::{Batch, Frozen, StoreError};

/// Your application's state. Every member applies the same commands in the same order.
///
/// Three methods are required. If the state is large, also implement [`freeze`](Self::freeze) and
/// [`restore_from`](Self::restore_from): otherwise each snapshot interrupts the commands until all
/// bytes are made, and needs memory for all of them.
///
/// The result must depend only on the commands: use no clock, no randomness, no environment and no
/// hash order. Otherwise the members diverge. The state machine runs on its own thread. A panic
/// stops the node.
///
/// ```
/// use quorate_raft_node::{Bytes, Index, RestoreError, StateMachine};
///
/// #[derive(Default)]
/// struct Sum(u64);
///
/// impl StateMachine for Sum {
///     type Response = Option<u64>;
///
///     fn apply(&mut self, _: Index, command: &Bytes) -> Option<u64> {
///         // Every member must treat an invalid command in the same way.
///         let bytes = command.as_ref().try_into().ok()?;
///         self.0 = self.0.wrapping_add(u64::from_le_bytes(bytes));
///         Some(self.0)
///     }
///
///     fn snapshot(&self) -> Bytes {
///         Bytes::copy_from_slice(&self.0.to_le_bytes())
///     }
///
///     fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
///         let bytes = data.as_ref().try_into();
///         let bytes = bytes.map_err(|_| RestoreError::new("a sum has eight bytes"))?;
///         self.0 = u64::from_le_bytes(bytes);
///         Ok(())
///     }
/// }
///
/// let mut one = Sum::default();
/// assert_eq!(one.apply(Index(1), &Bytes::copy_from_slice(&7_u64.to_le_bytes())), Some(7));
/// let mut other = Sum::default();
/// other.restore(&one.snapshot())?;
/// assert_eq!(other.0, 7);
/// assert!(other.restore(&Bytes::from("seven")).is_err());
/// # Ok::<(), RestoreError>(())
/// ```
pub trait StateMachine: Send + 'static {
    /// The result of a command, for the caller who proposed it.
    type Response: Send + 'static;

    /// Applies a committed command. The indexes increase, with gaps.
    ///
    /// `command` can be a slice of a larger message, of up to
    /// [`max_append_bytes`](quorate_raft_core::Config::max_append_bytes). A clone of it keeps the
    /// whole message in memory. To keep a small part for a long time, copy it.
    fn apply(&mut self, index: Index, command: &Bytes) -> Self::Response;

    /// Returns the whole state as bytes. Members that are too far behind receive it instead of the
    /// commands.
    fn snapshot(&self) -> Bytes;

    /// Replaces the state with the result of [`snapshot`](Self::snapshot), from this member or
    /// another one.
    ///
    /// An error stops the node.
    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError>;

    /// Applies several commands, and returns one response for each. Calls [`apply`](Self::apply)
    /// for each by default.
    ///
    /// Implement it if several commands together cost less. The members divide the log into
    /// different batches, so the result must not depend on them.
    fn apply_batch(&mut self, batch: Batch<'_>) -> Vec<Self::Response> {
        let commands = batch.commands();
        commands
            .map(|(index, command)| self.apply(index, command))
            .collect()
    }

    /// Like [`apply_batch`](Self::apply_batch), but an error stops the node.
    #[doc(hidden)]
    fn try_apply_batch(&mut self, batch: Batch<'_>) -> Result<Vec<Self::Response>, StoreError> {
        Ok(self.apply_batch(batch))
    }

    /// Returns an unchanging view of the whole state, which is written on another thread. Calls
    /// [`snapshot`](Self::snapshot) by default.
    ///
    /// The state machine applies nothing during this call, so it should take less than a few
    /// milliseconds. Share the data with the view instead of copying it. The crate `imbl` has maps
    /// that do this at each node of a tree. With one `Arc` around the whole state, the next command
    /// would copy all of it.
    fn freeze(&self) -> Frozen {
        self.snapshot().into()
    }

    /// Like [`restore`](Self::restore), for the bytes of [`freeze`](Self::freeze). Reads all of
    /// them into memory and calls `restore` by default.
    fn restore_from(&mut self, source: &mut dyn Read) -> Result<(), RestoreError> {
        let mut data = Vec::new();
        source.read_to_end(&mut data)?;
        self.restore(&data.into())
    }

    /// Whether [`restore_from`](Self::restore_from) is the default. A start then reads its snapshot
    /// only once, for the checksum and for [`restore`](Self::restore).
    #[doc(hidden)]
    fn restores_from_memory(&self) -> bool {
        false
    }

    /// Whether the node tries a snapshot after a start from one of this size. It keeps no bytes.
    #[doc(hidden)]
    fn is_checked_at_start(&self, snapshot_bytes: u64) -> bool {
        let _ = snapshot_bytes;
        false
    }

    /// A number for the current state. Equal states have equal numbers, and different states almost
    /// certainly different ones. `None`, the default, if there is none.
    ///
    /// It must take constant time: update it with each command, for example as the sum of the
    /// hashes of all entries of a map.
    fn digest(&self) -> Option<u64> {
        None
    }
}

/// An error of [`StateMachine::restore`].
#[derive(Clone, Debug, Eq, thiserror::Error)]
#[error("cannot restore the snapshot: {reason}")]
pub struct RestoreError {
    pub(crate) reason: String,
    is_of_disk: bool,
}

impl PartialEq for RestoreError {
    fn eq(&self, other: &Self) -> bool {
        self.reason == other.reason
    }
}

impl RestoreError {
    /// Creates an error with a reason.
    pub fn new(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            is_of_disk: false,
        }
    }

    /// Whether a file operation has failed. Otherwise the snapshot is missing, damaged or refused,
    /// and a retry does not help.
    #[doc(hidden)]
    pub const fn is_of_disk(&self) -> bool {
        self.is_of_disk
    }
}

impl From<io::Error> for RestoreError {
    fn from(error: io::Error) -> Self {
        use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
        Self {
            reason: error.to_string(),
            is_of_disk: !matches!(error.kind(), InvalidData | NotFound | UnexpectedEof),
        }
    }
}
