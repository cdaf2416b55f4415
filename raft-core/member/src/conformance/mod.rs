//! Checks an implementation of [`Stored`]: first [alone](engine), and then in [members](cluster).

mod cluster;
mod engine;

use std::fmt::{Debug, Display};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_node::env::System;

use crate::backup::{Scratch, blocking};
use crate::entry::{Command, Purpose};
use crate::{Handles, StoreError, Stored};

/// Takes a [`Stored`] state through commits, restarts, copies, a transfer to another member, a
/// backup and a restore. The error begins with the rule that the state has broken. The docs of
/// [`Stored`](Stored#an-engine-without-transactions) have an example.
///
/// `command` returns the command with a number, from 0 to a few hundred. Let the commands change
/// every part of the state. `view` returns the whole content of the state, such as all its rows.
///
/// | rule | what must hold |
/// |---|---|
/// | `directory` | a state in an empty directory is new, also while another state is open |
/// | `determinism` | the same commands give the same responses and the same content |
/// | `notes` | after a restart, `notes` returns those since the last note 0, in the order of their numbers |
/// | `sync` | a restart keeps each transaction up to the last one with `must_sync` |
/// | `transaction` | a restart keeps the effects of a command exactly if it keeps their note |
/// | `copy` | a copy has the content and the notes of the moment of the call, and opens in another place. It keeps to the [limits](Stored::copy) |
/// | `transfer`, `backup`, `restore` | real members get the same content in these ways |
///
/// The check uses a temporary directory and free ports on loopback, and needs a tokio runtime with
/// I/O and time. A restart here drops the state and opens it again, so the check cannot see a
/// missing fsync, or a commit that a kill tears apart. `quorate_raft_sim::Trial` kills processes.
pub async fn check_stored<A: Stored, V: Debug + PartialEq + Send + 'static>(
    command: impl FnMut(u64) -> A::Command,
    view: impl Fn(&A) -> V + Send + Sync + 'static,
) -> Result<(), StoreError> {
    check_stored_with(command, view, Handles::default()).await
}

/// Like [`check_stored`], for a state that needs [`Handles`].
pub async fn check_stored_with<A: Stored, V: Debug + PartialEq + Send + 'static>(
    mut command: impl FnMut(u64) -> A::Command,
    view: impl Fn(&A) -> V + Send + Sync + 'static,
    handles: Handles,
) -> Result<(), StoreError> {
    if A::IN_MEMORY.is_some() {
        Err("this state lives in memory, so it has no `Stored` of its own to check")?;
    }
    let encode = |number| match Command::of::<A>(&command(number), Purpose::Write) {
        Ok(encoded) => Ok(encoded.bytes),
        Err(why) => Err(format!("command {number} is refused: {why}")),
    };
    let commands = (0..engine::STEPS as u64).map(encode);
    let env = System::current()?;
    let root = Scratch::new(&*env, &std::env::temp_dir().join("quorate-test"));
    let subject = Arc::new(Subject {
        commands: commands.collect::<Result<_, _>>()?,
        view: Box::new(view),
        handles,
        root,
    });
    let alone = Arc::clone(&subject);
    blocking(&env, move || engine::check(&alone)).await?;
    cluster::check(&env, &subject).await
}

/// What the user has given to the check.
struct Subject<A, V> {
    commands: Vec<Bytes>,
    view: Box<dyn Fn(&A) -> V + Send + Sync>,
    handles: Handles,
    root: Scratch,
}

impl<A: Stored, V> Subject<A, V> {
    fn command(&self, number: usize) -> Result<A::Command, StoreError> {
        Ok(Command::read::<A>(&self.commands[number])?)
    }

    /// Creates the directory with this name, unless it exists.
    fn directory(&self, name: &str) -> Result<PathBuf, StoreError> {
        let path = self.root.path.join(name);
        self.root.files.establish(&path)?;
        Ok(path)
    }

    fn open(&self, name: &str) -> Result<A, StoreError> {
        let opened = crate::replica::open(&self.directory(name)?, &self.handles);
        opened.map_err(failed("`Stored::open`"))
    }
}

pub(crate) fn migrate<A: Stored>(app: &mut A) -> Result<(), StoreError> {
    let migrated = (2..=A::VERSION).try_for_each(|to| app.upgrade(to));
    migrated.map_err(failed("`App::upgrade`"))
}

fn failed<E: Display>(what: &'static str) -> impl FnOnce(E) -> StoreError {
    move |error| format!("{what} has failed: {error}").into()
}

/// Puts the name of a rule and its words around an error.
fn breaks(rule: &'static str, words: &'static str) -> impl FnOnce(StoreError) -> StoreError {
    move |error| format!("{rule}: {words}. But {error}").into()
}

fn compare<V: Debug + PartialEq>(found: &V, expected: &V) -> Result<(), StoreError> {
    if found == expected {
        return Ok(());
    }
    Err(format!("the content is {found:?}, and should be {expected:?}").into())
}
