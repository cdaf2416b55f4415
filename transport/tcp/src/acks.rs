//! Lets one TCP acknowledgement cover two messages.
//!
//! A connection carries data in one direction, so Linux acknowledges each small segment with a
//! segment of its own. Delaying all acknowledgements would stall a sender whose congestion window
//! is full. So at most one message waits for its acknowledgement, and only in a steady stream:
//! before a pause, it would wait for the kernel's timer, and spoil the sender's round-trip time.

use std::mem;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::Instant;

/// A stream is steady after this many small messages, each alone and within [`GAP`] of the last.
const STEADY: u64 = 16;
const GAP: Duration = Duration::from_millis(10);
/// This much fits into one segment.
const SMALL_BYTES: usize = 1_200;

#[derive(Default)]
pub(crate) struct Acks {
    last: Option<Instant>,
    in_a_row: u64,
}

impl Acks {
    /// Call it after each read, before anything waits.
    pub(crate) fn after_read(
        &mut self,
        socket: &TcpStream,
        bytes: usize,
        messages: usize,
        now: Instant,
    ) {
        let is_soon = self.last.replace(now).is_some_and(|last| now - last < GAP);
        if is_soon && messages == 1 && bytes <= SMALL_BYTES {
            self.in_a_row += 1;
            if self.in_a_row >= STEADY && self.in_a_row.is_multiple_of(2) {
                set_quick(socket, true);
                set_quick(socket, false);
            }
        } else if mem::take(&mut self.in_a_row) >= STEADY {
            set_quick(socket, true);
        }
    }
}

/// `true` also sends the acknowledgement that waits. A failure only costs segments.
#[cfg_attr(not(target_os = "linux"), allow(unused_variables))]
pub(crate) fn set_quick(socket: &TcpStream, is_quick: bool) {
    #[cfg(target_os = "linux")]
    let _ = rustix::net::sockopt::set_tcp_quickack(socket, is_quick);
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::net::sockopt::tcp_quickack;

    use super::*;

    #[tokio::test]
    async fn acknowledgements_wait_only_in_a_steady_stream_of_lone_small_messages() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let socket = TcpStream::connect(address).await.unwrap();
        let mut now = Instant::now();
        let mut acks = Acks::default();
        acks.after_read(&socket, 40, 1, now);
        for (pause, bytes, messages) in [(GAP, 40, 1), (GAP / 2, 80, 2), (GAP / 2, 9_000, 1)] {
            for _ in 0..STEADY {
                assert!(tcp_quickack(&socket).unwrap());
                acks.after_read(&socket, 40, 1, now);
            }
            assert!(!tcp_quickack(&socket).unwrap());
            now += pause;
            acks.after_read(&socket, bytes, messages, now);
            assert!(tcp_quickack(&socket).unwrap());
        }
    }
}
