//! Every transport of the crate keeps the contract, and the test kit detects each violation.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

use bytes::{Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_test_kit::seeds;
use quorate_transport::contract::{
    TransportPlan, TransportReport, TransportViolation, check_transport,
};
use quorate_transport::{
    Count, Counted, Faults, Faulty, Frame, Guarantees, Happening, Lane, Memory, Mux, MuxPort,
    Received, Recorded, Refused, Tagged, Transmit, Transport, Wire, WireError, encode_frame,
};

const SEEDS: u64 = 30;

fn to<M>(to: u64, lane: Lane, message: M) -> Transmit<M> {
    let to = NodeId(to);
    Transmit { to, lane, message }
}

fn mesh<M>(ids: &[NodeId], capacity: usize) -> Vec<Memory<M>> {
    Memory::mesh(ids.iter().copied(), capacity)
}

fn pair<M>(capacity: usize) -> [Memory<M>; 2] {
    let mesh = mesh(&[NodeId(1), NodeId(2)], capacity);
    mesh.try_into().ok().unwrap()
}

fn received<T: Transport>(transport: &mut T) -> Option<Received<T::Message>> {
    let mut cx = Context::from_waker(Waker::noop());
    match transport.poll_recv(&mut cx) {
        Poll::Ready(received) => Some(received),
        Poll::Pending => None,
    }
}

fn strict(seed: u64) -> TransportPlan {
    TransportPlan::new(seed).lossless().once().ordered()
}

fn tried(report: &TransportReport) {
    assert!(report.taken > 500, "{report:?}");
    assert!(report.refused > 100, "{report:?}");
    assert!(report.delivered > 500, "{report:?}");
    assert_eq!(report.closed, 3);
}

#[test]
fn a_mesh_in_memory_keeps_more_than_the_contract() {
    for seed in seeds(0..SEEDS) {
        tried(&check_transport(&strict(seed), |ids| mesh(ids, 2), |number| number).unwrap());
    }
}

#[test]
fn counted_and_recorded_change_no_message() {
    for seed in seeds(0..SEEDS) {
        let wrapped = |ids: &[NodeId]| {
            let mesh = mesh(ids, 2).into_iter();
            mesh.map(|endpoint| Recorded::new(Counted::measured_by(endpoint, |_| 1), 10))
                .collect()
        };
        let plain = check_transport(&strict(seed), |ids| mesh(ids, 2), |number| number);
        assert_eq!(
            check_transport(&strict(seed), wrapped, |number| number),
            plain
        );
    }
}

#[test]
fn faults_happen_within_the_contract() {
    for seed in seeds(0..SEEDS) {
        let faulty = |ids: &[NodeId]| {
            let mesh = mesh(ids, 2).into_iter();
            mesh.map(|endpoint| {
                let seed = seed ^ endpoint.id().0 << 32;
                Faulty::new(endpoint, Faults::MANY, seed)
            })
            .collect()
        };
        let plan = TransportPlan::new(seed);
        let report = check_transport(&plan, faulty, |number| number).unwrap();
        tried(&report);
        assert!(report.lost > 20, "{report:?}");
        assert!(report.doubled > 20, "{report:?}");
        assert!(report.overtaken > 20, "{report:?}");
        assert_eq!(check_transport(&plan, faulty, |number| number), Ok(report));
    }
}

#[test]
fn without_faults_a_faulty_transport_is_as_good_as_the_wrapped_one() {
    for seed in seeds(0..SEEDS) {
        let mut faults = Faults::NONE;
        faults.held_max = 2;
        let quiet = |ids: &[NodeId]| {
            let mesh = mesh(ids, 2).into_iter();
            mesh.map(|endpoint| Faulty::new(endpoint, faults, seed))
                .collect()
        };
        tried(&check_transport(&strict(seed), quiet, |number| number).unwrap());
    }
}

#[test]
fn a_port_of_a_mux_keeps_the_contract() {
    for seed in seeds(0..SEEDS) {
        let ports = |ids: &[NodeId], places| {
            let mesh = mesh(ids, places).into_iter();
            mesh.map(|endpoint| Mux::new(endpoint).port(9, 4).unwrap())
                .collect()
        };
        let roomy = check_transport(&strict(seed), |ids| ports(ids, 5_000), |number| number);
        assert!(roomy.unwrap().taken > 500);
        // The transport is often full, so messages wait and continue in order. At the end, no call
        // of a port sends the last ones.
        let plan = TransportPlan::new(seed).once().ordered();
        let tight = check_transport(&plan, |ids| ports(ids, 3), |number| number).unwrap();
        tried(&tight);
        assert!(tight.lost <= 3 * 2 * 3 * 4, "{tight:?}");
    }
}

#[test]
fn a_faulty_transport_counts_its_faults_correctly() {
    let [mut one, two] = pair(1_000);
    let mut two = Faulty::new(two, Faults::MANY, 3);
    for number in 0..1_000 {
        one.send(to(2, Lane::Log, number)).unwrap();
    }
    let mut times = [0_u64; 1_000];
    let mut polls = 0;
    while polls < 10_000 {
        polls += 1;
        if let Some(received) = received(&mut two) {
            times[received.message as usize] += 1;
        }
    }
    let counts = two.counts();
    assert_eq!(counts.delivered, times.iter().sum::<u64>());
    assert_eq!(
        counts.lost,
        times.iter().filter(|times| **times == 0).count() as u64
    );
    assert_eq!(
        counts.doubled,
        times.iter().filter(|times| **times == 2).count() as u64
    );
    assert!(counts.delayed > 100 && counts.reordered > 100, "{counts:?}");
}

#[test]
fn a_delayed_message_comes_within_its_polls_and_its_task_is_woken() {
    let (count, waker) = counting();
    let mut cx = Context::from_waker(&waker);
    let mut faults = Faults::NONE;
    faults.delayed_per_mille = 1_000;
    faults.delay_polls_max = 5;
    for seed in seeds(0..50) {
        let [mut one, two] = pair(1);
        let mut two = Faulty::new(two, faults, seed);
        one.send(to(2, Lane::Log, ())).unwrap();
        let mut pending = 0;
        while two.poll_recv(&mut cx).is_pending() {
            pending += 1;
            assert_eq!(count.0.swap(0, Ordering::AcqRel), 1, "woken to try again");
        }
        assert!((1..=5).contains(&pending), "{pending} polls");
    }
}

/// The number of delayed messages is limited. Beyond it, messages stay in the wrapped transport.
#[test]
fn a_faulty_transport_holds_a_limited_number_of_messages() {
    let [mut one, two] = pair(100);
    let mut faults = Faults::NONE;
    faults.delayed_per_mille = 1_000;
    faults.delay_polls_max = u16::MAX;
    faults.held_max = 4;
    let mut two = Faulty::new(two, faults, 1);
    for number in 0..100 {
        one.send(to(2, Lane::Log, number)).unwrap();
    }
    for _ in 0..3 {
        let _ = received(&mut two);
    }
    let mut left = 0;
    let mut inner = two.into_inner();
    while inner.try_recv().is_some() {
        left += 1;
    }
    assert!(left >= 100 - 4 - 3, "{left} left");
}

#[test]
fn counts_are_by_peer_and_lane_and_strangers_take_no_memory() {
    let [one, two] = pair(2);
    let mut one = Counted::measured_by(one, |bytes: &u64| *bytes as usize);
    let mut two = Counted::measured_by(two, |bytes: &u64| *bytes as usize);
    for bytes in [10, 20, 40] {
        let _ = one.send(to(2, Lane::Bulk, bytes));
    }
    one.send(to(2, Lane::Urgent, 1)).unwrap();
    for stranger in 3..1_000 {
        one.send(to(stranger, Lane::Log, 5)).unwrap_err();
    }
    let count = |messages, bytes| Count { messages, bytes };
    let counts = one.take_counts();
    assert_eq!(counts.sent(NodeId(2), Lane::Bulk), count(2, 30));
    assert_eq!(counts.refused(NodeId(2), Lane::Bulk), count(1, 40));
    assert_eq!(counts.sent(NodeId(2), Lane::Urgent), count(1, 1));
    assert_eq!(counts.sent(NodeId(2), Lane::Log), count(0, 0));
    assert_eq!(counts.strangers(), count(997, 4_985));
    assert!(counts.peers().eq([NodeId(2)]));
    assert_eq!(one.counts().sent(NodeId(2), Lane::Bulk), count(0, 0));

    while received(&mut two).is_some() {}
    assert_eq!(two.counts().received(NodeId(1)), count(3, 31));
}

#[test]
fn a_trace_reads_like_what_happened_and_is_bounded() {
    let [one, two] = pair(1);
    let mut one = Recorded::new(one, 3);
    let mut two = Recorded::new(two, 3);
    let long = "ä".repeat(500);
    one.send(to(2, Lane::Log, long)).unwrap();
    let again = to(2, Lane::Log, String::from("again"));
    one.send(again.clone()).unwrap_err();
    one.send(Transmit {
        to: NodeId(7),
        ..again
    })
    .unwrap_err();
    let mut cx = Context::from_waker(Waker::noop());
    assert!(one.poll_close(&mut cx).is_ready());
    assert_eq!(
        one.trace().to_string(),
        "(1 earlier ones are forgotten)\n\
         #2 log to n2 refused, its queue is full: \"again\"\n\
         #3 log to n7 refused, there is no such peer: \"again\"\n\
         #4 closed\n"
    );

    received(&mut two).unwrap();
    let record = two.trace().records().next().unwrap();
    assert_eq!(record.happening, Happening::Received { from: NodeId(1) });
    assert!(record.message.len() <= 256 + "…".len(), "{record}");
    assert!(record.message.ends_with("ä…"), "{record}");
}

type Port = MuxPort<Memory<Tagged<u64>>, u64>;

fn muxes(capacity: usize) -> [Mux<Memory<Tagged<u64>>, u64>; 2] {
    pair(capacity).map(Mux::new)
}

#[test]
fn channels_are_apart_and_one_that_is_not_read_holds_up_no_other() {
    let [one, two] = muxes(1_000);
    let mut from: Vec<Port> = (0..3)
        .map(|channel| one.port(channel, 4).unwrap())
        .collect();
    let mut reads = two.port(0, 4).unwrap();
    let mut sleeps = two.port(1, 4).unwrap();
    for number in 0..100 {
        for port in &mut from {
            port.send(to(2, Lane::Log, number)).unwrap();
        }
        assert_eq!(received(&mut reads).unwrap().message, number);
    }
    assert_eq!(received(&mut reads), None);
    let counts = two.counts();
    assert_eq!(counts.overflowed, 100 - 4, "channel 1 is not read");
    assert_eq!(counts.unknown, 100, "channel 2 is nobody's");
    for number in 0..4 {
        assert_eq!(received(&mut sleeps).unwrap().message, number);
    }
    assert_eq!(received(&mut sleeps), None);
}

/// One machine sends without pause, another rarely. The transport has little room.
#[test]
fn a_machine_that_floods_does_not_starve_another() {
    let [one, two] = muxes(2);
    let mut flood = one.port(1, 8).unwrap();
    let mut calm = one.port(2, 8).unwrap();
    let [mut flooded, mut calmed] = [1, 2].map(|channel| two.port(channel, 64).unwrap());
    let mut refused = 0;
    let mut sent = 0;
    let mut got = 0;
    for round in 0..1_000 {
        for number in 0..20 {
            refused += u32::from(flood.send(to(2, Lane::Log, number)).is_err());
        }
        if round % 4 == 0 {
            calm.send(to(2, Lane::Log, sent))
                .expect("its own queue has room");
            sent += 1;
        }
        // The receiver takes one message in each round.
        let _ = received(&mut flooded);
        if let Some(message) = received(&mut calmed) {
            assert_eq!(message.message, got);
            got += 1;
        }
    }
    assert!(refused > 10_000, "{refused} were refused");
    assert!(sent - got <= 8, "{got} of {sent} arrived");
    assert_eq!(one.counts().lost, 0);
}

/// Three machines send without pause. Each gets a third.
#[test]
fn machines_that_all_flood_take_turns() {
    let [one, two] = muxes(2);
    let mut floods = [1, 2, 3].map(|channel| one.port(channel, 8).unwrap());
    let mut flooded = [1, 2, 3].map(|channel| two.port(channel, 64).unwrap());
    let mut got = [0_u64; 3];
    for round in 0..3_000 {
        for flood in &mut floods {
            for number in 0..4 {
                let _ = flood.send(to(2, Lane::Log, number));
            }
        }
        let at = round % 3;
        got[at] += u64::from(received(&mut flooded[at]).is_some());
    }
    let all: u64 = got.iter().sum();
    assert!(all > 2_000, "{got:?}");
    assert!(got.iter().all(|got| got * 4 > all), "{got:?}");
}

/// One poll receives a limited number of messages. Another poll must follow for the rest.
#[test]
fn a_port_that_received_only_messages_of_others_polls_again() {
    let [one, two] = muxes(1_000);
    let mut others = one.port(9, 8).unwrap();
    let mut sender = one.port(1, 8).unwrap();
    let mut port = two.port(1, 8).unwrap();
    for number in 0..200 {
        others.send(to(2, Lane::Log, number)).unwrap();
    }
    sender.send(to(2, Lane::Log, 7)).unwrap();
    let (woken, waker) = counting();
    let mut cx = Context::from_waker(&waker);
    let mut polls = 0;
    while port.poll_recv(&mut cx).is_pending() {
        polls += 1;
        assert_eq!(woken.0.swap(0, Ordering::AcqRel), 1);
    }
    assert!((2..10).contains(&polls), "{polls} polls without a message");
}

#[test]
fn a_message_wakes_the_port_that_it_is_for_whoever_polls_first() {
    let [one, two] = muxes(8);
    let mut sender = one.port(2, 8).unwrap();
    let mut first = two.port(1, 8).unwrap();
    let mut second = two.port(2, 8).unwrap();
    let [(first_woken, first_waker), (second_woken, second_waker)] = [counting(), counting()];
    let mut first_cx = Context::from_waker(&first_waker);
    let mut second_cx = Context::from_waker(&second_waker);
    // The transport wakes only the port that polled last.
    assert!(second.poll_recv(&mut second_cx).is_pending());
    assert!(first.poll_recv(&mut first_cx).is_pending());
    sender.send(to(2, Lane::Log, 7)).unwrap();
    assert!(second_woken.0.load(Ordering::Acquire) > 0);
    // The other port was woken without a message of its own, and passes on what it finds.
    assert!(first_woken.0.load(Ordering::Acquire) > 0);
    assert!(second.poll_recv(&mut second_cx).is_ready());
    assert!(second.poll_recv(&mut second_cx).is_pending());
    assert!(first.poll_recv(&mut first_cx).is_pending());
    sender.send(to(2, Lane::Log, 8)).unwrap();
    assert!(first.poll_recv(&mut first_cx).is_pending());
    assert!(second.poll_recv(&mut second_cx).is_ready());

    // If a port is dropped, the others are still woken.
    assert!(first.poll_recv(&mut first_cx).is_pending());
    assert!(second.poll_recv(&mut second_cx).is_pending());
    second_woken.0.store(0, Ordering::Release);
    drop(first);
    sender.send(to(2, Lane::Log, 9)).unwrap();
    assert!(second_woken.0.load(Ordering::Acquire) > 0);
}

#[test]
fn the_last_port_closes_the_transport() {
    let [one, two] = muxes(8);
    let mut a = one.port(1, 8).unwrap();
    let mut b = one.port(2, 8).unwrap();
    let mut peer = two.port(2, 8).unwrap();
    let mut cx = Context::from_waker(Waker::noop());
    assert!(a.poll_close(&mut cx).is_ready());
    assert!(matches!(
        a.send(to(2, Lane::Log, 0)),
        Err(Refused::Unreachable(_))
    ));
    b.send(to(2, Lane::Log, 1)).unwrap();
    assert_eq!(received(&mut peer).unwrap().message, 1);
    assert!(b.poll_close(&mut cx).is_ready());
    let late = to(1, Lane::Log, 2);
    assert_eq!(peer.send(late.clone()), Err(Refused::Unreachable(late)));
}

/// A frame contains the channel. A node without channels reports the channel that it does not know.
#[test]
fn the_frame_contains_the_channel() {
    let tagged = Tagged {
        channel: 5,
        message: Note(7),
    };
    let mut stream = BytesMut::new();
    encode_frame(&tagged, 1, tagged.channel(), Lane::Log, 100, &mut stream).unwrap();
    let mut decoder = quorate_transport::FrameDecoder::new(100);
    decoder.push(&stream);
    let frame: Frame = decoder.next_frame().unwrap().unwrap();
    assert_eq!(frame.channel, 5);
    assert_eq!(frame.clone().decode(), Ok(tagged));
    assert_eq!(
        frame.decode::<Note>(),
        Err(WireError::UnknownChannel { channel: 5 })
    );
}

#[derive(Debug, PartialEq)]
struct Note(u8);

impl Wire for Note {
    const VERSION: u8 = 1;

    fn kind(&self) -> u8 {
        0
    }

    fn encoded_len(&self) -> usize {
        1
    }

    fn encode(&self, out: &mut BytesMut) {
        out.extend_from_slice(&[self.0]);
    }

    fn decode(_: u8, _: u8, body: Bytes) -> Result<Self, WireError> {
        match body[..] {
            [number] => Ok(Self(number)),
            _ => Err(WireError::Truncated { needed: 1, left: 0 }),
        }
    }
}

struct Counting(AtomicUsize);

impl Wake for Counting {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::AcqRel);
    }
}

fn counting() -> (Arc<Counting>, Waker) {
    let counting = Arc::new(Counting(AtomicUsize::new(0)));
    (Arc::clone(&counting), Waker::from(counting))
}

/// Carries only short messages.
struct Short<M>(Memory<M>);

impl<M> Transport for Short<M> {
    type Message = M;

    fn max_message_bytes(&self) -> usize {
        77
    }

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        self.0.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        self.0.poll_recv(cx)
    }
}

#[test]
fn every_wrapper_returns_the_maximum_message_length() {
    let [one, _two] = pair::<Tagged<u64>>(1);
    assert_eq!(one.max_message_bytes(), usize::MAX);
    let counted = Counted::measured_by(Short(one), |_| 1);
    let faulty = Faulty::new(Recorded::new(counted, 1), Faults::NONE, 0);
    let port = Mux::new(faulty).port(9, 1).unwrap();
    assert_eq!(port.max_message_bytes(), 77);
}

/// Writes down what a protocol tells it. Refuses all messages, and receives one from each node.
#[derive(Clone, Default)]
struct Told {
    calls: Arc<Mutex<Vec<String>>>,
    received: u64,
}

impl Told {
    fn note(&self, call: String) {
        self.calls.lock().unwrap().push(call);
    }
}

impl Transport for Told {
    type Message = Tagged<u64>;

    fn connect(&mut self, peer: NodeId, address: &str) {
        self.note(format!("{peer} is at {address}"));
    }

    fn disconnect(&mut self, peer: NodeId) {
        self.note(format!("{peer} has left"));
    }

    fn accept_strangers(&mut self) {
        self.note("accept strangers".to_owned());
    }

    fn report_new_connections(&mut self) {
        self.note("report new connections".to_owned());
    }

    fn poll_arriving(&mut self, _: &mut Context<'_>) -> Poll<NodeId> {
        Poll::Ready(NodeId(5))
    }

    fn loses_large_packets(&self, peer: NodeId) -> bool {
        peer == NodeId(7)
    }

    fn is_too_old(&self, peer: NodeId) -> bool {
        peer == NodeId(6)
    }

    fn has_expired_certificate(&self) -> bool {
        true
    }

    fn poll_stopped(&mut self, _: &mut Context<'_>) -> Poll<NodeId> {
        Poll::Ready(NodeId(4))
    }

    fn send(&mut self, transmit: Transmit<Tagged<u64>>) -> Result<(), Refused<Tagged<u64>>> {
        Err(Refused::Unsupported(transmit))
    }

    fn poll_recv(&mut self, _: &mut Context<'_>) -> Poll<Received<Tagged<u64>>> {
        self.received += 1;
        let from = NodeId(self.received);
        let channel = 9;
        let message = 0;
        let message = Tagged { channel, message };
        Poll::Ready(Received { from, message })
    }
}

#[test]
fn every_wrapper_tells_the_transport_where_the_peers_are() {
    let told = Told::default();
    let calls = Arc::clone(&told.calls);
    let counted = Counted::measured_by(told, |_| 1);
    let mut wrapped = Faulty::new(Recorded::new(counted, 1), Faults::NONE, 0);
    wrapped.report_new_connections();
    let mux = Mux::new(wrapped);
    let mut port = mux.port(9, 1).unwrap();
    port.connect(NodeId(2), "two:1");
    port.disconnect(NodeId(2));
    port.accept_strangers();
    let expected = [
        "report new connections",
        "n2 is at two:1",
        "n2 has left",
        "accept strangers",
    ];
    assert_eq!(*calls.lock().unwrap(), expected);

    let message = to(2, Lane::Log, 7);
    let refused = port.send(message.clone());
    assert_eq!(refused, Err(Refused::Unsupported(message)));
}

#[test]
fn every_wrapper_passes_on_that_a_peer_has_stopped() {
    let counted = Counted::measured_by(Told::default(), |_| 1);
    let wrapped = Faulty::new(Recorded::new(counted, 1), Faults::NONE, 0);
    let mut erased = quorate_transport::wrap::AnyTransport::new(wrapped);
    let cx = &mut Context::from_waker(std::task::Waker::noop());
    assert_eq!(erased.poll_stopped(cx), Poll::Ready(NodeId(4)));
    assert_eq!(erased.poll_arriving(cx), Poll::Ready(NodeId(5)));
    assert!(erased.has_expired_certificate());
    assert!(erased.is_too_old(NodeId(6)));
    assert!(erased.loses_large_packets(NodeId(7)));
}

#[test]
fn strangers_that_are_heard_take_limited_memory() {
    let mut counted = Counted::measured_by(Told::default(), |_| 1);
    for _ in 0..5_000 {
        received(&mut counted).unwrap();
    }
    assert_eq!(counted.counts().peers().count(), 4_096);
}

/// A transport with exactly one violation of the contract.
struct Bad {
    inner: Memory<u64>,
    how: How,
    calls: u64,
    last: VecDeque<Received<u64>>,
    closed: bool,
}

#[derive(Clone, Copy, Debug)]
enum How {
    Invents,
    MovesTheSender,
    AltersWhatItRefuses,
    TakesForNobody,
    Doubles,
    Swaps,
    Forgets,
    ForgetsToWake,
    WakesForNothing,
    NeverCloses,
    NeverEndsClosing,
    WakesAndNeverCloses,
}

impl Transport for Bad {
    type Message = u64;

    /// A false promise. The test kit must check the promises of the type too.
    const GUARANTEES: Guarantees = <Memory<u64> as Transport>::GUARANTEES;

    fn send(&mut self, transmit: Transmit<u64>) -> Result<(), Refused<u64>> {
        self.calls += 1;
        let often = self.calls.is_multiple_of(5);
        if self.closed {
            return Err(Refused::Unreachable(transmit));
        }
        let Err(refused) = self.inner.send(transmit) else {
            return Ok(());
        };
        match (self.how, refused) {
            (How::TakesForNobody, Refused::UnknownPeer(_)) => Ok(()),
            (How::Forgets, Refused::Full(_)) if often => Ok(()),
            (How::AltersWhatItRefuses, Refused::Full(mut transmit)) if often => {
                transmit.message ^= 1;
                Err(Refused::Full(transmit))
            }
            (_, refused) => Err(refused),
        }
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<u64>> {
        self.calls += 1;
        let often = self.calls.is_multiple_of(5);
        if let Some(received) = self.last.pop_front() {
            return Poll::Ready(received);
        }
        let polled = match self.how {
            How::ForgetsToWake if often => return Poll::Pending,
            How::ForgetsToWake => self
                .inner
                .poll_recv(&mut Context::from_waker(Waker::noop())),
            _ => self.inner.poll_recv(cx),
        };
        let Poll::Ready(mut received) = polled else {
            if matches!(self.how, How::WakesForNothing) {
                cx.waker().wake_by_ref();
            }
            return Poll::Pending;
        };
        match self.how {
            How::Invents if often => received.message += 1 << 40,
            How::MovesTheSender if often => received.from = NodeId(received.from.0 % 3 + 1),
            How::Doubles if often => self.last.push_back(received.clone()),
            How::Swaps => {
                if let Poll::Ready(next) = self.inner.poll_recv(cx) {
                    self.last.push_back(received);
                    received = next;
                }
            }
            _ => {}
        }
        Poll::Ready(received)
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        match self.how {
            How::NeverCloses => return Poll::Ready(()),
            How::NeverEndsClosing => {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            How::WakesAndNeverCloses => {
                cx.waker().wake_by_ref();
                return Poll::Ready(());
            }
            _ => {}
        }
        self.closed = true;
        self.inner.poll_close(cx)
    }
}

#[test]
fn the_kit_catches_every_way_to_break_the_contract() {
    use TransportViolation as V;
    let violation = |how| {
        let bad = |ids: &[NodeId]| {
            let bad = |inner| Bad {
                inner,
                how,
                calls: 0,
                last: VecDeque::new(),
                closed: false,
            };
            mesh(ids, 2).into_iter().map(bad).collect()
        };
        let plan = TransportPlan::new(1).lossless();
        let violation = check_transport(&plan, bad, |number| number).unwrap_err();
        println!("{how:?}: {violation}");
        violation
    };
    assert!(matches!(violation(How::Invents), V::Invented { .. }));
    assert!(matches!(violation(How::MovesTheSender), V::Invented { .. }));
    assert!(matches!(
        violation(How::AltersWhatItRefuses),
        V::Altered { .. }
    ));
    assert!(matches!(
        violation(How::TakesForNobody),
        V::TakenForNobody { .. }
    ));
    assert!(matches!(violation(How::Doubles), V::Doubled { .. }));
    assert!(matches!(violation(How::Swaps), V::Overtaken { .. }));
    assert!(matches!(violation(How::Forgets), V::Lost { .. }));
    assert!(matches!(violation(How::ForgetsToWake), V::Lost { .. }));
    assert!(matches!(violation(How::WakesForNothing), V::Endless { .. }));
    for how in [
        How::NeverCloses,
        How::NeverEndsClosing,
        How::WakesAndNeverCloses,
    ] {
        assert!(matches!(violation(how), V::NotClosed { .. }));
    }
}

/// Has only the required methods.
struct Minimal(Memory<u64>);

impl Transport for Minimal {
    type Message = u64;

    fn send(&mut self, transmit: Transmit<u64>) -> Result<(), Refused<u64>> {
        self.0.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<u64>> {
        self.0.poll_recv(cx)
    }
}

#[test]
fn the_two_required_methods_keep_the_contract_also_inside_a_wrapper() {
    let minimal = |ids: &[NodeId]| Vec::from_iter(mesh(ids, 2).into_iter().map(Minimal));
    let report = check_transport(&strict(1), minimal, |number| number).unwrap();
    assert!(report.delivered > 500, "{report:?}");
    assert_eq!(report.closed, 0);
    let wrapped = |ids: &[NodeId]| {
        let mesh = minimal(ids).into_iter();
        mesh.map(|endpoint| Recorded::new(endpoint, 1)).collect()
    };
    assert_eq!(
        check_transport(&strict(1), wrapped, |number| number),
        Ok(report)
    );
}

#[test]
fn the_default_close_wakes_no_task() {
    let [one, _] = pair(1);
    let (wakes, waker) = counting();
    let closed = Minimal(one).poll_close(&mut Context::from_waker(&waker));
    assert!(closed.is_ready());
    assert_eq!(wakes.0.load(Ordering::Acquire), 0);
}
