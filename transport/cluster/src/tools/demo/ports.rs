//! Finds free ports that stay free.

use quorate_clocks::SplitMix64;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

/// Lower ports belong to well-known services.
const LOWEST: u16 = 10_240;
/// The first port for outgoing connections, by default on Linux.
const USUAL_EPHEMERAL_START: u16 = 32_768;
/// Maximum number of attempts per port.
const TRIES_PER_PORT: usize = 200;

/// Returns loopback addresses with free ports.
///
/// A killed node needs the same port after its restart. So the ports are outside the range for
/// outgoing connections, where any new connection may take the port of the dead node. Even another
/// node that tries to reach it may do so: on loopback, a connection from a port to itself succeeds.
pub(super) fn free_addresses(count: usize, random: &mut SplitMix64) -> Option<Vec<SocketAddr>> {
    let end = ephemeral_start().max(LOWEST + 1_000);
    let mut chosen = BTreeSet::new();
    for _ in 0..count.saturating_mul(TRIES_PER_PORT) {
        if chosen.len() == count {
            break;
        }
        let offset = random.below(u64::from(end - LOWEST));
        let port = LOWEST + u16::try_from(offset).unwrap_or_default();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if !chosen.contains(&address) && TcpListener::bind(address).is_ok() {
            chosen.insert(address);
        }
    }
    (chosen.len() == count).then(|| chosen.into_iter().collect())
}

/// The first port for outgoing connections.
fn ephemeral_start() -> u16 {
    std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range")
        .ok()
        .and_then(|range| range.split_whitespace().next()?.parse().ok())
        .unwrap_or(USUAL_EPHEMERAL_START)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::demo::random;

    #[test]
    fn addresses_differ_and_can_be_listened_on() {
        // Concurrent runs must not choose the same ports.
        let seed = u64::from(std::process::id());
        let addresses = free_addresses(6, &mut random::stream(seed, 0)).unwrap();
        assert_eq!(addresses.len(), 6);
        let listeners: Vec<_> = addresses.iter().map(TcpListener::bind).collect();
        assert!(listeners.iter().all(Result::is_ok), "{addresses:?}");
    }
}
