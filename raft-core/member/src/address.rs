//! Addresses that a member tells the others, and the number of a cluster's name.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use quorate_tcp::secrets::without_credentials;

/// The longest address that a membership can record.
const MAX_BYTES: usize = 255;

/// Checks a `host:port` that others shall use. The error continues a sentence that begins with the
/// name of the setting.
pub fn host_and_port(text: &str) -> Result<String, String> {
    let shown = without_credentials(text);
    let port = match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && !host.contains(['/', '@', ' ']) => port.parse(),
        _ => return Err(format!("{shown:?} is not HOST:PORT")),
    };
    if !port.is_ok_and(|port: u16| port > 0) {
        return Err(format!("{shown:?} needs a port from 1 to 65535"));
    }
    let address: Option<SocketAddr> = text.parse().ok();
    if address.is_some_and(|address| address.ip().is_unspecified()) {
        return Err(format!(
            "{text} is an address to listen on. Use one that others can reach"
        ));
    }
    within_limit(text.to_owned())
}

/// Fails if a membership cannot record the address.
pub fn within_limit(address: String) -> Result<String, String> {
    if address.len() > MAX_BYTES {
        return Err(format!(
            "has {} bytes; the limit is {MAX_BYTES}",
            address.len()
        ));
    }
    Ok(address)
}

/// Where to listen after `address` has failed: `0.0.0.0` for `[::]`, because the kernel may lack
/// IPv6. That error has no `ErrorKind`.
pub fn ipv4_fallback(address: SocketAddr, error: &io::Error) -> Option<SocketAddr> {
    let applies = address.ip() == Ipv6Addr::UNSPECIFIED && error.kind() != io::ErrorKind::AddrInUse;
    applies.then(|| (Ipv4Addr::UNSPECIFIED, address.port()).into())
}

/// The FNV-1a hash (128 bits) of a cluster's name. Processes compare it when they connect.
pub fn cluster_number(name: &str) -> u128 {
    const OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    name.bytes().fold(OFFSET, |hash, byte| {
        (hash ^ u128::from(byte)).wrapping_mul(PRIME)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_free_port_on_all_ipv6_addresses_falls_back() {
        let after = |address: &str, kind: io::ErrorKind| {
            ipv4_fallback(address.parse().unwrap(), &kind.into())
        };
        let all_ipv4 = "0.0.0.0:7".parse().ok();
        assert_eq!(after("[::]:7", io::ErrorKind::Other), all_ipv4);
        assert_eq!(after("[::]:7", io::ErrorKind::AddrInUse), None);
        assert_eq!(after("[::1]:7", io::ErrorKind::Other), None);
    }

    #[test]
    fn a_cluster_number_is_the_published_hash() {
        let of_a = 0xd228_cb69_6f1a_8caf_7891_2b70_4e4a_8964;
        assert_eq!(cluster_number("a"), of_a);
    }
}
