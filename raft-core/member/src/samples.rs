//! Checks the types of a program against samples of its earlier versions.

mod file;
mod rules;

use std::fmt;
use std::io::ErrorKind;
use std::path::Path;

use quorate_raft_node::Index;

use self::file::{Kind, Sample};
use crate::codec::{self, Encoding};
use crate::entry::{Command, Purpose};
use crate::snapshot::ReadBack;
use crate::{Context, StoreError, Stored};

/// The [time](Context::time) of all commands, in microseconds after 1970.
const MICROS: u64 = 1_800_000_000_000_000;

/// Checks in a unit test that the types of a program follow the rules of
/// [upgrades](crate::App#upgrades) and rollbacks. The error names each field and its rule.
///
/// The call applies `commands` to `state`. Its first run at each [`VERSION`](crate::App::VERSION)
/// adds the commands, their responses and the resulting state to `file`, as text. **Commit that
/// file.** Each later run checks the program against all samples in it.
///
/// ```
/// # use std::collections::BTreeMap;
/// # use quorate_raft::{App, StoreError, check_upgrades};
/// # use serde::{Deserialize, Serialize};
/// # #[derive(Default, Deserialize, Serialize)]
/// # struct Bank { accounts: BTreeMap<String, u64> }
/// # #[derive(Deserialize, Serialize)]
/// # enum Command { Deposit { to: String, amount: u64 }, Audit }
/// # impl App for Bank {
/// #     type Command = Command;
/// #     type Response = u64;
/// #     fn apply(&mut self, command: Command) -> Result<u64, StoreError> {
/// #         if let Command::Deposit { to, amount } = command {
/// #             *self.accounts.entry(to).or_default() += amount;
/// #         }
/// #         Ok(self.accounts.values().sum())
/// #     }
/// # }
/// # let directory = tempfile::tempdir()?;
/// # std::env::set_current_dir(&directory)?;
/// let deposit = Command::Deposit { to: "ann".into(), amount: 100 };
/// check_upgrades("tests/samples.txt", Bank::default(), [deposit, Command::Audit])?;
/// # Ok::<(), StoreError>(())
/// ```
///
/// | sample | rule |
/// |---|---|
/// | each old one | the program reads it, and writes all its fields again, with the same names and values |
/// | an old command | it gets no further field, while [`since`](crate::App::since) lets it reach the old members |
/// | a new command | the version that `since` returns has samples with all its variants and fields |
/// | a response | it changes only with a new version |
/// | the state | it comes back unchanged from its snapshot, after each command |
///
/// The check sees only what the samples show. So use each variant of the commands and responses,
/// fill each `Option`, and leave something in each collection of the state. It does not notice that
/// a command does something else, or that a widened type has values that the old one cannot read.
/// `quorate_raft_sim::Trial` runs two versions side by side.
///
/// The call changes no sample in the file. While a version is not released, delete its part of the
/// file to save it again.
///
/// As in [`Member::for_test`](crate::Member::for_test), the `Default` of a state in memory gets the
/// migrations. If the state needs [`Handles`](crate::Handles), attach them first. Open a state on
/// disk in a temporary directory. Only its commands and responses are checked.
#[allow(clippy::disallowed_methods, reason = "it runs in a test of the user")]
pub fn check_upgrades<A: Stored>(
    file: impl AsRef<Path>,
    state: A,
    commands: impl IntoIterator<Item = A::Command>,
) -> Result<(), StoreError> {
    let path = file.as_ref();
    let check = || -> Result<(), StoreError> {
        let mut text = match std::fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => file::HEADER.to_owned(),
            text => text?,
        };
        let saved = file::parse(&text)?;
        let current = take_samples(state, commands)?;
        let new = rules::check::<A>(&saved, &current)?;
        if !new.is_empty() {
            file::append(&mut text, saved.last(), &new);
            path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            std::fs::write(path, text)?;
        }
        Ok(())
    };
    check().map_err(|error| Failure(format!("{}: {error}", path.display())).into())
}

/// A test prints its error with `Debug`, which would escape the quotes and the ends of lines.
#[derive(thiserror::Error)]
#[error("{0}")]
struct Failure(String);

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn take_samples<A: Stored>(
    mut state: A,
    commands: impl IntoIterator<Item = A::Command>,
) -> Result<Vec<Sample>, StoreError> {
    let is_default = |memory: crate::app::InMemory<A>| {
        (memory.hash)(&state).is_ok_and(|hash| (memory.hash)(&(memory.create)()) == Ok(hash))
    };
    if A::IN_MEMORY.is_some_and(is_default) {
        crate::conformance::migrate(&mut state)?;
    }
    let sample = |kind, bytes| Sample {
        version: A::VERSION,
        kind,
        bytes,
    };
    let mut samples = Vec::new();
    let mut last_state = None;
    for (number, command) in (1..).zip(commands) {
        let run = || -> Result<_, StoreError> {
            let command = Command::of::<A>(&command, Purpose::Write)?.bytes;
            let context = Context::of(Index(number), MICROS, 0);
            let response = state.apply_in(Command::read::<A>(&command)?, &context)?;
            let mut bytes = Vec::new();
            codec::write_readable(Encoding::Second, &mut bytes, &response)?;
            let hash = codec::hash(&codec::read::<A::Response>(&bytes)?)?;
            samples.push(sample(Kind::Command, command.into()));
            samples.push(sample(Kind::Response { hash }, bytes));
            snapshot(&state)
        };
        last_state = { run }().map_err(|error| format!("at command {number}: {error}"))?;
    }
    if samples.is_empty() {
        Err("the check needs at least one command")?;
    }
    samples.extend(last_state.map(|bytes| sample(Kind::State, bytes)));
    Ok(samples)
}

/// `None` for a state on disk.
fn snapshot<A: Stored>(state: &A) -> Result<Option<Vec<u8>>, StoreError> {
    let Some(memory) = A::IN_MEMORY else {
        return Ok(None);
    };
    let read_back = ReadBack::default();
    let save = || (memory.freeze)(state, Encoding::Second, Vec::new(), read_back.clone());
    // Like a member, try again, because the second attempt can choose another encoding.
    let bytes = save().into_bytes().or_else(|_| save().into_bytes())?;
    Ok(Some(bytes.into()))
}
