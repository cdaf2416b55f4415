//! Resolves names and opens sockets, for every kind of connection.
//!
//! Only Quorate's own crates use this module. It may change in any version.

mod resolver;
#[cfg(test)]
pub(crate) mod tests;

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::sleep;

pub use crate::socket::keep_alive;
pub use resolver::{resolve, resolve_current};

/// The time that one address has for itself (RFC 8305, section 5).
const HEAD_START: Duration = Duration::from_millis(250);

/// Connects to the first of `addresses` that answers. It has no time limit, and sets no option.
///
/// A silent address does not hide the others: the next one is tried beside it.
pub async fn connect(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    if let [only] = addresses[..] {
        return TcpStream::connect(only).await;
    }
    let mut untried = addresses.into_iter();
    let mut trying = JoinSet::new();
    let mut last_error = io::Error::other("the name has no address");
    loop {
        if let Some(address) = untried.next() {
            trying.spawn(TcpStream::connect(address));
        }
        let ended = tokio::select! {
            biased;
            ended = trying.join_next() => ended,
            () = sleep(HEAD_START), if untried.len() > 0 => continue,
        };
        match ended.transpose()? {
            Some(Ok(socket)) => return Ok(socket),
            Some(Err(error)) => last_error = error,
            None => return Err(last_error),
        }
    }
}
