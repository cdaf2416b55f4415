//! Requests with answers, on the port of a transport.

mod backing;
mod hello;
mod incoming;
mod limits;
mod message;
mod outgoing;
#[cfg(test)]
mod tests;
mod watch;

use std::fmt;
use std::future::pending;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;

use crate::security::Security;
use crate::setup::Setup;
pub use backing::{Backing, yield_by_waking};
pub(crate) use hello::CallHello;
pub(crate) use incoming::CallListener;
pub(crate) use limits::Limits;
use outgoing::{Dialer, Pool};

/// Sends requests to nodes, and answers those that arrive on the port of a transport. Cheap to
/// clone.
///
/// A node gets it from [`TcpTransport::calls`](crate::TcpTransport::calls). The [crate's front
/// page](crate#calls) lists the limits.
///
/// ```
/// use quorate_tcp::{TcpCalls, TcpOptions, TcpTransport};
/// # use quorate_transport::bulk::BulkMessage;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = TcpOptions::new(quorate_clocks::NodeId(1), 77, "127.0.0.1:0".parse()?, [].into());
/// let node = TcpTransport::<BulkMessage>::bind(options).await?;
/// tokio::spawn(node.calls().serve(|_, request| async move { request.to_ascii_uppercase().into() }));
///
/// let client = TcpCalls::new(77);
/// assert_eq!(client.call(&node.local_addr().to_string(), "hello".into()).await?, "HELLO");
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct TcpCalls {
    pool: Arc<Pool>,
    /// `None` in a client process.
    transport: Option<Arc<Setup>>,
}

impl TcpCalls {
    /// For a client process that calls the nodes of `cluster` without TLS. Works outside
    /// of a runtime.
    pub fn new(cluster: u128) -> Self {
        Self::client(cluster, Security::default(), Limits::DEFAULT)
    }

    /// Like [`new`](Self::new), with TLS. The certificate is for the name `client.<domain>`, or it
    /// is a node's.
    ///
    /// The files are read again for each connection, so renewed certificates apply without a
    /// restart.
    ///
    /// # Errors
    ///
    /// A file cannot be used, or the nodes would refuse the certificate.
    #[cfg(feature = "tls-no-provider")]
    pub fn with_tls(cluster: u128, tls: crate::TlsOptions) -> Result<Self, crate::TlsError> {
        let tls = Some(Arc::new(crate::tls::Current::read(None, tls)?));
        let security = Security { tls, own: None };
        Ok(Self::client(cluster, security, Limits::DEFAULT))
    }

    /// Like [`new`](Self::new), over streams that the program makes.
    pub fn with_connections(cluster: u128, connections: crate::Connections) -> Self {
        let security = Security {
            #[cfg(feature = "tls-no-provider")]
            tls: None,
            own: Some(connections),
        };
        Self::client(cluster, security, Limits::DEFAULT)
    }

    /// A caller like this one, with new connections that announce an operator. A node keeps a few
    /// connections for those, and gives them no further permissions.
    ///
    /// The hello has only the number of a cluster. So the error for a node of another cluster ends
    /// with `other_cluster`, which follows "the cluster at ADDRESS".
    #[doc(hidden)]
    #[must_use]
    pub fn for_operator(&self, other_cluster: String) -> Self {
        let own = &self.pool.dialer;
        let dialer = Dialer {
            hello: CallHello::new(own.hello.cluster, Origin::Admin),
            security: own.security.clone(),
            limits: own.limits,
            backing: own.backing.clone(),
            other_cluster: Some(other_cluster),
        };
        Self {
            pool: Arc::new(Pool::new(dialer)),
            transport: self.transport.clone(),
        }
    }

    /// When the certificate of this process and its CAs expire, in Unix time.
    #[doc(hidden)]
    pub fn certificate_expiries(&self) -> [Option<u64>; 2] {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.pool.dialer.security.tls {
            return crate::Certificates(Arc::clone(tls)).health().expiries;
        }
        [None; 2]
    }

    fn client(cluster: u128, security: Security, limits: Limits) -> Self {
        let dialer = Dialer {
            hello: CallHello::new(cluster, Origin::Client),
            security,
            limits,
            backing: OnceLock::new(),
            other_cluster: None,
        };
        Self {
            pool: Arc::new(Pool::new(dialer)),
            transport: None,
        }
    }

    pub(crate) fn of(setup: &Arc<Setup>, limits: Limits) -> Self {
        let dialer = Dialer {
            hello: CallHello::new(setup.identity.cluster, Origin::Node),
            security: setup.security.clone(),
            limits,
            backing: OnceLock::new(),
            other_cluster: None,
        };
        Self {
            pool: Arc::new(Pool::new(dialer)),
            transport: Some(Arc::clone(setup)),
        }
    }

    /// Sends `request` at most once to the node at `address`, which is `host:port`, and returns the
    /// answer.
    ///
    /// All calls to one address share a connection. It runs on the tokio runtime of the call that
    /// opened it.
    ///
    /// A call fails if its [link is dead](crate#dead-links), but has no time limit, so set your
    /// own. If you drop the future, the node may still handle the request.
    ///
    /// # Errors
    ///
    /// Each [`CallError`] says whether the node may have handled the request.
    pub async fn call(&self, address: &str, request: Bytes) -> Result<Bytes, CallError> {
        self.pool.call(address, request, pin!(pending())).await
    }

    /// Like [`call`](Self::call), until `expired` returns the time that has passed. A request that
    /// has not left by then is withdrawn, and is [`CallError::NotSent`].
    #[doc(hidden)]
    pub async fn call_until(
        &self,
        address: &str,
        request: Bytes,
        expired: impl Future<Output = Duration> + Send,
    ) -> Result<Bytes, CallError> {
        self.pool.call(address, request, pin!(expired)).await
    }

    /// Counts how often bytes arrive on the current connection to `address`, including echoes.
    #[doc(hidden)]
    pub fn arrivals(&self, address: &str) -> impl Fn() -> u64 + Send + use<> {
        self.pool.arrivals(address)
    }

    /// Applies to the connections that are opened afterwards. Only the first call has an effect.
    #[doc(hidden)]
    pub fn set_backing(&self, backing: Backing) {
        let _ = self.pool.dialer.backing.set(backing);
    }

    /// Answers the calls that arrive on the transport's port. The transport refuses calls until you
    /// call this.
    ///
    /// The connections run on the runtime that polls the future, and each call is a task there. So
    /// a flood of calls does not delay a transport on another runtime. The task of a call is
    /// aborted when its connection ends.
    ///
    /// The future ends when the transport closes, or when `serve` is called again. Without a
    /// transport, it ends at once. Dropping it ends the connections.
    pub fn serve<F, A>(&self, answer: A) -> impl Future<Output = ()> + Send + 'static + use<F, A>
    where
        F: Future<Output = Bytes> + Send + 'static,
        A: Fn(Origin, Bytes) -> F + Send + Sync + 'static,
    {
        let limits = self.pool.limits();
        let transport = self.transport.as_deref();
        let serving = transport.map(|setup| incoming::serve(setup, limits, answer));
        async move {
            if let Some(serving) = serving {
                serving.await;
            }
        }
    }
}

impl fmt::Debug for TcpCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpCalls").finish_non_exhaustive()
    }
}

/// Who sent a request. With [`Connections`](crate::Connections), the program says so.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Origin {
    /// The caller has the certificate of a node. Without TLS, every caller counts as a node.
    Node,
    /// The caller has the certificate `client.<domain>`.
    Client,
    /// An operator. It may call, but cannot send the messages of a node. No certificate means this.
    Admin,
}

/// Why a call has no answer. Each variant holds the text of the error.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The node did not handle the request, and never will. A retry may help: the node is
    /// unreachable or busy, or does not serve calls.
    #[error("{0}")]
    NotSent(String),
    /// The node did not handle the request, and never will. A retry does not help: the request is
    /// too large, or the certificate or the cluster is wrong.
    #[error("{0}")]
    Refused(String),
    /// The node may have handled the request.
    #[error("{0}")]
    Unanswered(String),
    /// Like `Refused`, because the node cannot read the request. Only a protocol on top of the
    /// calls returns it.
    #[doc(hidden)]
    #[error("{0}")]
    Unsupported(String),
}
