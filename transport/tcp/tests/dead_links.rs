//! Links that die without a word, on streams without any socket option. The time is simulated.

use std::collections::BTreeMap;
use std::future::pending;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_tcp::{CallError, Connections, Origin, TcpCalls, TcpOptions};
use quorate_transport::{HELLO_BYTES, Lane, Transport};
use tokio::io::{
    AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, ReadBuf, duplex, split,
};
use tokio::time::{Instant, sleep, timeout};

use crate::common::log::Log;
use crate::common::*;

const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Default)]
struct Network(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    nodes: BTreeMap<String, Connections>,
    /// The number of connections so far.
    opened: usize,
    /// Connections with a lower number lose what the dialer sends, and what comes back.
    forgotten: [usize; 2],
    /// The time for each 1,000 bytes.
    pace: Duration,
    /// Nothing moves before this time.
    paused_until: Option<Instant>,
    connect_time: Duration,
    is_down: bool,
    /// A connection carries nothing more after 1,000 bytes at once.
    loses_large_packets: bool,
    panics: bool,
}

impl Network {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    fn forget(&self, directions: [bool; 2]) {
        let mut state = self.state();
        state.forgotten = directions.map(|is_cut| if is_cut { state.opened } else { 0 });
    }

    async fn connect(self, address: String) -> io::Result<DuplexStream> {
        let time = self.state().connect_time;
        sleep(time).await;
        let panics = self.state().panics;
        assert!(!panics, "no such service");
        let mut state = self.state();
        let node = state.nodes.get(&address).filter(|_| !state.is_down);
        let (dialer, near) = duplex(4_096);
        let (far, dialed) = duplex(4_096);
        node.ok_or(ErrorKind::ConnectionRefused)?
            .accept_as(dialed, Origin::Node);
        let (from_dialer, to_dialer) = split(near);
        let (from_dialed, to_dialed) = split(far);
        tokio::spawn(self.clone().carry(state.opened, 0, from_dialer, to_dialed));
        tokio::spawn(self.clone().carry(state.opened, 1, from_dialed, to_dialer));
        state.opened += 1;
        Ok(dialer)
    }

    async fn carry(
        self,
        number: usize,
        direction: usize,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
    ) -> io::Result<()> {
        let mut buffer = [0; 1_000];
        let mut length = from.read_exact(&mut buffer[..HELLO_BYTES]).await?;
        let mut is_stuck = false;
        loop {
            let pause = self.state().paused_until;
            let pace = self.state().pace;
            sleep(pause.map_or(pace, |until| until - Instant::now())).await;
            is_stuck |= length == buffer.len() && self.state().loses_large_packets;
            let is_lost = is_stuck || number < self.state().forgotten[direction];
            match length {
                0 if is_lost => pending().await,
                0 => return to.shutdown().await,
                _ if is_lost => {}
                _ => to.write_all(&buffer[..length]).await?,
            }
            length = from.read(&mut buffer).await?;
        }
    }

    fn connections(&self) -> Connections {
        let network = self.clone();
        Connections::new(move |address| network.clone().connect(address))
    }

    /// Has the default timeouts. A call takes as many seconds as its first byte says.
    async fn node(&self, id: u64, connections: Connections) -> Node {
        log::prepare();
        let name = |id| (NodeId(id), format!("node:{id}"));
        let unused = "127.0.0.1:0".parse().unwrap();
        let mut options = TcpOptions::new(NodeId(id), CLUSTER, unused, [1, 2].map(name).into());
        options.receive_frames = 2;
        options.connections = Some(connections.clone());
        self.state().nodes.insert(name(id).1, connections);
        let node = bind(options).await;
        tokio::spawn(node.calls().serve(async |_, request: Bytes| {
            sleep(SECOND * request[0].into()).await;
            request
        }));
        node
    }

    /// Two nodes and a client, with five connections.
    async fn start(&self) -> (Node, Node, TcpCalls) {
        let mut one = self.node(1, self.connections()).await;
        let mut two = self.node(2, self.connections()).await;
        exchange((1, &mut one), (2, &mut two)).await;
        let client = TcpCalls::with_connections(CLUSTER, self.connections());
        call(&client, 0).await.unwrap();
        sleep(2 * SECOND).await;
        assert_eq!(self.state().opened, 5);
        (one, two, client)
    }
}

async fn call(client: &TcpCalls, seconds: u8) -> Result<Bytes, CallError> {
    let call = client.call("node:2", vec![seconds].into());
    timeout(300 * SECOND, call).await.expect("the call ends")
}

fn warnings(log: &Log, part: &str) -> usize {
    let is_it = |line: &&str| line.contains(" WARN ") && line.contains(part);
    log.text().lines().filter(is_it).count()
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_connection_is_replaced_whichever_direction_is_dead() {
    for directions in [[true, true], [true, false], [false, true]] {
        let log = Log::capture();
        let network = Network::default();
        let (mut one, mut two, client) = network.start().await;
        network.forget(directions);
        let (lost, ()) = tokio::join!(call(&client, 0), sleep(4 * SECOND));
        assert!(matches!(lost, Err(CallError::Unanswered(_))), "{lost:?}");
        for node in [&one, &two] {
            assert_eq!(node.stats().counts().connections_opened, 4);
        }
        exchange((1, &mut one), (2, &mut two)).await;
        call(&client, 0).await.unwrap();
        assert_eq!(warnings(&log, "forgets connections"), 2);
    }
}

#[tokio::test(start_paused = true)]
async fn both_ends_notice_each_partition_and_warn_once() {
    let network = Network::default();
    let (mut one, mut two, _) = network.start().await;
    for _ in 0..2 {
        let log = Log::capture();
        network.forget([true; 2]);
        network.state().is_down = true;
        sleep(6 * SECOND).await;
        assert_eq!(one.connected(), []);
        assert_eq!(log.text().matches("was silent for too long").count(), 4);
        sleep(60 * SECOND).await;
        assert_eq!(warnings(&log, "cannot connect, retrying peer=n2"), 1);
        network.state().is_down = false;
        exchange((1, &mut one), (2, &mut two)).await;
        sleep(2 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_link_and_a_slow_call_are_not_dead() {
    let network = Network::default();
    let (mut one, mut two, client) = network.start().await;
    // Nobody answers the last message of a conversation.
    send(&mut one, note(2, Lane::Log, 1)).await;
    receive(&mut two).await;
    call(&client, 200).await.unwrap();
    exchange((1, &mut one), (2, &mut two)).await;
    assert_eq!(network.state().opened, 5);
}

#[tokio::test(start_paused = true)]
async fn a_slow_transfer_is_not_dead() {
    let network = Network::default();
    let (mut one, mut two, client) = network.start().await;
    network.state().pace = SECOND / 20;
    send(&mut one, filled(2, Lane::Bulk, 1, 400_000)).await;
    client
        .call("node:2", vec![0; 400_000].into())
        .await
        .unwrap();
    assert_eq!(receive(&mut two).await.message.number, 1);
    assert_eq!(network.state().opened, 5);
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_hangs_is_not_dead() {
    let network = Network::default();
    let (mut one, mut two, _) = network.start().await;
    for number in 0..50 {
        send(&mut one, filled(2, Lane::Log, number, 10_000)).await;
    }
    sleep(60 * SECOND).await;
    for number in 0..50 {
        assert_eq!(receive(&mut two).await.message.number, number);
    }
    assert_eq!(network.state().opened, 5);
}

#[tokio::test(start_paused = true)]
async fn a_pause_below_the_write_timeout_loses_nothing() {
    for tenths in 1..40 {
        let network = Network::default();
        let (mut one, mut two, client) = network.start().await;
        network.state().paused_until = Some(Instant::now() + SECOND * tenths / 10);
        send(&mut one, note(2, Lane::Log, 1)).await;
        call(&client, 5).await.unwrap();
        receive(&mut two).await;
        assert_eq!(one.stats().counts().connections_opened, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connector_may_take_longer_than_the_handshake_timeout() {
    let network = Network::default();
    network.state().connect_time = 5 * SECOND;
    let mut one = network.node(1, network.connections()).await;
    let mut two = network.node(2, network.connections()).await;
    sleep(10 * SECOND).await;
    assert_eq!(fully_connected(&one), 1);
    exchange((1, &mut one), (2, &mut two)).await;
}

#[tokio::test(start_paused = true)]
async fn a_request_that_has_not_left_in_time_is_not_sent() {
    let network = Network::default();
    let (_one, two, _) = network.start().await;
    let (handled, mut requests) = tokio::sync::mpsc::unbounded_channel();
    tokio::spawn(two.calls().serve(move |_, request| {
        handled.send(request).unwrap();
        pending()
    }));
    network.state().connect_time = SECOND + SECOND / 2;
    let client = TcpCalls::with_connections(CLUSTER, network.connections());
    let expired = async || {
        sleep(SECOND).await;
        SECOND
    };
    let early = client.call_until("node:2", "early".into(), expired()).await;
    assert!(matches!(early, Err(CallError::NotSent(_))), "{early:?}");
    let late = client.call_until("node:2", "late".into(), expired()).await;
    assert!(matches!(late, Err(CallError::Unanswered(_))), "{late:?}");
    assert_eq!(requests.recv().await.unwrap(), "late");
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_the_connector_fails_only_that_attempt() {
    let log = Log::capture();
    let network = Network::default();
    network.state().panics = true;
    let mut one = network.node(1, network.connections()).await;
    let mut two = network.node(2, network.connections()).await;
    log.warns(&["cannot connect", "panicked"]).await;
    let failed = call(&one.calls(), 0).await;
    assert!(matches!(failed, Err(CallError::NotSent(_))), "{failed:?}");
    network.state().panics = false;
    exchange((1, &mut one), (2, &mut two)).await;
    call(&one.calls(), 0).await.unwrap();
}

struct Panicking;

impl AsyncRead for Panicking {
    fn poll_read(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        _: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        panic!("a broken stream")
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_of_a_stream_is_logged_and_the_node_dials_again() {
    let log = Log::capture();
    let stream = || tokio::io::join(Panicking, tokio::io::sink());
    let connections = Connections::new(move |_| async move { Ok(stream()) });
    let _one = Network::default().node(1, connections.clone()).await;
    connections.accept(stream());
    sleep(SECOND).await;
    let count = |text| log.text().matches(text).count();
    assert!(count("an outgoing connection has panicked") > 4);
    assert_eq!(count("an incoming connection has panicked"), 1);
}

#[tokio::test(start_paused = true)]
async fn an_open_call_outlasts_a_blocked_node_but_not_a_lasting_partition() {
    let network = Network::default();
    let (_one, _two, client) = network.start().await;
    network.state().paused_until = Some(Instant::now() + 20 * SECOND);
    let later = async {
        sleep(7 * SECOND).await;
        call(&client, 0).await
    };
    let (open, later) = tokio::join!(call(&client, 10), later);
    open.unwrap();
    assert!(matches!(later, Err(CallError::NotSent(_))), "{later:?}");

    call(&client, 0).await.unwrap();
    network.forget([true; 2]);
    network.state().is_down = true;
    let lost = call(&client, 0).await;
    assert!(matches!(lost, Err(CallError::Unanswered(_))), "{lost:?}");
}

#[tokio::test(start_paused = true)]
async fn a_link_that_loses_large_packets_is_reported_and_keeps_its_prompt_connection() {
    let log = Log::capture();
    let network = Network::default();
    let (mut one, mut two, _) = network.start().await;
    network.state().loses_large_packets = true;
    sleep(12 * SECOND).await;
    for number in 0..300 {
        assert!(one.loses_large_packets(NodeId(2)) && two.loses_large_packets(NodeId(1)));
        one.send(note(2, Lane::Urgent, number)).unwrap();
        receive(&mut two).await;
        sleep(SECOND / 10).await;
    }
    assert_eq!(warnings(&log, "check the MTU"), 2);
    network.state().loses_large_packets = false;
    sleep(12 * SECOND).await;
    assert!(!one.loses_large_packets(NodeId(2)) && !two.loses_large_packets(NodeId(1)));
}

#[tokio::test(start_paused = true)]
async fn thin_forgetful_and_interrupted_links_do_not_seem_to_lose_large_packets() {
    let log = Log::capture();
    let network = Network::default();
    let (mut one, mut two, _) = network.start().await;
    network.state().pace = SECOND / 4;
    one.send(filled(2, Lane::Bulk, 0, 80_000)).unwrap();
    sleep(30 * SECOND).await;
    receive(&mut two).await;
    network.state().pace = Duration::ZERO;
    for is_down in [false, false, true, false, true, true] {
        network.forget([true; 2]);
        network.state().is_down = is_down;
        sleep(6 * SECOND).await;
        network.state().is_down = false;
        exchange((1, &mut one), (2, &mut two)).await;
        sleep(2 * SECOND).await;
    }
    assert_eq!(warnings(&log, "check the MTU"), 0);
}

#[tokio::test(start_paused = true)]
async fn an_address_is_wrong_only_if_its_peer_answers_elsewhere_and_not_there() {
    let log = Log::capture();
    let network = Network::default();
    let (one, two, _) = network.start().await;
    let second = network.state().nodes["node:2"].clone();
    network.state().nodes.insert("alias:2".to_owned(), second);
    let stats = one.stats();
    let is_wrong = |address| stats.is_wrong_address(NodeId(2), address, SECOND);
    assert!(!is_wrong("node:2").await);
    assert_eq!(network.state().opened, 5);
    assert!(!is_wrong("alias:2").await);
    assert!(is_wrong("node:1").await && is_wrong("nowhere:2").await);
    assert_eq!(stats.counts().connections_opened, 2);
    assert_eq!(warnings(&log, "refused"), 0);
    close(two).await;
    sleep(SECOND).await;
    assert!(!is_wrong("nowhere:2").await);
}
