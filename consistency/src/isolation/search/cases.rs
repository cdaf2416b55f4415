//! Arranges cycles that exclude every order of some versions as a tree of cases, which a reader can
//! check without a search.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use super::choices::{Assumption, Choices, Conflict};
use crate::isolation::Isolation;
use crate::isolation::facts::Facts;
use crate::isolation::meter::{GaveUp, Meter};
use crate::isolation::refutation::{MAX_NESTED, Refutation, shorten};

/// The most cycles in a refutation. A tree can be exponentially larger than the set of its cycles.
const MAX_CASES: usize = 100_000;

pub(super) struct Cases<'a, 'b> {
    pub(super) facts: &'a Facts<'a>,
    pub(super) isolation: Isolation,
    pub(super) choices: &'a Choices,
    pub(super) cycles: Vec<&'a Conflict>,
    pub(super) meter: &'a mut Meter<'b>,
}

/// A refutation that holds under some assumptions.
struct Case {
    refutation: Refutation,
    needs: BTreeSet<Assumption>,
    depth: usize,
    size: usize,
}

impl Cases<'_, '_> {
    pub(super) fn refutation(mut self) -> Result<Refutation, GaveUp> {
        self.cycles.sort_by_key(|conflict| conflict.cycle.len());
        Ok(self.refute(&mut BTreeSet::new(), 0)?.refutation)
    }

    /// Refutes every order that has the `assumed` pairs. Splits into two cases at an open
    /// assumption of the cycle that is nearest to complete. Restores `assumed` before it returns.
    fn refute(&mut self, assumed: &mut BTreeSet<Assumption>, depth: usize) -> Result<Case, GaveUp> {
        if depth > MAX_NESTED {
            return Err(self.meter.out_of_steps);
        }
        // Assumptions that were refuted. Their opposites hold for the rest of this call.
        let mut refuted = Vec::new();
        let mut case = loop {
            self.meter.spend(4 * self.cycles.len() as u64)?;
            let open = |conflict: &Conflict| {
                conflict
                    .assumptions
                    .iter()
                    .filter(|one| !assumed.contains(one))
                    .count()
            };
            let possible = self.cycles.iter().copied().filter(|conflict| {
                !conflict
                    .assumptions
                    .iter()
                    .any(|one| assumed.contains(&one.opposite()))
            });
            let nearest = possible
                .min_by_key(|conflict| open(conflict))
                .expect("each order has one of the cycles");
            let Some(&next) = nearest
                .assumptions
                .iter()
                .find(|one| !assumed.contains(one))
            else {
                break Case {
                    refutation: Refutation::Cycle(shorten(
                        self.facts,
                        nearest.cycle.clone(),
                        self.isolation,
                    )),
                    needs: nearest.assumptions.iter().copied().collect(),
                    depth: 0,
                    size: 1,
                };
            };
            assumed.insert(next);
            let case = self.refute(assumed, depth + 1)?;
            assumed.remove(&next);
            // A refutation that does not use `next` also covers its opposite.
            if !case.needs.contains(&next) {
                break case;
            }
            assumed.insert(next.opposite());
            refuted.push((next, case));
        };
        for (assumption, mut other) in refuted.into_iter().rev() {
            assumed.remove(&assumption.opposite());
            if case.needs.remove(&assumption.opposite()) {
                other.needs.remove(&assumption);
                case.needs.extend(other.needs);
                case.depth = 1 + case.depth.max(other.depth);
                case.size += other.size;
                let both = Box::new([other.refutation, case.refutation]);
                case.refutation = Refutation::Either(self.choices.pair(assumption), both);
            }
            if case.depth > MAX_NESTED || case.size > MAX_CASES {
                return Err(self.meter.out_of_steps);
            }
        }
        Ok(case)
    }
}
