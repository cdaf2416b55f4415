//! The probes and echoes of a connection between peers. `liveness.rs` explains their use.
//!
//! 1. The dialed node names the *other* lane group in its hello, because a hello has no free bit.
//!    The dialer refuses a node that does not. A dialer of 0.1.4 would send that node no probes.
//! 2. The dialer sends probes. A probe is an empty frame with version, channel and kind 0, in a
//!    lane of the other group, which no message of this connection can have.
//! 3. Only after a probe does the dialed node send echoes. An echo is the byte 0.

use std::future::pending;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_transport::{Frame, Lane, LaneGroup};
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;

use crate::acks;
use crate::liveness::{Activity, Dead, PERIOD, Silence};
use crate::stream::Stream;

pub(crate) const ECHO: u8 = 0;

/// The group in the hello of a dialed node that accepts probes.
pub(crate) const fn offer(group: LaneGroup) -> LaneGroup {
    match group {
        LaneGroup::Prompt => LaneGroup::Bulk,
        LaneGroup::Bulk => LaneGroup::Prompt,
    }
}

pub(crate) const fn frame(group: LaneGroup) -> Frame {
    Frame {
        version: 0,
        channel: 0,
        lane: match group {
            LaneGroup::Prompt => Lane::Bulk,
            LaneGroup::Bulk => Lane::Urgent,
        },
        kind: 0,
        body: Bytes::new(),
    }
}

pub(crate) fn encoded(group: LaneGroup) -> Bytes {
    let mut bytes = BytesMut::new();
    // An empty body fits any limit.
    let _ = frame(group).encode(0, &mut bytes);
    bytes.freeze()
}

/// The dialed side of a connection.
pub(crate) struct Echoes<'a> {
    heard: &'a Activity,
    /// `None` before the first probe.
    silence: Option<Silence<'a>>,
}

impl<'a> Echoes<'a> {
    pub(crate) const fn new(heard: &'a Activity) -> Self {
        Self {
            heard,
            silence: None,
        }
    }

    pub(crate) fn probed(&mut self) {
        self.silence.get_or_insert_with(|| Silence::new(self.heard));
    }

    /// Waits until [`send`](Self::send) is due. Cancel-safe.
    pub(crate) async fn due(&mut self) {
        match &mut self.silence {
            Some(silence) => silence.tick().await,
            None => pending().await,
        }
    }

    pub(crate) fn check(&self, limit: Duration) -> Result<(), Dead> {
        self.silence.as_ref().map_or(Ok(()), |it| it.check(limit))
    }

    /// Sends echoes while this node waits for `work` and reads nothing. That silence is not the
    /// dialer's.
    pub(crate) async fn send_during<T>(
        &mut self,
        mut work: impl Future<Output = T> + Unpin,
        stream: &mut Stream,
    ) -> T {
        loop {
            self.heard.note();
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = self.due() => self.send(stream).await,
            }
        }
    }

    /// Sends an echo, unless the dialer is silent.
    pub(crate) async fn send(&self, stream: &mut Stream) {
        if self.silence.as_ref().is_none_or(Silence::is_suspect) {
            return;
        }
        let write = async {
            stream.write_all(&[ECHO]).await?;
            stream.flush().await
        };
        // The dialer may have closed the connection, and its last messages must still be read.
        let _ = timeout(PERIOD / 4, write).await;
        if let Some(socket) = stream.socket() {
            // After a reply, Linux would delay the acknowledgements to send them with the next one.
            acks::set_quick(socket, true);
        }
    }
}
