//! Checks the table of token sizes in the docs of `Token`.

use alloc::string::ToString;

use quorate_clocks::SplitMix64;

use crate::session::{Position, Session, Token};

/// The token of a session that has read from all shards, and written to one in four.
fn session(shards: u64, epoch: u64, indexes: u64, base: u64) -> Token {
    // The sizes in the docs were measured with these seeds, and with remainders instead of `below`.
    let mut random = SplitMix64::new(shards.wrapping_mul(0x9E37_79B9_7F4A_7C15));
    let mut session = Session::default();
    for shard in 0..shards {
        let index = base + random.next_u64() % indexes;
        session.observe_read(shard, Position::new(epoch, index));
        if shard % 4 == 0 {
            session.observe_write(shard, Position::new(epoch, index - random.next_u64() % 100));
        }
    }
    session.into_token()
}

#[test]
fn tokens_are_as_large_as_documented() {
    let sizes = |epoch, indexes, base| {
        [1, 10, 100, 1_000].map(|shards| {
            let token = session(shards, epoch, indexes, base);
            (token.to_bytes().len(), token.to_string().len())
        })
    };
    // Indexes up to a million.
    let million = [(10, 14), (57, 77), (528, 705), (5_237, 6_984)];
    assert_eq!(sizes(0, 1_000_000, 1_000), million);
    // A busy store in its third epoch: indexes up to a billion.
    let billion = [(12, 17), (76, 102), (700, 934), (6_997, 9_330)];
    assert_eq!(sizes(2, 1_000_000_000, 1_000), billion);
    // Timestamps of one minute, in nanoseconds.
    let stamps = [(16, 22), (84, 113), (775, 1_034), (7_786, 10_382)];
    assert_eq!(sizes(0, 60_000_000_000, 1_760_000_000_000_000_000), stamps);
}
