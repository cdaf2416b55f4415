//! Decodes the stamps of a fixed size.

use core::hint::black_box;

use quorate_clocks::{HybridStamp, LamportStamp, NodeStamp, TimeInterval};
use quorate_clocks_fuzz::related;

// `black_box` keeps the optimiser from removing the checks.
pub fn run(bytes: &[u8]) {
    if let Ok(bytes) = <[u8; 8]>::try_from(bytes) {
        let stamp = HybridStamp::from_bytes(black_box(bytes));
        assert_eq!(stamp.to_bytes(), bytes);
        assert_eq!(
            HybridStamp::new(stamp.millis(), stamp.counter()),
            Some(stamp)
        );
    }
    if let Ok(bytes) = <[u8; 16]>::try_from(bytes) {
        let lamport = LamportStamp::from_bytes(black_box(bytes));
        let node = NodeStamp::from_bytes(black_box(bytes));
        assert_eq!((lamport.to_bytes(), node.to_bytes()), (bytes, bytes));
        related(&lamport);
        related(&node);
        if let Ok(interval) = TimeInterval::from_bytes(black_box(bytes)) {
            assert_eq!(interval.to_bytes(), bytes);
            related(&interval);
        }
    }
}
