//! One port for gRPC and Raft. A connection for Raft begins with a line that has a token.
//!
//! The token travels unencrypted. With TLS, wrap the sockets here, and take the origin from the
//! certificate.

use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft::{Connections, Origin, Settings};
use quorate_transport::TrustedNetwork;
use subtle::ConstantTimeEq;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream, lookup_host};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

/// Connections that present `token`. This is the place for service discovery.
pub fn connections(token: &str) -> Connections {
    let line = first_line(token);
    Connections::new(move |address| {
        let line = line.clone();
        async move {
            let mut socket = Connections::open_socket(address).await?;
            socket.write_all(line.as_bytes()).await?;
            Ok(socket)
        }
    })
}

fn first_line(token: &str) -> String {
    format!("RAFT {token}\n")
}

/// Opens the shared port. A member does not check a port that its program opens, so this does.
pub async fn listen(settings: &Settings) -> io::Result<TcpListener> {
    let addresses = Vec::from_iter(lookup_host(&settings.listen).await?);
    for address in &addresses {
        if !TrustedNetwork::permits(settings.trusted_network, address.ip()) {
            return Err(io::Error::other(format!(
                "refusing to listen on {address}, because anybody who reaches the port could read \
                 and change the keys. Add TLS in port.rs, with certificates from `quorate certs`. \
                 If something else protects the port, set QUORATE_TRUSTED_NETWORK=raft instead"
            )));
        }
    }
    TcpListener::bind(&*addresses).await
}

/// Opens a second port, for the command `quorate`. It asks for no token, so every process on this
/// machine can administer the cluster.
pub async fn serve_admin(port: u16, raft: Connections) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await?;
    tokio::spawn(async move {
        loop {
            let socket = accept(&listener).await;
            if Connections::prepare_socket(&socket).is_ok() {
                raft.accept_as(socket, Origin::Admin);
            }
        }
    });
    Ok(())
}

/// Retries, because an error such as a lack of file descriptors can pass.
async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => return socket,
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}

pub struct Port {
    pub raft: Connections,
    pub tokens: [(String, Origin); 2],
}

impl Port {
    /// Passes the connections for Raft to the member, and returns those for gRPC.
    pub fn serve(self, listener: TcpListener) -> ReceiverStream<io::Result<TcpStream>> {
        let (grpc, incoming) = mpsc::channel(64);
        let port = Arc::new(self);
        tokio::spawn(async move {
            loop {
                let socket = accept(&listener).await;
                let port = Arc::clone(&port);
                let grpc = grpc.clone();
                tokio::spawn(timeout(Duration::from_secs(5), async move {
                    if let Ok(Some(socket)) = port.sort(socket).await {
                        let _ = grpc.send(Ok(socket)).await;
                    }
                }));
            }
        });
        incoming.into()
    }

    /// Returns the socket if it is for gRPC.
    async fn sort(&self, socket: TcpStream) -> io::Result<Option<TcpStream>> {
        let mut first = [0];
        socket.peek(&mut first).await?;
        // HTTP/2 begins with "PRI".
        if first != *b"R" {
            socket.set_nodelay(true)?;
            return Ok(Some(socket));
        }
        Connections::prepare_socket(&socket)?;
        let mut stream = BufReader::new(socket);
        let mut line = Vec::new();
        (&mut stream).take(256).read_until(b'\n', &mut line).await?;
        let fits = |token: &str| bool::from(first_line(token).as_bytes().ct_eq(&line));
        match self.tokens.iter().find(|(token, _)| fits(token)) {
            Some((_, origin)) => self.raft.accept_as(stream, *origin),
            None => self.raft.accept(stream),
        }
        Ok(None)
    }
}
