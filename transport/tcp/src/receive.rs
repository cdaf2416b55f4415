//! The messages of an incoming connection.

use std::mem;
use std::pin::pin;

use quorate_transport::{FRAME_HEADER_BYTES, FrameDecoder, FrameError, LaneGroup, Wire, WireError};
use tokio::io::AsyncReadExt;
use tokio::task::yield_now;

use crate::accept::Inbound;
use crate::acks::Acks;
use crate::arriving::Arriving;
use crate::caller::Caller;
use crate::counters::count;
use crate::inbox::Arrived;
use crate::liveness::Activity;
use crate::probe::{self, Echoes};
use crate::setup::has_one_thread;
use crate::stream::Stream;

/// After a read of this size, there is usually more. On a single-threaded runtime, other tasks run
/// first: the receiver then finds the messages in the processor's cache, and answers while the rest
/// arrives.
const TURN_BYTES: usize = 32 << 10;

impl<M: Wire> Inbound<M> {
    /// Delivers messages until the connection ends or sends invalid data. Returns the reason for
    /// the end.
    pub(crate) async fn receive(
        &self,
        mut stream: Stream,
        caller: &Caller,
        group: LaneGroup,
    ) -> Result<&'static str, BadFrame> {
        let inbox = match group {
            LaneGroup::Prompt => &self.prompt,
            LaneGroup::Bulk => &self.bulk,
        };
        let allowance = caller.allowance(group);
        let mut decoder = FrameDecoder::new(caller.max_frame_bytes);
        let mut arrived = Vec::new();
        let mut acks = Acks::default();
        let mut arriving = Arriving::default();
        let one_thread = has_one_thread();
        let heard = Activity::default();
        let mut echoes = Echoes::new(&heard);
        loop {
            let read = tokio::select! {
                biased;
                () = echoes.due() => {
                    // The runtime of a blocking sender rests between its messages. Only the kernel
                    // can tell that from a dead link.
                    let silent = echoes.check(self.setup.write_timeout);
                    if silent.is_err() && !stream.is_watched_by_kernel() {
                        return Ok("the peer was silent for too long");
                    }
                    echoes.send(&mut stream).await;
                    continue;
                }
                read = stream.read_buf(decoder.read_buffer()) => read,
            };
            let read = match read {
                Ok(0) if decoder.buffered_bytes() > 0 => {
                    return Ok("the peer closed it in the middle of a message");
                }
                Ok(0) => return Ok("the peer closed it"),
                Ok(read) => read,
                Err(_) => return Ok("the network connection broke"),
            };
            count(&self.setup.counters.bytes_received, read);
            heard.note();
            caller.heard.note();
            loop {
                let more = self.take(
                    &mut decoder,
                    group,
                    inbox.together(),
                    &mut arrived,
                    &mut echoes,
                );
                if let Some(socket) = stream.socket() {
                    acks.after_read(socket, read, arrived.len(), tokio::time::Instant::now());
                }
                if !arrived.is_empty() {
                    arriving.restart();
                    // The next read often brings as many messages.
                    let next = Vec::with_capacity(arrived.len());
                    let arrived = mem::replace(&mut arrived, next);
                    // While this waits for room, the socket is not read, so TCP slows the peer
                    // down.
                    let put = pin!(inbox.put(caller.id, arrived, allowance));
                    if echoes.send_during(put, &mut stream).await.is_err() {
                        return Ok("this node shuts down");
                    }
                }
                if !more? {
                    break;
                }
            }
            let buffered = decoder.buffered_bytes();
            if buffered > 0
                && group == LaneGroup::Prompt
                && arriving.is_due(buffered, tokio::time::Instant::now())
            {
                // If the queue is full, a later hint takes the place of this one.
                let _ = self.setup.arriving.try_send(caller.id);
            }
            if one_thread && read >= TURN_BYTES {
                yield_now().await;
            }
        }
    }

    /// Decodes at most `most` messages, and returns whether there may be more. On an error,
    /// `arrived` has the messages before it.
    fn take(
        &self,
        decoder: &mut FrameDecoder,
        group: LaneGroup,
        most: usize,
        arrived: &mut Vec<Arrived<M>>,
        echoes: &mut Echoes<'_>,
    ) -> Result<bool, BadFrame> {
        while arrived.len() < most {
            let Some(frame) = decoder.next_frame()? else {
                return Ok(false);
            };
            if LaneGroup::of(frame.lane) != group {
                if frame == probe::frame(group) {
                    echoes.probed();
                    continue;
                }
                return Err(BadFrame::WrongLane {
                    lane: frame.lane.to_byte(),
                    group,
                });
            }
            let bytes = frame.body.len() + FRAME_HEADER_BYTES;
            let channel = frame.channel;
            let version = frame.version;
            let kind = frame.kind;
            match frame.decode() {
                Ok(message) => arrived.push(Arrived { message, bytes }),
                Err(error) => self.skip_unknown(channel, version, kind, error)?,
            }
        }
        Ok(true)
    }

    /// Ignores a frame for a machine that this node does not have, because a newer peer may send
    /// it. Fails for all others.
    #[cold]
    fn skip_unknown(
        &self,
        channel: u8,
        version: u8,
        kind: u8,
        source: WireError,
    ) -> Result<(), BadFrame> {
        let elsewhere = match source {
            WireError::UnknownChannel { .. } => true,
            WireError::UnknownKind { .. } => channel != 0,
            _ => false,
        };
        if !elsewhere {
            return Err(BadFrame::Message {
                channel,
                version,
                kind,
                source,
            });
        }
        count(&self.setup.counters.frames_unknown, 1);
        Ok(())
    }
}

/// Why a peer's data is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadFrame {
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("a frame of lane {lane} arrived on the connection of the {group} lanes")]
    WrongLane { lane: u8, group: LaneGroup },
    #[error(
        "cannot decode a message of channel {channel}, version {version} and kind {kind}: {source}"
    )]
    Message {
        channel: u8,
        version: u8,
        kind: u8,
        source: WireError,
    },
}
