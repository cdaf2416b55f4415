//! The replicated state machine: keys, counters, leases and idempotency keys.
//!
//! Every write is a command in the replicated log. All nodes apply the same commands in the same
//! order, and get the same state and the same outcomes, byte for byte. The state machine reads no
//! clock: the leader stamps each command with the log's time, and leases and idempotency keys
//! expire by these stamps.
//!
//! # Replicas that differ
//!
//! After every 4,096 entries of the log, the leader compares a digest of each member's state with
//! its own. Each command updates the digest, so a comparison reads no data. A restored snapshot has
//! the same digest as its original. A new leader knows no earlier comparisons, so an alert is
//! silent from a change of the leader until the next comparison.
//!
//! | part of the state | the digest covers |
//! |---|---|
//! | keys and counters | names, values, revisions and fences |
//! | leases that are held | names, owners, tokens, expiries and jobs |
//! | waiters for leases | names, owners, requests, places and expiries |
//! | leases that have ended | names and tokens |
//! | fences of deleted keys | their number, and the newest token of the forgotten ones |
//! | the log's time, the newest token, the limits | all |
//! | idempotency keys | nothing, because replicas free expired keys at different times. A difference shows when a retry runs on only some replicas |
//!
//! The digest finds commands that had different results. It does not read old values again, so it
//! finds a flipped bit in memory only when the value is overwritten or the node restarts from a
//! snapshot.
//!
//! # Versions
//!
//! A leader writes commands of version 4, and a change of the limits in version 3. A stored log can
//! also have versions 1 and 2. The first command of version 4 switches on the queues of leases, and
//! the exceptions from the limit of idempotency keys. A node stops at a version that it cannot
//! read.
//!
//! Only the renewals and releases of `quorate lease run` have version 5, which 0.1.4 cannot read.
//! A leader writes the first one when all members have told it that they read it. Until then, it
//! writes these requests in version 4, and snapshots and digests stay those of 0.1.4.
//!
//! # Limits
//!
//! | limit | beyond it |
//! |---|---|
//! | `--max-data`: names and values | writes that need more room are refused |
//! | `--max-leases`: leases that are held | new leases are refused |
//! | `--max-idempotency-keys`: answers kept for 600 s | writes with new keys are refused until old keys expire. Deletions have 100,000 more keys, and requests for leases always run |
//! | waiters: 1,000 for a lease, and 10,000 for all | further waiters get no place in the queue until there is room |
//! | fences of deleted keys: 65,536 | writes with old fencing tokens to keys without a fence are refused |

mod apply;
mod backup;
pub(crate) mod backup_file;
mod backup_keys;
mod clock;
mod codec;
pub(crate) mod command;
mod digest;
mod ended_leases;
mod fencing;
mod jobs;
mod leases;
pub(crate) mod limits;
mod list;
mod outcome;
mod snapshot;
pub(crate) mod state;
#[cfg(test)]
mod tests;

pub(crate) use backup::Contents;
pub(crate) use clock::StampClock;
pub(crate) use codec::CodecError;
pub(crate) use command::{COMMAND_VERSION, FIRST_COMMAND_VERSION};
pub(crate) use command::{Command, Condition, Guard, MAX_COMMAND_BYTES, MAX_REVISIONS, Operation};
pub(crate) use jobs::Job;
pub(crate) use leases::PLACE_TTL;
pub(crate) use limits::Limits;
pub(crate) use limits::MAX_WAITERS;
pub(crate) use outcome::{Answer, Outcome};
pub(crate) use state::millis_up;
pub(crate) use state::{
    HeldLease, MAX_GONE_FENCES, MAX_HELD_BYTES, MAX_IDEMPOTENCY_KEYS, RETENTION, Service, Sizes,
};
