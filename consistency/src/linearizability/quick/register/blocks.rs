//! Blocks of operations that stand together in any order.

use alloc::vec;
use alloc::vec::Vec;
use core::ops::Range;

use super::super::Quick;
use super::super::steps::step;
use super::{Analysis, INITIAL, Kind, NONE, Step};

/// Operations with nothing in between: a write and its reads, then a compare-and-set and its reads,
/// and so on.
pub(super) struct Block {
    /// The operations in order, as a range of `Analysis::placed`.
    range: Range<usize>,
    /// The first return; `None` for the block of the initial state.
    first: Option<u64>,
    first_at: usize,
    /// The last call. `first_at` and `last_at` are the places of these operations in
    /// `Analysis::placed`.
    last: Option<u64>,
    last_at: usize,
    swaps: usize,
}

/// Up to this many compare-and-sets, the evidence includes the rest of the block.
const MAX_SWAPS: usize = 8;

impl Block {
    /// Whether the register must hold the value for some time, and not only for a moment.
    fn is_long(&self) -> bool {
        self.first < self.last
    }
}

impl Analysis {
    pub(super) fn blocks(&mut self) -> Result<Vec<Block>, Quick> {
        let mut blocks = vec![self.block(None)?];
        for at in 0..self.steps.len() as u32 {
            let Some(step) = self.step(at) else {
                continue;
            };
            if let Kind::Write(number) = step.kind
                && let Some(value) = self.value(number)
                && (step.answered || value.seen)
                && !(value.seen && value.writers > 1)
            {
                let block = self.block(Some(at))?;
                blocks.push(block);
            }
        }
        // A compare-and-set outside of all blocks is part of a cycle in which each needs the one
        // before.
        let swaps = self.values.iter().filter(|value| value.swap != NONE);
        if swaps.count() > blocks.iter().map(|block| block.swaps).sum() {
            return Err(self.cycle());
        }
        Ok(blocks)
    }

    /// Builds the block of this write, or of the initial state.
    fn block(&mut self, write: Option<u32>) -> Result<Block, Quick> {
        let begin = self.placed.len();
        let mut block = Block {
            range: begin..begin,
            first: None,
            first_at: begin,
            last: None,
            last_at: begin,
            swaps: 0,
        };
        // The last call of the operations that must stand before the next one.
        let mut before = None;
        let mut writer = write;
        let mut number = INITIAL;
        loop {
            if let Some(at) = writer {
                before = self.place(&mut block, at, before)?;
                number = self.step(at).and_then(Step::writes).unwrap_or(INITIAL);
            }
            // A value that was not seen has no reads and no compare-and-set.
            let Some(value) = self.value(number).filter(|value| value.seen) else {
                break;
            };
            let swap = value.swap;
            let reads = value.reads.clone();
            let mut after = before;
            for at in reads {
                step();
                if let Some(&read) = self.reads.get(at as usize) {
                    let next = self.place(&mut block, read, before)?;
                    after = after.max(next);
                }
            }
            before = after;
            if swap == NONE || self.placed.len() > self.steps.len() {
                break;
            }
            writer = Some(swap);
            block.swaps += 1;
        }
        if write.is_none() {
            block.first = None;
            block.first_at = block.last_at;
        }
        Ok(block)
    }

    /// Adds an operation to a block. Fails if it returned before `before`, the last call of the
    /// operations before it. Returns the last call including this operation.
    fn place(
        &mut self,
        block: &mut Block,
        at: u32,
        before: Option<(u64, usize)>,
    ) -> Result<Option<(u64, usize)>, Quick> {
        let Some(&step) = self.step(at) else {
            return Ok(before);
        };
        let place = self.placed.len();
        self.placed.push(at);
        if block.range.start == place || block.first.is_some_and(|first| step.ret < first) {
            block.first = Some(step.ret);
            block.first_at = place;
        }
        if block.last.is_none_or(|last| step.call > last) {
            block.last = Some(step.call);
            block.last_at = place;
        }
        block.range.end = place + 1;
        if let Some((call, other)) = before
            && step.ret < call
        {
            return Err(self.violated(self.evidence(block, &[place, other])));
        }
        Ok(before.max(Some((step.call, place))))
    }

    /// Returns the operations at these places, and the writes that lead to them.
    fn evidence(&self, block: &Block, places: &[usize]) -> Vec<u32> {
        let mut end = places.iter().max().copied().unwrap_or(0);
        if block.swaps <= MAX_SWAPS {
            // Include what follows, so that the verification need not try orders without it.
            end = block.range.end;
        }
        let mut kept = Vec::new();
        for place in block.range.start..block.range.end.min(end + 1) {
            let Some(&at) = self.placed.get(place) else {
                continue;
            };
            if places.contains(&place) || self.step(at).is_some_and(|step| step.writes().is_some())
            {
                kept.push(at);
            }
        }
        kept
    }

    /// Returns the compare-and-sets of a cycle.
    fn cycle(&self) -> Quick {
        let mut placed = vec![false; self.steps.len()];
        for &at in &self.placed {
            if let Some(placed) = placed.get_mut(at as usize) {
                *placed = true;
            }
        }
        let is_free = |&at: &u32| placed.get(at as usize) == Some(&false);
        let swaps = self.values.iter().map(|value| value.swap);
        let mut kept = Vec::new();
        let mut at = swaps.filter(|&at| at != NONE).find(is_free);
        // Go back from writer to writer until one repeats.
        while let Some(last) = at
            && kept.len() <= self.steps.len()
        {
            if let Some(begin) = kept.iter().position(|&at| at == last) {
                return self.violated(kept.split_off(begin));
            }
            kept.push(last);
            let from = self.step(last).and_then(Step::sees);
            at = from.and_then(|from| Some(self.value(from)?.writer));
        }
        Quick::Unsuited
    }

    /// Fails if two blocks each must stand before the other.
    pub(super) fn conflicts(&self, blocks: &[Block]) -> Result<(), Quick> {
        let conflict = |a: &Block, b: &Block| {
            let mut kept = self.evidence(a, &[a.first_at, a.last_at]);
            kept.extend(match a.first {
                Some(_) => self.evidence(b, &[b.first_at, b.last_at]),
                // The block of the initial state comes first, so it is enough that it has not
                // ended.
                None => self.evidence(b, &[b.first_at]),
            });
            self.violated(kept)
        };
        // Long and short blocks are the forward and backward zones of Gibbons and Korach. A long
        // block occupies the register from its first return to its last call, so no two may
        // overlap. After sorting, any overlap shows between neighbours.
        let mut long: Vec<&Block> = blocks.iter().filter(|block| block.is_long()).collect();
        long.sort_by_key(|block| (block.first, block.last));
        for (a, b) in long.iter().zip(long.iter().skip(1)) {
            step();
            if b.first < a.last {
                return Err(conflict(a, b));
            }
        }
        // Two short blocks never conflict. A short block conflicts only with a long one around it,
        // and the long ones do not overlap.
        for short in blocks.iter().filter(|block| !block.is_long()) {
            step();
            let begun = long.partition_point(|block| block.first < short.last);
            if let Some(around) = begun.checked_sub(1).and_then(|at| long.get(at))
                && short.first < around.last
            {
                return Err(conflict(around, short));
            }
        }
        Ok(())
    }

    /// Sorts blocks that do not conflict. If `u` must stand before `v`, then `u.first < v.last`,
    /// and, without a conflict, `u.last <= v.first`. So `first + last` is smaller for `u`.
    pub(super) fn in_order(&self, mut blocks: Vec<Block>) -> Vec<u32> {
        blocks.sort_by_key(|block| {
            let last = u128::from(block.last.unwrap_or(0));
            block.first.map(|first| u128::from(first) + last)
        });
        let mut order = Vec::with_capacity(self.placed.len());
        for Block { range, .. } in blocks {
            order.extend(self.placed.get(range).unwrap_or(&[]));
        }
        order
    }
}
