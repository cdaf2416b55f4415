//! Recognises retries of clients that number their requests.
//!
//! Use sessions for clients that stay connected to a replicated service. Compared with a
//! [`KeyStore`](crate::KeyStore), a request costs less memory and time, and no key is forgotten by
//! a timeout: the client says which answers it has received.

// The reference shows the methods in the order of these modules.
mod machine;

mod lifecycle;

mod wire;

mod answer;
mod error;
mod limits;
mod record;
mod run;
mod sorted;
mod table;
mod view;

pub use answer::{SessionBegin, SessionCompleted, SessionId, SessionRequest};
pub use error::{
    SessionBeginError, SessionCloseError, SessionCompleteError, SessionKeepAliveError,
    SessionOpenError, SessionReopenError, SessionRestoreError,
};
pub use limits::SessionLimits;
pub use machine::ClientSessions;
