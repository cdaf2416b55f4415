//! Dials a peer: one task for each peer and lane group.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_clocks::Incarnation;
use quorate_transport::{Backoff, LaneGroup};
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};

use crate::attempt::Attempt;
use crate::connection::End;
use crate::counters::count;
use crate::handshake::HandshakeError;
use crate::panics::survive;
use crate::peer::Peer;
use crate::seldom::seldom;
use crate::setup::{Setup, closed};

/// How many failed attempts after the end of a connection report that the peer has stopped. The
/// peer's last messages may be received after the first report, and then cancel it.
const HINTS: u32 = 3;

/// For this long after a wrong report, the same process of a peer is not reported again.
const DISTRUST: Duration = Duration::from_secs(60);

/// Decides when a failed attempt to connect reports that the peer has stopped.
///
/// A firewall or a proxy that restarts also refuses connections, and each such report can cost an
/// election. A report was wrong if the peer returns with the same incarnation.
#[derive(Default)]
struct Reports {
    /// That of the last connection. 0 tells nothing, because it is the default.
    incarnation: Incarnation,
    left: u32,
    has_reported: bool,
    wrong_at: Option<Instant>,
}

impl Reports {
    fn connected(&mut self, incarnation: Incarnation, now: Instant) {
        if incarnation != self.incarnation || incarnation == Incarnation(0) {
            self.wrong_at = None;
        } else if self.has_reported {
            self.wrong_at = Some(now);
        }
        self.incarnation = incarnation;
        self.left = 0;
        self.has_reported = false;
    }

    fn disconnected(&mut self, now: Instant) {
        if self.wrong_at.is_none_or(|at| now >= at + DISTRUST) {
            self.left = HINTS;
        }
    }

    /// Whether this failed attempt is reported.
    fn failed(&mut self) -> bool {
        let reports = self.left > 0;
        self.left = self.left.saturating_sub(1);
        self.has_reported |= reports;
        reports
    }
}

/// Keeps a connection to one peer, for the lanes of one group.
pub(crate) struct Dialer {
    setup: Arc<Setup>,
    peer: Arc<Peer>,
    group: LaneGroup,
    backoff: Backoff,
}

impl Dialer {
    pub(crate) fn new(setup: Arc<Setup>, peer: Arc<Peer>, group: LaneGroup) -> Self {
        // Different for each pair of nodes and each group, so that they do not retry at the same
        // time.
        let seed = setup
            .seed
            .rotate_left(32)
            .wrapping_add(peer.id.0 << 1)
            .wrapping_add(u64::from(group.to_byte()));
        Self {
            backoff: Backoff::new(setup.redial_base, setup.redial_cap, seed),
            setup,
            peer,
            group,
        }
    }

    /// Ends when the transport closes, or the peer is removed or moved.
    pub(crate) async fn run(mut self) {
        let peer = Arc::clone(&self.peer);
        let dial = async {
            while survive("an outgoing connection", self.dial())
                .await
                .is_none()
            {
                sleep(self.backoff.next_delay()).await;
            }
        };
        tokio::select! {
            biased;
            // This drops the connection.
            () = seldom(peer.dismissed()) => {}
            () = dial => {}
        }
    }

    /// Connects again and again, until the transport closes.
    async fn dial(&mut self) {
        let peer = self.peer.id;
        let group = self.group;
        let presence = &self.peer.caller.presence;
        let mut closing = self.setup.closing.clone();
        let mut reports = Reports::default();
        let mut redialled_at: Option<Instant> = None;
        loop {
            // Created before the attempt, so that a peer which starts during it is noticed.
            let mut peer_connected = pin!(presence.connected());
            let restarts = presence.restarts();
            let (address, earlier) = self.peer.address_for(self.backoff.attempts());
            let attempt = Attempt {
                security: &self.setup.security,
                cluster: self.setup.identity.cluster,
                address,
                peer: Some(peer),
                earlier,
                handshake_timeout: self.setup.handshake_timeout,
                write_timeout: self.setup.write_timeout,
            };
            let connected = tokio::select! {
                biased;
                () = closed(&mut closing) => return,
                connected = self.setup.identity.introduce(attempt, peer, group) => connected,
            };
            match connected {
                Ok(connection) => {
                    let since = Instant::now();
                    reports.connected(connection.incarnation, since);
                    count(&self.setup.counters.connections_opened, 1);
                    self.peer.caller.registry.answered(connection.incarnation);
                    info!(%peer, %group, address, version = connection.version, "connected");
                    self.peer.has_warned.store(false, Relaxed);
                    self.peer.is_too_old.store(false, Relaxed);
                    if group == LaneGroup::Prompt {
                        let is_other = address != self.peer.address;
                        self.peer.is_at_other_address.store(is_other, Relaxed);
                    }
                    let end = connection
                        .carry(&self.peer, &self.setup, attempt, restarts)
                        .await;
                    if group == LaneGroup::Prompt {
                        // Whatever has ended this connection also explains the end of the other.
                        self.peer.stalls.clear();
                    } else if end.is_silence() {
                        self.count_stall();
                    }
                    // A handshake alone is no success: it also works if two nodes share an id and
                    // replace each other's connections, or if the peer refuses this node's
                    // messages.
                    if since.elapsed() >= self.setup.redial_cap {
                        self.backoff.reset();
                    }
                    // Forget that the peer connected in the meantime.
                    peer_connected.set(presence.connected());
                    match end {
                        _ if *closing.borrow() => return,
                        // The prompt connection reports the same cause.
                        End::Dead(_) if group == LaneGroup::Bulk => {
                            info!(%peer, %group, "closed an outgoing connection: {end}");
                        }
                        End::Spoke | End::Dead(_) => {
                            warn!(%peer, %group, "closed an outgoing connection: {end}");
                        }
                        _ => info!(%peer, %group, "an outgoing connection ended: {end}"),
                    }
                    // A peer that restarted is up, so dial it at once.
                    if matches!(end, End::Restarted) {
                        continue;
                    }
                    if group == LaneGroup::Prompt {
                        reports.disconnected(Instant::now());
                        // Find out at once whether the peer still listens. Connections that keep
                        // breaking get only one such attempt for each longest delay.
                        if redialled_at.is_none_or(|at| at.elapsed() >= self.setup.redial_cap) {
                            redialled_at = Some(Instant::now());
                            continue;
                        }
                    }
                }
                Err(error) => {
                    count(&self.setup.counters.connections_failed, 1);
                    // A handshake with TLS can need large packets, too.
                    if group == LaneGroup::Bulk
                        && matches!(error, HandshakeError::Timeout(_))
                        && self.peer.stalls.count() > 0
                    {
                        self.count_stall();
                    }
                    let caller = &self.peer.caller;
                    caller.registry.unanswered(caller.heard.count());
                    if reports.failed() {
                        let _ = self.setup.stopped.try_send(peer);
                    }
                    // Warn once, not for each retry and each group. A warning that the peer is down
                    // must not hide that it has come back too old.
                    let is_too_old = error.is_peer_too_old();
                    let was_too_old = self.peer.is_too_old.swap(is_too_old, Relaxed);
                    let has_warned = self.peer.has_warned.swap(true, Relaxed);
                    if !has_warned || is_too_old && !was_too_old {
                        warn!(%peer, %group, address, %error, "cannot connect, retrying");
                    } else {
                        debug!(%peer, %group, address, %error, "cannot connect, retrying");
                    }
                }
            }
            let delay = self.backoff.next_delay();
            tokio::select! {
                biased;
                () = closed(&mut closing) => return,
                () = peer_connected => {}
                () = sleep(delay) => {}
            }
        }
    }

    /// The bulk connection has become silent.
    fn count_stall(&self) {
        if self.peer.outbox(LaneGroup::Prompt).is_open() && self.peer.stalls.add() {
            warn!(
                peer = %self.peer.id,
                "small packets reach this peer, but large ones get lost; check the MTU on the way \
                 there, and that no firewall drops ICMP"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_clocks::NodeId;
    use quorate_transport::{HELLO_BYTES, Hello};
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::stream::Stream;

    /// Only Linux has several loopback addresses by default.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_host_is_looked_up_for_each_connection() {
        use crate::net::tests::{at, serve};

        let reserved = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = reserved.local_addr().unwrap().port();
        let mut questions = serve("moving.test");
        let (setup, close) = Setup::of(NodeId(1));
        let peer = Peer::new(&setup, NodeId(2), format!("moving.test:{port}"), None);
        let mut dialer = Dialer::new(Arc::new(setup), Arc::new(peer), LaneGroup::Prompt);
        let moves = async {
            for host in 2..5 {
                let listener = TcpListener::bind(&*at(host, port)).await.unwrap();
                loop {
                    tokio::select! {
                        dialed = listener.accept() => break drop(dialed.unwrap()),
                        Some(question) = questions.recv() => question.send(Ok(at(host, 0))).unwrap(),
                    }
                }
            }
            close.send_replace(true);
        };
        tokio::join!(dialer.dial(), quorate_test_kit::soon("each address", moves));
    }

    /// A peer is unreachable once in each second, for three minutes. Returns the seconds in which
    /// it is reported.
    fn reported_outages(incarnation: impl Fn(u64) -> u64) -> Vec<u64> {
        let start = Instant::now();
        let mut reports = Reports::default();
        let is_reported = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            reports.connected(Incarnation(incarnation(*second)), now);
            reports.disconnected(now);
            let count = (0..10).filter(|_| reports.failed()).count();
            assert!([0, HINTS as usize].contains(&count));
            count > 0
        };
        (0..180).filter(is_reported).collect()
    }

    #[test]
    fn a_running_process_is_reported_once_a_minute_and_each_stopped_one_at_once() {
        assert_eq!(reported_outages(|_| 7), [0, 61, 122]);
        assert_eq!(reported_outages(|second| 1 + second).len(), 180);
        assert_eq!(reported_outages(|second| 1 + second / 90), [0, 61, 90, 151]);
        assert_eq!(reported_outages(|_| 0).len(), 180);
    }

    const CONNECTIONS: u32 = 8;
    const EARLIER_WAITS: u32 = 3;

    /// Connects to a peer that closes each connection after the handshake. Returns the number of
    /// delays without a reset.
    async fn waits_drawn(redial_cap: Duration) -> u32 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (mut setup, close) = Setup::of(NodeId(1));
        setup.redial_cap = redial_cap;
        let (other, _) = Setup::of(NodeId(2));
        let peer = Peer::new(&setup, NodeId(2), address, None);
        let mut dialer = Dialer::new(Arc::new(setup), Arc::new(peer), LaneGroup::Prompt);
        for _ in 0..EARLIER_WAITS {
            dialer.backoff.next_delay();
        }
        let answer = async {
            for _ in 0..CONNECTIONS {
                let (stream, _) = listener.accept().await.unwrap();
                let mut stream = Stream::Plain(stream);
                let mut hello = [0; HELLO_BYTES];
                stream.read_exact(&mut hello).await.unwrap();
                let hello = Hello::decode(&hello).unwrap();
                other.identity.answer(&mut stream, &hello).await.unwrap();
            }
            // The dialer has noticed the end of the last connection when it dials again.
            let _connection = listener.accept().await.unwrap();
            close.send_replace(true);
        };
        tokio::join!(dialer.dial(), answer);
        dialer.backoff.attempts()
    }

    #[tokio::test]
    async fn connections_that_break_at_once_are_dialed_ever_more_slowly() {
        let waits = waits_drawn(Duration::from_secs(3_600)).await;
        // Only the first redial has no wait.
        assert_eq!(waits, EARLIER_WAITS + CONNECTIONS - 1);
    }

    #[tokio::test]
    async fn a_connection_that_has_settled_starts_the_waits_over() {
        assert_eq!(waits_drawn(Duration::ZERO).await, 0);
    }
}
