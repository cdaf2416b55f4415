//! The time synchroniser of `quorate-clocks` keeps the contract of a machine.

use std::convert::Infallible;
use std::time::Duration;

use quorate_clocks::{
    DriftRate, Instant, NodeId, TimeEvent, TimeInterval, TimeMessage, TimeSyncConfig,
    TimeSynchroniser, WallTime,
};
use quorate_test_kit::{is_thorough, seeds};
use quorate_transport::contract::{self, Plan};
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

/// A synchroniser. The first two nodes also have a time server.
#[derive(Clone)]
struct Node {
    synchroniser: TimeSynchroniser,
    knows: bool,
    answer: Option<(NodeId, TimeMessage)>,
}

impl Node {
    fn new(id: NodeId, seed: u64) -> Self {
        let drift = DriftRate::from_ppm(200).unwrap();
        let others = [1, 2, 3].map(NodeId).into_iter().filter(|it| *it != id);
        let config = TimeSyncConfig::new(others, drift, seed ^ id.0).unwrap();
        let config = config.with_period(Duration::from_millis(50));
        Self {
            synchroniser: TimeSynchroniser::new(config),
            knows: id.0 < 3,
            answer: None,
        }
    }
}

impl Machine for Node {
    type Message = TimeMessage;
    type Write = Infallible;
    type Event = TimeEvent;

    fn handle_message(&mut self, from: NodeId, message: TimeMessage, now: Instant) {
        if let (true, TimeMessage::Request { nonce }) = (self.knows, message) {
            let noon = WallTime::from_millis(1_700_000_000_000);
            let date = noon.saturating_add(now.since(Instant::ORIGIN));
            let sent = TimeInterval::around(date, Duration::from_millis(1));
            let held = Duration::ZERO;
            self.answer = Some((from, TimeMessage::Response { nonce, sent, held }));
        } else {
            self.synchroniser.handle_message(from, message, now);
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.synchroniser.handle_timeout(now);
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn poll_transmit(&mut self) -> Option<Transmit<TimeMessage>> {
        let answer = self.answer.take();
        let (to, message) = answer.or_else(|| self.synchroniser.poll_transmit())?;
        let lane = Lane::Urgent;
        Some(Transmit { to, lane, message })
    }

    fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }

    fn poll_event(&mut self) -> Option<TimeEvent> {
        self.synchroniser.poll_event()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.synchroniser.poll_timeout())
    }
}

#[test]
fn it_keeps_the_contract_of_a_machine() {
    let mut events = 0;
    for seed in seeds(0..40) {
        let report = contract::check(&Plan::new(seed), |id| Node::new(id, seed), |_, _, _| {});
        let report = report.unwrap();
        assert!(report.deliveries > 50, "{report:?}");
        assert!(report.deadlines > 50, "{report:?}");
        events += report.events;
    }
    if is_thorough() {
        assert!(events > 40, "{events}");
    }
}
