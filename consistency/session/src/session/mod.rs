//! Session guarantees: users always see their own writes and never go back in time, whichever
//! replica answers.
//!
//! # The problem
//!
//! A user changes a name and reloads the page. The write went to the leader. The read goes to a
//! replica nearby that has not received the write, and shows the old name. Or two reads go to two
//! replicas, and the second shows an older state than the first.
//!
//! A linearizable read prevents this, but costs a round of messages. It is cheaper to remember
//! **how far the user has seen**: a [`Token`] of a few bytes travels with each request, and a
//! replica that has not applied enough of the log waits or redirects the request. A [`Session`]
//! keeps the token and decides.
//!
//! ```
//! use quorate_session::session::{Admit, Op, Session, Token};
//!
//! // The leader acknowledged the write at index 17 of shard 0, and returned that in a header.
//! let mut session = Session::default();
//! session.observe_write(0, 17);
//! let header = session.token().to_string();
//!
//! // The read reaches a replica that has applied the log up to 15.
//! let token: Token = header.parse()?;
//! let mut session = Session::default().with_token(token);
//! assert_eq!(session.admit(Op::Read, 0, 15), Admit::Wait { until_index: 17 });
//! // When the replica has applied index 18, it answers. The new token says that the user has seen index 18.
//! assert_eq!(session.admit(Op::Read, 0, 18), Admit::Serve);
//! session.observe_read(0, 18);
//! let header = session.token().to_string();
//! assert!(header.len() <= 16);
//! # Ok::<(), quorate_session::session::TokenError>(())
//! ```
//!
//! # The guarantees
//!
//! Terry et al. ("Session Guarantees for Weakly Consistent Replicated Data", 1994) define four:
//!
//! | Guarantee | Meaning | Provided by |
//! |---|---|---|
//! | read your writes | a read shows all earlier writes of the session | the token |
//! | monotonic reads | a read shows everything that earlier reads showed | the token |
//! | monotonic writes | everybody sees the session's writes in order | the token, and a store that [orders writes](WriteOrder) |
//! | writes follow reads | everybody who sees a write also sees what its session had read before | the same |
//!
//! All four together are causal consistency. [`Session::new`] refuses guarantees that the store
//! does not support. To check a store, record its history for `isolation::diagnose` of
//! `quorate-consistency`, and ask for `Promise::CAUSAL`.
//!
//! # Without a leader
//!
//! If every replica accepts writes, as in Dynamo, there is no common log. [`VectorSession`] gives
//! the same four guarantees with version vectors.
//!
//! # Failovers, splits and merges
//!
//! A token says "index 17 of shard 0". After a lagging replica took over or a backup was restored,
//! index 17 is another entry, and comparing the numbers would give wrong answers. So each
//! [`Position`] has an **epoch**, and positions of different epochs do not compare. A replica keeps
//! the [`Lineage`] of its log, which knows whether an earlier position was kept or lost. If the
//! answer is unknown, the replica does not serve the session. The session gets
//! [`Admit::EpochChanged`].
//!
//! | The store | Ask with | Record with |
//! |---|---|---|
//! | never loses acknowledged writes and does not split shards, such as a Raft group | [`admit`](Session::admit) | [`observe_read`](Session::observe_read), [`observe_write`](Session::observe_write) |
//! | fails over to replicas that may lag | [`admit_by`](Session::admit_by) | the same |
//! | splits and merges shards | [`admit_by`](Session::admit_by) | [`observe_read_by`](Session::observe_read_by), [`observe_write_by`](Session::observe_write_by) |
//!
//! # With a policy
//!
//! A session only says whether a replica has what this user saw. A [policy](crate::choose::Policy)
//! decides whether to wait, to redirect, or to answer with less:
//!
//! ```
//! use core::time::Duration;
//! use quorate_session::Instant;
//! use quorate_session::choose::{ConsistencyModel::*, Decision, Models, Policy, View, types};
//! use quorate_session::session::{Op, Session};
//!
//! let mut session = Session::default();
//! session.observe_write(0, 17);
//! let policy = Policy::<types::ReadYourWrites>::new().wait_at_most(Duration::from_millis(50));
//! let decide = |applied| {
//!     let offers = if session.admit(Op::Read, 0, applied).is_serve() {
//!         Models::of(&[ReadYourWrites, MonotonicReads])
//!     } else {
//!         Models::of(&[Eventual])
//!     };
//!     let now = Instant::from_millis(1_000);
//!     policy.decide(&View::<u64>::new(offers), now, now)
//! };
//! assert_eq!(decide(17), Decision::Serve { achieved: ReadYourWrites, staleness: None });
//! assert_eq!(decide(16), Decision::Wait { until: Instant::from_millis(1_050) });
//! ```
//!
//! # Limits
//!
//! - A session only covers what it has seen itself. A new session may see any old state. To limit
//!   the age of what it sees, use [`Newest`] (in versions) or [`Age`] (in time).
//! - A token grows with the number of shards that the session uses. [`Token`] has a table, and ways
//!   to keep it small.
//! - Clients can forge tokens. [`SealedToken`] prevents that.

// First, because rustdoc lists the methods of `Session` in the order of the modules.
mod tracker;

mod admit;
mod guarantees;
mod lineage;
mod position;
mod staleness;
mod token;
mod vector;

pub use admit::Admit;
pub use guarantees::{Guarantees, NeedsStore, Op, WriteOrder};
pub use lineage::{Indexes, Lineage, LineageBytesError, LineageError, Placed};
pub use position::Position;
pub use staleness::{Age, Certainty, Newest};
pub use token::{
    Coarsened, MergeError, OpenError, Requirement, Seal, SealedToken, TagError, Token, TokenError,
};
pub use tracker::Session;
pub use vector::{VectorAdmit, VectorSession, VectorToken, VectorTokenError};

#[cfg(test)]
mod tests;
