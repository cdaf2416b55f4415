//! Notices a link that carries small packets, and loses large ones.
//!
//! Now and then, the bulk connection sends enough probes at once to fill a packet. If that packet
//! is lost, nothing behind it arrives, so the echoes end and the connection counts as dead. Votes,
//! heartbeats and entries use the prompt connection, which goes on. A thin or busy link keeps
//! delivering bytes, and so keeps its echoes.

use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

use bytes::Bytes;
use quorate_transport::LaneGroup;

use crate::liveness::Activity;
use crate::probe;
use crate::stream::Stream;

/// Every sixth probe is large.
const PERIODS: u32 = 6;
/// The echoes end within two periods after a loss. So one after this many periods is proof that the
/// large probe has arrived.
const PROVEN_AFTER: u32 = 3;
/// A single connection can also die of a firewall that has forgotten it.
const MIN_STALLS: u8 = 2;
/// The MTU of Ethernet, for a stream that does not tell its own.
const USUAL_MTU: usize = 1_500;
/// The largest jumbo frames. Only loopback has a higher MTU.
const MAX_MTU: usize = 9_216;

/// Counts the bulk connections to a peer that have died in a row beside one prompt connection.
#[derive(Default)]
pub(crate) struct Stalls(AtomicU8);

impl Stalls {
    pub(crate) fn loses_large_packets(&self) -> bool {
        self.count() >= MIN_STALLS
    }

    pub(crate) fn count(&self) -> u8 {
        self.0.load(Relaxed)
    }

    /// Returns whether this is the stall with which the link begins to count as broken.
    pub(crate) fn add(&self) -> bool {
        let next = |count: u8| (count < MIN_STALLS).then_some(count + 1);
        self.0.try_update(Relaxed, Relaxed, next) == Ok(MIN_STALLS - 1)
    }

    pub(crate) fn clear(&self) {
        self.0.store(0, Relaxed);
    }
}

/// Chooses the large probes of one bulk connection.
pub(crate) struct LargeProbes<'a> {
    probes: Bytes,
    stalls: &'a Stalls,
    echoes: &'a Activity,
    periods_left: u32,
    has_sent: bool,
    /// The count of the echoes that prove nothing about the last large probe.
    early_echoes: u64,
}

impl<'a> LargeProbes<'a> {
    pub(crate) fn new(stream: &mut Stream, stalls: &'a Stalls, echoes: &'a Activity) -> Self {
        let probe = probe::encoded(LaneGroup::Bulk);
        let bytes = mtu(stream).unwrap_or(USUAL_MTU).min(MAX_MTU);
        // A doubt is settled at once, after the small probe that asks for echoes. Otherwise the
        // connection first has time for small messages.
        let is_in_doubt = (1..MIN_STALLS).contains(&stalls.count());
        Self {
            probes: probe.repeat(bytes.div_ceil(probe.len())).into(),
            stalls,
            echoes,
            periods_left: if is_in_doubt { 2 } else { PERIODS },
            has_sent: false,
            early_echoes: 0,
        }
    }

    /// Call it for each probe. Returns the bytes to send in its place, if it must be large.
    pub(crate) fn take_due(&mut self) -> Option<Bytes> {
        self.periods_left -= 1;
        if self.periods_left == PERIODS - PROVEN_AFTER {
            self.early_echoes = self.echoes.count();
        }
        if self.periods_left > 0 {
            return None;
        }
        if self.has_sent && self.echoes.count() > self.early_echoes {
            self.stalls.clear();
        }
        self.has_sent = true;
        self.periods_left = PERIODS;
        Some(self.probes.clone())
    }
}

/// The size of the largest packet that the kernel sends on this stream.
#[cfg(target_os = "linux")]
fn mtu(stream: &mut Stream) -> Option<usize> {
    use rustix::net::sockopt::{ip_mtu, ipv6_mtu};
    let socket = &*stream.socket()?;
    let bytes = ipv6_mtu(socket).or_else(|_| ip_mtu(socket)).ok()?;
    bytes.try_into().ok()
}

#[cfg(not(target_os = "linux"))]
const fn mtu(_: &mut Stream) -> Option<usize> {
    None
}
