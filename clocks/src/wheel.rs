//! A timing wheel: many deadlines, each in constant time.

use alloc::vec::Vec;

use crate::Instant;

/// Each level distinguishes this many bits of a deadline.
const BITS: u32 = 6;
const SLOTS: usize = 1 << BITS;
const LEVELS: usize = u64::BITS.div_ceil(BITS) as usize;
const NONE: u32 = u32::MAX;
/// The list after those of the slots. It has the deadlines that were set in ascending order.
const QUEUE: usize = LEVELS * SLOTS;

/// A set of deadlines in which inserting, moving and cancelling take constant time.
///
/// Most leases, retention times and election timeouts are moved or cancelled before they expire. In
/// a heap or tree, each change takes logarithmic time and several cache misses. A hierarchical
/// timing wheel (Varghese and Lauck, "Hashed and Hierarchical Timing Wheels", SOSP 1987, scheme 7)
/// sorts deadlines coarsely at first, and more finely as they come near. It has eleven levels of 64
/// slots, so it distinguishes every nanosecond of a `u64`, and moves each deadline to a lower level
/// at most ten times. Deadlines that are set in ascending order, such as those with one time to
/// live, wait in a queue and are never moved.
///
/// Deadlines expire in order. The order of equal deadlines depends only on the calls that were
/// made. [`pop`](Self::pop) does all the work that is needed; [`step`](Self::step) does a constant
/// amount, for callers that must limit how long they are busy.
///
/// ```
/// use quorate_clocks::{Instant, TimingWheel};
///
/// let at = Instant::from_millis;
/// let mut wheel = TimingWheel::new();
/// let first = wheel.insert(at(10), "lease of Ann");
/// wheel.insert(at(20), "lease of Bob");
/// let third = wheel.insert(at(15), "lease of Cid");
///
/// assert!(wheel.reschedule(first, at(40))); // Ann renews
/// assert_eq!(wheel.cancel(third), Some("lease of Cid"));
/// assert_eq!(wheel.pop(at(19)), None);
/// assert_eq!(wheel.pop(at(30)), Some((at(20), "lease of Bob")));
/// assert_eq!(wheel.pop(at(30)), None);
/// assert_eq!(wheel.len(), 1);
/// ```
#[derive(Clone, Debug)]
pub struct TimingWheel<T> {
    /// Deadlines up to this time have expired. All others are sorted by the highest digit in which
    /// they differ from it.
    elapsed: u64,
    /// One bit for each slot of each level: whether it contains deadlines.
    occupied: [u64; LEVELS],
    /// The first and the last node of each slot, level by level, and then of the [`QUEUE`].
    lists: Vec<Ends>,
    /// The latest deadline that was ever queued. The queue takes no earlier one, even if that one
    /// is gone. So of two equal deadlines, the one in the queue was set before the one in a slot.
    latest_queued: u64,
    /// The slot whose deadlines are being moved to lower levels. It gets no new ones: `elapsed` is
    /// where the slot begins, so they differ from `elapsed` only in lower digits.
    begun: usize,
    nodes: Vec<Node<T>>,
    /// The first free node.
    free: u32,
    len: usize,
}

/// The first and the last node of a list.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Ends {
    first: u32,
    last: u32,
}

impl Ends {
    const EMPTY: Self = Self {
        first: NONE,
        last: NONE,
    };
}

#[derive(Clone, Debug)]
struct Node<T> {
    /// `None` if the node is free.
    item: Option<T>,
    at: u64,
    previous: u32,
    /// The next node of the slot, or the next free node.
    next: u32,
    /// Increases when the node is freed, which invalidates old [`TimerId`]s.
    generation: u32,
    list: u16,
}

/// Identifies a deadline in a [`TimingWheel`] until it expires or is cancelled.
///
/// An old id is recognised as invalid until its place was reused four billion times.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct TimerId {
    index: u32,
    generation: u32,
}

/// The result of [`TimingWheel::step`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[must_use = "an expired item is returned only once"]
pub enum WheelStep<T> {
    /// A deadline has expired.
    Expired {
        /// The deadline.
        at: Instant,
        /// The item that was inserted with it.
        item: T,
    },
    /// Some sorting was done. Call `step` again.
    Sorted,
    /// No more deadlines have expired.
    Idle,
}

impl<T> TimingWheel<T> {
    /// Creates an empty wheel.
    pub const fn new() -> Self {
        Self {
            elapsed: 0,
            occupied: [0; LEVELS],
            lists: Vec::new(),
            latest_queued: 0,
            begun: 0,
            nodes: Vec::new(),
            free: NONE,
            len: 0,
        }
    }

    /// The number of deadlines.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no deadlines.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds a deadline. If it is in the past, it expires with the next [`pop`](Self::pop).
    ///
    /// Above about four billion deadlines, the item is dropped and the returned id is invalid.
    pub fn insert(&mut self, at: Instant, item: T) -> TimerId {
        let node = Node {
            item: Some(item),
            at: at.as_nanos(),
            previous: NONE,
            next: NONE,
            generation: 0,
            list: 0,
        };
        let index = self.take(node);
        let generation = match self.nodes.get(index as usize) {
            Some(node) => node.generation,
            None => {
                return TimerId {
                    index,
                    generation: 0,
                };
            }
        };
        self.len += 1;
        self.schedule(index, at.as_nanos());
        TimerId { index, generation }
    }

    /// Removes a deadline and returns its item, or `None` if it has expired.
    pub fn cancel(&mut self, id: TimerId) -> Option<T> {
        self.named(id)?;
        self.unlink(id.index);
        self.release(id.index)
    }

    /// Moves a deadline. Returns false if it has expired.
    #[must_use = "no deadline is set if this is `false`"]
    pub fn reschedule(&mut self, id: TimerId, at: Instant) -> bool {
        if self.named(id).is_none() {
            return false;
        }
        self.unlink(id.index);
        if let Some(node) = self.nodes.get_mut(id.index as usize) {
            node.at = at.as_nanos();
        }
        self.schedule(id.index, at.as_nanos());
        true
    }

    /// A deadline and its item, or `None` if it has expired.
    pub fn get(&self, id: TimerId) -> Option<(Instant, &T)> {
        let node = self.named(id)?;
        Some((Instant::from_nanos(node.at), node.item.as_ref()?))
    }

    /// Removes the earliest deadline that is not after `now`, and returns it with its item.
    ///
    /// In the worst case, this sorts every deadline once.
    #[must_use = "an expired item is returned only once"]
    pub fn pop(&mut self, now: Instant) -> Option<(Instant, T)> {
        loop {
            match self.step(now) {
                WheelStep::Expired { at, item } => return Some((at, item)),
                WheelStep::Sorted => {}
                WheelStep::Idle => return None,
            }
        }
    }

    /// Like [`pop`](Self::pop), but does only a constant amount of work, so it may have to be
    /// called again.
    pub fn step(&mut self, now: Instant) -> WheelStep<T> {
        if let Some(index) = self.moving() {
            self.unlink(index);
            self.link(index);
            return WheelStep::Sorted;
        }
        // The slot is empty, so it can take new deadlines again.
        self.begun = 0;
        // Ignore a time that goes back.
        let now = now.as_nanos().max(self.elapsed);
        let slot = self.earliest().filter(|(_, start)| *start <= now);
        // At the same instant, a higher slot is sorted first, because `elapsed` must not enter a
        // slot that has not begun. A slot of the lowest level expires after the queue.
        let queued = self.first_queued().filter(|at| match slot {
            Some((list, start)) => *at < start || (*at == start && list < SLOTS),
            None => *at <= now,
        });
        let Some((list, start)) = queued.map(|at| (QUEUE, at)).or(slot) else {
            // No slot begins up to `now`, so all deadlines stay in their slots.
            self.elapsed = now;
            return WheelStep::Idle;
        };
        self.elapsed = start;
        if (SLOTS..QUEUE).contains(&list) {
            self.begun = list;
            self.clear(list);
            return WheelStep::Sorted;
        }
        // The queue ascends, and all deadlines of a slot of the lowest level are equal.
        let expired = self.first(list).and_then(|index| {
            let at = self.nodes.get(index as usize)?.at;
            self.unlink(index);
            Some((at, self.release(index)?))
        });
        match expired {
            Some((at, item)) => WheelStep::Expired {
                at: Instant::from_nanos(at),
                item,
            },
            None => WheelStep::Idle,
        }
    }

    /// An instant before which no deadline expires: the earliest deadline or a little before it.
    /// `None` if there are no deadlines.
    pub fn next(&self) -> Option<Instant> {
        if self.moving().is_some() {
            return Some(Instant::from_nanos(self.elapsed));
        }
        let in_slot = self.earliest().map(|(_, start)| start);
        let Some(queued) = self.first_queued() else {
            return in_slot.map(Instant::from_nanos);
        };
        // A queued deadline counts from where its slot would begin. So the result does not depend
        // on the order in which the deadlines were set, which differs after a restore.
        let start = queued & (u64::MAX << (BITS * self.level_of(queued)));
        Some(Instant::from_nanos(in_slot.unwrap_or(start).min(start)))
    }

    fn first_queued(&self) -> Option<u64> {
        let first = self.lists.get(QUEUE)?.first;
        Some(self.nodes.get(first as usize)?.at)
    }

    /// The slot with the earliest deadlines, and the time at which it begins.
    fn earliest(&self) -> Option<(usize, u64)> {
        // Lower levels differ from `elapsed` only in lower digits, so they are earlier.
        let level = self.occupied.iter().position(|slots| *slots != 0)?;
        let slot = self.occupied.get(level)?.trailing_zeros();
        let shift = BITS * level as u32;
        // The slot begins where the higher digits equal those of `elapsed` and the lower ones are
        // zero.
        let above = u64::MAX.checked_shl(shift + BITS).unwrap_or(0);
        let start = (self.elapsed & above) | u64::from(slot) << shift;
        Some((level * SLOTS + slot as usize, start))
    }

    /// The next deadline to move to a lower level.
    fn moving(&self) -> Option<u32> {
        (self.begun >= SLOTS).then(|| self.first(self.begun))?
    }

    /// The slot for a deadline.
    fn list_of(&self, at: u64) -> usize {
        // Expired deadlines wait in the current slot.
        let at = at.max(self.elapsed);
        let level = self.level_of(at);
        let slot = (at >> (BITS * level)) as usize % SLOTS;
        level as usize * SLOTS + slot
    }

    /// The highest digit in which a deadline differs from `elapsed`.
    fn level_of(&self, at: u64) -> u32 {
        ((at ^ self.elapsed) | 1).ilog2() / BITS
    }

    /// Puts a node whose deadline was just set into the queue or into its slot.
    fn schedule(&mut self, index: u32, at: u64) {
        let list = if at >= self.latest_queued && at > self.elapsed {
            self.latest_queued = at;
            QUEUE
        } else {
            self.list_of(at)
        };
        self.append(index, list);
    }

    fn link(&mut self, index: u32) {
        let Some(at) = self.nodes.get(index as usize).map(|node| node.at) else {
            return;
        };
        self.append(index, self.list_of(at));
    }

    fn append(&mut self, index: u32, list: usize) {
        if self.lists.is_empty() {
            self.lists.resize(QUEUE + 1, Ends::EMPTY);
        }
        let Some(ends) = self.lists.get_mut(list) else {
            return;
        };
        let last = core::mem::replace(&mut ends.last, index);
        if last == NONE {
            ends.first = index;
        }
        if let Some(node) = self.nodes.get_mut(index as usize) {
            node.previous = last;
            node.next = NONE;
            node.list = list as u16;
        }
        if let Some(last) = self.nodes.get_mut(last as usize) {
            last.next = index;
        }
        if let Some(slots) = self.occupied.get_mut(list / SLOTS) {
            *slots |= 1 << (list % SLOTS);
        }
    }

    fn unlink(&mut self, index: u32) {
        let Some(node) = self.nodes.get(index as usize) else {
            return;
        };
        let previous = node.previous;
        let next = node.next;
        let list = usize::from(node.list);
        let Some(ends) = self.lists.get_mut(list) else {
            return;
        };
        match previous {
            NONE => ends.first = next,
            _ => {
                if let Some(previous) = self.nodes.get_mut(previous as usize) {
                    previous.next = next;
                }
            }
        }
        match next {
            NONE => ends.last = previous,
            _ => {
                if let Some(next) = self.nodes.get_mut(next as usize) {
                    next.previous = previous;
                }
            }
        }
        if ends.first == NONE {
            self.clear(list);
        }
    }

    fn clear(&mut self, list: usize) {
        if let Some(slots) = self.occupied.get_mut(list / SLOTS) {
            *slots &= !(1 << (list % SLOTS));
        }
    }

    fn first(&self, list: usize) -> Option<u32> {
        let Ends { first, .. } = self.lists.get(list)?;
        (*first != NONE).then_some(*first)
    }

    fn named(&self, id: TimerId) -> Option<&Node<T>> {
        let node = self.nodes.get(id.index as usize)?;
        (node.generation == id.generation && node.item.is_some()).then_some(node)
    }

    /// Stores a node in a free place. Returns `NONE` if there is none.
    fn take(&mut self, mut node: Node<T>) -> u32 {
        if let Some(free) = self.nodes.get_mut(self.free as usize) {
            let index = self.free;
            node.generation = free.generation;
            self.free = free.next;
            *free = node;
            return index;
        }
        match u32::try_from(self.nodes.len()) {
            Ok(index) if index != NONE => {
                self.nodes.push(node);
                index
            }
            _ => NONE,
        }
    }

    fn release(&mut self, index: u32) -> Option<T> {
        let node = self.nodes.get_mut(index as usize)?;
        let item = node.item.take()?;
        node.generation = node.generation.wrapping_add(1);
        node.next = self.free;
        self.free = index;
        self.len -= 1;
        Some(item)
    }
}

impl<T> Default for TimingWheel<T> {
    fn default() -> Self {
        Self::new()
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use alloc::collections::BTreeMap;

    use proptest::prelude::*;
    use quorate_test_kit::scaled;

    use super::*;

    #[derive(Clone, Debug)]
    enum Call {
        Insert(u64),
        Cancel(prop::sample::Index),
        Reschedule(prop::sample::Index, u64),
        Advance(u64),
    }

    /// Times of all magnitudes, to use all levels.
    fn spans() -> impl Strategy<Value = u64> {
        (0..64_u32, any::<u64>()).prop_map(|(bits, number)| number >> bits)
    }

    fn calls() -> impl Strategy<Value = Vec<Call>> {
        let call = prop_oneof![
            4 => spans().prop_map(Call::Insert),
            1 => any::<prop::sample::Index>().prop_map(Call::Cancel),
            1 => (any::<prop::sample::Index>(), spans()).prop_map(|(of, at)| Call::Reschedule(of, at)),
            2 => spans().prop_map(Call::Advance),
        ];
        prop::collection::vec(call, 1..120)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(scaled(500)))]

        /// A sorted map, with the rule that time never goes back.
        #[test]
        fn it_is_a_sorted_map(calls in calls()) {
            let mut wheel = TimingWheel::new();
            let mut model = BTreeMap::new();
            let mut ids = Vec::new();
            let mut now = 0_u64;
            for (number, call) in calls.into_iter().enumerate() {
                match call {
                    Call::Insert(after) => {
                        let at = now.saturating_add(after).saturating_sub(after / 8);
                        ids.push(wheel.insert(Instant::from_nanos(at), number));
                        model.insert(number, at);
                    }
                    Call::Cancel(of) if !ids.is_empty() => {
                        let id = ids[of.index(ids.len())];
                        let known = wheel.get(id).map(|(at, item)| (*item, at.as_nanos()));
                        prop_assert_eq!(wheel.cancel(id), known.map(|(item, _)| item));
                        if let Some((item, at)) = known {
                            prop_assert_eq!(model.remove(&item), Some(at));
                        }
                        prop_assert!(wheel.get(id).is_none());
                    }
                    Call::Reschedule(of, at) if !ids.is_empty() => {
                        let id = ids[of.index(ids.len())];
                        let item = wheel.get(id).map(|(_, item)| *item);
                        prop_assert_eq!(wheel.reschedule(id, Instant::from_nanos(at)), item.is_some());
                        item.map(|item| model.insert(item, at));
                    }
                    Call::Cancel(_) | Call::Reschedule(..) => {}
                    Call::Advance(by) => {
                        let before = now;
                        now = now.saturating_add(by);
                        let mut last = 0;
                        if let Some(next) = wheel.next() {
                            let first = model.values().min().copied().unwrap_or(u64::MAX);
                            prop_assert!(next.as_nanos() <= first.max(before));
                        }
                        while let Some((at, item)) = wheel.pop(Instant::from_nanos(now)) {
                            prop_assert_eq!(model.remove(&item), Some(at.as_nanos()));
                            // Deadlines that were in the past when they were set expire with the
                            // next call.
                            let at = at.as_nanos().max(before);
                            prop_assert!(at >= last && at <= now);
                            last = at;
                        }
                        let early = model.values().find(|at| **at <= now);
                        prop_assert_eq!(early, None);
                    }
                }
                prop_assert_eq!(wheel.len(), model.len());
                prop_assert_eq!(wheel.next().is_none(), model.is_empty());
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(scaled(500)))]

        /// Few different times, so that many are equal, or are where a slot begins.
        #[test]
        fn the_queue_changes_no_answer(
            calls in prop::collection::vec((0..5, 0..12_u64, any::<prop::sample::Index>()), 1..120)
        ) {
            let mut wheel = TimingWheel::new();
            let mut slots_only = TimingWheel { latest_queued: u64::MAX, ..TimingWheel::new() };
            let mut ids = Vec::new();
            let mut now = 0;
            for (number, (call, time, of)) in calls.into_iter().enumerate() {
                let at = Instant::from_nanos((now + 32 * time).saturating_sub(64));
                let id = (!ids.is_empty()).then(|| *of.get(&ids));
                match (call, id) {
                    (0, Some(id)) => prop_assert_eq!(wheel.cancel(id), slots_only.cancel(id)),
                    (1, Some(id)) => {
                        prop_assert_eq!(wheel.reschedule(id, at), slots_only.reschedule(id, at));
                    }
                    (2, _) => {
                        now = at.as_nanos();
                        prop_assert_eq!(wheel.pop(at), slots_only.pop(at));
                    }
                    _ => {
                        ids.push(wheel.insert(at, number));
                        slots_only.insert(at, number);
                    }
                }
                prop_assert_eq!(wheel.next(), slots_only.next());
            }
            while !wheel.is_empty() {
                prop_assert_eq!(wheel.pop(Instant::MAX), slots_only.pop(Instant::MAX));
            }
        }
    }

    #[test]
    fn deadlines_in_ascending_order_expire_without_sorting() {
        let mut wheel = TimingWheel::new();
        let kept_until = |number| Instant::from_millis(86_400_000 + number);
        for number in 0..1_000 {
            // Like an idempotency key: a short lease, and then a long retention.
            let id = wheel.insert(Instant::from_millis(30_000 + number), number);
            assert!(wheel.reschedule(id, kept_until(number)));
        }
        for item in 0..1_000 {
            let at = kept_until(item);
            assert_eq!(wheel.step(Instant::MAX), WheelStep::Expired { at, item });
        }
    }

    #[test]
    fn a_step_is_bounded_however_many_deadlines_come_near() {
        let mut wheel = TimingWheel::new();
        for number in (0..10_000).rev() {
            wheel.insert(Instant::from_nanos(1 << 40 | number), ());
        }
        // One step for the slot, and one for each deadline and level.
        let mut steps = 0;
        let mut expired = 0;
        loop {
            match wheel.step(Instant::MAX) {
                WheelStep::Expired { .. } => expired += 1,
                WheelStep::Sorted => steps += 1,
                WheelStep::Idle => break,
            }
        }
        assert_eq!(expired, 10_000);
        assert!(steps <= 10_000 * LEVELS);
    }

    #[test]
    fn ids_of_expired_timers_are_invalid() {
        let mut wheel = TimingWheel::new();
        let first = wheel.insert(Instant::from_nanos(1), 'a');
        assert_eq!(wheel.cancel(first), Some('a'));
        let second = wheel.insert(Instant::from_nanos(1), 'b');
        assert_eq!(wheel.get(first), None);
        assert_eq!(wheel.cancel(first), None);
        assert!(!wheel.reschedule(first, Instant::from_nanos(9)));
        assert_eq!(wheel.get(second), Some((Instant::from_nanos(1), &'b')));
    }
}
