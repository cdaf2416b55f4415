//! Connections that record their position when they are dropped.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use quorate_session::session::{Op, Position};
use sqlx::PgConnection;
use tokio::sync::watch;

use crate::epoch::{Epoch, UNRECORDED};
use crate::server::{Link, within};

/// A connection to a server that has everything the session needs. An extractor of axum.
///
/// Behind a pooler, the connection is in a read-only transaction at `READ COMMITTED`.
#[derive(Debug)]
pub struct Reader(pub(crate) Loan);

/// A connection to the primary. The session's later reads show everything that was committed on it.
/// An extractor of axum.
#[derive(Debug)]
pub struct Writer(pub(crate) Loan);

#[derive(Debug)]
pub(crate) struct Loan {
    /// Only `drop` takes it.
    pub(crate) link: Option<Link>,
    pub(crate) op: Op,
    pub(crate) epoch: Epoch,
    pub(crate) timeout: Duration,
    /// [`UNRECORDED`] while the user has the connection, then `None` until the server has answered.
    pub(crate) reached: watch::Sender<Option<Position>>,
}

impl Drop for Loan {
    fn drop(&mut self) {
        let Some(mut link) = self.link.take().filter(|_| !self.reached.is_closed()) else {
            return;
        };
        let op = self.op;
        let epoch = self.epoch;
        let timeout = self.timeout;
        let reached = self.reached.clone();
        reached.send_replace(None);
        tokio::spawn(async move {
            let index = match within(timeout, link.ask()).await {
                // A pooler may have moved to another server since the write.
                Ok(now) if now.is_in(epoch) && (op == Op::Read || !now.standby) => now.position,
                _ => UNRECORDED,
            };
            reached.send_replace(Some(epoch.at(index)));
        });
    }
}

macro_rules! deref_to_connection {
    ($name:ident) => {
        impl Deref for $name {
            type Target = PgConnection;

            fn deref(&self) -> &PgConnection {
                &self.0.link.as_ref().expect("it is not dropped").connection
            }
        }

        impl DerefMut for $name {
            fn deref_mut(&mut self) -> &mut PgConnection {
                &mut self.0.link.as_mut().expect("it is not dropped").connection
            }
        }
    };
}

deref_to_connection!(Reader);
deref_to_connection!(Writer);
