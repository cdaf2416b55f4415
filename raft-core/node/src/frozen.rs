use std::fmt;
use std::io::{self, Write};

use bytes::Bytes;

/// An unchanging view of the state, from [`StateMachine::freeze`](crate::StateMachine::freeze). The
/// node writes it to the disk on another thread, while the state machine applies further commands.
///
/// ```
/// use std::sync::Arc;
///
/// use quorate_raft_node::Frozen;
///
/// let words = Arc::new(vec!["a", "b"]);
/// let shared = Arc::clone(&words);
/// let frozen = Frozen::new(move |out| shared.iter().try_for_each(|word| writeln!(out, "{word}")));
/// assert_eq!(frozen.into_bytes()?, "a\nb\n");
/// # Ok::<(), std::io::Error>(())
/// ```
pub struct Frozen(Content);

enum Content {
    Bytes(Bytes),
    Stream(Box<Writing>),
}

type Writing = dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send;

impl Frozen {
    /// A view that `write` turns into bytes.
    ///
    /// Pass on the errors of the writer. It collects small writes, so they are cheap.
    pub fn new(write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Self {
        Self(Content::Stream(Box::new(write)))
    }

    /// All bytes, for [`StateMachine::restore`](crate::StateMachine::restore).
    pub fn into_bytes(self) -> io::Result<Bytes> {
        match self.0 {
            Content::Bytes(bytes) => Ok(bytes),
            Content::Stream(write) => {
                let mut bytes = Vec::new();
                write(&mut bytes)?;
                Ok(bytes.into())
            }
        }
    }

    /// Writes all bytes to `out`.
    pub fn write_to(self, out: &mut dyn Write) -> io::Result<()> {
        match self.0 {
            Content::Bytes(bytes) => out.write_all(&bytes),
            Content::Stream(write) => write(out),
        }
    }
}

impl From<Bytes> for Frozen {
    fn from(bytes: Bytes) -> Self {
        Self(Content::Bytes(bytes))
    }
}

impl fmt::Debug for Frozen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Frozen").finish_non_exhaustive()
    }
}
