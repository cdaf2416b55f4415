//! An outgoing connection, which writes the queued messages.

use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::io;
use std::mem;
use std::pin::pin;
use std::task::Poll;

use bytes::{Buf, Bytes};
use quorate_clocks::Incarnation;
use quorate_transport::LaneGroup;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::timeout;

use crate::attempt::Attempt;
use crate::counters::{Counters, count};
use crate::large_packets::LargeProbes;
use crate::liveness::{self, Activity, Dead, Periods};
use crate::outbox::{Batch, Outbox};
use crate::peer::Peer;
use crate::presence::Restarts;
use crate::probe;
use crate::seldom::seldom;
use crate::setup::{Setup, closed, has_one_thread};
use crate::stream::{Stream, poll_write_some};

/// A connection that passed the handshake.
pub(crate) struct Connection {
    pub(crate) stream: Stream,
    /// The message version that both sides support.
    pub(crate) version: u8,
    /// The incarnation of the peer.
    pub(crate) incarnation: Incarnation,
    pub(crate) group: LaneGroup,
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum End {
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
    #[error("{0}")]
    Dead(Dead),
    #[error("the network connection broke: {0}")]
    Broken(io::Error),
}

impl End {
    /// Whether the connection has ended because nothing arrived any more.
    pub(crate) fn is_silence(&self) -> bool {
        match self {
            Self::Dead(_) => true,
            Self::Broken(error) => error.kind() == io::ErrorKind::TimedOut,
            Self::Closed | Self::Spoke | Self::Restarted => false,
        }
    }
}

impl Connection {
    /// Writes the messages for `peer` until the connection ends. `attempt` has made it.
    pub(crate) async fn carry(
        self,
        peer: &Peer,
        setup: &Setup,
        attempt: Attempt<'_>,
        mut restarts: Restarts,
    ) -> End {
        let Self {
            mut stream,
            version,
            incarnation,
            group,
        } = self;
        let outbox = peer.outbox(group);
        let _open = Open::new(outbox, version, &stream);
        let heard = Activity::default();
        let large_probes =
            (group == LaneGroup::Bulk).then(|| LargeProbes::new(&mut stream, &peer.stalls, &heard));
        let (reader, stream) = tokio::io::split(stream);
        let writer = Writer {
            stream,
            setup,
            probe: probe::encoded(group),
            large_probes,
        };
        let dead = liveness::watch(&heard, attempt, setup.write_timeout);
        // The writer comes last, because it can use up the task's whole turn.
        tokio::select! {
            biased;
            end = read_echoes(reader, &heard) => end,
            dead = seldom(dead) => End::Dead(dead),
            () = seldom(restarts.newer_than(incarnation)) => End::Restarted,
            Err(error) = writer.run(outbox) => End::Broken(error),
        }
    }
}

/// Returns when the peer closes the connection, or sends anything but echoes.
async fn read_echoes(mut reader: ReadHalf<Stream>, heard: &Activity) -> End {
    loop {
        match reader.read_u8().await {
            Ok(probe::ECHO) => heard.note(),
            Ok(_) => return End::Spoke,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return End::Closed,
            Err(error) => return End::Broken(error),
        }
    }
}

struct Writer<'a> {
    stream: WriteHalf<Stream>,
    setup: &'a Setup,
    probe: Bytes,
    large_probes: Option<LargeProbes<'a>>,
}

enum Next {
    Messages,
    Probe,
    Close,
}

impl Writer<'_> {
    /// Returns only if a write fails.
    async fn run(mut self, outbox: &Outbox) -> io::Result<Infallible> {
        let counters = &*self.setup.counters;
        let mut urgent = Batch::default();
        let mut steady = Batch::default();
        let mut closing = self.setup.closing.clone();
        let mut closing = pin!(seldom(closed(&mut closing)));
        let mut periods = Periods::new();
        // The first probe asks for echoes, so it must not wait until the connection is idle.
        let mut next = Next::Probe;
        loop {
            match next {
                Next::Messages => {
                    let frames = Underway {
                        frames: mem::take(&mut urgent.frames) + mem::take(&mut steady.frames),
                        counters,
                    };
                    let both = (&mut urgent.pieces).chain(&mut steady.pieces);
                    count(&counters.writes, self.write(both).await?);
                    frames.sent();
                    urgent.shrink();
                    steady.shrink();
                }
                Next::Probe => {
                    if outbox.hold_early_writes() {
                        let large = self.large_probes.as_mut().and_then(LargeProbes::take_due);
                        let probe = large.unwrap_or_else(|| self.probe.clone());
                        self.write(probe).await?;
                    }
                }
                Next::Close => break,
            }
            // The outbox comes first, so all accepted messages are written before the close.
            let due = poll_fn(|cx| {
                if outbox.poll_take(cx, &mut urgent, &mut steady).is_ready() {
                    Poll::Ready(Next::Messages)
                } else if periods.poll_tick(cx).is_ready() {
                    Poll::Ready(Next::Probe)
                } else {
                    closing.as_mut().poll(cx).map(|()| Next::Close)
                }
            });
            next = due.await;
        }
        outbox.shut();
        let _ = timeout(self.setup.write_timeout, self.stream.shutdown()).await;
        // An echo that meets a closed socket resets the connection, which drops the messages that
        // are still on their way. So wait until the peer has read them, and closes too.
        pending().await
    }

    /// Writes all of `batch`, and returns the number of writes.
    async fn write(&mut self, mut batch: impl Buf) -> io::Result<usize> {
        let mut writes = 0;
        while batch.has_remaining() {
            let written = poll_fn(|cx| poll_write_some(&mut self.stream, cx, &mut batch));
            let bytes = written.await?;
            count(&self.setup.counters.bytes_sent, bytes);
            writes += 1;
        }
        // TLS may buffer encrypted data.
        self.stream.flush().await?;
        Ok(writes)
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
