//! An outgoing connection, which writes the queued messages.

use std::future::poll_fn;
use std::io;
use std::mem;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf;
use quorate_clocks::Incarnation;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::counters::{Counters, count};
use crate::outbox::{Batch, Outbox};
use crate::presence::Restarts;
use crate::setup::{Setup, closed, has_one_thread};
use crate::stream::Stream;

/// A connection that passed the handshake.
pub(crate) struct Connection {
    pub(crate) stream: Stream,
    /// The message version that both sides support.
    pub(crate) version: u8,
    /// The incarnation of the peer.
    pub(crate) incarnation: Incarnation,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum End {
    #[error("this node shuts down")]
    Closing,
    #[error("the peer closed it")]
    Closed,
    #[error(
        "the peer sent data, but may only receive on it; check whether a Quorate node is there"
    )]
    Spoke,
    /// The peer has connected with a newer incarnation, so this connection leads to the old
    /// process.
    #[error("the peer restarted")]
    Restarted,
    /// The peer accepts no data. If it accepts data but does not acknowledge it, the kernel ends
    /// the connection.
    #[error(
        "the peer accepted no data for {0:?}; check the network, and whether the peer is overloaded"
    )]
    Stuck(Duration),
    #[error("the network connection broke: {0}")]
    Broken(io::Error),
}

impl Connection {
    /// Writes messages from `outbox` until the connection ends.
    pub(crate) async fn carry(
        self,
        outbox: &Outbox,
        setup: &Setup,
        mut restarts: Restarts,
        closing: &mut watch::Receiver<bool>,
    ) -> End {
        let Self {
            mut stream,
            version,
            incarnation,
        } = self;
        let _open = Open::new(outbox, version, &stream);
        let limit = setup.write_timeout;
        let counters = &*setup.counters;
        let mut urgent = Batch::default();
        let mut steady = Batch::default();
        let mut restarted = pin!(restarts.newer_than(incarnation));
        let mut closing = pin!(closed(closing));
        loop {
            let end = poll_fn(|cx| {
                if let Poll::Ready(()) = outbox.poll_take(cx, &mut urgent, &mut steady) {
                    return Poll::Ready(None);
                }
                if let Poll::Ready(end) = poll_spoken(&mut stream, cx) {
                    return Poll::Ready(Some(end));
                }
                if let Poll::Ready(()) = restarted.as_mut().poll(cx) {
                    return Poll::Ready(Some(End::Restarted));
                }
                closing.as_mut().poll(cx).map(|()| Some(End::Closing))
            });
            match end.await {
                None => {}
                Some(End::Closing) => break,
                Some(end) => return end,
            }
            let frames = Underway {
                frames: mem::take(&mut urgent.frames) + mem::take(&mut steady.frames),
                counters,
            };
            let mut both = (&mut urgent.pieces).chain(&mut steady.pieces);
            let written = tokio::select! {
                biased;
                written = write(&mut stream, &mut both, limit, counters) => written,
                () = &mut restarted => Err(End::Restarted),
            };
            if let Err(end) = written {
                return end;
            }
            frames.sent();
            urgent.shrink();
            steady.shrink();
        }
        // All accepted messages are written by now, because the loop checks the outbox before it
        // checks for the close.
        let _ = timeout(limit, stream.shutdown()).await;
        End::Closing
    }
}

/// Opens an outbox until this is dropped.
struct Open<'a>(&'a Outbox);

impl<'a> Open<'a> {
    fn new(outbox: &'a Outbox, version: u8, stream: &Stream) -> Self {
        // On a single thread, the sender writes bursts to the socket itself. With more threads,
        // this task can write while the sender encodes.
        let socket = has_one_thread().then(|| stream.plain_socket()).flatten();
        outbox.open(version, socket);
        Self(outbox)
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.0.shut();
    }
}

/// Frames that are being written. Counts them as lost, unless `sent` is called.
struct Underway<'a> {
    frames: usize,
    counters: &'a Counters,
}

impl Underway<'_> {
    fn sent(mut self) {
        count(&self.counters.frames_sent, mem::take(&mut self.frames));
    }
}

impl Drop for Underway<'_> {
    fn drop(&mut self) {
        if self.frames > 0 {
            count(&self.counters.frames_lost, self.frames);
        }
    }
}

/// Writes all of `batch`. Each write must make progress within `limit`.
async fn write(
    stream: &mut Stream,
    batch: &mut impl Buf,
    limit: Duration,
    counters: &Counters,
) -> Result<(), End> {
    while batch.has_remaining() {
        let bytes = within(limit, stream, |stream, cx| {
            stream.poll_write_some(cx, batch)
        })
        .await?;
        count(&counters.writes, 1);
        count(&counters.bytes_sent, bytes);
    }
    // TLS may buffer encrypted data.
    within(limit, stream, |stream, cx| Pin::new(stream).poll_flush(cx)).await
}

/// Calls `act` until it is ready, the peer ends the connection, or `limit` has passed.
async fn within<T>(
    limit: Duration,
    stream: &mut Stream,
    mut act: impl FnMut(&mut Stream, &mut Context<'_>) -> Poll<io::Result<T>>,
) -> Result<T, End> {
    // It is usually ready at once. Then no timer is needed.
    if let Poll::Ready(done) = poll_fn(|cx| Poll::Ready(act(stream, cx))).await {
        return done.map_err(End::Broken);
    }
    let done = poll_fn(|cx| match act(stream, cx) {
        Poll::Ready(done) => Poll::Ready(done.map_err(End::Broken)),
        Poll::Pending => poll_spoken(stream, cx).map(Err),
    });
    let done = timeout(limit, done).await;
    done.unwrap_or(Err(End::Stuck(limit)))
}

/// Ready when the peer closes the connection or sends data. Only a read notices a close while there
/// is nothing to write.
fn poll_spoken(stream: &mut Stream, cx: &mut Context<'_>) -> Poll<End> {
    let mut byte = [0; 1];
    let mut buffer = ReadBuf::new(&mut byte);
    let read = ready!(Pin::new(stream).poll_read(cx, &mut buffer));
    Poll::Ready(match read {
        Ok(()) if buffer.filled().is_empty() => End::Closed,
        Ok(()) => End::Spoke,
        // The peer closed a TLS connection without an alert.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => End::Closed,
        Err(error) => End::Broken(error),
    })
}
