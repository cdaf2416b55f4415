//! Finds a local contradiction that a stalled search would never reach.
//!
//! A *window* is a run of answered operations, in the order of their calls. It gets more freedom
//! than the real history has, so it is quick to search, and a window without an order is final:
//!
//! - It may start in every state that the earlier requests can lead to.
//! - Each other operation that may take effect meanwhile can do so at any time, and repeatedly.
//!
//! [`table`] searches the windows of any object with few states. [`overwrites`] searches those of
//! registers and keys, with any number of values and revisions.

mod overwrites;
mod table;

use alloc::vec::Vec;

use super::Fuel;
use super::part::{Judge, Part};

use crate::Model;
use overwrites::Overwrites;
use table::Table;

/// A set of states, or of the operations of a window.
type Bits = u128;

/// Windows of one size overlap by three quarters.
const SIZES: [usize; 3] = [8, 32, Bits::BITS as usize];
/// The steps for all windows of one size, and for a single one.
const STEPS_PER_SIZE: u64 = 10_000_000;
const STEPS_PER_WINDOW: u64 = 1_000_000;

/// Returns answers that contradict each other, whatever the other operations did.
pub(super) fn contradiction<M: Model>(judge: &Judge<'_, M>, object: &Part) -> Option<Vec<usize>> {
    let answered = &answered(judge, object);
    let search = |may_have_order: Search<'_>| {
        let windows = Windows {
            answered,
            may_have_order,
        };
        windows.contradiction()
    };
    let by_table = Table::new(judge, answered, &object.perhaps)
        .and_then(|table| search(&|window, fuel| table.may_have_order(window, fuel)));
    by_table.or_else(|| {
        let overwrites = Overwrites::new(judge, object)?;
        search(&|window, fuel| overwrites.may_have_order(window, fuel))
    })
}

/// What a window assumes of the changes that returned before its first call.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Earlier {
    Done,
    /// Their answers are ignored, so they may still take effect.
    Ignored,
}

struct Answered {
    /// Counts the answered operations by their calls.
    number: usize,
    position: usize,
    call: u64,
    ret: u64,
    /// The latest return of this operation and those that were called before it.
    latest_return: u64,
    is_observation: bool,
    /// Set if the history has [ties](super::ties). Operations of one client keep their order.
    client: Option<u64>,
}

fn answered<M: Model>(judge: &Judge<'_, M>, object: &Part) -> Vec<Answered> {
    let mut latest_return = 0;
    let by_call = judge.by_call(&object.kept);
    let describe = |(number, position)| {
        let ret = judge.ret(position);
        latest_return = ret.max(latest_return);
        Answered {
            number,
            position,
            call: judge.call(position),
            ret,
            latest_return,
            is_observation: judge.is_observation(position),
            client: judge.ties.as_ref().and_then(|ties| ties.client(position)),
        }
    };
    by_call.into_iter().enumerate().map(describe).collect()
}

struct Window<'a> {
    /// The operations whose answers count, by call.
    inside: &'a [&'a Answered],
    /// The other answered changes that may take effect meanwhile.
    beside: Vec<&'a Answered>,
    /// The first call and the last return of `inside`.
    start: u64,
    end: u64,
}

/// Whether a window may have an order. Returns `true` if the fuel runs out.
type Search<'a> = &'a dyn Fn(&Window<'_>, &mut Fuel) -> bool;

struct Windows<'a> {
    /// By call.
    answered: &'a [Answered],
    may_have_order: Search<'a>,
}

impl Windows<'_> {
    fn contradiction(&self) -> Option<Vec<usize>> {
        let count = self.answered.len();
        SIZES.into_iter().find_map(|size| {
            let mut fuel = Fuel::new(STEPS_PER_SIZE);
            let mut starts = (0..count).step_by(size / 4);
            let window = starts.find_map(|start| {
                let window = &self.answered[start..count.min(start + size)];
                let window = Vec::from_iter(window);
                self.refutes(&window, Earlier::Done, &mut fuel)
                    .then_some(window)
            })?;
            Some(self.evidence(window))
        })
    }

    /// The answers that a refuted window needs, from inside and from before it.
    fn evidence(&self, window: Vec<&Answered>) -> Vec<usize> {
        let is_enough = self.refutes(&window, Earlier::Ignored, &mut Fuel::new(STEPS_PER_SIZE));
        let earlier = if is_enough {
            Earlier::Ignored
        } else {
            Earlier::Done
        };
        let mut needed = self.shrink(window, earlier);
        if let Some(first) = needed.first().map(|it| it.call).filter(|_| !is_enough) {
            let changes = self.answered.iter().filter(|it| !it.is_observation);
            needed.extend(changes.filter(|it| it.ret < first));
        }
        needed.iter().map(|one| one.position).collect()
    }

    /// Removes the answers that the contradiction does not need.
    fn shrink<'a>(&self, mut window: Vec<&'a Answered>, earlier: Earlier) -> Vec<&'a Answered> {
        let mut fuel = Fuel::new(STEPS_PER_SIZE);
        let mut size = window.len().div_ceil(2);
        while size > 0 {
            let mut end = window.len();
            while end > 0 {
                let start = end.saturating_sub(size);
                let shorter = [&window[..start], &window[end..]].concat();
                if self.refutes(&shorter, earlier, &mut fuel) {
                    window = shorter;
                }
                end = start;
            }
            size /= 2;
        }
        window
    }

    /// Whether a window, sorted by call, has no order. `false` if the fuel runs out.
    fn refutes(&self, window: &[&Answered], earlier: Earlier, fuel: &mut Fuel) -> bool {
        if fuel.has_run_out() {
            return false;
        }
        let (Some(first), Some(end)) = (window.first(), window.iter().map(|it| it.ret).max())
        else {
            return false;
        };
        let done_before = match earlier {
            Earlier::Done => first.call,
            Earlier::Ignored => 0,
        };
        let from = (self.answered).partition_point(|it| it.latest_return < done_before);
        let mut beside = Vec::new();
        for other in self.answered[from..].iter().take_while(|it| it.call <= end) {
            let is_inside = window.iter().any(|it| it.position == other.position);
            if other.ret >= done_before && !other.is_observation && !is_inside {
                beside.push(other);
            }
            if !fuel.spend(1) {
                return false;
            }
        }
        let window = Window {
            inside: window,
            beside,
            start: first.call,
            end,
        };
        let given = fuel.left().min(STEPS_PER_WINDOW);
        let mut own = Fuel::new(given);
        let is_refuted = !(self.may_have_order)(&window, &mut own) && !own.has_run_out();
        fuel.spend(given - own.left());
        is_refuted
    }
}

/// The operations among `unplaced` that may come next, with their indexes: those that were called
/// before any of the others returned, and are the first of their client. The window is in the order
/// of the calls.
fn candidates<'a>(
    window: &[&'a Answered],
    unplaced: Bits,
) -> impl Iterator<Item = (usize, &'a Answered)> {
    let mut first_return = u64::MAX;
    let is_first = move |&(at, one): &(usize, &Answered)| {
        let mut earlier = members(unplaced).take_while(|other| *other < at);
        one.client.is_none() || earlier.all(|other| window[other].client != one.client)
    };
    let in_time = members(unplaced).map_while(move |at| {
        let one = window[at];
        let is_candidate = one.call <= first_return;
        first_return = first_return.min(one.ret);
        is_candidate.then_some((at, one))
    });
    in_time.filter(is_first)
}

fn members(mut bits: Bits) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let lowest = (bits != 0).then(|| bits.trailing_zeros() as usize);
        bits &= bits.wrapping_sub(1);
        lowest
    })
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use bytes::Bytes;
    use quorate_clocks::SplitMix64;
    use quorate_test_kit::scaled;

    use super::*;
    use crate::linearizability::search::Found;
    use crate::{
        Expected, History, KeyValue, KeyValueInput, KeyValueOutput, Mutex, MutexInput, MutexOutput,
        Operation, Register, RegisterInput, RegisterOutput,
    };

    /// Compares with the plain search, which is tested against a search that tries every order.
    /// Returns whether the table and the overwrites have each refuted enough histories.
    fn compare<M: Model<Key: Default>>(
        model: &M,
        asked: impl Fn(&mut SplitMix64) -> (M::Input, M::Output),
    ) -> [bool; 2] {
        let mut refuted = [0; 2];
        let cases = scaled(3_000);
        for seed in 0..u64::from(cases) {
            let mut random = SplitMix64::new(seed);
            let mut clocks = [0; 3];
            let history = History::from_iter((0..2 + seed % 11).map(|number| {
                let (input, output) = asked(&mut random);
                // Every other history is of three clients with a coarse clock.
                let (process, call, ret) = if seed % 2 == 0 {
                    let call = random.below(16);
                    (number, call, call + random.below(6))
                } else {
                    let process = random.below(3);
                    let clock = &mut clocks[process as usize];
                    let call = *clock + random.below(4) / 3;
                    *clock = call + random.below(2);
                    (process, call, *clock)
                };
                match random.below(4) {
                    0 => Operation::unknown(process, input, call),
                    _ => Operation::ok(process, input, output, call, ret),
                }
            }));
            let judge = Judge::new(model, &history);
            let object = judge.on([&M::Key::default()]);
            let answered = &answered(&judge, &object);
            let table = Table::new(&judge, answered, &object.perhaps);
            let overwrites = Overwrites::new(&judge, &object);
            let searches: [Search<'_>; 2] = [
                &|window, fuel| (table.as_ref()).is_none_or(|it| it.may_have_order(window, fuel)),
                &|window, fuel| {
                    (overwrites.as_ref()).is_none_or(|it| it.may_have_order(window, fuel))
                },
            ];
            for (may_have_order, refuted) in searches.into_iter().zip(&mut refuted) {
                let windows = Windows {
                    answered,
                    may_have_order,
                };
                let Some(kept) = windows.contradiction() else {
                    continue;
                };
                *refuted += 1;
                let core = judge.relaxed(&object, |number| !kept.contains(&object.kept[number]));
                let found = judge.search(&core).run(&mut Fuel::new(u64::MAX), u64::MAX);
                assert!(matches!(found, Ok(Found::None { .. })), "seed {seed}");
            }
        }
        refuted.map(|refuted| refuted > cases / 20)
    }

    #[test]
    fn a_window_without_an_order_is_a_violation() {
        let register = compare(&Register::new(), |random| {
            let expected = random.below(4).checked_sub(1);
            let value = random.below(3);
            match random.below(4) {
                0 => (RegisterInput::Read, RegisterOutput::Value(expected)),
                1 => (RegisterInput::Write(value), RegisterOutput::Written),
                kind => (
                    RegisterInput::CompareAndSet { expected, value },
                    RegisterOutput::Swapped(kind == 2),
                ),
            }
        });
        assert_eq!(register, [true, true]);
        let mutex = compare(&Mutex::new(), |random| {
            let owner = random.below(3).checked_sub(1);
            let input = match random.below(2) {
                0 => MutexInput::Acquire { owner },
                _ => MutexInput::Release { owner },
            };
            let outputs = [MutexOutput::Granted, MutexOutput::Refused];
            (input, outputs[random.below(5) as usize / 4])
        });
        assert_eq!(mutex, [true, false]);
        for unknown_revisions in [1, 6] {
            let key = compare(&KeyValue, |random| on_a_key(random, unknown_revisions));
            assert_eq!(key, [true, true]);
        }
    }

    fn on_a_key(
        random: &mut SplitMix64,
        unknown_revisions: u64,
    ) -> (KeyValueInput, KeyValueOutput) {
        use KeyValueInput as In;
        use KeyValueOutput as Out;
        let key = Bytes::new();
        let number = |random: &mut SplitMix64| Bytes::from(vec![b'1' + random.below(2) as u8]);
        let value = (random.below(3) > 0).then(|| number(random));
        let revision = random
            .below(5 + unknown_revisions)
            .checked_sub(unknown_revisions);
        let expected = match random.below(4) {
            0 => Expected::Revision(random.below(4)),
            1 => Expected::Absent,
            2 => Expected::Value(number(random)),
            _ => Expected::Present,
        };
        match (random.below(17), value) {
            (0..4, value) => (In::Get { key }, Out::Got { value, revision }),
            (4..8, Some(value)) => (In::Put { key, value }, Out::Written { revision }),
            (4..8, None) => (In::Delete { key }, Out::Written { revision }),
            (8, _) => {
                let value = Some(2);
                (
                    In::Increment { key, by: 1 },
                    Out::Counted { value, revision },
                )
            }
            (kind, value) => {
                let swapped = kind % 2 == 0;
                let input = In::CompareAndSet {
                    key,
                    expected,
                    value,
                };
                (input, Out::Swapped { swapped, revision })
            }
        }
    }
}
