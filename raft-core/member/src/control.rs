//! The control state: sessions, numbered writers, the cluster's version, format and time, the count
//! of bundled commands, and the fencing token. It is replicated beside the application's state, and
//! decides which commands reach the application, and with which index.
//!
//! The sessions are those of Ongaro, "Consensus: bridging theory and practice", 2014, section 6.3.
//! The control state depends only on the entries, so a change of its rules or constants needs a new
//! kind of [entry](crate::entry).

mod restore;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_idempotency::{
    ClientSessions, SessionBegin, SessionBeginError, SessionId, SessionRequest,
};
use quorate_raft_node::{Index, NodeId, StoreError};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::agreement::Window;
use crate::answer::{Effect, Failure, Outcome};
use crate::codec::{self, Encoding};
use crate::context::{Context, Time};
use crate::entry::{Bundle, Command, Entry, Numbered, SessionLimits, Ticket};
use crate::format::Format;

/// How far a sequence number may be ahead of the first open one of its session.
pub(crate) const WINDOW: u64 = 4_096;
pub(crate) const MAX_WRITERS: usize = 16_384;
const MAX_WRITER_RESPONSE_BYTES: usize = 4 << 10;

#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct ControlState {
    #[serde(deserialize_with = "read_sessions", serialize_with = "write_sessions")]
    sessions: ClientSessions,
    /// The key of each session, by its id.
    keys: BTreeMap<u64, u64>,
    writers: BTreeMap<u64, Writer>,
    /// The highest version that all members have announced.
    version: u32,
    /// What the members have announced to the current leader, while an upgrade is incomplete.
    announced: Vec<(NodeId, u32)>,
    /// The fencing token of the newest leader.
    token: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format_2: Option<Format2>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
struct Format2 {
    /// That of responses and of a state in memory.
    encoding: Encoding,
    time: Time,
    /// The writes of all bundles so far, without the first one of each. `None` until bundles are
    /// switched on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    extra_commands: Option<u64>,
}

/// The newest numbered command of a writer.
#[derive(Debug, Deserialize, Serialize)]
struct Writer {
    number: u64,
    fingerprint: u128,
    outcome: Outcome,
}

impl ControlState {
    pub(crate) fn new() -> Self {
        Self {
            sessions: ClientSessions::new(all_limits(SessionLimits::default())),
            keys: BTreeMap::new(),
            writers: BTreeMap::new(),
            version: 1,
            announced: Vec::new(),
            token: 0,
            format_2: None,
        }
    }

    /// Marks the first state of a new cluster, which a program of this version has made.
    pub(crate) fn found(&mut self, version: u32) {
        self.version = version;
        self.format_2.get_or_insert_default().encoding = Encoding::Second;
    }

    /// The time of the newest command.
    pub(crate) fn time(&self) -> SystemTime {
        let micros = self.format_2.map_or(0, |format| format.time.now);
        SystemTime::UNIX_EPOCH + Duration::from_micros(micros)
    }

    pub(crate) fn format(&self) -> Format {
        match self.format_2 {
            None if self.token == 0 && self.keys.is_empty() => Format::Unset,
            None => Format::Released,
            Some(rules) if rules.encoding == Encoding::First => Format::Timed,
            Some(_) => Format::Exact,
        }
    }

    /// Has no effect in format 1.
    pub(crate) fn begin_bundles(&mut self) {
        if let Some(rules) = &mut self.format_2 {
            rules.extra_commands.get_or_insert(0);
        }
    }

    pub(crate) fn has_bundles(&self) -> bool {
        (self.format_2).is_some_and(|rules| rules.extra_commands.is_some())
    }

    pub(crate) fn extra_commands(&self) -> u64 {
        (self.format_2.and_then(|rules| rules.extra_commands)).unwrap_or(0)
    }

    /// Converts an index of the log to the [numbering of commands](Context::index). For the last
    /// applied entry, that is the index of its last command. For the next entry, it is that of its
    /// first command. Earlier entries have had another count.
    pub(crate) fn command_index(&self, entry: Index) -> Index {
        Index(entry.0.saturating_add(self.extra_commands()))
    }

    /// The first byte of snapshots and notes. 0.1.4 would skip the count of a state with bundles,
    /// and give out its indexes again, but it refuses the number 3.
    pub(crate) fn format_number(&self) -> u8 {
        1 + u8::from(self.format_2.is_some()) + u8::from(self.has_bundles())
    }

    /// Appends this state as MessagePack. A window becomes its last field.
    pub(crate) fn save(&self, out: Vec<u8>, window: Option<Window>) -> Vec<u8> {
        let start = out.len();
        let mut out = codec::write_own(out, self);
        let Some(window) = window else {
            return out;
        };
        // The first byte of a map with fewer than 16 fields has their number.
        debug_assert!(matches!(out[start], 0x80..0x8f));
        out[start] += 1;
        codec::write_own(codec::write_own(out, &"window"), &window)
    }

    /// 0.1.4 has saved the state and the window as a pair.
    pub(crate) fn load(bytes: &[u8]) -> Result<(Self, Option<Window>), String> {
        #[derive(Deserialize)]
        struct Beside {
            window: Option<Window>,
        }
        match bytes {
            [0x92, ..] => codec::read_own(bytes),
            _ => Ok((
                codec::read_own(bytes)?,
                codec::read_own::<Beside>(bytes)?.window,
            )),
        }
    }

    pub(crate) fn encoding(&self) -> Encoding {
        self.format_2.unwrap_or_default().encoding
    }

    pub(crate) const fn token(&self) -> u64 {
        self.token
    }

    pub(crate) const fn version(&self) -> u32 {
        self.version
    }

    pub(crate) fn sessions(&self) -> usize {
        self.keys.len()
    }

    /// Applies the entry at this index of the log. Calls `run` for each command that must run.
    pub(crate) fn apply(
        &mut self,
        index: Index,
        entry: &Entry,
        mut run: impl FnMut(&[u8], &Context) -> Result<Outcome, StoreError>,
    ) -> Result<Effect, StoreError> {
        let index = self.command_index(index);
        match entry {
            Entry::Open { key } => return Ok(self.open(*key)),
            Entry::Write(ticket, command) => {
                return self.write(index, ticket, command, |at| run(&command.bytes, at));
            }
            Entry::Bundle(bundle) => return self.bundle(index, bundle, run).map(Effect::Bundle),
            Entry::Bundles => self.begin_bundles(),
            Entry::Lead { floor, limits } => {
                self.token = self.token.saturating_add(1).max(*floor);
                self.sessions.set_limits(all_limits(*limits));
                self.announced.clear();
                return Ok(Effect::Number(self.token));
            }
            Entry::Tick { elapsed } => {
                let sessions = &mut self.sessions;
                sessions.expire(sessions.now().saturating_add(*elapsed), usize::MAX);
                self.keys
                    .retain(|id, _| sessions.deadline(SessionId(*id)).is_some());
            }
            Entry::Versions(announced) => {
                let versions = || announced.iter().map(|(_, version)| *version);
                self.version = self.version.max(versions().min().unwrap_or(0));
                self.announced.clear();
                if versions().any(|version| version > self.version) {
                    self.announced.clone_from(announced);
                }
            }
            Entry::Format {
                encoding, stamp, ..
            } => {
                let rules = self.format_2.get_or_insert_default();
                rules.encoding = rules.encoding.max(*encoding);
                rules.time.advance(*stamp);
            }
        }
        Ok(Effect::Number(0))
    }

    /// At the limit, other sessions end. Their callers open new ones, so short-lived clients cannot
    /// lock anybody out. In format 1, the oldest one ends.
    fn open(&mut self, key: u64) -> Effect {
        let mut now = self.sessions.now();
        if self.format_2.is_some() {
            self.close_idlest();
            // So the deadlines show which sessions have written since this one began.
            now = now.saturating_add(Duration::from_nanos(1));
        }
        while self.sessions.len() >= self.sessions.limits().sessions
            && let Some((oldest, _)) = self.keys.pop_first()
        {
            let _ = self.sessions.close(now, SessionId(oldest));
        }
        let Ok(SessionId(id)) = self.sessions.open(now) else {
            return Effect::Busy;
        };
        self.keys.insert(id, key);
        Effect::Number(id)
    }

    /// Makes room for a session, and for a 64th of the limit, so that one sort serves many.
    fn close_idlest(&mut self) {
        let sessions = &mut self.sessions;
        let keys = &mut self.keys;
        let limit = sessions.limits().sessions;
        let Some(excess) = sessions.len().checked_sub(limit) else {
            return;
        };
        let mut ids = Vec::from_iter(keys.keys().copied());
        ids.sort_by_cached_key(|id| (sessions.deadline(SessionId(*id)), Reverse(*id)));
        for id in ids.into_iter().take((excess + 1 + limit / 64) as usize) {
            keys.remove(&id);
            let _ = sessions.close(sessions.now(), SessionId(id));
        }
    }

    /// Applies one attempt of a write.
    ///
    /// Invariant: a command runs at most once for each ticket, however many attempts are in the log
    /// (thesis §6.3). All members decide alike, because the decision reads only this state. Even
    /// the time comes from entries.
    fn write(
        &mut self,
        index: Index,
        ticket: &Ticket,
        command: &Command,
        run: impl FnOnce(&Context) -> Result<Outcome, StoreError>,
    ) -> Result<Effect, StoreError> {
        // Without its session, nothing shows whether the command has run, so it must not run. The
        // key catches a session id that was reused after a recovery.
        if self.keys.get(&ticket.session.id) != Some(&ticket.session.key) {
            return Ok(Effect::NoSession);
        }
        match (&mut self.format_2, command.stamp) {
            (Some(rules), Some(stamp)) => rules.time.advance(stamp),
            // Its member has not seen the new format yet. The time may be hours old.
            (Some(_), None) => return Ok(Effect::Busy),
            (None, _) => {}
        }
        let context = Context::at(index, self.time(), ticket.session.key);
        let now = self.sessions.now();
        let session = SessionId(ticket.session.id);
        let request = SessionRequest {
            session,
            sequence: ticket.sequence,
            first_unacknowledged: ticket.first_open,
            fingerprint: None,
        };
        // The session is asked before `settled` checks the token and the version. A retry must get
        // the outcome of the first attempt, even if the command would be refused now.
        let outcome = match self.sessions.begin(now, &request) {
            Ok(SessionBegin::Run) => {
                // A refusal is recorded too. Otherwise a delayed attempt could run after the caller
                // was told that the command never will.
                let outcome = match self.settled(command) {
                    Some(outcome) => outcome,
                    None => self.remember(command.numbered, run(&context)?),
                };
                let kept = outcome.0.clone();
                self.sessions
                    .complete(now, session, ticket.sequence, kept)?;
                outcome
            }
            Ok(SessionBegin::Replay(outcome)) => Outcome(outcome),
            // The first attempt is settled, but the session had no room to keep its outcome.
            Ok(SessionBegin::AlreadyApplied) => Failure::Forgotten.into(),
            Err(SessionBeginError::NoSession { .. }) => return Ok(Effect::NoSession),
            // Nobody waits for the answer to a number that is too old.
            Ok(SessionBegin::TooOld { .. } | SessionBegin::InProgress) | Err(_) => {
                return Ok(Effect::Busy);
            }
        };
        Ok(Effect::Settled(outcome))
    }

    /// Applies the writes of a bundle, whose first command has the index `first`.
    ///
    /// Invariant: each write has the effect that it would have as an entry of its own, because its
    /// retry can be in another bundle, or in none. Each takes an index, even if it does not run.
    fn bundle(
        &mut self,
        first: Index,
        bundle: &Bundle,
        mut run: impl FnMut(&[u8], &Context) -> Result<Outcome, StoreError>,
    ) -> Result<Vec<Effect>, StoreError> {
        let Some(rules) = &mut self.format_2 else {
            // Format 1 has no place for the count, and no member packs its writes.
            return Ok(vec![Effect::Busy; bundle.count()]);
        };
        let extra = rules.extra_commands.get_or_insert(0);
        *extra = extra.saturating_add(bundle.count() as u64 - 1);
        let index_of = |offset: usize| Index(first.0.saturating_add(offset as u64));
        let mut effects = Vec::with_capacity(bundle.count());
        let mut writes = bundle.writes();
        while let Some(command) = writes.advance() {
            let ticket = writes.ticket;
            let mut has_run = false;
            let effect = self.write(index_of(effects.len()), &ticket, &writes.command, |at| {
                has_run = true;
                run(command, at)
            });
            effects.push(effect?);
            if !(has_run && writes.is_followed()) {
                continue;
            }
            // The writes that follow have the session, the acknowledgement, the token and the
            // version of one that has just run, so they pass the same checks. A repeated stamp does
            // not move the time. The sessions stop at a number that needs a decision.
            let time = self.time();
            let session = SessionId(ticket.session.id);
            (self.sessions).run_consecutive(session, ticket.sequence + 1, |sequence| {
                let command = writes.is_followed().then(|| writes.advance())??;
                debug_assert_eq!(sequence, writes.ticket.sequence);
                let context = Context::at(index_of(effects.len()), time, ticket.session.key);
                Some(run(command, &context).map(|outcome| {
                    effects.push(Effect::Settled(outcome.clone()));
                    outcome.0
                }))
            })?;
        }
        debug_assert_eq!(effects.len(), bundle.count());
        Ok(effects)
    }

    /// The outcome of a command that must not run.
    fn settled(&self, command: &Command) -> Option<Outcome> {
        if let Some(numbered) = command.numbered {
            // A number catches the repetitions that a session cannot see, such as those after a
            // restart of the caller. Like the session, it comes before the refusals below.
            match self.writers.get(&numbered.writer) {
                None if self.writers.len() >= MAX_WRITERS => {
                    return Some(Failure::TooManyWriters.into());
                }
                Some(last) if numbered.number > last.number => {}
                Some(last)
                    if (numbered.number, numbered.fingerprint)
                        == (last.number, last.fingerprint) =>
                {
                    return Some(last.outcome.clone());
                }
                Some(last) => return Some(Failure::NumberUsed(last.number).into()),
                None => {}
            }
        }
        if command.token.is_some_and(|token| token != self.token) {
            return Some(Failure::Fenced.into());
        }
        (command.since > self.version).then(|| {
            let announced = self.announced.iter().copied();
            let older = announced.filter(|(_, version)| *version < command.since);
            Failure::NeedsUpgrade(older.collect()).into()
        })
    }

    fn remember(&mut self, numbered: Option<Numbered>, outcome: Outcome) -> Outcome {
        if let Some(numbered) = numbered {
            debug_assert!(
                self.writers.get(&numbered.writer).map(|it| it.number) < Some(numbered.number)
            );
            let writer = Writer {
                number: numbered.number,
                fingerprint: numbered.fingerprint,
                outcome: if outcome.0.len() > MAX_WRITER_RESPONSE_BYTES {
                    Failure::ResponseDropped.into()
                } else {
                    outcome.clone()
                },
            };
            self.writers.insert(numbered.writer, writer);
        }
        outcome
    }
}

const fn all_limits(limits: SessionLimits) -> quorate_idempotency::SessionLimits {
    quorate_idempotency::SessionLimits {
        sessions: limits.sessions,
        idle: limits.idle,
        window: WINDOW,
        requests: 4_000_000,
        responses_per_session: WINDOW,
        response_bytes_per_session: 8 << 20,
        response_bytes: 256 << 20,
    }
}

fn write_sessions<S: Serializer>(sessions: &ClientSessions, out: S) -> Result<S::Ok, S::Error> {
    sessions.snapshot().serialize(out)
}

fn read_sessions<'de, D: Deserializer<'de>>(from: D) -> Result<ClientSessions, D::Error> {
    ClientSessions::restore(&Bytes::deserialize(from)?).map_err(serde::de::Error::custom)
}
