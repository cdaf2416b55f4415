//! A lease table from its bytes.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::Instant;
use quorate_clocks::codec::{Reader, Truncated};
use thiserror::Error;

use super::{VERSION, WITHOUT_LIMITS, limits};
use crate::table::contention::Waiter;
use crate::table::entry::{GrantEnd, Lifetime};
use crate::table::hash::Secret;
use crate::table::records::NewGrant;
use crate::table::session::Session;
use crate::table::{LeaseTable, Limits, SessionId};
use crate::{FencingToken, Mode};

/// Why bytes are not the snapshot of a lease table.
///
/// ```
/// use quorate_leases::{LeaseTable, Limits, RestoreError};
///
/// let snapshot = LeaseTable::new(Limits::default()).snapshot();
/// let cut = LeaseTable::restore(&snapshot[..2]);
/// assert_eq!(cut, Err(RestoreError::Truncated { needed: 4, left: 1 }));
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum RestoreError {
    /// The bytes end too early.
    #[error(
        "the snapshot of a lease table was cut off: the next field needs {needed} bytes, {left} \
         are left"
    )]
    Truncated { needed: usize, left: usize },
    /// More bytes follow after the table.
    #[error("not the snapshot of a lease table: {left} bytes follow after its end")]
    Trailing { left: usize },
    /// A newer release wrote the snapshot, or it is something else.
    #[error(
        "the snapshot of a lease table has version {version}, the newest known is {newest}. Use \
         the release that wrote it"
    )]
    UnknownVersion { version: u8, newest: u8 },
    /// The snapshot is of release 0.1.4 or older, or of [`LeaseTable::snapshot_without_limits`].
    #[error(
        "the snapshot of a lease table has no limits. Pass the limits that it was written with to \
         `LeaseTable::restore_assuming`, the same on all replicas"
    )]
    NoLimits,
    /// A record contradicts itself or others.
    #[error("not the snapshot of a lease table: in record {record}, {what}")]
    Invalid {
        /// The number of the session or name, from zero.
        record: u32,
        what: &'static str,
    },
}

#[doc(hidden)]
impl From<Truncated> for RestoreError {
    fn from(truncated: Truncated) -> Self {
        Self::Truncated {
            needed: usize::try_from(truncated.needed).unwrap_or(usize::MAX),
            left: truncated.left,
        }
    }
}

/// # Restoring
impl LeaseTable {
    /// Restores the table from a [`snapshot`](Self::snapshot), with its limits.
    ///
    /// **Continue the saved time with a [`LeaseClock`](crate::LeaseClock).** A new monotonic clock
    /// would stop expiry for as long as the previous process ran.
    ///
    /// ```
    /// use quorate_leases::{LeaseClock, LeaseTable, SystemClock};
    ///
    /// # let saved = LeaseTable::new(Default::default()).snapshot();
    /// let system = SystemClock::new();
    /// let mut table = LeaseTable::restore(&saved)?;
    /// let clock = LeaseClock::resume(table.now(), system.now());
    /// table.expire(clock.at(system.now()));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// Memory use is proportional to the length of `bytes`, whatever they contain.
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the bytes are not the snapshot of a table, or have no limits.
    pub fn restore(bytes: &[u8]) -> Result<Self, RestoreError> {
        Self::read(bytes, None, Secret::random())
    }

    /// Like [`restore`](Self::restore), and also reads a snapshot without limits: one of release
    /// 0.1.4 or older, or of [`snapshot_without_limits`](Self::snapshot_without_limits).
    ///
    /// Only such a snapshot gets `limits`. They must be those that it was written with, or replicas
    /// decide differently. So pass a constant, never a setting, and change the limits with
    /// [`set_limits`](Self::set_limits).
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if the bytes are not the snapshot of a table.
    pub fn restore_assuming(bytes: &[u8], limits: Limits) -> Result<Self, RestoreError> {
        Self::read(bytes, Some(limits), Secret::random())
    }

    pub(in crate::table) fn read(
        bytes: &[u8],
        assumed: Option<Limits>,
        secret: Secret,
    ) -> Result<Self, RestoreError> {
        let mut input = Input {
            bytes: Reader::new(bytes),
            record: 0,
        };
        let limits = match input.bytes.u8()? {
            VERSION => limits::read(&mut input.bytes)?,
            WITHOUT_LIMITS => assumed.ok_or(RestoreError::NoLimits)?,
            version => {
                let newest = VERSION;
                return Err(RestoreError::UnknownVersion { version, newest });
            }
        };
        let mut table = Self::empty(limits, FencingToken::NONE, secret);
        table.now = input.bytes.instant()?;
        table.last_token = FencingToken(input.bytes.u64()?);
        table.last_session = SessionId(input.bytes.u64()?);
        table.last_number = input.bytes.u64()?;
        let mut restoring = Restoring {
            table,
            grants: Vec::new(),
            numbers: BTreeSet::new(),
        };
        let sessions = input.bytes.u32()?;
        let mut last = SessionId(0);
        for record in 0..sessions {
            input.record = record;
            last = restoring.read_session(&mut input, last)?;
        }
        let names = input.bytes.u32()?;
        let mut last = None;
        for record in 0..names {
            input.record = record;
            last = Some(restoring.read_name(&mut input, last)?);
        }
        input.record = names;
        let ended = restoring.insert_grants()?;
        restoring.read_ended(&mut input, ended)?;
        match input.bytes.rest().len() {
            0 => Ok(restoring.table),
            left => Err(RestoreError::Trailing { left }),
        }
    }
}

struct Input<'a> {
    bytes: Reader<'a>,
    record: u32,
}

impl<'a> Input<'a> {
    fn text(&mut self) -> Result<&'a str, RestoreError> {
        let length = self.bytes.u16()?;
        match core::str::from_utf8(self.bytes.bytes(length.into())?) {
            Ok("") => self.invalid("a name or an owner is empty"),
            Ok(text) => Ok(text),
            Err(_) => self.invalid("a name or an owner is not UTF-8"),
        }
    }

    const fn invalid<T>(&self, what: &'static str) -> Result<T, RestoreError> {
        let record = self.record;
        Err(RestoreError::Invalid { record, what })
    }
}

struct Restoring {
    table: LeaseTable,
    /// Read, but not yet in the table: they are inserted by token.
    grants: Vec<Granted>,
    /// Numbers of alarms.
    numbers: BTreeSet<u64>,
}

struct Granted {
    record: u32,
    main: u32,
    is_beside: bool,
    new: NewGrant,
    /// `None` while the grant is held.
    ended: Option<Ending>,
}

struct Ending {
    released: bool,
    forget_at: Instant,
}

struct Ended {
    record: u32,
    released: bool,
    forget_at: Instant,
}

/// What the other fields of a name are checked against.
#[derive(Default)]
struct Grants {
    count: u32,
    has_main: bool,
    oldest_held: Option<FencingToken>,
}

impl Restoring {
    fn read_session(
        &mut self,
        input: &mut Input<'_>,
        last: SessionId,
    ) -> Result<SessionId, RestoreError> {
        let id = SessionId(input.bytes.u64()?);
        if id <= last || id > self.table.last_session {
            return input.invalid("the session id is not in order, or was never used");
        }
        let mut session = Session::new(id, input.bytes.duration()?, input.bytes.instant()?);
        let flags = input.bytes.u8()?;
        if flags > 3 || (flags > 0 && session.is_open(self.table.now)) {
            return input.invalid("the session has unknown flags, or ended before its time");
        }
        session.closed = flags & 1 != 0;
        session.reported = flags & 2 != 0;
        let at = self.table.records.open_session(session);
        let watched = input.bytes.u32()?;
        let mut last = None;
        for _ in 0..watched {
            let name = input.text()?;
            if last.is_some_and(|last| last >= name) {
                return input.invalid("the watched names are not in order");
            }
            last = Some(name);
            self.table.add_watch(name, id, at);
        }
        Ok(id)
    }

    fn read_name<'a>(
        &mut self,
        input: &mut Input<'a>,
        last: Option<&'a str>,
    ) -> Result<&'a str, RestoreError> {
        let name = input.text()?;
        if last.is_some_and(|last| last >= name) {
            return input.invalid("the name is not in order");
        }
        let main = self.table.records.add_name(name);
        let asked = FencingToken(input.bytes.u64()?);
        let until = input.bytes.instant()?;
        let number = input.bytes.u64()?;
        if number != 0 {
            self.use_number(input, number)?;
            self.table.records.contention_mut(main).delayed = Some((until, number));
            self.table.alarms.insert((until, number), main);
        } else if until != Instant::ORIGIN {
            return input.invalid("the delay has no alarm");
        }
        let grants = self.read_grants(input, main)?;
        if asked != FencingToken::NONE {
            let is_asked = grants.oldest_held.is_some_and(|token| token <= asked);
            if asked > self.table.last_token || !is_asked {
                return input.invalid("no holder was asked to yield");
            }
            self.table.records.contention_mut(main).asked_to_yield = asked;
        }
        let waiting = input.bytes.u32()?;
        let mut last = 0;
        for _ in 0..waiting {
            last = self.read_waiter(input, main, last)?;
        }
        if grants.count == 0 && number == 0 {
            if waiting == 0 {
                return input.invalid("the name has no state");
            }
            if self.table.last_token.next().is_some() {
                return input.invalid("requests wait although the name is free");
            }
        }
        Ok(name)
    }

    fn read_grants(&mut self, input: &mut Input<'_>, main: u32) -> Result<Grants, RestoreError> {
        let mut grants = Grants {
            count: input.bytes.u32()?,
            ..Grants::default()
        };
        let mut last = FencingToken::NONE;
        let mut exclusive = 0;
        let mut held = 0;
        for _ in 0..grants.count {
            let owner = input.text()?;
            let request = input.bytes.u128()?;
            let token = FencingToken(input.bytes.u64()?);
            if token <= last || token > self.table.last_token {
                return input.invalid("the token is not in order, or was never granted");
            }
            last = token;
            let kind = input.bytes.u8()?;
            let phase = kind & 3;
            let is_shared = kind & 4 != 0;
            let is_beside = kind & 8 != 0;
            if kind > 15 || (is_beside && !is_shared) {
                return input.invalid("the kind of the grant is unknown");
            }
            let at = input.bytes.u64()?;
            let end = if phase == 1 {
                GrantEnd::WithSession(self.find_session(input, at)?)
            } else {
                GrantEnd::At(Instant::from_nanos(at))
            };
            let lock_delay = input.bytes.duration()?;
            let is_held = phase < 2;
            if is_held {
                held += 1;
                exclusive += u32::from(!is_shared);
                grants.oldest_held = grants.oldest_held.or(Some(token));
            }
            if !lock_delay.is_zero() {
                if !is_held {
                    return input.invalid("an ended grant has a lock delay");
                }
                let contention = self.table.records.contention_mut(main);
                contention.lock_delays.insert(token, lock_delay);
            }
            if (grants.has_main && !is_beside) || (exclusive > 0 && held > 1) {
                return input.invalid("the holders cannot share the lease");
            }
            grants.has_main |= !is_beside;
            let new = NewGrant {
                owner: self.table.records.owners.retain(owner),
                request,
                mode: mode(is_shared),
                token,
                end,
            };
            self.grants.push(Granted {
                record: input.record,
                main,
                is_beside,
                new,
                ended: (!is_held).then_some(Ending {
                    released: phase == 3,
                    forget_at: Instant::from_nanos(at),
                }),
            });
        }
        Ok(grants)
    }

    fn read_waiter(
        &mut self,
        input: &mut Input<'_>,
        main: u32,
        last: u64,
    ) -> Result<u64, RestoreError> {
        let number = input.bytes.u64()?;
        if number <= last {
            return input.invalid("the waiting requests are not in order");
        }
        self.use_number(input, number)?;
        let owner = input.text()?;
        let request = input.bytes.u128()?;
        let flags = input.bytes.u8()?;
        if flags > 3 {
            return input.invalid("a waiting request has unknown flags");
        }
        let lifetime = input.bytes.u64()?;
        let lifetime = if flags & 2 == 0 {
            Lifetime::Ttl(Duration::from_nanos(lifetime))
        } else {
            Lifetime::Session(self.find_session(input, lifetime)?)
        };
        let lock_delay = input.bytes.duration()?;
        let until = input.bytes.instant()?;
        let records = &mut self.table.records;
        if records.request_state(main, owner, request).is_some() {
            return input.invalid("a request waits twice");
        }
        let waiter = Waiter {
            owner: records.owners.retain(owner),
            request,
            mode: mode(flags & 1 != 0),
            lifetime,
            lock_delay,
            until,
        };
        self.table.insert_waiter(main, number, waiter);
        Ok(number)
    }

    fn find_session(&self, input: &Input<'_>, id: u64) -> Result<u32, RestoreError> {
        match self.table.records.find_session(SessionId(id)) {
            Some(at) => Ok(at),
            None => input.invalid("it belongs to an unknown session"),
        }
    }

    fn use_number(&mut self, input: &Input<'_>, number: u64) -> Result<(), RestoreError> {
        if number > self.table.last_number || !self.numbers.insert(number) {
            return input.invalid("the number of an alarm was never drawn, or is used twice");
        }
        Ok(())
    }

    /// Inserts the grants by token, as they were made. Returns those that have ended.
    fn insert_grants(&mut self) -> Result<BTreeMap<FencingToken, Ended>, RestoreError> {
        let mut ended = BTreeMap::new();
        let mut last = FencingToken::NONE;
        self.grants.sort_unstable_by_key(|grant| grant.new.token);
        for grant in core::mem::take(&mut self.grants) {
            let record = grant.record;
            let token = grant.new.token;
            let invalid = |what| Err(RestoreError::Invalid { record, what });
            if token == last {
                return invalid("two grants have the same token");
            }
            last = token;
            let records = &mut self.table.records;
            if grant.is_beside {
                let owner = records.owners.name(grant.new.owner);
                let state = records.request_state(grant.main, owner, grant.new.request);
                if state.is_some() {
                    return invalid("a request was granted and waits");
                }
                records.grant_beside(grant.main, grant.new);
            } else {
                records.grant(grant.main, grant.new);
            }
            if let Some(Ending {
                released,
                forget_at,
            }) = grant.ended
            {
                let grant = Ended {
                    record,
                    released,
                    forget_at,
                };
                ended.insert(token, grant);
            }
        }
        Ok(ended)
    }

    fn read_ended(
        &mut self,
        input: &mut Input<'_>,
        mut ended: BTreeMap<FencingToken, Ended>,
    ) -> Result<(), RestoreError> {
        let mut last = Instant::ORIGIN;
        while !ended.is_empty() {
            let token = FencingToken(input.bytes.u64()?);
            let Some(grant) = ended.remove(&token) else {
                return input.invalid(
                    "a token in the list of ended grants has not ended, or is there twice",
                );
            };
            if grant.forget_at < last {
                return Err(RestoreError::Invalid {
                    record: grant.record,
                    what: "the ended grants are not in order",
                });
            }
            last = grant.forget_at;
            if let Some(at) = self.table.records.find_token(token) {
                let records = &mut self.table.records;
                records.end(at, grant.released, grant.forget_at);
            }
        }
        Ok(())
    }
}

const fn mode(is_shared: bool) -> Mode {
    if is_shared {
        Mode::Shared
    } else {
        Mode::Exclusive
    }
}
