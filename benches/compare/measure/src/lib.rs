//! The results of paired runs, and their ratios with 95 % confidence intervals.
//!
//! A comparison has a number of rounds that is fixed beforehand. In each round, every system runs
//! once, in a [`random_order`]. Two runs of the same round are a pair, so a slow minute of the
//! machine cancels out in their ratio. The first system runs twice, as a control.

mod ratio;
mod rounds;
mod row;
mod statistic;
mod summary;
#[cfg(test)]
mod tests;

pub use ratio::Ratio;
pub use rounds::{Rounds, method, random_order};
pub use row::{Row, number};
pub use statistic::{MIN_PAIRS, Statistic, median};
pub use summary::{Role, Summary, control_name};
