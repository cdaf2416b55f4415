//! A copy-on-write array, so that a snapshot can be written while the store changes.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter;

/// Values in numbered places.
///
/// Clones share their pages until one of them changes a page. So a clone takes time for one pointer
/// in every [`PAGE`] places, and the first change of each page after that copies it.
#[derive(Clone)]
pub(crate) struct Pages<T> {
    pages: Vec<Arc<[Option<T>]>>,
}

const PAGE: usize = 256;
/// The length of the first page of a small array.
const MIN_PAGE: usize = 4;

impl<T: Clone> Pages<T> {
    pub(crate) const fn new() -> Self {
        Self { pages: Vec::new() }
    }

    pub(crate) fn get(&self, at: u32) -> Option<&T> {
        let at = at as usize;
        self.pages.get(at / PAGE)?.get(at % PAGE)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, at: u32) -> Option<&mut T> {
        self.place(at)?.as_mut()
    }

    /// Fills a place. Places are used in ascending order, and later in any order.
    pub(crate) fn put(&mut self, at: u32, value: T) {
        let page = at as usize / PAGE;
        if page == self.pages.len() {
            let len = if page == 0 { MIN_PAGE } else { PAGE };
            self.pages
                .push(iter::repeat_with(|| None).take(len).collect());
        }
        if let Some(page) = self.pages.get_mut(page)
            && at as usize % PAGE >= page.len()
        {
            let more = iter::repeat_with(|| None).take(3 * page.len());
            *page = page.iter().cloned().chain(more).collect();
        }
        if let Some(place) = self.place(at) {
            *place = Some(value);
        }
    }

    pub(crate) fn take(&mut self, at: u32) -> Option<T> {
        self.place(at)?.take()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.pages.iter().flat_map(|page| page.iter().flatten())
    }

    /// Clones one value at a time, since the pages are shared.
    pub(crate) fn into_values(self) -> impl Iterator<Item = T> {
        let pages = self.pages.into_iter();
        pages.flat_map(|page| (0..page.len()).filter_map(move |at| page.get(at)?.clone()))
    }

    fn place(&mut self, at: u32) -> Option<&mut Option<T>> {
        let at = at as usize;
        Arc::make_mut(self.pages.get_mut(at / PAGE)?).get_mut(at % PAGE)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn each_clone_holds_what_a_map_holds(calls in vec((0..4, 0..300_u32), 0..1_000)) {
            let mut pages = Pages::new();
            let mut map = BTreeMap::new();
            let mut frozen = Vec::new();
            let mut next = 0;
            for (step, (call, at)) in calls.into_iter().enumerate() {
                match call {
                    0 => {
                        pages.put(next, step);
                        map.insert(next, step);
                        next += 1;
                    }
                    1 => {
                        if let Some(value) = pages.get_mut(at) {
                            *value = step;
                        }
                        if let Some(value) = map.get_mut(&at) {
                            *value = step;
                        }
                    }
                    2 => prop_assert_eq!(pages.take(at), map.remove(&at)),
                    _ => frozen.push((pages.clone(), map.clone())),
                }
                prop_assert_eq!(pages.get(at), map.get(&at));
            }
            frozen.push((pages, map));
            for (pages, map) in frozen {
                prop_assert!(pages.iter().eq(map.values()));
            }
        }
    }
}
