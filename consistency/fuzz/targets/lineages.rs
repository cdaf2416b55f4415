//! Lineages of shards: each has one encoding, can be continued, and never claims to know an unknown
//! position.

use quorate_consistency::session::{Indexes, Lineage, Placed, Position};

pub fn run(bytes: &[u8]) {
    let Ok(lineage) = Lineage::from_bytes(bytes) else {
        return;
    };
    assert_eq!(lineage.to_bytes(), bytes, "a lineage with two encodings");
    // Shards and epochs that the input names, and others.
    let numbers = bytes.iter().map(|&byte| u64::from(byte)).chain([u64::MAX]);
    let numbers: Vec<u64> = numbers.take(16).collect();
    let kept = numbers[numbers.len() / 2];
    let late = u64::MAX;
    let mut next = lineage.clone();
    let went_on = next.failover(late, kept, Indexes::Continue).is_ok();
    let heir = Lineage::heir(late, late, &[(&lineage, kept)]);
    for &shard in &numbers {
        // The next epoch becomes known, so leave it out.
        for &epoch in numbers.iter().filter(|&&epoch| epoch < late) {
            let position = Position::new(epoch, kept);
            match lineage.place(shard, position) {
                Placed::Lost { kept: bound } if went_on => {
                    let lost = Placed::Lost { kept: bound };
                    assert_eq!(next.place(shard, position), lost, "it came back");
                }
                Placed::Unknown => {
                    let is_here =
                        |of: &Lineage| matches!(of.place(shard, position), Placed::At { .. });
                    assert!(!is_here(&next), "it became known by itself");
                    if let Ok(heir) = &heir {
                        assert!(!is_here(heir), "an heir knows what its parent does not");
                    }
                }
                _ => {}
            }
        }
    }
    for made in [Some(next), heir.ok()].into_iter().flatten() {
        assert_eq!(Lineage::from_bytes(&made.to_bytes()), Ok(made));
    }
}
