//! The final value of a set.
//!
//! Each element is judged alone. If it has both an addition and a removal, either may win, whatever
//! their order in real time: the replica of the later one may not have heard of the earlier one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consistency::{Set, SetInput, SetOutput};

use super::{Converges, Fault, Overruled, Precedes, Update, latest};
use crate::tools::check::decide::Undecided;
use crate::tools::check::describe::value;

impl Converges for Set {
    fn reads_all(input: &SetInput) -> bool {
        matches!(input, SetInput::ReadAll)
    }

    fn compare(
        &self,
        updates: &[Update<'_, Self>],
        answer: &SetOutput,
    ) -> Result<Option<Fault>, Undecided> {
        let found = elements(answer);
        let by_element = by_element(updates);
        let all: BTreeSet<_> = found.iter().chain(by_element.keys().copied()).collect();
        let mut faults = all.into_iter().filter_map(|element| {
            let updates = by_element.get(element).map_or(&[][..], Vec::as_slice);
            fault(element, found.contains(element), updates)
        });
        let Some(mut first) = faults.next() else {
            return Ok(None);
        };
        let others = faults.count();
        if others > 0 {
            first.text += &format!(". Wrong elements in this read: {}", others + 1);
        }
        Ok(Some(first))
    }

    fn difference(updates: &[Update<'_, Self>], one: &SetOutput, other: &SetOutput) -> Fault {
        let one = elements(one);
        let other = elements(other);
        let mut fault = Fault {
            text: "the final reads disagree".to_owned(),
            updates: Vec::new(),
        };
        if let Some(element) = one.symmetric_difference(other).next() {
            let which = if one.contains(element) {
                "first"
            } else {
                "second"
            };
            fault.text += &format!(": only the {which} has {}", value(element));
            let updates = by_element(updates).remove(element).unwrap_or_default();
            let last = updates.into_iter().max_by_key(|update| update.turn());
            fault.updates.extend(last.map(|update| update.at));
        }
        fault
    }

    fn overruled(
        updates: &[Update<'_, Self>],
        answer: &SetOutput,
        precedes: Precedes<'_>,
    ) -> Vec<Overruled> {
        let found = elements(answer);
        let overruled = |(element, updates): (&Bytes, Vec<&Update<'_, Self>>)| {
            let is_present = found.contains(element);
            // An update without an answer precedes nothing.
            let is_last = |loser: &&Update<'_, Self>| {
                let mut winners = updates.iter().filter(|it| supports(it, is_present));
                winners.all(|winner| precedes(winner.at, loser.at))
            };
            let loser = last_opposing(is_present, &updates)
                .into_iter()
                .find(is_last)?;
            let element = value(element);
            let text = if is_present {
                format!("the final reads have {element}, whose last update is the removal")
            } else {
                format!("the final reads lack {element}, whose last update is the addition")
            };
            Some(Overruled {
                text,
                rule: if is_present {
                    "add-wins"
                } else {
                    "remove-wins"
                },
                update: loser.at,
            })
        };
        by_element(updates)
            .into_iter()
            .filter_map(overruled)
            .collect()
    }
}

fn elements(answer: &SetOutput) -> &BTreeSet<Bytes> {
    static NONE: BTreeSet<Bytes> = BTreeSet::new();
    match answer {
        SetOutput::All(all) => all,
        _ => &NONE,
    }
}

fn by_element<'a>(updates: &'a [Update<'a, Set>]) -> BTreeMap<&'a Bytes, Vec<&'a Update<'a, Set>>> {
    let mut by_element = BTreeMap::<_, Vec<_>>::new();
    for update in updates {
        if let SetInput::Add(element) | SetInput::Remove(element) = update.input {
            by_element.entry(element).or_default().push(update);
        }
    }
    by_element
}

/// Whether an update can be the reason why its element is present, or why it is absent.
const fn supports(update: &Update<'_, Set>, is_present: bool) -> bool {
    matches!(update.input, SetInput::Add(_)) == is_present
}

/// The last acknowledged removals of a present element, or additions of an absent one. There are
/// several if clients call them at the same time.
fn last_opposing<'a>(
    is_present: bool,
    updates: &[&'a Update<'a, Set>],
) -> Vec<&'a Update<'a, Set>> {
    let opposes = |it: &&Update<'_, Set>| it.acknowledged.is_some() && !supports(it, is_present);
    latest(updates.iter().copied().filter(opposes), |update| {
        update.call
    })
}

/// Says why an element with these updates cannot be present, or cannot be absent.
fn fault(element: &Bytes, is_present: bool, updates: &[&Update<'_, Set>]) -> Option<Fault> {
    let opposing = last_opposing(is_present, updates).into_iter().next();
    let is_untouched = !is_present && opposing.is_none();
    if is_untouched || updates.iter().any(|update| supports(update, is_present)) {
        return None;
    }
    let element = value(element);
    let text = if is_present {
        format!("a final read has {element}, but no addition of it can have taken effect")
    } else {
        format!("a final read lacks {element}, whose addition was acknowledged")
    };
    Some(Fault {
        text,
        updates: Vec::from_iter(opposing.map(|update| update.at)),
    })
}
