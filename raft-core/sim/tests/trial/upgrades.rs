//! Two versions of a queue, without a model.

use std::cell::Cell;
use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::panic::catch_unwind;
use std::time::SystemTime;

use quorate_raft::{App, Context, StoreError};
use quorate_raft_sim::Trial;
use quorate_test_kit::{bound, seeds};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, PartialEq)]
enum Mistake {
    None,
    /// No migration sets a field that has another value in `Default` than in serde.
    TwoDefaults,
    /// No migration sets a field that an old command changes.
    NewCounter,
    /// The migration depends on a number that all instances share, unless the queue is empty.
    RandomMigration,
    ChangedResponse,
    WrongSince,
    /// One response in a run depends on the order of a set with two elements.
    HashOrder,
    /// The state has a value that serde cannot read.
    Unreadable,
}

thread_local! {
    static MISTAKE: Cell<Mistake> = const { Cell::new(Mistake::None) };
    static MIGRATIONS: Cell<usize> = const { Cell::new(0) };
    /// How many commands the old type has applied.
    static OLD_COMMANDS: Cell<u64> = const { Cell::new(0) };
}

#[derive(Default, Deserialize, Serialize)]
struct Old {
    jobs: Jobs,
}

type Jobs = HashMap<u64, (SystemTime, Option<()>)>;

fn add(jobs: &mut Jobs, context: &Context) -> usize {
    jobs.insert(context.seed(), (context.time(), Some(())));
    jobs.len()
}

#[derive(Deserialize, Serialize)]
enum OldCommand {
    Add,
}

impl App for Old {
    type Command = OldCommand;
    type Response = usize;

    fn apply(&mut self, _: OldCommand) -> Result<usize, StoreError> {
        Err("it needs a context")?
    }

    fn apply_in(&mut self, _: OldCommand, context: &Context) -> Result<usize, StoreError> {
        OLD_COMMANDS.set(OLD_COMMANDS.get() + 1);
        Ok(add(&mut self.jobs, context))
    }
}

#[derive(Deserialize, Serialize)]
struct New {
    jobs: Jobs,
    #[serde(default)]
    limit: usize,
    #[serde(default)]
    added: usize,
    price: Option<Price>,
}

#[derive(Deserialize, Serialize)]
#[serde(tag = "type")]
enum Price {
    Fixed { amount: u128 },
}

impl Default for New {
    fn default() -> Self {
        Self {
            jobs: Jobs::new(),
            limit: 100,
            added: 0,
            price: None,
        }
    }
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
enum Command {
    Add,
    Limit,
}

impl App for New {
    type Command = Command;
    type Response = usize;
    const VERSION: u32 = 2;

    fn since(command: &Command) -> u32 {
        1 + u32::from(*command == Command::Limit && MISTAKE.get() != Mistake::WrongSince)
    }

    fn upgrade(&mut self, _: u32) -> Result<(), StoreError> {
        let shared = MIGRATIONS.replace(MIGRATIONS.get() + 1);
        (self.limit, self.added) = match MISTAKE.get() {
            Mistake::TwoDefaults => (self.limit, self.jobs.len()),
            Mistake::NewCounter => (100, self.added),
            Mistake::RandomMigration => (100, self.jobs.len() * shared),
            _ => (100, self.jobs.len()),
        };
        Ok(())
    }

    fn apply(&mut self, _: Command) -> Result<usize, StoreError> {
        Err("it needs a context")?
    }

    fn apply_in(&mut self, command: Command, context: &Context) -> Result<usize, StoreError> {
        if command == Command::Limit {
            return Ok(self.limit);
        }
        self.added += 1;
        self.price = (MISTAKE.get() == Mistake::Unreadable).then_some(Price::Fixed { amount: 1 });
        Ok(match (MISTAKE.get(), add(&mut self.jobs, context)) {
            (Mistake::ChangedResponse, count) => count + 1,
            (Mistake::HashOrder, 9) => Vec::from_iter(HashSet::from([0, 1]))[0],
            (_, count) => count,
        })
    }
}

fn run(mistake: Mistake, seeds: Range<u64>) {
    MISTAKE.set(mistake);
    Trial::commands::<New>(|random| match random.below(4) {
        0 => Command::Limit,
        _ => Command::Add,
    })
    .upgraded_from::<Old>()
    .seeds(seeds);
}

fn message(mistake: Mistake) -> String {
    let panic = catch_unwind(|| run(mistake, 1..20)).unwrap_err();
    *panic.downcast().unwrap()
}

#[test]
fn a_correct_upgrade_passes() {
    run(Mistake::None, seeds(0..bound(2, 12)));
    assert!(OLD_COMMANDS.get() > 10);
}

/// Every member begins with the first state of the old type, so none sees the new `Default`.
#[test]
fn members_agree_on_a_new_field_with_two_defaults() {
    run(Mistake::TwoDefaults, seeds(0..bound(2, 12)));
}

#[test]
fn mistakes_of_an_upgrade_are_named() {
    for (mistake, found, advice) in [
        (Mistake::NewCounter, "different states", "each new field"),
        (
            Mistake::RandomMigration,
            "different states",
            "old fields alone",
        ),
        (
            Mistake::ChangedResponse,
            "different responses",
            "the same in both types",
        ),
        (
            Mistake::WrongSince,
            "unknown variant `Limit`",
            "`App::since`",
        ),
    ] {
        let message = message(mistake);
        assert!(
            message.contains(found) && message.contains(advice),
            "{message}"
        );
    }
}

#[test]
fn a_rare_effect_of_a_hash_order_is_not_blamed_on_the_snapshot() {
    for _ in 0..bound(2, 6) {
        let message = message(Mistake::HashOrder);
        let is_named = message.starts_with("determinism: ") || message.starts_with("members: ");
        assert!(is_named, "{message}");
    }
}

#[test]
fn an_unreadable_state_is_named_by_its_field() {
    let message = message(Mistake::Unreadable);
    assert!(
        message.contains("in `price`") && !message.contains("skip"),
        "{message}"
    );
}
