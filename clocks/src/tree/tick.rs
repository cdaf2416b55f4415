//! Counts an event: `fill` and `grow` of the paper (section 5.3.4).
//!
//! An event may raise the function anywhere within the id. To keep the tree small, it levels uneven
//! leaves within the id if there are any. Otherwise it raises the part that adds the fewest nodes.

use super::id::Id;
use super::step::{Leaf, Part};
use super::{TreeEvent, TreeExhausted};
use crate::small::SmallVec;

/// Raises `event` within `id`. Changes nothing if the maximum height is reached.
pub(super) fn tick(id: &Id, event: &mut TreeEvent) -> Result<(), TreeExhausted> {
    if let [part] = id.parts() {
        // Nearly all stamps own one part. Look it up only once.
        return match look_up(event, *part) {
            Found::Level(level) => grow(event, *part, level),
            Found::Fill { from, count, to } => {
                fill(event, *part, from, count, to);
                Ok(())
            }
        };
    }
    if fill_all(id, event) {
        return Ok(());
    }
    let mut cheapest: Option<((u32, u32), Part, Level)> = None;
    for part in id.parts() {
        if let Found::Level(level) = look_up(event, *part)
            && level.height < Leaf::MAX_HEIGHT
        {
            // Adding nodes costs more than any depth.
            let cost = (part.depth().saturating_sub(level.depth), part.depth());
            if cheapest.is_none_or(|(least, ..)| cost <= least) {
                cheapest = Some((cost, *part, level));
            }
        }
    }
    let (_, part, level) = cheapest.ok_or_else(TreeExhausted::new)?;
    grow(event, part, level)
}

/// The leaf that covers a part of an id, with its index.
#[derive(Clone, Copy)]
struct Level {
    at: usize,
    depth: u32,
    height: u64,
}

/// How the leaves of an event cover a part of an id.
enum Found {
    /// One leaf covers the part, so there is nothing to level.
    Level(Level),
    /// Several leaves cover the part, or one that is lower than its sibling. A leaf of height `to`
    /// can replace them.
    Fill { from: usize, count: usize, to: u64 },
}

/// How far a part may be raised to the height of its sibling. Honest members never differ that
/// much. Without the limit, one forged event could use up our counts.
const MAX_FILL: u64 = 1 << 32;

fn look_up(event: &TreeEvent, part: Part) -> Found {
    if let [only] = event.leaves() {
        let at = 0;
        let depth = only.depth();
        let height = only.height();
        return Found::Level(Level { at, depth, height });
    }
    let around = part.parent();
    let (middle, after) = if part.is_right() {
        (part.start(), around.end())
    } else {
        (part.end(), around.end())
    };
    let mut end = 0_u128;
    let mut from = 0;
    let mut count = 0;
    let mut highest_within = 0_u64;
    let mut least_beside = u64::MAX;
    let mut only = Leaf::default();
    for (number, leaf) in event.leaves().iter().enumerate() {
        let start = end;
        end += leaf.width();
        if end <= around.start() {
            continue;
        }
        let depth = leaf.depth();
        let height = leaf.height();
        if depth < part.depth() {
            // The leaf also covers the sibling of the part.
            let at = number;
            return Found::Level(Level { at, depth, height });
        }
        if (start >= middle) == part.is_right() {
            if count == 0 {
                from = number;
            }
            count += 1;
            highest_within = highest_within.max(height);
            only = *leaf;
        } else {
            least_beside = least_beside.min(height);
        }
        if end >= after {
            break;
        }
    }
    // The whole interval has no sibling: `least_beside` is `u64::MAX`, and exceeds the limit.
    let up = least_beside.saturating_sub(highest_within);
    let to = highest_within + if up <= MAX_FILL { up } else { 0 };
    if count == 1 && to == only.height() {
        return Found::Level(Level {
            at: from,
            depth: only.depth(),
            height: to,
        });
    }
    Found::Fill { from, count, to }
}

fn fill(event: &mut TreeEvent, part: Part, from: usize, count: usize, to: u64) {
    event.replace(from, count, &[Leaf::new(part.depth(), to)]);
    // The new leaf may have the height of its sibling. Join them.
    *event = TreeEvent::from_leaves(event.leaves().iter().copied());
}

/// Levels all parts of an id, the deepest first, because the height of a part depends on its
/// siblings, which are at least as deep. Returns whether anything changed.
fn fill_all(id: &Id, event: &mut TreeEvent) -> bool {
    let mut order: SmallVec<Part, 4> = SmallVec::from_slice(id.parts());
    order
        .as_mut_slice()
        .sort_unstable_by_key(|part| core::cmp::Reverse(part.depth()));
    let mut filled = false;
    for part in order.as_slice() {
        if let Found::Fill { from, count, to } = look_up(event, *part) {
            fill(event, *part, from, count, to);
            filled = true;
        }
    }
    filled
}

/// Raises a part by one. If its leaf covers more than the part, the part gets a leaf of its own.
fn grow(event: &mut TreeEvent, part: Part, level: Level) -> Result<(), TreeExhausted> {
    let Level { at, depth, height } = level;
    if height >= Leaf::MAX_HEIGHT {
        return Err(TreeExhausted::new());
    }
    let raised = Leaf::new(part.depth(), height + 1);
    if depth == part.depth() {
        event.replace(at, 1, &[raised]);
        return Ok(());
    }
    // The siblings along the path to the part: first those on its left, then those on its right.
    let mut leaves: SmallVec<Leaf, 8> = SmallVec::new();
    let beside = depth + 1..=part.depth();
    for depth in beside.clone().filter(|depth| part.turns_right_at(*depth)) {
        leaves.push(Leaf::new(depth, height));
    }
    leaves.push(raised);
    for depth in beside.rev().filter(|depth| !part.turns_right_at(*depth)) {
        leaves.push(Leaf::new(depth, height));
    }
    event.replace(at, 1, leaves.as_slice());
    Ok(())
}
