//! Leases with several holders.
//!
//! The first holder of a shared lease is in the main entry of the name, and each further one in an
//! entry beside it.

use quorate_clocks::Instant;

use super::contention::RequestState;
use super::entry::{Entry, Hold};
use super::name::Name;
use super::records::{NewGrant, Records};
use super::slab::NONE;
use crate::{FencingToken, Mode};

impl Records {
    /// The holders of a name at `now` with the end of their grants, the oldest grant first.
    pub(super) fn holders(
        &self,
        main: u32,
        now: Instant,
    ) -> impl Iterator<Item = (&Entry, Instant)> {
        self.grants(main).filter_map(move |at| {
            let entry = self.entries.get(at)?;
            Some((entry, self.expires_after(entry, now)?))
        })
    }

    /// The main entry, and all entries beside it whose grants were not ended yet, by token.
    pub(super) fn grants(&self, main: u32) -> impl Iterator<Item = u32> {
        let token = self.entries.get(main).map(|entry| entry.token);
        let token = token.unwrap_or(FencingToken::NONE);
        // A newer holder may have taken the main entry after its first holder left, so that is not
        // always the oldest.
        let beside = self
            .contention
            .get(&main)
            .map(|contention| &contention.beside);
        let older = beside.map(|beside| beside.range(..token));
        let newer = beside.map(|beside| beside.range(token..));
        let older = older.into_iter().flatten().map(|(_, at)| *at);
        let newer = newer.into_iter().flatten().map(|(_, at)| *at);
        older.chain(core::iter::once(main)).chain(newer)
    }

    /// Whether a new holder may hold the name together with those that hold it at `now`.
    pub(super) fn can_join(&self, main: u32, mode: Mode, now: Instant) -> bool {
        let holder = self.holders(main, now).next();
        holder.is_none_or(|(holder, _)| holder.mode().goes_with(mode))
    }

    /// Writes down a further grant of a shared name.
    pub(super) fn grant_beside(&mut self, main: u32, new: NewGrant) {
        debug_assert_eq!(new.mode, Mode::Shared);
        let entry = Entry::new(Name::Of(main), 0, FencingToken::NONE, Hold::Vacant);
        let at = self.entries.insert(entry);
        if at == NONE {
            return;
        }
        self.fill(at, new);
        let contention = self.contention_mut(main);
        contention.beside.insert(new.token, at);
        let state = RequestState::Granted(at);
        contention.requests.insert((new.owner, new.request), state);
    }
}
