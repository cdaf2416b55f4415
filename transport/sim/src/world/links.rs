//! What is stored for each link. A thousand nodes have a million links, and use few of them.

use alloc::vec::Vec;

/// The cuts of all links, and a state for each link that has been used.
#[derive(Clone, Debug, Default)]
pub(super) struct LinkTable<S> {
    /// By sender and receiver. Grows when a link is first used or cut.
    rows: Vec<Vec<Slot>>,
    states: Vec<S>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Slot {
    /// The number of partitions that cut this link.
    cuts: u32,
    /// The index in `states` plus one, or zero.
    state: u32,
}

impl Slot {
    const fn index(self) -> Option<usize> {
        (self.state as usize).checked_sub(1)
    }
}

impl<S: Default> LinkTable<S> {
    pub(super) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.slot(from, to).cuts > 0
    }

    pub(super) fn cuts_mut(&mut self, from: usize, to: usize) -> &mut u32 {
        &mut slot_mut(&mut self.rows, from, to).cuts
    }

    pub(super) fn state(&self, from: usize, to: usize) -> Option<&S> {
        self.states.get(self.slot(from, to).index()?)
    }

    /// Creates the state if the link has none.
    pub(super) fn state_mut(&mut self, from: usize, to: usize) -> &mut S {
        let slot = slot_mut(&mut self.rows, from, to);
        let index = slot.index().unwrap_or_else(|| {
            self.states.push(S::default());
            slot.state = self.states.len() as u32;
            self.states.len() - 1
        });
        &mut self.states[index]
    }

    pub(super) fn states_mut(&mut self) -> &mut [S] {
        &mut self.states
    }

    fn slot(&self, from: usize, to: usize) -> Slot {
        let slot = self.rows.get(from).and_then(|row| row.get(to));
        slot.copied().unwrap_or_default()
    }
}

fn slot_mut(rows: &mut Vec<Vec<Slot>>, from: usize, to: usize) -> &mut Slot {
    if rows.len() <= from {
        rows.resize_with(from + 1, Vec::new);
    }
    let row = &mut rows[from];
    if row.len() <= to {
        row.resize(to + 1, Slot::default());
    }
    &mut row[to]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_used_link_has_a_state() {
        let mut links = LinkTable::<u64>::default();
        *links.cuts_mut(998, 999) += 1;
        *links.state_mut(999, 998) += 7;
        assert!(links.is_cut(998, 999) && !links.is_cut(999, 998));
        assert_eq!(links.state(998, 999), None);
        assert_eq!(links.state(999, 998), Some(&7));
        assert_eq!(links.states_mut(), [7]);
    }
}
