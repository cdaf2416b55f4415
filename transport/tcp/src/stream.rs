//! A socket with or without TLS, or a stream of the program.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use rustix::fd::AsFd;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::own::OwnStream;

/// Maximum number of slices in one write. Enough for 64 KiB in the smallest payloads that are not
/// copied.
const SLICES: usize = 64;

#[derive(Debug)]
pub(crate) enum Stream {
    Plain(TcpStream),
    #[cfg(feature = "tls-no-provider")]
    Tls(Box<tokio_rustls::TlsStream<TcpStream>>),
    Own(OwnStream),
}

impl Stream {
    pub(crate) fn socket(&mut self) -> Option<&mut TcpStream> {
        match self {
            Self::Plain(socket) => Some(socket),
            #[cfg(feature = "tls-no-provider")]
            Self::Tls(stream) => Some(stream.get_mut().0),
            Self::Own(_) => None,
        }
    }

    /// Makes the current runtime watch the socket, in place of the runtime that accepted it.
    pub(crate) fn move_to_this_runtime(&mut self) -> io::Result<()> {
        if let Some(socket) = self.socket() {
            // A TLS stream only lends its socket, so a duplicate replaces it.
            *socket = TcpStream::from_std(duplicate(socket)?)?;
        }
        Ok(())
    }

    /// Returns a second handle to the socket. `None` unless it is a plain one, or if the process
    /// has too many open files.
    pub(crate) fn plain_socket(&self) -> Option<std::net::TcpStream> {
        match self {
            Self::Plain(socket) => duplicate(socket).ok(),
            _ => None,
        }
    }

    /// Whether the kernel ends the connection if the peer acknowledges nothing.
    pub(crate) const fn is_watched_by_kernel(&self) -> bool {
        cfg!(any(target_os = "linux", target_os = "android")) && !matches!(self, Self::Own(_))
    }
}

/// Writes a part of `batch`, and returns its length. Does not copy payloads.
pub(crate) fn poll_write_some(
    stream: &mut (impl AsyncWrite + Unpin),
    cx: &mut Context<'_>,
    batch: &mut impl Buf,
) -> Poll<io::Result<usize>> {
    let first = batch.chunk();
    let written = if first.len() == batch.remaining() {
        // A plain write is faster than a vectored write with one slice.
        ready!(Pin::new(stream).poll_write(cx, first))?
    } else {
        let mut slices = [IoSlice::new(&[]); SLICES];
        let filled = batch.chunks_vectored(&mut slices);
        let slices = slices.get(..filled).unwrap_or_default();
        ready!(Pin::new(stream).poll_write_vectored(cx, slices))?
    };
    if written == 0 {
        return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
    }
    batch.advance(written);
    Poll::Ready(Ok(written))
}

fn duplicate(socket: &TcpStream) -> io::Result<std::net::TcpStream> {
    let duplicate = std::net::TcpStream::from(socket.as_fd().try_clone_to_owned()?);
    duplicate.set_nonblocking(true)?;
    Ok(duplicate)
}

/// Calls a method of the inner stream.
macro_rules! either {
    ($stream:expr, $method:ident($($argument:expr),*)) => {
        match $stream.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).$method($($argument),*),
            #[cfg(feature = "tls-no-provider")]
            Stream::Tls(stream) => Pin::new(stream).$method($($argument),*),
            Stream::Own(stream) => stream.bytes.as_mut().$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self, poll_read(cx, buffer))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self, poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self, poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, poll_shutdown(cx))
    }
}
