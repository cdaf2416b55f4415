//! Matrix clocks: they track what every member of a group has seen, and prove what can be
//! forgotten.

mod certificate;
mod clock;
mod error;
mod wire;

pub use certificate::StabilityCertificate;
pub use clock::MatrixClock;
pub use error::{MatrixJoinError, MatrixRecordError, MatrixRemoveError};
