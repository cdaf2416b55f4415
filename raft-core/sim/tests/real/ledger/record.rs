//! What has happened in a run, on all computers. Each promise is checked where its event is
//! recorded.
//!
//! `Stored::open` and `Default` take no context, so the record belongs to the thread. A run stays
//! on its thread.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::SystemTime;

use quorate_clocks::NodeId;
use quorate_raft::{Context, Index};
use quorate_raft_sim::real::Computer;

use crate::settings::Settings;

thread_local! {
    static RECORD: RefCell<Option<Record>> = const { RefCell::new(None) };
}

pub(super) struct Record {
    pub(super) settings: Arc<Settings>,
    /// The newest process of each computer, and the outside as 0.
    pub(super) computers: BTreeMap<NodeId, Computer>,
    /// The ids of the applied commands. The first has the place 1.
    pub(super) applied: Vec<u64>,
    places: BTreeMap<u64, u64>,
    /// By place.
    pub(super) stamps: BTreeMap<u64, Stamp>,
    /// Whether the only initial member has settings with which it takes another one.
    pub(super) may_grow: bool,
    /// Whether a member holds the first version.
    pub(super) is_held: bool,
    /// The member whose state was changed on purpose.
    pub(super) flawed: Option<NodeId>,
    /// The highest token before a restore.
    old_token: u64,
    /// The commands that must never run.
    refused: BTreeSet<u64>,
    last_id: u64,
    /// The highest place that a caller has seen.
    pub(super) seen: u64,
    tokens: BTreeSet<u64>,
    /// The members whose last status warned of an open seat, or of an unfinished founding.
    pub(super) warning: BTreeSet<NodeId>,
    /// The founder that is lost, or has never run.
    pub(super) lost: Option<NodeId>,
    /// The member that a joiner replaces.
    pub(super) replaced: Option<NodeId>,
    /// The initial members that begin with the first version, and with a release without bundles.
    pub(super) begin_old: Vec<NodeId>,
    /// The members that start with the second version.
    pub(super) upgraded: BTreeSet<NodeId>,
    /// The members that have had an own write acknowledged after the faults, in their current
    /// process.
    pub(super) have_written: BTreeSet<NodeId>,
    /// The last place that the subscriber of each member has seen, in its current process.
    pub(super) followed: BTreeMap<NodeId, u64>,
    /// The number of callers of each process that wait for something.
    pub(super) waiting: BTreeMap<NodeId, u64>,
}

/// The context of a command, and the version to which the state was migrated before it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Stamp {
    index: Index,
    entry: Index,
    pub(super) time: SystemTime,
    seed: u64,
    version: u32,
}

impl Stamp {
    pub(super) fn of(context: &Context, version: u32) -> Self {
        Self {
            index: context.index(),
            entry: context.entry(),
            time: context.time(),
            seed: context.seed(),
            version,
        }
    }
}

/// The thread has a record until this is dropped.
pub(super) struct Installed(());

impl Installed {
    pub(super) fn new(settings: Arc<Settings>) -> Self {
        RECORD.set(Some(Record {
            settings,
            computers: BTreeMap::new(),
            applied: Vec::new(),
            places: BTreeMap::new(),
            stamps: BTreeMap::new(),
            may_grow: false,
            is_held: false,
            flawed: None,
            old_token: 0,
            refused: BTreeSet::new(),
            last_id: 0,
            seen: 0,
            tokens: BTreeSet::new(),
            warning: BTreeSet::new(),
            lost: None,
            replaced: None,
            begin_old: Vec::new(),
            upgraded: BTreeSet::new(),
            have_written: BTreeSet::new(),
            followed: BTreeMap::new(),
            waiting: BTreeMap::new(),
        }));
        Self(())
    }
}

impl Drop for Installed {
    fn drop(&mut self) {
        RECORD.take();
    }
}

pub(super) fn with<R>(act: impl FnOnce(&mut Record) -> R) -> R {
    RECORD.with_borrow_mut(|record| act(record.as_mut().expect("a run stays on its thread")))
}

/// Fails the run if a check fails.
pub(super) fn check(act: impl FnOnce(&mut Record) -> Result<(), String>) {
    with(|record| act(record).unwrap_or_else(|what| record.computers[&NodeId(0)].fail(what)));
}

impl Record {
    /// A computer begins a new process.
    pub(super) fn start(&mut self, computer: &Computer) {
        let id = computer.id();
        self.computers.insert(id, computer.clone());
        self.have_written.remove(&id);
        self.followed.remove(&id);
        self.waiting.remove(&id);
    }

    pub(super) const fn new_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// A member applies a command at this place of its ledger.
    pub(super) fn apply(&mut self, place: u64, id: u64, token: Option<u64>) -> Result<(), String> {
        match self.applied.get(place as usize - 1) {
            Some(first) if *first == id => return Ok(()),
            Some(first) => {
                return Err(format!(
                    "members differ: place {place} has the commands {first} and {id}"
                ));
            }
            None => self.applied.push(id),
        }
        if let Some(first) = self.places.insert(id, place) {
            return Err(format!("twice: command {id} runs at {first} and {place}"));
        }
        // The leader of a token has applied all entries before its marker. No member had applied
        // this one, so it follows the marker.
        if let Some((token, newest)) = token.zip(self.tokens.last())
            && token < *newest
        {
            return Err(format!(
                "old token: command {id} runs with {token} after the marker of {newest}"
            ));
        }
        self.check_refusal(id)
    }

    pub(super) fn stamp(&mut self, place: u64, stamp: Stamp) -> Result<(), String> {
        let first = *self.stamps.entry(place).or_insert(stamp);
        if first != stamp {
            return Err(format!("contexts differ: {first:?} and {stamp:?}"));
        }
        match self.stamps.get(&(place - 1)) {
            Some(last)
                if last.index >= stamp.index
                    || last.time > stamp.time
                    || last.seed == stamp.seed =>
            {
                Err(format!("old context: {stamp:?} follows {last:?}"))
            }
            Some(last) if last.entry == stamp.entry => self.bundle(),
            _ => Ok(()),
        }
    }

    /// A member applies a bundle, which would stop an old release.
    fn bundle(&self) -> Result<(), String> {
        let is_old = |id: &&NodeId| !self.upgraded.contains(id) && self.replaced != Some(**id);
        if let Some(id) = self.begin_old.iter().find(is_old) {
            return Err(format!("early bundle: {id} is not upgraded"));
        }
        let outside = &self.computers[&NodeId(0)];
        outside.count("an entry has several commands");
        if !self.begin_old.is_empty() {
            outside.count("an upgrade has switched bundles on");
        }
        Ok(())
    }

    /// These members are said to differ.
    pub(super) fn accuse(&self, ids: impl IntoIterator<Item = NodeId>) -> Result<(), String> {
        match ids.into_iter().find(|id| Some(*id) != self.flawed) {
            Some(id) => Err(format!("false alarm: {id} is said to differ")),
            None => Ok(()),
        }
    }

    /// The number of commands up to the one with this index.
    pub(super) fn count_at(&self, index: Index) -> u64 {
        let later = self.stamps.values().filter(|stamp| stamp.index > index);
        (self.applied.len() - later.count()) as u64
    }

    /// A new cluster begins with the first `count` commands.
    pub(super) fn restore(&mut self, count: u64) {
        self.applied.truncate(count as usize);
        self.places.retain(|_, place| *place <= count);
        self.stamps.retain(|place, _| *place <= count);
        self.seen = count;
        self.old_token = self.tokens.last().copied().unwrap_or(0);
    }

    /// A caller got this place as the response. It had seen the place `seen` before its first
    /// attempt.
    pub(super) fn acknowledge(&mut self, id: u64, place: u64, seen: u64) -> Result<(), String> {
        self.seen = self.seen.max(place);
        match self.places.get(&id) {
            Some(real) if *real == place && place > seen => Ok(()),
            real => Err(format!(
                "wrong response: command {id} began after {seen} and got {place}, but has the \
                 place {real:?}"
            )),
        }
    }

    /// A caller was told that its command has run.
    pub(super) fn confirm(&self, id: u64) -> Result<(), String> {
        let place = self.places.get(&id).map(drop);
        place.ok_or_else(|| format!("never ran: command {id} has lost only its response"))
    }

    /// A caller was told that its command never runs.
    pub(super) fn refuse(&mut self, id: u64) -> Result<(), String> {
        self.refused.insert(id);
        self.check_refusal(id)
    }

    fn check_refusal(&self, id: u64) -> Result<(), String> {
        match self.places.get(&id).filter(|_| self.refused.contains(&id)) {
            Some(place) => Err(format!("refused: command {id} runs at {place}")),
            None => Ok(()),
        }
    }

    /// A linearizable read has found `count` commands. A caller had seen the place `seen` before it
    /// began.
    pub(super) fn read(&mut self, count: u64, seen: u64) -> Result<(), String> {
        self.seen = self.seen.max(count);
        if count < seen {
            return Err(format!("stale read: {count} commands after {seen}"));
        }
        Ok(())
    }

    /// A task starts on a leader.
    pub(super) fn lead(&mut self, token: u64) -> Result<(), String> {
        if token <= self.old_token {
            return Err(format!("low token: {token} after {}", self.old_token));
        }
        if !self.tokens.insert(token) {
            return Err(format!("same token: two tasks got {token}"));
        }
        Ok(())
    }
}
