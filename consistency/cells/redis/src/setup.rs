//! What a constructor returns, and why it can fail.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};

use quorate_cells::BoxFuture;
use redis::RedisError;
use thiserror::Error;

use crate::RedisCells;

/// The future of a constructor of [`RedisCells`]. It connects, and checks the server's settings.
#[must_use = "nothing happens until this is awaited"]
pub struct Setup<C> {
    accepts_loss: Arc<AtomicBool>,
    future: BoxFuture<'static, Result<RedisCells<C>, SetupError>>,
}

impl<C> Setup<C> {
    /// `open` is called at the first poll, and is told whether the program accepts lost writes.
    pub(crate) fn new<F>(open: impl FnOnce(bool) -> F + Send + 'static) -> Self
    where
        F: Future<Output = Result<RedisCells<C>, SetupError>> + Send + 'static,
    {
        let accepts_loss = Arc::<AtomicBool>::default();
        let shared = Arc::clone(&accepts_loss);
        let future = Box::pin(async move { open(shared.load(Relaxed)).await });
        Self {
            accepts_loss,
            future,
        }
    }

    /// Uses the server even if its settings let it lose writes, or if it hides all of them. After a
    /// crash, or when its memory is full, **work can run twice and a lock can have two holders.**
    ///
    /// The cells log a warning if the server may evict keys. They still leave a replica.
    ///
    /// ```rust,no_run
    /// # use quorate_cells_redis::{RedisCells, SetupError};
    /// # async fn open(connection: redis::aio::MultiplexedConnection) -> Result<(), SetupError> {
    /// let cells = RedisCells::new(connection, "cells:").accept_lost_writes().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn accept_lost_writes(self) -> Self {
        self.accepts_loss.store(true, Relaxed);
        self
    }
}

impl<C> Future for Setup<C> {
    type Output = Result<RedisCells<C>, SetupError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.future.as_mut().poll(context)
    }
}

impl<C> fmt::Debug for Setup<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Setup")
            .field("accepts_loss", &self.accepts_loss)
            .finish_non_exhaustive()
    }
}

/// Why a server cannot be used.
#[derive(Clone, Debug, Error)]
#[non_exhaustive]
pub enum SetupError {
    /// The server deletes keys when its memory is full. A deleted idempotency key runs its request
    /// again.
    #[error(
        "maxmemory-policy is {policy}, so the server may delete cells, and work can run twice; set \
         it to noeviction, or call `accept_lost_writes` before you await the constructor"
    )]
    #[allow(missing_docs)]
    Evicts { policy: String },
    /// The server acknowledges writes before they are on its disk.
    #[error(
        "{setting} is {value}, so the server may lose cells in a crash, and work can run twice; \
         set `appendonly yes`, `appendfsync always` and `no-appendfsync-on-rewrite no`, or call \
         `accept_lost_writes` before you await the constructor"
    )]
    #[allow(missing_docs)]
    NotDurable {
        setting: &'static str,
        value: String,
    },
    /// The server did not answer, or shows none of its settings.
    #[error(transparent)]
    Redis(#[from] RedisError),
}
