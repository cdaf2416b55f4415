//! Decides whether traffic without encryption and authentication may leave the machine.

use alloc::borrow::ToOwned;
use alloc::string::String;
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;

/// The ports whose network something else protects, such as a service mesh or a proxy.
///
/// A node opens an unprotected port only on loopback, unless the port is listed here. The text form
/// is that of the variable `QUORATE_TRUSTED_NETWORK`.
///
/// ```
/// use quorate_transport::TrustedNetwork;
///
/// let trusted: TrustedNetwork = "raft".parse()?;
/// let address = [10, 0, 0, 1].into();
/// assert!(TrustedNetwork::permits(trusted.raft, address));
/// assert!(!TrustedNetwork::permits(trusted.http, address));
/// assert!(TrustedNetwork::permits(trusted.http, [127, 0, 0, 1].into()));
/// # Ok::<(), quorate_transport::UnknownPort>(())
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct TrustedNetwork {
    /// The port between the nodes. Everybody who reaches it can read and change all data.
    pub raft: bool,
    /// The service's port for clients.
    pub http: bool,
}

impl TrustedNetwork {
    /// The environment variable that lists the ports.
    pub const VARIABLE: &str = "QUORATE_TRUSTED_NETWORK";

    /// Whether a port at `address` may carry unprotected traffic: on loopback, or if it is trusted.
    #[must_use]
    pub fn permits(is_trusted: bool, address: IpAddr) -> bool {
        is_trusted || address.to_canonical().is_loopback()
    }

    /// Whether an address such as `host:port` or `scheme://host/path` stays on this machine. No
    /// name is looked up, because its answer can change.
    #[doc(hidden)]
    #[must_use]
    pub fn is_loopback(address: &str) -> bool {
        let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
        let authority = rest.split('/').next().unwrap_or_default();
        let host = match authority.rsplit_once(':') {
            Some((host, _)) if !authority.ends_with(']') => host,
            _ => authority,
        };
        let ip = host.trim_matches(['[', ']']).parse();
        host.eq_ignore_ascii_case("localhost") || ip.is_ok_and(|ip| Self::permits(false, ip))
    }
}

impl FromStr for TrustedNetwork {
    type Err = UnknownPort;

    /// Reads names with commas between them. An empty text trusts no port.
    fn from_str(text: &str) -> Result<Self, UnknownPort> {
        let mut trusted = Self::default();
        for name in text.split(',').map(str::trim) {
            match &*name.to_ascii_lowercase() {
                "raft" => trusted.raft = true,
                "http" => trusted.http = true,
                "" => {}
                _ => return Err(UnknownPort(name.to_owned())),
            }
        }
        Ok(trusted)
    }
}

impl fmt::Display for TrustedNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match (self.raft, self.http) {
            (true, true) => "raft,http",
            (true, false) => "raft",
            (false, true) => "http",
            (false, false) => "",
        })
    }
}

/// The text of a [`TrustedNetwork`] has a name other than `raft` and `http`.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0:?} is an unknown port; list the trusted ones: raft, http, or raft,http")]
pub struct UnknownPort(String);

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn the_text_lists_the_trusted_ports() {
        for (text, raft, http) in [
            ("", false, false),
            ("raft", true, false),
            ("http,", false, true),
            (" HTTP , Raft\r", true, true),
        ] {
            let trusted = TrustedNetwork { raft, http };
            assert_eq!(text.parse(), Ok(trusted));
            assert_eq!(trusted.to_string().parse(), Ok(trusted));
        }
        for text in ["true", "false", "all", "raft http", "10.0.0.0/8"] {
            let unknown = UnknownPort(text.to_owned());
            assert_eq!(text.parse::<TrustedNetwork>(), Err(unknown));
        }
    }

    #[test]
    fn only_loopback_needs_no_trust() {
        for local in ["127.0.0.1", "127.8.9.1", "::1", "::ffff:127.0.0.1"] {
            assert!(TrustedNetwork::permits(false, local.parse().unwrap()));
        }
        for open in ["0.0.0.0", "::", "10.0.0.1", "::ffff:10.0.0.1", "fe80::1"] {
            assert!(!TrustedNetwork::permits(false, open.parse().unwrap()));
            assert!(TrustedNetwork::permits(true, open.parse().unwrap()));
        }
    }

    #[test]
    fn only_the_host_of_an_address_decides_whether_it_is_loopback() {
        let local = "localhost LocalHost:1 127.8.9.1:1 [::1] [::1]:1 [::ffff:127.0.0.1]:1 \
            https://[::1]/a:b http://localhost:1/v1";
        for address in local.split(' ') {
            assert!(TrustedNetwork::is_loopback(address), "{address}");
        }
        let open = " node:1 0.0.0.0:1 [::]:1 [::1:1] localhost.example:1 127.0.0.1.example \
            http://node/localhost node/127.0.0.1:1";
        for address in open.split(' ') {
            assert!(!TrustedNetwork::is_loopback(address), "{address}");
        }
    }
}
