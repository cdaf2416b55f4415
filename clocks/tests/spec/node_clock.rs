//! The clock that reads the system's time.

use std::time::Duration;

use quorate_clocks::{AtomicHybridClock, HybridStamp, NodeClock, NodeId, NodeStamp, SystemClock};

#[test]
fn it_passes_stamps_within_the_drift_and_refuses_later_ones() {
    static CLOCK: NodeClock = NodeClock::new(NodeId(1), Duration::from_secs(2 * 3_600));
    let wall = SystemClock::wall().as_millis();
    let ahead = |hours: u64| NodeStamp {
        stamp: HybridStamp::new(wall + hours * 3_600_000, 0).unwrap(),
        node: NodeId(2),
    };
    let first = CLOCK.now().unwrap();
    assert!(first.node == NodeId(1) && first.stamp >= ahead(0).stamp);
    let refused = CLOCK.receive(ahead(24)).unwrap_err();
    assert!(refused.to_string().contains("n2"), "{refused}");
    let received = CLOCK.receive(ahead(1)).unwrap();
    assert!(received.node == NodeId(1) && received > ahead(1));
    assert!((received..ahead(24)).contains(&CLOCK.now().unwrap()));
}

#[test]
fn a_constant_clock_keeps_its_drift() {
    static SHORT: AtomicHybridClock = AtomicHybridClock::new(Duration::from_micros(1_250_900));
    static ENDLESS: AtomicHybridClock = AtomicHybridClock::new(Duration::MAX);
    assert_eq!(SHORT.max_drift(), Duration::from_millis(1_250));
    assert_eq!(ENDLESS.max_drift(), Duration::from_millis(u64::MAX));
}
