//! An outgoing connection, which writes the queued messages.

use std::future::{pending, poll_fn};
use std::io;
use std::mem;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes};
use quorate_clocks::Incarnation;
use quorate_transport::LaneGroup;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::time::timeout;

use crate::attempt::Attempt;
use crate::counters::{Counters, count};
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
    /// Whether the peer accepts probes.
    pub(crate) is_probed: bool,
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
    #[error("{0}")]
    Dead(Dead),
    /// A peer without probes accepts no data.
    #[error(
        "the peer accepted no data for {0:?}; check the network, and whether the peer is overloaded"
    )]
    Stuck(Duration),
    #[error("the network connection broke: {0}")]
    Broken(io::Error),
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
            stream,
            version,
            incarnation,
            group,
            is_probed,
        } = self;
        let outbox = peer.outbox(group);
        let _open = Open::new(outbox, version, &stream);
        let is_watched_by_kernel = stream.is_watched_by_kernel();
        let (reader, stream) = tokio::io::split(stream);
        let writer = Writer {
            stream,
            setup,
            probe: is_probed.then(|| probe::encoded(group)),
        };
        let heard = Activity::default();
        let dead = async {
            if is_probed {
                liveness::watch(&heard, attempt, setup.write_timeout).await
            } else if is_watched_by_kernel {
                pending().await
            } else {
                peer.unanswered(group, setup.write_timeout).await
            }
        };
        // The writer comes last, because it can use up the task's whole turn.
        tokio::select! {
            biased;
            end = read_echoes(reader, is_probed, &heard) => end,
            dead = seldom(dead) => End::Dead(dead),
            () = seldom(restarts.newer_than(incarnation)) => End::Restarted,
            written = writer.run(outbox, &peer.sent) => written.err().unwrap_or(End::Closing),
        }
    }
}

/// Returns when the peer closes the connection, or sends anything but echoes.
async fn read_echoes(mut reader: ReadHalf<Stream>, is_probed: bool, heard: &Activity) -> End {
    loop {
        match reader.read_u8().await {
            Ok(probe::ECHO) if is_probed => heard.note(),
            Ok(_) => return End::Spoke,
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return End::Closed,
            Err(error) => return End::Broken(error),
        }
    }
}

struct Writer<'a> {
    stream: WriteHalf<Stream>,
    setup: &'a Setup,
    /// `None` if the peer accepts no probes.
    probe: Option<Bytes>,
}

enum Next {
    Messages,
    Probe,
    Close,
}

impl Writer<'_> {
    /// Returns `Ok` when the transport closes.
    async fn run(mut self, outbox: &Outbox, sent: &Activity) -> Result<(), End> {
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
                    sent.note();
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
                    if let Some(probe) = self.probe.clone()
                        && outbox.hold_early_writes()
                    {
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
        if self.probe.is_some() {
            // An echo that meets a closed socket resets the connection, which drops the messages
            // that are still on their way. So wait until the peer has read them, and closes too.
            pending::<()>().await;
        }
        Ok(())
    }

    /// Writes all of `batch`, and returns the number of writes.
    async fn write(&mut self, mut batch: impl Buf) -> Result<usize, End> {
        let mut writes = 0;
        while batch.has_remaining() {
            let written = self.step(|stream, cx| poll_write_some(stream, cx, &mut batch));
            let bytes = written.await?;
            count(&self.setup.counters.bytes_sent, bytes);
            writes += 1;
        }
        // TLS may buffer encrypted data.
        self.step(|stream, cx| Pin::new(stream).poll_flush(cx))
            .await?;
        Ok(writes)
    }

    /// Calls `act` until it is ready. Only echoes tell a slow peer from a dead one, so without them
    /// it must be ready within the write timeout.
    async fn step<T>(
        &mut self,
        mut act: impl FnMut(&mut WriteHalf<Stream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Result<T, End> {
        let done = poll_fn(|cx| act(&mut self.stream, cx).map_err(End::Broken));
        if self.probe.is_some() {
            return done.await;
        }
        let limit = self.setup.write_timeout;
        timeout(limit, done).await.unwrap_or(Err(End::Stuck(limit)))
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
