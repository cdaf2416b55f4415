//! Inputs and workloads that the benchmarks, the instruction counts and the comparison with
//! other crates share.
//!
//! A workload fixes the payloads, the batches, when an entry counts as done, and when logs are
//! compacted. Each system then does the same work, in the way that is fastest for it.

use bytes::Bytes;

mod due;
mod groups;
pub mod inputs;
mod memory;
mod paxos;
mod raft;

pub use due::Due;
pub use groups::MultiCluster;
pub use memory::memory_bytes;
pub use paxos::PaxosCluster;
pub use raft::RaftCluster;

/// Each member compacts its log every time it has applied this many more entries.
pub const COMPACT_EVERY: u64 = 1024;

/// Size of a server's read buffer. A larger request gets a buffer of its own.
const READ_BYTES: usize = 64 << 10;

/// Returns `count` copies of `template`, as a server decodes them that reads many requests at once:
/// the copies are slices of freshly allocated read buffers.
pub fn decoded(count: usize, template: &[u8]) -> impl Iterator<Item = Bytes> {
    let mut buffer = Bytes::new();
    (0..count).map(move |at| {
        if buffer.is_empty() {
            let left = count - at;
            if left == 1 {
                // A single request shares its buffer with no other, so it costs an allocation and a
                // copy.
                return Bytes::copy_from_slice(template);
            }
            let at_once = READ_BYTES / template.len().max(1);
            buffer = Bytes::from(template.repeat(at_once.clamp(1, left)));
        }
        buffer.split_to(template.len())
    })
}

/// A cluster whose members all run in this process and replicate entries.
pub trait Replicated {
    /// Proposes `count` entries, whose payloads are allocated like those of [`decoded`] requests.
    /// Returns when *every* member has applied all of them and has read the first byte of each
    /// payload.
    fn commit(&mut self, count: usize, template: &[u8]);

    /// Returns how many entries the slowest member has applied.
    fn applied(&self) -> u64;

    /// Returns the sum of the first bytes that all members have read. It proves that they did read
    /// them.
    fn checksum(&self) -> u64;
}
