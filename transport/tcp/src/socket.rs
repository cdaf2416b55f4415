//! The socket options that detect a dead peer.
// why: some systems lack some of the options
#![cfg_attr(
    not(any(target_os = "linux", target_os = "android")),
    allow(dead_code, unused_variables)
)]

use std::io;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::TcpStream;

/// The longest keepalive time that Linux accepts.
const KEEPALIVE_SECS_MAX: u64 = 32_767;

/// Lets the kernel end the connection after about `limit` without a sign of life. Also disables
/// Nagle's algorithm.
///
/// A host without power or network does not close its connections. The kernel then retransmits for
/// about 15 minutes, and a timeout around the writes only works once the send buffer is full. So
/// this sets a limit for unacknowledged data (RFC 5482, only on Linux and Android) and enables
/// keepalive for idle connections.
pub(crate) fn prepare(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    #[cfg(any(target_os = "linux", target_os = "android"))]
    sockopt::set_tcp_user_timeout(stream, user_timeout_ms(limit))?;
    keep_alive(stream, limit)
}

/// Lets the kernel end an idle connection after about `limit` without a sign of life. Also disables
/// Nagle's algorithm.
pub fn keep_alive(stream: &TcpStream, limit: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    #[cfg(any(
        target_os = "linux",
        target_os = "android",
        target_os = "freebsd",
        target_vendor = "apple"
    ))]
    {
        let Keepalive {
            idle,
            interval,
            count,
        } = Keepalive::within(limit);
        sockopt::set_tcp_keepidle(stream, idle)?;
        sockopt::set_tcp_keepintvl(stream, interval)?;
        sockopt::set_tcp_keepcnt(stream, count)?;
    }
    Ok(sockopt::set_socket_keepalive(stream, true)?)
}

/// The kernel reads 0 as its default, and refuses more than `i32::MAX`.
fn user_timeout_ms(limit: Duration) -> u32 {
    let ms = limit.as_millis().clamp(1, i32::MAX as u128);
    u32::try_from(ms).unwrap_or(i32::MAX as u32)
}

/// An idle connection is probed after `idle`, then every `interval`, and ends after `count` probes
/// without answer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Keepalive {
    idle: Duration,
    interval: Duration,
    count: u32,
}

impl Keepalive {
    /// Waits for half of the limit, then probes up to three times, because one packet may get lost.
    /// The kernel counts whole seconds, so the minimum is 2.
    fn within(limit: Duration) -> Self {
        let secs = limit.as_millis().div_ceil(1_000);
        let secs = u64::try_from(secs).unwrap_or(u64::MAX);
        let secs = secs.clamp(2, KEEPALIVE_SECS_MAX);
        let idle = secs / 2;
        let interval = (secs - idle).div_ceil(3);
        let count = (secs - idle).div_ceil(interval);
        Self {
            idle: Duration::from_secs(idle),
            interval: Duration::from_secs(interval),
            count: count as u32,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_idle_connection_is_given_up_at_the_limit_in_whole_seconds() {
        for (limit_ms, noticed_secs) in [
            (0, 2),
            (200, 2),
            (2_000, 2),
            (2_001, 3),
            (5_000, 5),
            (7_000, 7),
            (60_000, 60),
        ] {
            let Keepalive {
                idle,
                interval,
                count,
            } = Keepalive::within(Duration::from_millis(limit_ms));
            let noticed = idle + interval * count;
            assert_eq!(noticed.as_secs(), noticed_secs, "{limit_ms} ms");
            assert!((1..=3).contains(&count), "{limit_ms} ms");
        }
    }

    #[test]
    fn no_limit_is_more_than_the_kernel_takes() {
        assert_eq!(user_timeout_ms(Duration::ZERO), 1);
        assert_eq!(user_timeout_ms(Duration::MAX), i32::MAX as u32);
        let longest = Keepalive::within(Duration::MAX);
        assert!(longest.idle.as_secs() <= KEEPALIVE_SECS_MAX && longest.count <= 3);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_kernel_has_what_it_was_told() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let stream = TcpStream::connect(address).await.unwrap();
        for limit in [Duration::from_millis(5_000), Duration::MAX, Duration::ZERO] {
            prepare(&stream, limit).unwrap();
            let keepalive = Keepalive {
                idle: sockopt::tcp_keepidle(&stream).unwrap(),
                interval: sockopt::tcp_keepintvl(&stream).unwrap(),
                count: sockopt::tcp_keepcnt(&stream).unwrap(),
            };
            assert_eq!(keepalive, Keepalive::within(limit));
            let told = sockopt::tcp_user_timeout(&stream).unwrap();
            assert_eq!(told, user_timeout_ms(limit));
            assert!(sockopt::socket_keepalive(&stream).unwrap());
            assert!(stream.nodelay().unwrap());
        }
    }
}
