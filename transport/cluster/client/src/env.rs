//! The network and the clock of a client. A simulation replaces them.

use std::fmt::Debug;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::combinators::BoxBody;
use hyper::{Request, Response};

use crate::outcome::Failure;

/// The body of an answer.
pub type Body = BoxBody<Bytes, hyper::Error>;
/// A result that an [`Env`] gives later.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + Sync + 'a>>;

/// All I/O of a client, apart from its files.
pub trait Env: Debug + Send + Sync {
    /// The time since any fixed moment.
    fn now(&self) -> Duration;

    /// Pauses the client.
    fn sleep(&self, span: Duration) -> Pending<'_, ()>;

    /// Ends when a request with this timeout is given up.
    fn expiry(&self, timeout: Duration) -> Pending<'_, ()> {
        self.sleep(timeout)
    }

    /// One address for each IP address of a node's name. Just the node if it has one, and nothing
    /// if the lookup fails.
    fn resolve(&self, node: String) -> Pending<'_, Vec<String>> {
        Box::pin(async { vec![node] })
    }

    /// Is called before each request, with all nodes that its attempts may need.
    fn prepare(&self, _nodes: &[String]) {}

    /// Only after [`Failure::ConnectionLost`] may a request without an answer have arrived.
    fn send(
        &self,
        node: String,
        request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>>;
}

/// An extension of each request. [`Env::send`] sets it if its future is dropped, and the request
/// has certainly not left. While it is empty, the request may have run.
pub(crate) type Unsent = Arc<OnceLock<Stage>>;

/// What an unsent request was waiting for.
#[derive(Debug)]
pub(crate) enum Stage {
    Lookup {
        node: String,
    },
    /// The handshake of TCP or TLS.
    Connection,
}

impl dyn Env {
    /// `None` if the future has not ended in time.
    pub async fn timeout<F: Future>(&self, timeout: Duration, future: F) -> Option<F::Output> {
        tokio::select! {
            biased;
            output = future => Some(output),
            () = self.expiry(timeout) => None,
        }
    }
}

/// Is told of each attempt of a request that the client may retry.
pub trait Observer: Debug + Send + Sync {
    /// The attempt has just ended.
    fn attempted(&self, took: Duration, is_answered: bool);
}
