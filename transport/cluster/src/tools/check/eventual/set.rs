//! The final value of a set.
//!
//! Each element is judged alone. Of an addition and a removal, the later one wins. If they overlap,
//! if the earlier one has no answer, or if the later one changed nothing, either may win.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consistency::{Set, SetInput, SetOutput};

use super::{Converges, Fault, Update};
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
            let last = updates.into_iter().max_by_key(|update| update.call);
            fault.updates.extend(last.map(|update| update.at));
        }
        fault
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

/// Says why an element with these updates cannot be present, or cannot be absent.
fn fault(element: &Bytes, is_present: bool, updates: &[&Update<'_, Set>]) -> Option<Fault> {
    let (supporting, mut opposing): (Vec<&Update<'_, Set>>, Vec<_>) = updates
        .iter()
        .partition(|update| matches!(update.input, SetInput::Add(_)) == is_present);
    // An update that changed nothing on its replica wins in some kinds of sets, and not in others.
    let is_idle = |update: &Update<'_, Set>| {
        matches!(
            update.acknowledged,
            Some((SetOutput::Changed(Some(false)), _))
        )
    };
    if !supporting.is_empty() {
        opposing.retain(|update| !is_idle(update));
    }
    let acknowledged = opposing.into_iter().filter(|it| it.acknowledged.is_some());
    let last_opposing = acknowledged.max_by_key(|update| update.call);
    let may_win = |update: &&Update<'_, Set>| match (update.acknowledged, last_opposing) {
        (Some((_, ret)), Some(opposing)) => ret >= opposing.call,
        _ => true,
    };
    if supporting.iter().any(may_win) || !is_present && last_opposing.is_none() {
        return None;
    }
    let element = value(element);
    let text = if !is_present {
        format!("a final read lacks {element}, whose addition was acknowledged")
    } else if supporting.is_empty() {
        format!("a final read has {element}, but no addition of it can have taken effect")
    } else {
        format!("a final read has {element}, whose removal was acknowledged")
    };
    Some(Fault {
        text,
        updates: Vec::from_iter(last_opposing.map(|update| update.at)),
    })
}
