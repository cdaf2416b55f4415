//! Small histories: all of a kind, and many random ones.

use alloc::vec;
use alloc::vec::Vec;

use quorate_clocks::SplitMix64;
use quorate_test_kit::{bound, scaled};

use super::super::{ContainerAction, Timed};
use super::oracle::{Kind, Plain, judge, linearizable};
use super::subjects::{CasRegisters, PriorityQueues, Queues, Registers, Sets, Stacks, Subject};
use crate::Quick;

/// Multiplies the number of histories. To check many millions, run
/// `QUORATE_SCALE=100 cargo thorough --release -p quorate-consistency --lib`. Default: 1.
pub(super) fn scale() -> usize {
    scaled(1) as usize
}

pub(super) type Action<S> = <<S as Subject>::Plain as Plain>::Action;

/// Counts the answers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) unsuited: usize,
    pub(super) holds: usize,
    pub(super) violated: usize,
    /// The operations in the evidence of all violations.
    pub(super) kept: usize,
    pub(super) most_kept: usize,
}

impl Tally {
    pub(super) fn add(&mut self, kind: Kind, answer: &Quick) {
        match kind {
            Kind::Unsuited => self.unsuited += 1,
            Kind::Holds => self.holds += 1,
            Kind::Violated => self.violated += 1,
        }
        if let Quick::Violated { kept } = answer {
            self.kept += kept.len();
            self.most_kept = self.most_kept.max(kept.len());
        }
    }
}

/// Verifies the answer to a history.
fn one<S: Subject>(history: &[Timed<Action<S>>], tally: &mut Tally) {
    let answer = S::answer(history);
    match judge::<S::Plain>(history, &answer) {
        Ok(kind) => tally.add(kind, &answer),
        Err(wrong) => {
            let truth = linearizable::<S::Plain>(history);
            panic!("{wrong}; linearizable: {truth}; {answer:#?} {history:#?}");
        }
    }
}

/// Checks all histories of `operations` operations with times below `times`, including unknown
/// outcomes.
fn every<S: Subject>(operations: usize, times: u64, values: u32) -> Tally {
    let mut choices = Vec::new();
    for action in S::actions(values) {
        for call in 0..times {
            for ret in (call..times).map(Some).chain([None]) {
                choices.push((call, ret, action.clone()));
            }
        }
    }
    let mut tally = Tally::default();
    // The order in the history does not matter, so no choice is before the previous one.
    let mut chosen = vec![0; operations];
    loop {
        let history: Vec<_> = chosen
            .iter()
            .enumerate()
            .map(|(at, &choice): (usize, &usize)| {
                let (call, ret, action) = choices[choice].clone();
                Timed {
                    position: 2 * at + 1,
                    call,
                    ret,
                    action,
                }
            })
            .collect();
        one::<S>(&history, &mut tally);
        let Some(at) = chosen
            .iter()
            .rposition(|&choice| choice + 1 < choices.len())
        else {
            return tally;
        };
        let next = chosen[at] + 1;
        chosen[at..].fill(next);
    }
}

/// Checks all histories of a container in which each value is put in and taken, and some takes find
/// nothing, with times below `times`. Some contradictions need this many operations.
fn every_match<S>(values: u32, empties: u32, times: u64) -> Tally
where
    S: Subject<Plain: Plain<Action = ContainerAction<u32>>>,
{
    let mut actions = Vec::new();
    for value in 0..values {
        actions.push(ContainerAction::Put(value));
        actions.push(ContainerAction::Take(Some(value)));
    }
    actions.extend((0..empties).map(|_| ContainerAction::Take(None)));
    let spans: Vec<(u64, u64)> = (0..times)
        .flat_map(|call| (call..times).map(move |ret| (call, ret)))
        .collect();
    let mut tally = Tally::default();
    for number in 0..spans.len().pow(actions.len() as u32) {
        let mut rest = number;
        let timed = |(position, &action)| {
            let (call, ret) = spans[rest % spans.len()];
            rest /= spans.len();
            Timed {
                position,
                call,
                ret: Some(ret),
                action,
            }
        };
        let history: Vec<_> = actions.iter().enumerate().map(timed).collect();
        one::<S>(&history, &mut tally);
    }
    tally
}

/// Creates a random history. Most are of a correct object, some with one wrong answer.
pub(super) fn random<S: Subject>(rng: &mut SplitMix64, most: u64) -> Vec<Timed<Action<S>>> {
    let operations = 1 + rng.below(most);
    let values = 1 + rng.below(4) as u32;
    let actions = S::actions(values);
    let times = 2 + rng.below(3 * operations);
    let honest = rng.below(4) > 0;
    let slip = rng.below(3 * operations);
    let unknown = rng.below(3) * 4;
    let mut object = S::Plain::default();
    let mut history = Vec::new();
    for at in 0..operations {
        // The operation takes effect at this moment.
        let effect = at * times / operations;
        let call = effect.saturating_sub(rng.below(4));
        let ret = (rng.below(20) >= unknown).then(|| effect + rng.below(4));
        let mut action = actions[rng.index(actions.len())].clone();
        if honest && at != slip {
            // Choose an operation that the object answers like this now, preferably with a new
            // value.
            for _ in 0..20 {
                let mut next = object.clone();
                let fresh = !history.iter().any(|timed: &Timed<Action<S>>| {
                    alloc::format!("{:?}", timed.action) == alloc::format!("{action:?}")
                });
                if next.act(&action, true) && (fresh || rng.below(8) == 0) {
                    break;
                }
                action = actions[rng.index(actions.len())].clone();
            }
            let mut next = object.clone();
            if next.act(&action, true) {
                object = next;
            }
        }
        history.push(Timed {
            position: at as usize + 3,
            call,
            ret,
            action,
        });
    }
    // The order in the history does not matter.
    for at in (1..history.len()).rev() {
        history.swap(at, rng.index(at + 1));
    }
    history
}

fn many<S: Subject>(seed: u64, histories: usize, most: u64) -> Tally {
    let mut rng = SplitMix64::new(seed);
    let mut tally = Tally::default();
    for _ in 0..histories {
        let history = random::<S>(&mut rng, most);
        one::<S>(&history, &mut tally);
    }
    tally
}

/// Checks all small histories and many random ones. Every answer but `Unsuited` must be right.
fn agrees<S: Subject>(seed: u64, most_unsuited: usize) {
    let mut tallies = vec![every::<S>(1, 4, 2), every::<S>(2, 4, 2)];
    if scale() > 1 {
        tallies.push(every::<S>(3, 4, 2));
        tallies.push(many::<S>(seed + 100, 3_000 * scale(), 10));
    } else {
        tallies.push(every::<S>(3, bound(2, 3), 2));
    }
    if scale() >= 100 {
        tallies.push(every::<S>(4, 3, 2));
    }
    tallies.push(many::<S>(seed, scaled(15_000) as usize, 7));
    decides(&tallies, most_unsuited);
}

/// Like [`agrees`], and also checks all histories in which each value is put in and taken.
fn agrees_on_matches<S>(seed: u64)
where
    S: Subject<Plain: Plain<Action = ContainerAction<u32>>>,
{
    agrees::<S>(seed, 30);
    let mut tallies = vec![every_match::<S>(2, 0, 3), every_match::<S>(2, 1, 3)];
    if scale() > 1 {
        tallies.push(every_match::<S>(2, 0, 6));
        tallies.push(every_match::<S>(2, 1, 5));
        tallies.push(every_match::<S>(2, 2, 4));
        tallies.push(every_match::<S>(3, 0, 4));
    }
    decides(&tallies, 0);
}

/// Checks that the algorithm finds enough valid histories and enough violations.
fn decides(tallies: &[Tally], most_unsuited: usize) {
    let mut total = Tally::default();
    for tally in tallies {
        std::println!("{tally:?}");
        total.unsuited += tally.unsuited;
        total.holds += tally.holds;
        total.violated += tally.violated;
    }
    let all = total.unsuited + total.holds + total.violated;
    assert!(total.holds > all / 20, "{total:?}");
    assert!(total.violated > all / 20, "{total:?}");
    assert!(total.unsuited * 100 <= all * most_unsuited, "{total:?}");
}

#[test]
fn registers_agree_with_trying_everything() {
    agrees::<Registers>(1, 30);
}

#[test]
fn registers_with_compare_and_set_agree_with_trying_everything() {
    agrees::<CasRegisters>(2, 50);
}

#[test]
fn sets_agree_with_trying_everything() {
    agrees::<Sets>(3, 0);
}

#[test]
fn queues_agree_with_trying_everything() {
    agrees_on_matches::<Queues>(4);
}

#[test]
fn priority_queues_agree_with_trying_everything() {
    agrees_on_matches::<PriorityQueues>(5);
}

#[test]
fn stacks_agree_with_trying_everything() {
    agrees_on_matches::<Stacks>(6);
}
