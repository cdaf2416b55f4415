//! Bloom clocks: they compare events of any number of nodes with stamps of a fixed size, and a
//! known chance of error.
//!
//! Start with [`BloomClock`].
//!
//! A stamp is a counting Bloom filter of all events that its event knew (L. Ramabaja, "The Bloom
//! Clock", arXiv 1905.13064, 2019; A. Misra, A. D. Kshemkalyani, "The Bloom Clock for Causality
//! Testing", arXiv 2011.11744, 2020). Two things differ from the papers. A stamp names its event,
//! so the filter can be queried for exactly that event. And its counters are those *before* the
//! event, so they do not depend on the event's places. This makes the chance of error a bound for
//! every history, while the papers estimate it from the sums of the counters.

mod clock;
mod counters;
mod stamp;
mod verdict;
#[cfg(feature = "alloc")]
mod wire;

pub use clock::{BloomClock, BloomExhausted, BloomReceiveError};
pub use stamp::BloomStamp;
pub use verdict::BloomVerdict;
