//! Interval tree clocks: exact causality for members that come and go, without names for them.
//!
//! Start with [`TreeStamp`].
//!
//! P. S. Almeida, C. Baquero, V. Fonte, "Interval Tree Clocks: A Logical Clock for Dynamic
//! Systems", OPODIS 2008. Each identity is a part of the interval `[0, 1)`, made by halving.
//! Knowledge is a step function over the interval, and an event raises the function within the
//! owner's part. The paper represents both as trees. This implementation stores the leaves of the
//! trees in flat lists, so each operation walks along two lists.

mod error;
mod event;
mod id;
mod stamp;
mod step;
mod tick;
mod wire;

pub use error::{TreeAmnesia, TreeExhausted, TreeReceiveError};
pub use event::TreeEvent;
pub use stamp::{TreeForkError, TreeJoinError, TreeStamp};
