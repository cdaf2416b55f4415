//! Reads arbitrary bytes, and a damaged recording with a corrected hash, as recordings.

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::recording::{RecordedRaft, Recording};
use quorate_raft_core::{Config, Raft, Recovered};
use quorate_raft_core_fuzz::Input;

/// Appends the hash of the file. `quorate_raft_core::recording` has the format.
fn seal(file: &mut Vec<u8>) {
    file.truncate(file.len().saturating_sub(8));
    let mix = |hash: u64, word: u64| {
        let hash = (hash ^ word).wrapping_mul(0x0000_0100_0000_01b3);
        hash ^ hash >> 32
    };
    let (words, rest) = file.as_chunks();
    let words = words.iter().copied().map(u64::from_le_bytes);
    let rest = rest.iter().copied().map(u64::from);
    let hash = words.chain(rest).fold(0xcbf2_9ce4_8422_2325, mix);
    file.extend(hash.to_le_bytes());
}

pub fn run(bytes: &[u8]) {
    drop(Recording::decode(Bytes::copy_from_slice(bytes)));

    let mut input = Input(bytes);
    let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    let raft = Raft::new(
        config,
        Recovered::default(),
        quorate_raft_core::Identity::trusting_any_disk(),
        7,
        Instant::ORIGIN,
    )
    .expect("sound settings");
    let mut raft = RecordedRaft::new(raft, 256);
    for _ in 0..input.below(16) {
        let now = Instant::from_millis(input.below(255) * 10);
        match input.byte() % 4 {
            0 => raft.handle_timeout(now),
            1 => drop(
                raft.poll_write()
                    .map(|write| raft.handle_written(write.receipt, now)),
            ),
            2 => drop(raft.poll_transmit()),
            _ => {
                if let Some(message) = input.message() {
                    raft.handle_message(NodeId(2), message, now);
                }
            }
        }
    }
    let mut file = raft.recording().expect("it records").to_vec();
    let replayed = Recording::decode(file.clone().into())
        .expect("its own")
        .replay(|_| {});
    assert!(replayed.differs_at.is_none() && replayed.raft == *raft);

    let edits = input.below(4);
    for _ in 0..edits {
        let at = usize::from(input.byte()) << 8 | usize::from(input.byte());
        let len = file.len();
        file[at % len] = input.byte();
    }
    seal(&mut file);
    let read = Recording::decode(file.into());
    assert!(edits > 0 || read.is_ok(), "the hash is another: {read:?}");
}
