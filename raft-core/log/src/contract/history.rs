//! What a store was told, and whether it remembers.

use quorate_clocks::SplitMix64;
use quorate_raft_core::{Entry, EntryRef, Index};

use super::Violation;
use super::content::{Content, begins_with, outline};
use super::step::Step;
use crate::{LogStore, StoreError};

/// The calls since the store was opened for the first time.
pub(super) struct History {
    /// The number of the last step.
    pub(super) step: u64,
    /// The content after the last sync, and after each later step. The last one is the current
    /// content.
    states: Vec<Content>,
    /// The steps after the last sync.
    unsynced: Vec<Step>,
}

impl History {
    pub(super) fn new(content: Content) -> Self {
        Self {
            step: 0,
            states: vec![content],
            unsynced: Vec::new(),
        }
    }

    fn now(&self) -> Content {
        self.states.last().cloned().unwrap_or_default()
    }

    /// Whether everything is durable.
    pub(super) const fn is_synced(&self) -> bool {
        self.unsynced.is_empty()
    }

    /// Draws the next step. It may or may not reach the disk.
    pub(super) fn begin(&mut self, random: &mut SplitMix64) -> Step {
        let mut content = self.now();
        let step = Step::draw(&content, random);
        content.apply(&step);
        self.states.push(content);
        self.unsynced.push(step.clone());
        self.step += 1;
        step
    }

    /// The last step has succeeded.
    pub(super) fn succeeded(&mut self) {
        if self.unsynced.last().is_some_and(Step::syncs) {
            self.unsynced.clear();
            self.states.drain(..self.states.len() - 1);
        }
    }

    /// Does the next step, which must succeed.
    pub(super) fn advance(
        &mut self,
        store: &mut dyn LogStore,
        random: &mut SplitMix64,
    ) -> Result<(), Violation> {
        let step = self.begin(random);
        step.run(store)
            .map_err(|error| self.failed(&step, &error))?;
        self.succeeded();
        Ok(())
    }

    /// Compares the store with what was written. `random` chooses a range to read.
    pub(super) fn check(
        &self,
        store: &mut dyn LogStore,
        random: &mut SplitMix64,
    ) -> Result<(), Violation> {
        let content = self.now();
        let differences = content.differences(&self.read(store)?);
        if let Some(difference) = differences.into_iter().flatten().next() {
            let after = self.unsynced.last().map(Step::to_string);
            let after = after.unwrap_or_else(|| "a sync".to_owned());
            // If the difference goes away, reads do not see what is not synced.
            let is_late = store.sync().is_ok() && content.fits(&self.read(store)?);
            let rule = if is_late { 3 } else { self.rule_of_last_step() };
            return Err(self.broken(rule, format!("after {after}, the store has {difference}")));
        }
        let from = content.purged.0 + 1;
        let from = from + random.below(content.last().index.0.saturating_sub(from) + 2);
        let to = Index(from + random.below(10));
        let from = Index(from);
        let max_bytes = random.index(1_000);
        let is_wanted = |entry: &&Entry| (from..=to).contains(&entry.position.index);
        let expected: Vec<_> = content.entries.iter().filter(is_wanted).cloned().collect();
        let call = format!("entries({from}, {to}, {max_bytes})");
        let found = store.entries(from, to, max_bytes);
        let found = found.map_err(|error| self.failed(&call, &error))?;
        let returned = || format!("{call} returned {}", outline(&found));
        if !begins_with(&expected, &found) {
            let what = format!("{} instead of {}", returned(), outline(&expected));
            return Err(self.broken(3, what));
        }
        let all_but_last = found.split_last().map_or(&[][..], |(_, others)| others);
        let bytes: usize = all_but_last.iter().map(|entry| entry.payload.len()).sum();
        if found.is_empty() != expected.is_empty() || bytes > max_bytes {
            return Err(self.broken(10, returned()));
        }
        Ok(())
    }

    fn rule_of_last_step(&self) -> u32 {
        let before = self.states.iter().rev().nth(1);
        let last_before = before.map_or(Index::ZERO, |content| content.last().index);
        let replaces = |first: EntryRef<'_>| first.position.index <= last_before;
        match self.unsynced.last() {
            Some(Step::Write(persist)) if persist.snapshot.is_some() => 6,
            Some(Step::Write(persist)) if persist.entries.first().is_some_and(replaces) => 4,
            Some(Step::Purge(_)) => 7,
            _ => 3,
        }
    }

    /// Checks the store after it was opened again.
    pub(super) fn reopened(&mut self, store: &mut dyn LogStore) -> Result<(), Violation> {
        let found = self.read(store)?;
        if self.states.iter().any(|content| content.fits(&found)) {
            let opened = store.recover();
            opened.map_err(|error| self.failed("recovering the log", &error))?;
            *self = Self {
                step: self.step,
                ..Self::new(found)
            };
            return Ok(());
        }
        let states = self.states.iter();
        let differences: Vec<_> = states.map(|state| state.differences(&found)).collect();
        let is_possible = |part: usize| {
            differences
                .iter()
                .any(|parts| parts.get(part) == Some(&None))
        };
        let each_is_possible = (0..4).all(is_possible);
        let (rule, what) = if each_is_possible {
            (1, "has only a part of a write")
        } else {
            (2, "lacks a write, or has one that was replaced")
        };
        let synced = differences.into_iter().next().into_iter().flatten();
        let synced: Vec<_> = synced.flatten().collect();
        let unsynced: Vec<_> = self.unsynced.iter().map(Step::to_string).collect();
        let what = format!(
            "after it was opened again, the store {what}. Compared with the last sync, it has {}. \
             Calls after that sync: {}",
            synced.join(", and "),
            unsynced.join(", "),
        );
        Err(self.broken(rule, what))
    }

    fn read(&self, store: &mut dyn LogStore) -> Result<Content, Violation> {
        Content::read(store).map_err(|error| self.failed("reading the store", &error))
    }

    pub(super) fn broken(&self, rule: u32, what: String) -> Violation {
        Violation::Rule {
            rule,
            step: self.step,
            what,
        }
    }

    pub(super) fn failed(&self, call: impl ToString, error: &StoreError) -> Violation {
        Violation::Failed {
            step: self.step,
            call: call.to_string(),
            error: error.to_string(),
        }
    }
}
