//! The records of a store: found by key, expired by time, and counted against the limits.

use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::{Instant, TimingWheel, WheelStep};

use super::age::Ages;
use super::entry::{Bookkeeping, Entry, Usage, listed, may_expire_at, next_due, too_old_at};
use super::record::{Record, Time};
use super::scopes::{Listed, NONE, Responses, Scope, Scopes};
use super::secret::Secret;
use super::sort::sorted;
use super::tombstones::{Kind, Tombstones};
use crate::index::Index;
use crate::pages::Pages;
use crate::{AttemptToken, Key};

/// Marks a timer that belongs to a scope. Without this bit, the timer holds the place of a record.
const SCOPE_TIMER_BIT: u32 = 1 << 31;

#[derive(Clone)]
pub(super) struct Records {
    secret: Secret,
    index: Index,
    entries: Pages<Entry>,
    /// For each place of `entries`.
    bookkeeping: Vec<Bookkeeping>,
    /// Unused places in `entries`.
    free: Vec<u32>,
    /// When a lease, a record, a tombstone or a horizon may expire. A timer may be early, but is
    /// never late.
    timers: TimingWheel<u32>,
    pub(super) scopes: Scopes,
    pub(super) tombstones: Tombstones,
    ages: Ages,
    /// The places of the latest attempts, by token modulo [`RECENT`]. Most attempts complete soon
    /// and are found here, without a search for their key.
    recent: Vec<u32>,
    key_bytes: u64,
    running: u64,
    responses: Responses,
}

/// A power of two.
const RECENT: usize = 1024;

/// The place of a key, if it has a record. Valid until the key gets its first record or loses it.
#[derive(Clone, Copy)]
pub(super) struct Place {
    hash: u32,
    at: Option<u32>,
}

impl Place {
    pub(super) const fn is_known(self) -> bool {
        self.at.is_some()
    }

    pub(super) const fn hash(self) -> u32 {
        self.hash
    }
}

/// What [`Records::forget_one`] did.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Forgetting {
    /// Freed a record or a tombstone.
    Forgot,
    /// Did other work, and freed nothing.
    Sorted,
    /// Nothing has expired.
    Idle,
}

impl Records {
    pub(super) fn new(secret: Secret, ages: Ages) -> Self {
        Self {
            scopes: Scopes::new(secret.clone()),
            tombstones: Tombstones::new(secret.clone()),
            secret,
            index: Index::new(),
            entries: Pages::new(),
            bookkeeping: Vec::new(),
            free: Vec::new(),
            timers: TimingWheel::new(),
            ages,
            recent: Vec::new(),
            key_bytes: 0,
            running: 0,
            responses: Responses::NONE,
        }
    }

    pub(super) fn hash(&self, key: &Key) -> u32 {
        self.secret.hash(key)
    }

    pub(super) fn find(&self, key: &Key) -> Place {
        self.find_hashed(key, self.hash(key))
    }

    pub(super) fn find_hashed(&self, key: &Key, hash: u32) -> Place {
        let entries = &self.entries;
        let at = self.index.find(hash, |at| {
            let entry = entries.get(at);
            entry.is_some_and(|entry| entry.key == *key)
        });
        Place { hash, at }
    }

    /// Like [`find`](Self::find), and faster for recent attempts.
    pub(super) fn find_attempt(&self, key: &Key, token: AttemptToken) -> Place {
        let recent = self.recent.get(token.0 as usize % RECENT);
        if let Some(&at) = recent
            && let Some(entry) = self.entries.get(at)
            && entry.record.token == token
            && entry.key == *key
            && let Some(bookkeeping) = self.bookkeeping.get(at as usize)
        {
            return Place {
                hash: bookkeeping.hash,
                at: Some(at),
            };
        }
        self.find(key)
    }

    fn note_attempt(&mut self, token: AttemptToken, at: u32) {
        if self.recent.is_empty() {
            // A store in a database row is restored for each call, so small stores skip this cache
            // of 4 KiB.
            if self.index.len() < 16 {
                return;
            }
            self.recent = alloc::vec![NONE; RECENT];
        }
        if let Some(recent) = self.recent.get_mut(token.0 as usize % RECENT) {
            *recent = at;
        }
    }

    pub(super) fn at(&self, place: Place) -> Option<&Record> {
        self.entries.get(place.at?).map(|entry| &entry.record)
    }

    /// Replaces the record of a key, or inserts the first one.
    pub(super) fn put(&mut self, place: Place, key: &Key, record: Record, time: Time) {
        match place.at {
            Some(at) => {
                self.note_attempt(record.token, at);
                self.update(place, time, |earlier| *earlier = record);
            }
            None => self.insert(place.hash, key, record, time),
        }
    }

    pub(super) fn update(&mut self, place: Place, time: Time, change: impl FnOnce(&mut Record)) {
        let Some(at) = place.at else { return };
        let Some(entry) = self.entries.get_mut(at) else {
            return;
        };
        let Some(bookkeeping) = self.bookkeeping.get_mut(at as usize) else {
            return;
        };
        let scope = bookkeeping.scope;
        let was_listed = listed(&entry.record);
        let less = Usage::of(&entry.record, bookkeeping.reserves_room);
        change(&mut entry.record);
        bookkeeping.reserves_room = entry.record.is_leased(time);
        let is_listed = listed(&entry.record);
        let more = Usage::of(&entry.record, bookkeeping.reserves_room);
        let next = next_due(&entry.record, bookkeeping.reserves_room, &self.ages, time);
        // A record lacks its timer only at `Instant::MAX`, after which nothing is due.
        let timer = self.timers.get(bookkeeping.timer);
        if timer.is_some_and(|(due, _)| due != next) {
            let is_set = self.timers.reschedule(bookkeeping.timer, next);
            debug_assert!(is_set, "the timer has not expired");
        }
        if let Some(listed) = was_listed {
            self.unlink(at, listed);
        }
        if let Some(listed) = is_listed {
            self.link(at, listed);
        }
        self.subtract_weight(scope, less);
        self.add_weight(scope, more);
    }

    fn insert(&mut self, hash: u32, key: &Key, record: Record, time: Time) {
        // Memory runs out long before 2^31 records.
        let unused = u32::try_from(self.bookkeeping.len()).unwrap_or(SCOPE_TIMER_BIT);
        let at = self.free.pop().unwrap_or(unused);
        if at >= SCOPE_TIMER_BIT {
            return;
        }
        self.note_attempt(record.token, at);
        self.key_bytes += key.len_bytes() as u64;
        let scope = self.scopes.find_or_insert(key.scope_bytes());
        if let Some(account) = self.scopes.account_mut(scope) {
            account.keys += 1;
        }
        let reserves_room = record.is_leased(time);
        let due = next_due(&record, reserves_room, &self.ages, time);
        let bookkeeping = Bookkeeping {
            hash,
            scope,
            before: NONE,
            after: NONE,
            timer: self.timers.insert(due, at),
            reserves_room,
        };
        match self.bookkeeping.get_mut(at as usize) {
            Some(free) => *free = bookkeeping,
            None => self.bookkeeping.push(bookkeeping),
        }
        self.add_weight(scope, Usage::of(&record, reserves_room));
        let listed = listed(&record);
        let key = key.clone();
        self.entries.put(at, Entry { key, record });
        self.index.insert(hash, at);
        if let Some(listed) = listed {
            self.link(at, listed);
        }
    }

    /// Frees a record before it expires.
    pub(super) fn remove(&mut self, place: Place, time: Time) {
        if let Some(at) = place.at {
            self.remove_at(at, time);
        }
    }

    fn remove_at(&mut self, at: u32, time: Time) {
        if let Some(bookkeeping) = self.bookkeeping.get(at as usize) {
            self.timers.cancel(bookkeeping.timer);
            self.forget(at, time);
        }
    }

    /// Does a constant amount of work to free what has expired.
    pub(super) fn forget_one(&mut self, time: Time) -> Forgetting {
        match self.timers.step(time.now) {
            WheelStep::Idle => Forgetting::Idle,
            WheelStep::Sorted => Forgetting::Sorted,
            WheelStep::Expired { item, .. } if item & SCOPE_TIMER_BIT == 0 => {
                let Some(entry) = self.entries.get(item) else {
                    return Forgetting::Sorted;
                };
                if !entry.record.is_live(time) {
                    self.forget(item, time);
                    return Forgetting::Forgot;
                }
                self.release_room(item, time);
                self.set_timer(item, time);
                Forgetting::Sorted
            }
            WheelStep::Expired { item, .. } => {
                let at = item & !SCOPE_TIMER_BIT;
                if let Some(account) = self.scopes.account_mut(at) {
                    account.timer = None;
                }
                let forgot = self.forget_tombstone(at, time);
                self.free_or_set_timer(at, time);
                if forgot {
                    Forgetting::Forgot
                } else {
                    Forgetting::Sorted
                }
            }
        }
    }

    /// Gives back the room for a response after the lease of the attempt has expired.
    fn release_room(&mut self, at: u32, time: Time) {
        let Some(entry) = self.entries.get(at) else {
            return;
        };
        let Some(bookkeeping) = self.bookkeeping.get_mut(at as usize) else {
            return;
        };
        if !bookkeeping.reserves_room || entry.record.is_leased(time) {
            return;
        }
        bookkeeping.reserves_room = false;
        let scope = bookkeeping.scope;
        let [less, more] = [true, false].map(|reserves| Usage::of(&entry.record, reserves));
        self.subtract_weight(scope, less);
        self.add_weight(scope, more);
    }

    /// Sets the timer of a record again after it was due.
    fn set_timer(&mut self, at: u32, time: Time) {
        let Some(entry) = self.entries.get(at) else {
            return;
        };
        let Some(bookkeeping) = self.bookkeeping.get_mut(at as usize) else {
            return;
        };
        let next = next_due(&entry.record, bookkeeping.reserves_room, &self.ages, time);
        // At `Instant::MAX` no later time exists.
        if next > time.now {
            bookkeeping.timer = self.timers.insert(next, at);
        }
    }

    /// A time before which nothing expires. `None` if nothing ever does.
    pub(super) fn next_due(&self) -> Option<Instant> {
        self.timers.next()
    }

    /// When the last record, tombstone and horizon expires. Not before `time.now`.
    pub(super) fn last_expiry(&self, time: Time) -> Instant {
        let ages = &self.ages;
        let records = self.unordered().map(|entry| &entry.record);
        let records = records
            .filter(|record| record.is_live(time))
            .map(|record| may_expire_at(record, ages, time));
        let scopes = self.scopes.unordered().flat_map(|scope| {
            let opaque = self.tombstones.last(scope.queue(Kind::Opaque));
            let aged = self.tombstones.last(scope.queue(Kind::Aged));
            [
                opaque,
                aged.map(|born| too_old_at(born, ages, time)),
                (scope.horizon > time.floor).then(|| ages.reaches(scope.horizon)),
            ]
        });
        // The floor is higher than that of a new store if `key_age` was shorter before.
        let floor = (time.floor > ages.floor_at(time.now)).then(|| ages.reaches(time.floor));
        let all = records.chain(scopes.flatten()).chain(floor);
        all.fold(time.now, Instant::max)
    }

    /// Frees an entry whose timer is gone.
    fn forget(&mut self, at: u32, time: Time) {
        let Some(entry) = self.entries.take(at) else {
            return;
        };
        if let Some(listed) = listed(&entry.record) {
            self.unlink(at, listed);
        }
        let Some(bookkeeping) = self.bookkeeping.get(at as usize) else {
            return;
        };
        let scope = bookkeeping.scope;
        self.index.remove(bookkeeping.hash, at);
        self.free.push(at);
        self.subtract_weight(scope, Usage::of(&entry.record, bookkeeping.reserves_room));
        self.key_bytes -= entry.key.len_bytes() as u64;
        if let Some(account) = self.scopes.account_mut(scope) {
            account.keys -= 1;
            if account.keys == 0 {
                self.free_or_set_timer(scope, time);
            }
        }
    }

    /// Frees the first expired tombstone of a scope. Returns whether there was one.
    fn forget_tombstone(&mut self, at: u32, time: Time) -> bool {
        let Some(scope) = self.scopes.get_mut(at) else {
            return false;
        };
        let Some(kind) = scope.expired(&self.tombstones, time) else {
            return false;
        };
        self.tombstones.pop(scope.queue_mut(kind));
        true
    }

    /// Frees a scope that has nothing left, or sets its timer.
    fn free_or_set_timer(&mut self, at: u32, time: Time) {
        let Some((scope, account)) = self.scopes.get(at).zip(self.scopes.account(at)) else {
            return;
        };
        if account.keys == 0 && !scope.has_remains(time) {
            if let Some(timer) = account.timer {
                self.timers.cancel(timer);
            }
            self.scopes.remove(at);
            return;
        }
        let opaque = self.tombstones.first(scope.queue(Kind::Opaque));
        let aged = self.tombstones.first(scope.queue(Kind::Aged));
        let horizon = (scope.horizon > time.floor).then_some(scope.horizon);
        let next = opaque
            .into_iter()
            .chain(aged.map(|born| too_old_at(born, &self.ages, time)))
            .chain(horizon.map(|horizon| self.ages.reaches(horizon)))
            .min();
        // At `Instant::MAX` no later time exists.
        let has_come = time.now == Instant::MAX && scope.expired(&self.tombstones, time).is_none();
        let Some(next) = next.filter(|_| !has_come) else {
            return;
        };
        let Some(account) = self.scopes.account_mut(at) else {
            return;
        };
        match account.timer {
            None => account.timer = Some(self.timers.insert(next, at | SCOPE_TIMER_BIT)),
            // A timer that is too early is set again when it is due.
            Some(timer) => {
                if self.timers.get(timer).is_some_and(|(at, _)| next < at) {
                    let is_set = self.timers.reschedule(timer, next);
                    debug_assert!(is_set, "the timer has not expired");
                }
            }
        }
    }

    /// The first record of a list, which is evicted first.
    pub(super) fn oldest(&self, scope: &[u8], listed: Listed) -> Option<(Place, &Key, &Record)> {
        let at = self.scopes.account_of(scope)?.list(listed).first;
        let entry = self.entries.get(at)?;
        let place = Place {
            hash: self.bookkeeping.get(at as usize)?.hash,
            at: Some(at),
        };
        Some((place, &entry.key, &entry.record))
    }

    /// Changes a scope, and creates it if it is unknown.
    pub(super) fn with_scope(
        &mut self,
        name: &[u8],
        time: Time,
        change: impl FnOnce(&mut Scope, &mut Tombstones),
    ) {
        let at = self.scopes.find_or_insert(name);
        let Some(scope) = self.scopes.get_mut(at) else {
            return;
        };
        change(scope, &mut self.tombstones);
        self.free_or_set_timer(at, time);
    }

    pub(super) const fn ages(&self) -> &Ages {
        &self.ages
    }

    /// Keys only expire later for this, so the timers can stay.
    pub(super) fn lower_offset(&mut self, nanos: u64) {
        if let Some(offset) = &mut self.ages.offset {
            offset.nanos = offset.nanos.min(nanos);
        }
    }

    pub(super) fn set_ages(&mut self, ages: Ages, time: Time) {
        if self.ages == ages {
            return;
        }
        self.ages = ages;
        self.timers = TimingWheel::new();
        for (at, bookkeeping) in (0..).zip(&mut self.bookkeeping) {
            if let Some(entry) = self.entries.get(at) {
                let due = next_due(&entry.record, bookkeeping.reserves_room, &ages, time);
                bookkeeping.timer = self.timers.insert(due, at);
            }
        }
        for at in 0..self.scopes.slots() {
            if let Some(account) = self.scopes.account_mut(at) {
                account.timer = None;
            }
            self.free_or_set_timer(at, time);
        }
    }

    fn link(&mut self, at: u32, listed: Listed) {
        let Some(bookkeeping) = self.bookkeeping.get_mut(at as usize) else {
            return;
        };
        let Some(account) = self.scopes.account_mut(bookkeeping.scope) else {
            return;
        };
        let list = account.list_mut(listed);
        let last = core::mem::replace(&mut list.last, at);
        if list.first == NONE {
            list.first = at;
        }
        bookkeeping.before = last;
        bookkeeping.after = NONE;
        if let Some(last) = self.bookkeeping.get_mut(last as usize) {
            last.after = at;
        }
    }

    fn unlink(&mut self, at: u32, listed: Listed) {
        let Some(bookkeeping) = self.bookkeeping.get(at as usize) else {
            return;
        };
        let scope = bookkeeping.scope;
        let before = bookkeeping.before;
        let after = bookkeeping.after;
        if let Some(bookkeeping) = self.bookkeeping.get_mut(before as usize) {
            bookkeeping.after = after;
        }
        if let Some(bookkeeping) = self.bookkeeping.get_mut(after as usize) {
            bookkeeping.before = before;
        }
        if let Some(account) = self.scopes.account_mut(scope) {
            let list = account.list_mut(listed);
            if list.first == at {
                list.first = after;
            }
            if list.last == at {
                list.last = before;
            }
        }
    }

    fn add_weight(&mut self, scope: u32, more: Usage) {
        self.running += more.running;
        self.responses.add(more.responses);
        if let Some(account) = self.scopes.account_mut(scope) {
            account.responses.add(more.responses);
        }
    }

    fn subtract_weight(&mut self, scope: u32, less: Usage) {
        self.running -= less.running;
        self.responses.subtract(less.responses);
        if let Some(account) = self.scopes.account_mut(scope) {
            account.responses.subtract(less.responses);
        }
    }

    /// A view for a snapshot. It shares the records, scopes and tombstones, and has no indexes.
    pub(super) fn freeze(&self) -> Self {
        Self {
            entries: self.entries.clone(),
            scopes: self.scopes.freeze(),
            tombstones: self.tombstones.freeze(),
            ..Self::new(self.secret.clone(), self.ages)
        }
    }

    pub(super) fn len(&self) -> usize {
        self.index.len()
    }

    pub(super) const fn key_bytes(&self) -> u64 {
        self.key_bytes
    }

    pub(super) const fn running(&self) -> u64 {
        self.running
    }

    pub(super) const fn responses(&self) -> Responses {
        self.responses
    }

    /// All records. The order depends on the hash secret, so sort them before you show them.
    pub(super) fn unordered(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    pub(super) fn into_unordered(self) -> impl Iterator<Item = (Key, Record)> {
        let entries = self.entries.into_values();
        entries.map(|entry| (entry.key, entry.record))
    }
}

impl fmt::Debug for Records {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = sorted(self.unordered(), |entry| entry.key.parts());
        let records = entries.iter().map(|entry| (&entry.key, &entry.record));
        f.debug_map().entries(records).finish()
    }
}
