//! A lease without a disk: at most one node holds it at a time, and no server decides who.
//!
//! Some work must be done by one node at a time, such as a nightly job or the compaction of shared
//! files. The nodes can decide by majority who does it. But a holder that crashes cannot give the
//! lease back, so every lease ends after a [term](Config::term) unless the holder renews it.
//! [`PaxosLease`] asks the other nodes, renews in time, and knows until when its own node may act
//! as the holder. It stores nothing: a node that has restarted stays silent until all leases that
//! it may have forgotten are over.
//!
//! ```
//! use std::collections::VecDeque;
//!
//! use quorate_clocks::{Incarnation, Instant, NodeId, random_seed};
//! use quorate_paxos::lease::{Config, Event, PaxosLease};
//!
//! let ids = [0, 1, 2].map(NodeId);
//! let incarnation = Incarnation(random_seed());
//! let start = |id| PaxosLease::new(Config::new(id, ids), incarnation, Instant::ORIGIN);
//! let mut nodes = ids.into_iter().map(start).collect::<Result<Vec<_>, _>>()?;
//!
//! // A node that has just started does not vote for one term.
//! let now = Instant::ORIGIN + Config::new(ids[0], ids).term;
//! nodes[0].acquire(now);
//! nodes[1].acquire(now);
//! let mut network = VecDeque::new();
//! loop {
//!     for (id, node) in ids.into_iter().zip(&mut nodes) {
//!         network.extend(core::iter::from_fn(|| node.poll_transmit()).map(|transmit| (id, transmit)));
//!     }
//!     let Some((from, transmit)) = network.pop_front() else { break };
//!     nodes[transmit.to.0 as usize].handle_message(from, transmit.message, now);
//! }
//! let holders: Vec<_> = nodes.iter().filter(|node| node.is_held(now)).map(PaxosLease::id).collect();
//! assert_eq!(holders.len(), 1);
//! # assert!(matches!(nodes[holders[0].0 as usize].poll_event(), Some(Event::Acquired { .. })));
//! # Ok::<(), quorate_paxos::lease::ConfigError>(())
//! ```
//!
//! Call [`handle_timeout`](PaxosLease::handle_timeout) when
//! [`poll_timeout`](PaxosLease::poll_timeout) says so. The machine then retries, renews the lease,
//! and reports its loss.
//!
//! # The rules
//!
//! The algorithm is that of Trencséni, Gazsó and Reinhardt, "PaxosLease: Diskless Paxos for
//! Leases", 2012. Nodes that restart can break the lease of the paper, and of both its
//! implementations. This machine follows the stricter rules that Trencséni derived later
//! (github.com/mtrencseni/paxoslease-revisited):
//!
//! 1. The holder's time counts from before it asked for the first promise.
//! 2. A node never replaces a valid lease of another owner, whatever the ballots say. An owner is
//!    one incarnation of one node.
//! 3. A candidate treats an earlier lease of its own like that of another, unless it still holds
//!    it.
//! 4. Answers are counted by node, not by message.
//! 5. After a restart, a node is silent for a whole term.
//! 6. A release names the exact lease, so that a late one cannot end its successor.
//! 7. Every call compares the time with the end of the lease. A timer that has not fired proves
//!    nothing.
//!
//! # Limits
//!
//! * The clocks of all nodes must run at the same speed, except for [`Config::clock_drift_ppm`].
//!   They need not show the same time. They must count the time in which the machine sleeps.
//! * A holder can be paused after it has checked the time. Protect data that another holder may
//!   change with fencing tokens. A lease without a disk has none. The versions of a
//!   [register](crate) are fencing tokens.
//! * The voters are fixed. To change them, stop all nodes for one term.
//! * One machine manages one lease. Use `Tagged` of `quorate-transport` for several on one
//!   connection.

mod acceptor;
mod config;
#[cfg(test)]
mod exhaustive;
mod machine;
mod message;
mod wire;

pub use config::{Config, ConfigError};
pub use machine::{Event, PaxosLease};
pub use message::{Ballot, Message};
