//! Checks the laws of merging.

use std::fmt::Debug;

use quorate_clocks::{Causality, Relation};

use super::Broken;

/// Checks on all triples of `samples` that `merge` returns the least upper bound: it is
/// commutative, associative and idempotent, and its result includes both arguments and nothing
/// else.
///
/// Takes cubic time, so use about a hundred samples.
///
/// # Errors
///
/// [`Broken`] with the first law that does not hold, and the samples that break it.
pub(crate) fn check_merge<C>(samples: &[C], merge: impl Fn(&C, &C) -> C) -> Result<(), Broken>
where
    C: Causality + Eq + Debug,
{
    let broken = |law, what| Err(Broken { law, what });
    for a in samples {
        if merge(a, a) != *a {
            return broken("idempotence of merge", format!("{a:?}"));
        }
        for b in samples {
            let both = merge(a, b);
            if both != merge(b, a) {
                return broken("commutativity of merge", format!("{a:?} and {b:?}"));
            }
            if !includes(&both, a) || !includes(&both, b) {
                return broken(
                    "merge as an upper bound",
                    format!("{a:?} and {b:?} give {both:?}"),
                );
            }
            for c in samples {
                if merge(&both, c) != merge(a, &merge(b, c)) {
                    return broken("associativity of merge", format!("{a:?}, {b:?} and {c:?}"));
                }
                if includes(c, a) && includes(c, b) && !includes(c, &both) {
                    return broken(
                        "merge as the least upper bound",
                        format!("{c:?} includes {a:?} and {b:?}, but not {both:?}"),
                    );
                }
            }
        }
    }
    Ok(())
}

fn includes<C: Causality>(a: &C, b: &C) -> bool {
    a.relate(b).is_some_and(Relation::includes)
}
