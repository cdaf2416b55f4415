//! Find failures, make them smaller, and check that they are reproducible.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use crate::{Failure, Fault, Faults, Process, World};

/// Finds the faults that a failure needs. Tries to remove each kind of fault, and leaves it out if
/// `fails` still returns `true`.
///
/// ```
/// use quorate_sim::{Fault, Faults, shrink};
///
/// // A run that fails if messages can be duplicated.
/// let fails = |faults: &Faults| faults.link.duplicate_ppm > 0;
/// let faults = (0..).map(Faults::swarm).find(fails).unwrap();
/// let needed = shrink(faults, fails);
/// assert_eq!(needed.without(Fault::Duplicates), Faults::NONE);
/// ```
pub fn shrink(faults: Faults, mut fails: impl FnMut(&Faults) -> bool) -> Faults {
    let mut needed = faults;
    loop {
        let before = needed;
        for fault in Fault::ALL {
            let fewer = needed.without(fault);
            if fewer != needed && fails(&fewer) {
                needed = fewer;
            }
        }
        if needed == before {
            return needed;
        }
    }
}

/// The smallest number between `low` and `high` for which `fails` returns `true`, found by binary
/// search. `None` if `fails(high)` is `false`.
///
/// The result always fails. It is the smallest one if all larger numbers fail too.
///
/// ```
/// use quorate_sim::least;
///
/// assert_eq!(least(0, 1_000, |operations| operations >= 37), Some(37));
/// assert_eq!(least(0, 1_000, |_| false), None);
/// ```
pub fn least(low: u64, high: u64, mut fails: impl FnMut(u64) -> bool) -> Option<u64> {
    if !fails(high) {
        return None;
    }
    // `failing` is known to fail.
    let mut low = low;
    let mut failing = high;
    while low < failing {
        let middle = low + (failing - low) / 2;
        if fails(middle) {
            failing = middle;
        } else {
            low = middle + 1;
        }
    }
    Some(failing)
}

/// The greatest number between `low` and `high` for which `fails` returns `true`: [`least`] in the
/// other direction.
///
/// ```
/// use quorate_sim::greatest;
///
/// assert_eq!(greatest(0, 1_000, |skipped| skipped <= 900), Some(900));
/// ```
pub fn greatest(low: u64, high: u64, mut fails: impl FnMut(u64) -> bool) -> Option<u64> {
    let span = high.checked_sub(low)?;
    least(0, span, |back| fails(high - back)).map(|back| high - back)
}

/// The result of [`explore`].
///
/// ```
/// use quorate_sim::Explored;
///
/// assert_eq!(Explored::default().runs, 0);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Explored {
    /// The number of runs, including the first.
    pub runs: u64,
    /// The number of different states seen.
    pub states: usize,
}

/// A run that has reached a state.
struct Place<R> {
    run: R,
    seen: u64,
    /// The number of runs that continued from here.
    begun: u64,
}

/// The largest number of states to continue from. Further states are ignored.
const MAX_STATES: usize = 4_096;

/// Finds bugs that need several rare events in a row. It continues runs from states that were
/// rarely reached, instead of starting each run from the beginning.
///
/// If three events each happen in one run of a hundred, a million independent runs find them
/// together once. Continuing from each event takes some hundred runs.
///
/// A run is a [`World`], together with its clients and checks if it has any.
///
/// * `branch` copies a run and continues it in another way for each number. Use [`World::branch`].
/// * `advance` continues a run for a while. It returns `false` when the run is over. Take random
///   choices from [`World::draws`], otherwise they are equal in all branches.
/// * `state` describes the state of a run. Use few different values, so that most are reached by
///   many runs.
///
/// The next run continues from the state from which the fewest runs have continued. Among those it
/// takes the one seen least (after Ecoffet et al., "First return, then explore", Nature 2021).
///
/// # Errors
///
/// The first failure of `advance`.
pub fn explore<R: Clone, K: Ord>(
    first: R,
    runs: u64,
    mut branch: impl FnMut(&R, u64) -> R,
    mut advance: impl FnMut(&mut R) -> Result<bool, Failure>,
    mut state: impl FnMut(&R) -> K,
) -> Result<Explored, Failure> {
    let mut places: BTreeMap<K, Place<R>> = BTreeMap::new();
    let mut next = first;
    let mut explored = Explored::default();
    while explored.runs < runs {
        explored.runs += 1;
        loop {
            let goes_on = advance(&mut next)?;
            let key = state(&next);
            let has_room = places.len() < MAX_STATES;
            match places.get_mut(&key) {
                Some(place) => place.seen += 1,
                None if has_room && goes_on => {
                    let run = next.clone();
                    let seen = 1;
                    let begun = 0;
                    places.insert(key, Place { run, seen, begun });
                }
                None => {}
            }
            if !goes_on {
                break;
            }
        }
        let rarest = places
            .values_mut()
            .min_by_key(|place| (place.begun, place.seen));
        let Some(rarest) = rarest else { break };
        rarest.begun += 1;
        next = branch(&rarest.run, explored.runs);
    }
    explored.states = places.len();
    Ok(explored)
}

/// Checks that a simulation is deterministic: runs the same world twice and compares the runs.
/// Returns their [hash](World::trace_hash).
///
/// A run cannot be reproduced if the machine reads a real clock, a random number or a global
/// variable, or depends on the order of a hash map. `build` creates the world and `run` runs it.
///
/// ```
/// # use quorate_clocks::Instant;
/// # use quorate_sim::{EventOf, Life, Process, WriteOf};
/// # use quorate_transport::{Machine, Receipt, Transmit, Write};
/// # #[derive(Clone)]
/// # struct Idle;
/// # impl Machine for Idle {
/// #     type Message = (); type Write = (); type Event = ();
/// #     fn handle_message(&mut self, _: NodeId, (): (), _: Instant) {}
/// #     fn handle_timeout(&mut self, _: Instant) {}
/// #     fn handle_written(&mut self, _: Receipt, _: Instant) {}
/// #     fn poll_transmit(&mut self) -> Option<Transmit<()>> { None }
/// #     fn poll_write(&mut self) -> Option<Write<()>> { None }
/// #     fn poll_event(&mut self) -> Option<()> { None }
/// #     fn poll_timeout(&self) -> Option<Instant> { None }
/// # }
/// # struct Idlers;
/// # impl Process for Idlers {
/// #     type Machine = Idle; type Disk = ();
/// #     fn start(&mut self, _: Life, (): &()) -> Idle { Idle }
/// #     fn persist(&mut self, _: NodeId, (): &mut (), (): &()) {}
/// #     fn event(&mut self, _: NodeId, _: &mut Idle, (): &mut (), (): (), _: Instant) {}
/// # }
/// use quorate_clocks::NodeId;
/// use quorate_sim::{Faults, World, check_determinism};
///
/// let build = || World::new(Idlers, 7, Faults::swarm(7), [NodeId(1), NodeId(2)]);
/// let run = |world: &mut World<Idlers>| {
///     let _ = world.run_until(Instant::from_millis(1_000), |_| Ok(()));
/// };
/// assert!(check_determinism(build, run).is_ok());
/// ```
///
/// # Errors
///
/// Names the first difference between the two runs.
pub fn check_determinism<P: Process>(
    mut build: impl FnMut() -> World<P>,
    mut run: impl FnMut(&mut World<P>),
) -> Result<u64, String> {
    let mut done = |is_traced: bool| {
        let mut world = build();
        if is_traced {
            world.record_trace();
        }
        run(&mut world);
        world
    };
    let first = done(false).trace_hash();
    let second = done(false).trace_hash();
    if first == second {
        return Ok(first);
    }
    // Run again with a trace, which would slow down the usual case.
    let first = done(true);
    let second = done(true);
    let first = first.trace();
    let second = second.trace();
    let same = first.iter().zip(second).take_while(|(a, b)| a == b).count();
    let line = |lines: &[String]| match lines.get(same) {
        Some(line) => line.clone(),
        None => "the end".into(),
    };
    Err(format!(
        "two runs of one seed differ after {same} events: the first has `{}`, the second `{}`. \
         Look for real clocks, random numbers, globals and the order of hash maps",
        line(first),
        line(second)
    ))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The result fails, whatever `fails` does.
        #[test]
        fn what_is_found_was_seen_to_fail(failing in any::<u64>(), low in 0..64_u64, span in 0..64_u64) {
            let fails = |number: u64| failing.rotate_right(number as u32) & 1 == 1;
            let high = low + span;
            match least(low, high, fails) {
                Some(found) => prop_assert!(fails(found) && (low..=high).contains(&found)),
                None => prop_assert!(!fails(high)),
            }
            match greatest(low, high, fails) {
                Some(found) => prop_assert!(fails(found) && (low..=high).contains(&found)),
                None => prop_assert!(!fails(low)),
            }
        }

        #[test]
        fn a_threshold_is_found(at in 0..1_000_u64, low in 0..1_000_u64) {
            prop_assert_eq!(least(low.min(at), 1_000, |number| number >= at), Some(at));
            prop_assert_eq!(greatest(0, 1_000.max(at), |number| number <= at), Some(at));
        }
    }
}
