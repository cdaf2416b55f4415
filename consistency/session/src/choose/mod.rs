//! Policies: choose a consistency model for each operation, and what to give up if a replica cannot
//! provide it.
//!
//! # Three questions for every design
//!
//! 1. **What does it assume about the network?** Messages can be lost, late, duplicated or
//!    reordered. Everything that follows from a timeout is a guess, also [`View::partitioned`].
//! 2. **Which operations need which consistency?** Every guarantee costs messages and waiting. Pay
//!    for it where it matters: for the balance of an account, not for a visitor counter.
//!    [`ConsistencyModel`] lists the models, what each provides and costs, and which implies which.
//!    A [`Policy`] declares one for an operation.
//! 3. **What happens when the network is partitioned?** A replica without a majority can refuse
//!    requests, or answer with less. Both are right for some operations. It cannot provide a model
//!    that is not [available](ConsistencyModel::availability) during a partition, so a policy that
//!    demands this does not compile.
//!
//! # How to choose
//!
//! Start with [`Linearizable`](types::Linearizable), which has no surprises. Use a weaker model
//! only for a reason:
//!
//! | If | then use |
//! |---|---|
//! | contradicting operations cost money | linearizable, and refuse in a partition; strict serializable if they touch several keys |
//! | users only notice if their *own* changes disappear | read-your-writes and monotonic reads, with a [`Session`](crate::session::Session) |
//! | nobody may see an answer without its question | causal |
//! | a screen shows it, and one second ago is as good as now | bounded staleness |
//! | an old answer is always better than none | eventual, with values that can be merged |
//! | it depends on how fast the answer is | an [`Sla`]: a list of wishes, each with its worth |
//!
//! If your store uses read and write quorums, [`Quorums`] tells which models its numbers provide.
//!
//! # Measure the result
//!
//! A [`Ledger`] counts every decision: the declared and the achieved model, with and without a
//! partition, and the time spent waiting. It shows whether the system behaves as it was designed.

mod decision;
mod latencies;
mod ledger;
mod models;
mod percentiles;
mod policy;
mod quorums;
mod rules;
mod sla;
mod view;

pub use decision::{Decision, Refusal};
pub use latencies::Latencies;
pub use ledger::{Ending, Ledger, LedgerRow, Pacelc, Shares};
pub use models::types::{self, AvailableInPartition, Consistency, StrongerThan};
pub use models::{Availability, ConsistencyModel, ModelParseError, Models};
pub use percentiles::Percentiles;
pub use policy::Policy;
pub use quorums::{QuorumError, Quorums, Registers};
pub use rules::{Rules, RulesError};
pub use sla::{Candidate, Choice, Sla, SlaError, SubSla};
pub use view::View;

#[cfg(test)]
mod tests;
