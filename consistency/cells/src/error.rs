//! Why a call of a store failed, and whether a retry can help.

use std::error::Error;
use std::sync::Arc;
use std::{fmt, iter};

use crate::MAX_KEY_BYTES;

/// The cause of a [`CellError`], from the client library of the store.
pub type Source = Box<dyn Error + Send + Sync>;

/// Why a store did not answer as asked.
///
/// The message includes the cause. [`Error::source`] skips the causes that the message shows.
#[derive(Debug)]
#[non_exhaustive]
pub enum CellError {
    /// The write was not done, and will not be done later.
    ///
    /// If the error is [permanent](Self::is_permanent) or the cell is [locked](Self::is_locked),
    /// the error of the client library is the `source` of this field.
    NotDone(Source),
    /// The write may have been done, or may be done later. Only sending it again tells.
    Unknown(Source),
    /// The store does not take values of this size. Nothing was written.
    #[allow(missing_docs)]
    TooLarge { size: usize, most: usize },
    /// Nothing was read or written.
    #[allow(missing_docs)]
    KeyTooLong { size: usize },
    /// The store is unfit for cells of this kind, whatever its settings. The text says why, and
    /// which stores are fit. Nothing was read or written.
    Unsupported(&'static str),
}

#[derive(Clone, Debug)]
struct Permanent(Arc<dyn Error + Send + Sync>, &'static str);

impl fmt::Display for Permanent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.0, self.1)
    }
}

impl Error for Permanent {
    // A derived `source` would return the `Arc`, which does not downcast to the error in it.
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&*self.0)
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{0}. Another transaction has locked the cell; retry when it has ended")]
struct Locked(#[source] Source);

/// The refusal of a store that may lose acknowledged writes.
#[derive(Debug, thiserror::Error)]
#[error("{cause}. {advice}")]
pub struct Forgetful {
    /// Names the setting.
    pub cause: String,
    /// A sentence that says what to change.
    pub advice: &'static str,
}

impl Forgetful {
    /// The permanent error for an `error` of a client library whose source is such a refusal.
    pub fn behind(error: &dyn Error) -> Option<CellError> {
        let Self { cause, advice } = error.source()?.downcast_ref()?;
        Some(CellError::permanent(cause.as_str(), advice))
    }
}

impl CellError {
    /// A [`NotDone`](Self::NotDone) that is [permanent](Self::is_permanent). `advice` is a sentence
    /// that says what to change.
    pub fn permanent(cause: impl Into<Source>, advice: &'static str) -> Self {
        Self::NotDone(Permanent(Arc::from(cause.into()), advice).into())
    }

    /// A [`NotDone`](Self::NotDone) for a write that found its cell [locked](Self::is_locked).
    pub fn locked(cause: impl Into<Source>) -> Self {
        Self::NotDone(Locked(cause.into()).into())
    }

    /// Turns [`NotDone`](Self::NotDone) into [`Unknown`](Self::Unknown), for a write that was sent
    /// before. A permanent error stays permanent.
    #[must_use]
    pub fn into_unknown(self) -> Self {
        match self {
            Self::NotDone(cause) => Self::Unknown(cause),
            other => other,
        }
    }

    /// Whether retries fail until somebody changes the program or the store: a table or a
    /// permission is missing, the password is wrong, the server does not understand a statement, or
    /// the value is too large. Errors that a restart or a failover causes are not permanent.
    ///
    /// A permanent error is [`Unknown`](Self::Unknown) if an earlier copy may have been done.
    pub fn is_permanent(&self) -> bool {
        match self {
            Self::NotDone(cause) | Self::Unknown(cause) => cause.is::<Permanent>(),
            Self::TooLarge { .. } | Self::KeyTooLong { .. } | Self::Unsupported(_) => true,
        }
    }

    /// Whether the store works, but an open transaction has locked this cell.
    pub fn is_locked(&self) -> bool {
        matches!(self, Self::NotDone(cause) if cause.is::<Locked>())
    }
}

/// An error of the same kind and with the same message, for a further caller that it concerns.
///
/// The copy of a permanent error shares the error of the client library. Other copies have only its
/// message, because their `Source` would have to own that error.
pub fn copy_error(error: &CellError) -> CellError {
    let copy = |cause: &Source| -> Source {
        if let Some(permanent) = cause.downcast_ref::<Permanent>() {
            permanent.clone().into()
        } else if let Some(Locked(cause)) = cause.downcast_ref() {
            Locked(cause.to_string().into()).into()
        } else {
            cause.to_string().into()
        }
    };
    match *error {
        CellError::NotDone(ref cause) => CellError::NotDone(copy(cause)),
        CellError::Unknown(ref cause) => CellError::Unknown(copy(cause)),
        CellError::TooLarge { size, most } => CellError::TooLarge { size, most },
        CellError::KeyTooLong { size } => CellError::KeyTooLong { size },
        CellError::Unsupported(why) => CellError::Unsupported(why),
    }
}

impl fmt::Display for CellError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotDone(cause) => write!(f, "the store did nothing: {cause}"),
            Self::Unknown(cause) => write!(f, "the store may have written the cell: {cause}"),
            Self::TooLarge { size, most } => write!(
                f,
                "the value has {size} bytes, and this store takes at most {most}"
            ),
            Self::KeyTooLong { size } => write!(
                f,
                "the key has {size} bytes, and a cell's key has at most {MAX_KEY_BYTES}"
            ),
            Self::Unsupported(why) => f.write_str(why),
        }
    }
}

impl Error for CellError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        let (Self::NotDone(cause) | Self::Unknown(cause)) = self else {
            return None;
        };
        // Client libraries often print their own sources, too.
        let shown = cause.to_string();
        iter::successors(cause.source(), |&deeper| deeper.source())
            .find(|deeper| !shown.contains(&deeper.to_string()))
    }
}
