//! The entries of a table: stored, found by name and token, and forgotten.

use alloc::vec::Vec;

use quorate_clocks::{Instant, TimerId};

use super::contention::{Contention, Contentions, RequestState};
use super::entry::{Entry, GrantEnd, Hold, Links, List};
use super::hash::Secret;
use super::index::{NameIndex, NumberIndex};
use super::name::Name;
use super::owners::{OwnerId, Owners};
use super::session::Session;
use super::slab::{NONE, Slab};
use super::timeline::{Deadlines, Rank, Timeline};
use crate::{FencingToken, Mode};

/// Each name has one *main* entry. In this module and its neighbours, `at` is the index of any
/// entry, and `main` is the index of a name's main entry.
///
/// A current grant is in `ends` or in the list of its session. An ended one is in `ended`, in the
/// order in which they are forgotten.
#[derive(Clone)]
pub(super) struct Records {
    pub(super) entries: Slab<Entry>,
    names: NameIndex,
    tokens: NumberIndex,
    pub(super) owners: Owners,
    pub(super) ends: Timeline,
    ended: List,
    pub(super) contention: Contentions,
    pub(super) sessions: Slab<Session>,
    pub(super) session_ids: NumberIndex,
    pub(super) session_ends: Timeline,
}

#[derive(Clone, Copy)]
pub(super) struct NewGrant {
    /// The caller has counted this use of the owner.
    pub(super) owner: OwnerId,
    pub(super) request: u128,
    pub(super) mode: Mode,
    pub(super) token: FencingToken,
    pub(super) end: GrantEnd,
}

impl Records {
    pub(super) fn new(secret: Secret) -> Self {
        Self {
            entries: Slab::new(),
            names: NameIndex::new(secret),
            tokens: NumberIndex::new(),
            owners: Owners::new(secret),
            ends: Timeline::new(),
            ended: List::EMPTY,
            contention: Contentions::default(),
            sessions: Slab::new(),
            session_ids: NumberIndex::new(),
            session_ends: Timeline::new(),
        }
    }

    /// The main entry of a name.
    pub(super) fn find(&self, name: &str) -> Option<u32> {
        self.names.find(&self.entries, name)
    }

    pub(super) fn find_or_add(&mut self, name: &str) -> u32 {
        self.find(name).unwrap_or_else(|| self.add_name(name))
    }

    pub(super) fn add_name(&mut self, name: &str) -> u32 {
        debug_assert_eq!(self.find(name), None);
        let entry = Entry::new(Name::new(name), 0, FencingToken::NONE, Hold::Vacant);
        let at = self.entries.insert(entry);
        if at != NONE {
            self.names.insert(&self.entries, at);
        }
        at
    }

    #[inline(always)]
    pub(super) fn find_token(&self, token: FencingToken) -> Option<u32> {
        self.tokens.find(&self.entries, token.0)
    }

    /// The main entry of the name that the entry belongs to.
    pub(super) fn main(&self, at: u32) -> u32 {
        match self.entries.get(at) {
            Some(Entry {
                name: Name::Of(main),
                ..
            }) => *main,
            _ => at,
        }
    }

    pub(super) fn name(&self, at: u32) -> &str {
        let main = self.entries.get(self.main(at));
        main.map_or("", |entry| entry.name.as_str())
    }

    pub(super) fn is_named(&self, at: u32, name: &str) -> bool {
        let main = self.entries.get(self.main(at));
        main.is_some_and(|entry| entry.is_named(name))
    }

    pub(super) fn owner(&self, entry: &Entry) -> &str {
        entry.owner().map_or("", |owner| self.owners.name(owner))
    }

    /// Whether the entry is, or was, the grant of this request.
    pub(super) fn is_of(&self, entry: &Entry, owner: &str, request: u128) -> bool {
        entry.request() == request && entry.owner().is_some() && self.owner(entry) == owner
    }

    /// The state of a request that is not in the main entry.
    pub(super) fn request_state(
        &self,
        main: u32,
        owner: &str,
        request: u128,
    ) -> Option<RequestState> {
        let contention = self.contention.get(&main)?;
        let owner = self.owners.find(owner)?;
        contention.requests.get(&(owner, request)).copied()
    }

    pub(super) fn contention_mut(&mut self, main: u32) -> &mut Contention {
        self.contention.entry(main).or_default()
    }

    /// The end of a grant that was not ended yet. It may have passed.
    pub(super) fn deadline(&self, entry: &Entry) -> Option<Instant> {
        match entry.hold {
            Hold::Until { until, .. } => Some(until),
            Hold::Session { session, .. } => Some(self.sessions.get(session)?.deadline),
            Hold::Ended { .. } | Hold::Vacant => None,
        }
    }

    pub(super) fn instant_of(&self, end: GrantEnd) -> Option<Instant> {
        match end {
            GrantEnd::At(until) => Some(until),
            GrantEnd::WithSession(session) => Some(self.sessions.get(session)?.deadline),
        }
    }

    /// The end of a grant that is held at `now`.
    pub(super) fn expires_after(&self, entry: &Entry, now: Instant) -> Option<Instant> {
        self.deadline(entry).filter(|deadline| now < *deadline)
    }

    pub(super) fn is_held(&self, at: u32, now: Instant) -> bool {
        let entry = self.entries.get(at);
        entry.is_some_and(|entry| self.expires_after(entry, now).is_some())
    }

    /// Writes a grant into the main entry, in place of an ended one.
    pub(super) fn grant(&mut self, main: u32, new: NewGrant) {
        self.clear(main);
        self.fill(main, new);
    }

    pub(super) fn fill(&mut self, at: u32, new: NewGrant) {
        let NewGrant { owner, mode, .. } = new;
        let hold = match new.end {
            GrantEnd::At(until) => Hold::Until {
                owner,
                mode,
                until,
                timer: self.ends.set(until, at),
            },
            GrantEnd::WithSession(session) => Hold::Session {
                owner,
                mode,
                session,
                links: Links::NONE,
            },
        };
        if let Some(entry) = self.entries.get_mut(at) {
            debug_assert!(matches!(entry.hold, Hold::Vacant));
            let name = entry.name.clone();
            *entry = Entry::new(name, new.request, new.token, hold);
        }
        if let GrantEnd::WithSession(session) = new.end
            && let Some(session) = self.sessions.get_mut(session)
        {
            session.leases.push(&mut self.entries, at);
        }
        self.tokens.insert(&self.entries, new.token.0, at);
    }

    /// Lets a grant last until `to`, which must not be earlier than its end.
    pub(super) fn extend(&mut self, at: u32, to: Instant) {
        if let Some(entry) = self.entries.get_mut(at)
            && let Hold::Until { until, .. } = &mut entry.hold
        {
            debug_assert!(to >= *until);
            *until = to;
        }
    }

    /// Marks a grant as ended. `forget_at` must not be earlier than that of any grant that ended
    /// before.
    pub(super) fn end(&mut self, at: u32, released: bool, forget_at: Instant) {
        self.unlink(at);
        let main = self.main(at);
        if let Some(entry) = self.entries.get_mut(at)
            && let Some(owner) = entry.owner()
        {
            debug_assert!(entry.is_granted(), "a grant ends once");
            entry.hold = Hold::Ended {
                owner,
                mode: entry.mode(),
                released,
                forget_at,
                links: Links::NONE,
            };
            let token = entry.token;
            self.ended.push(&mut self.entries, at);
            if let Some(contention) = self.contention.get_mut(&main) {
                contention.beside.remove(&token);
            }
        }
    }

    /// Removes an entry from the timeline or list that it is in.
    fn unlink(&mut self, at: u32) {
        let Some(entry) = self.entries.get(at) else {
            return;
        };
        match entry.hold {
            Hold::Until { until, timer, .. } => {
                self.ends
                    .cancel(timer, until, Rank::of_lease(entry.token.0), at);
            }
            Hold::Session { session, .. } => {
                if let Some(session) = self.sessions.get_mut(session) {
                    session.leases.remove(&mut self.entries, at);
                }
            }
            Hold::Ended { .. } => self.ended.remove(&mut self.entries, at),
            Hold::Vacant => {}
        }
    }

    /// Removes the grant from an entry.
    fn clear(&mut self, at: u32) {
        self.unlink(at);
        if let Some(entry) = self.entries.get_mut(at)
            && let Some(owner) = entry.owner()
        {
            debug_assert!(!entry.is_granted(), "only ended grants are forgotten");
            let token = core::mem::replace(&mut entry.token, FencingToken::NONE);
            entry.hold = Hold::Vacant;
            self.tokens.remove(token.0, at);
            self.owners.release(owner);
        }
    }

    /// When the grant that ended last is forgotten. The origin if no ended grant is remembered.
    pub(super) fn last_forget_at(&self) -> Instant {
        let last = self.ended.last().and_then(|at| self.entries.get(at));
        match last.map(|entry| entry.hold) {
            Some(Hold::Ended { forget_at, .. }) => forget_at,
            _ => Instant::ORIGIN,
        }
    }

    /// Forgets the first ended grant, if it is due by `now`.
    pub(super) fn forget_due(&mut self, now: Instant) {
        let first = self.ended.first().and_then(|at| self.entries.get(at));
        if let Some(entry) = first
            && let Hold::Ended { forget_at, .. } = entry.hold
            && forget_at <= now
        {
            self.forget_first();
        }
    }

    /// Forgets the first ended grant, even if it is not due. Returns `false` if there is none.
    pub(super) fn forget_first(&mut self) -> bool {
        let first = self.ended.first();
        if let Some(at) = first {
            self.forget(at);
        }
        first.is_some()
    }

    fn forget(&mut self, at: u32) {
        let main = self.main(at);
        if main == at {
            self.clear(at);
        } else if let Some(entry) = self.entries.get(at) {
            if let Some(owner) = entry.owner()
                && let Some(contention) = self.contention.get_mut(&main)
            {
                contention.requests.remove(&(owner, entry.request()));
            }
            self.clear(at);
            self.entries.remove(at);
        }
        self.tidy(main);
    }

    /// Removes the parts of a name that it no longer needs, and the name itself if it has no grants
    /// and no queue.
    pub(super) fn tidy(&mut self, main: u32) {
        if let Some(contention) = self.contention.get_mut(&main) {
            let own = self.entries.get(main).filter(|entry| entry.is_granted());
            let own = own.map(|entry| entry.token);
            let beside = contention.beside.keys().next().copied();
            let oldest = own.into_iter().chain(beside).min();
            if oldest.is_none_or(|oldest| oldest > contention.asked_to_yield) {
                // All holders that were asked to yield are gone.
                contention.asked_to_yield = FencingToken::NONE;
            }
            if !contention.is_over() {
                return;
            }
            self.contention.remove(&main);
        }
        if let Some(entry) = self.entries.get(main)
            && matches!(entry.hold, Hold::Vacant)
            && let Some(entry) = self.entries.remove(main)
        {
            self.names.remove(&entry, main);
        }
    }

    /// Sorts at most one expired lease or session, in constant time. Returns `false` when all that
    /// expired by `now` are sorted.
    pub(super) fn sort(&mut self, now: Instant) -> bool {
        self.ends.step(now, &mut LeaseEnds(&mut self.entries)) || self.sort_sessions(now)
    }

    /// Sorts until the first lease or session that expired by `now` is known, and no further.
    pub(super) fn sort_first(&mut self, now: Instant) {
        loop {
            let firsts = [self.ends.first(), self.session_ends.first()];
            let first = firsts.into_iter().flatten().map(|due| due.deadline);
            if !self.sort(first.min().map_or(now, |first| first.min(now))) {
                return;
            }
        }
    }

    /// The main entries, by name.
    pub(super) fn by_name(&self) -> Vec<(u32, &Entry)> {
        let entries = self.entries.unordered();
        let mut names: Vec<_> = entries
            .filter(|(_, entry)| !matches!(entry.name, Name::Of(_)))
            .collect();
        names.sort_unstable_by(|(_, one), (_, other)| {
            one.name.as_bytes().cmp(other.name.as_bytes())
        });
        names
    }

    /// Ended grants, in the order in which they are forgotten.
    pub(super) fn ended(&self) -> impl Iterator<Item = &Entry> {
        let ended = self.ended.iter(&self.entries);
        ended.filter_map(|at| self.entries.get(at))
    }
}

struct LeaseEnds<'a>(&'a mut Slab<Entry>);

impl Deadlines for LeaseEnds<'_> {
    fn deadline(&self, at: u32) -> Option<(Instant, Rank)> {
        let entry = self.0.get(at)?;
        match entry.hold {
            Hold::Until { until, .. } => Some((until, Rank::of_lease(entry.token.0))),
            _ => None,
        }
    }

    fn set_timer(&mut self, at: u32, new: TimerId) {
        if let Some(entry) = self.0.get_mut(at)
            && let Hold::Until { timer, .. } = &mut entry.hold
        {
            *timer = new;
        }
    }
}
