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
    Drafted(Box<Drafting>),
}

type Writing = dyn FnOnce(&mut dyn Write) -> io::Result<()> + Send;
type Drafting = dyn FnOnce(&mut dyn Draft) -> io::Result<()> + Send;

/// A snapshot that is being written. Its writer can read it, and begin again.
#[doc(hidden)]
pub trait Draft: Write {
    fn size(&self) -> u64;
    /// Fills `bytes`, which must end within the size.
    fn read_at(&mut self, bytes: &mut [u8], offset: u64) -> io::Result<()>;
    fn clear(&mut self) -> io::Result<()>;
}

impl Frozen {
    /// A view that `write` turns into bytes.
    ///
    /// Pass on the errors of the writer. It collects small writes, so they are cheap.
    pub fn new(write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Self {
        Self(Content::Stream(Box::new(write)))
    }

    /// Like [`new`](Self::new), for a state that checks its bytes.
    #[doc(hidden)]
    pub fn drafted(write: impl FnOnce(&mut dyn Draft) -> io::Result<()> + Send + 'static) -> Self {
        Self(Content::Drafted(Box::new(write)))
    }

    /// All bytes, for [`StateMachine::restore`](crate::StateMachine::restore).
    pub fn into_bytes(self) -> io::Result<Bytes> {
        match self.0 {
            Content::Bytes(bytes) => Ok(bytes),
            _ => {
                let mut bytes = Vec::new();
                self.draft(&mut bytes)?;
                Ok(bytes.into())
            }
        }
    }

    /// Writes all bytes to `out`.
    pub fn write_to(self, out: &mut dyn Write) -> io::Result<()> {
        match self.0 {
            Content::Bytes(bytes) => out.write_all(&bytes),
            Content::Stream(write) => write(out),
            Content::Drafted(_) => out.write_all(&self.into_bytes()?),
        }
    }

    pub(crate) fn draft(self, out: &mut dyn Draft) -> io::Result<()> {
        match self.0 {
            Content::Drafted(write) => write(out),
            _ => self.write_to(out),
        }
    }
}

impl Draft for Vec<u8> {
    fn size(&self) -> u64 {
        self.len() as u64
    }

    fn read_at(&mut self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        io::Read::read_exact(&mut &self[offset as usize..], bytes)
    }

    fn clear(&mut self) -> io::Result<()> {
        Self::clear(self);
        Ok(())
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
