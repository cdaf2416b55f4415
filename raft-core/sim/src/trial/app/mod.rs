//! Trials of an [`App`](quorate_raft::App). Alone, it is examined like any state machine. In a
//! cluster, it runs in members.

mod commands;
mod member;
mod on_files;

use core::fmt::Debug;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use quorate_consistency::Model;
use quorate_raft::seam::Alone;
use quorate_raft::{Handles, Stored};

use super::board::Application;
use super::instance::{InMemory, Machine};
use super::proxy::Proxy;
use super::script::Way;
use super::{Draw, Random, Read, Trial};
use crate::Outcome;

/// A trial of an [`App`](quorate_raft::App), from [`Trial::app`].
pub struct AppTrial<A: Stored, M: Model> {
    trial: Trial<Alone<A>, M>,
    input: Option<Rc<Draw<M::Input>>>,
    read: Option<SharedRead<A, M::Input, M::Output>>,
}

type SharedRead<A, I, O> = Rc<Read<A, I, O>>;

impl<M> Trial<Proxy, M>
where
    M: Model<Key: Debug, Input: Debug + 'static, Output: Debug + PartialEq + 'static>,
{
    /// A trial of an [`App`](quorate_raft::App), in memory or [`Stored`]. The [crate
    /// docs](crate#test-your-app) have an example.
    ///
    /// Each computer runs the [`Member`](quorate_raft::Member) that runs in production. Callers
    /// read on any member. They write on any member, or through a [`Client`](quorate_raft::Client)
    /// whose requests and answers get lost or late. Clients restart, and some callers drop their
    /// futures. A caller repeats a command only after an error that says that the command never
    /// runs.
    ///
    /// The faults and the [names of mistakes](Trial#what-it-finds) are those of any trial. Members
    /// must also give the same response to each command. A `Stored` state has real files, and is
    /// killed in other processes, as in [`durable`](Trial::durable). The trial copies those files
    /// while the state is open, so the engine must not change them on threads of its own.
    /// [`check_stored`](quorate_raft::check_stored) has no such limit, and adds backups.
    ///
    /// The model sees each input as a new command. So if you use
    /// [`App::number`](quorate_raft::App::number), draw a new writer for each.
    pub fn app<A: Stored>(model: M) -> AppTrial<A, M> {
        Self::app_with(model, Handles::default())
    }

    /// Like [`app`](Self::app), for a state that needs [`Handles`]. All members get these.
    pub fn app_with<A: Stored>(model: M, handles: Handles) -> AppTrial<A, M> {
        let own = handles.clone();
        let mut trial = if A::IN_MEMORY.is_some() {
            let create = move || -> Result<Machine, String> {
                let first = Alone::<A>::first(&own)
                    .map_err(|error| format!("stops: `App::attach` or `App::upgrade`: {error}"))?;
                Ok(Box::new(InMemory(first)))
            };
            Trial::of(Rc::new(create), model)
        } else {
            let open = move |directory: &Path| Alone::<A>::open(directory, &own);
            Trial::on_disk(Rc::new(open), model)
        };
        trial.app = Some(Application {
            serve: member::process::<A, A>(),
            serve_old: None,
            look: None,
            handles,
        });
        AppTrial {
            trial,
            input: None,
            read: None,
        }
    }
}

impl<A, M> AppTrial<A, M>
where
    A: Stored,
    M: Model<Key: Debug, Input: Debug + 'static, Output: Debug + PartialEq + 'static>,
{
    /// Sets how to draw an input of the model. It must depend only on the random numbers.
    #[must_use]
    pub fn input(mut self, input: impl Fn(&mut Random) -> M::Input + 'static) -> Self {
        let input = Rc::new(input);
        self.input = Some(input.clone());
        self.trial = self.trial.input(move |random| input(random));
        self.with_look()
    }

    /// Sets how an input becomes a command. Inputs without a command are reads.
    #[must_use]
    pub fn command(mut self, command: impl Fn(&M::Input) -> Option<A::Command> + 'static) -> Self {
        self.trial = self.trial.command(move |input| {
            let encoded = Alone::<A>::encode(&command(input)?);
            Some(encoded.unwrap_or_else(|why| panic!("command: {input:?} is refused: {why}")))
        });
        self
    }

    /// Sets how a read looks at the state, as in [`Member::read`](quorate_raft::Member::read). To
    /// test [`App::query`](quorate_raft::App::query), call it here.
    #[must_use]
    pub fn read(mut self, read: impl Fn(&A, &M::Input) -> M::Output + 'static) -> Self {
        let read = Rc::new(read);
        self.read = Some(read.clone());
        self.trial = self.trial.read(move |alone, input| read(&alone.app, input));
        self.with_look()
    }

    /// Sets how the response to a command becomes an output of the model. By default it is the
    /// output.
    #[must_use]
    pub fn output(
        mut self,
        output: impl Fn(A::Response, &M::Input) -> M::Output + 'static,
    ) -> Self {
        self.trial = self.trial.output(output);
        self
    }

    /// Tests a rolling upgrade. Each cluster begins with `Old`, the type of your last release. Each
    /// member restarts with `A` at a time of its own, while callers write and faults happen.
    ///
    /// Old and new members must give the same responses. States in memory must be equal once
    /// [`App::upgrade`](quorate_raft::App::upgrade) has run. The callers have the type `A`: they
    /// read only on new members, and give up a command that needs the upgrade. So draw old and new
    /// commands. The model cannot tell when the migration runs.
    #[must_use]
    pub fn upgraded_from<Old: Stored>(mut self) -> Self {
        if let Some(app) = &mut self.trial.app {
            app.serve_old = Some(member::process::<A, Old>());
        }
        self
    }

    /// Like [`Trial::pages`].
    #[must_use]
    pub fn pages(mut self, directory: impl Into<PathBuf>) -> Self {
        self.trial = self.trial.pages(directory);
        self
    }

    /// Like [`Trial::seeds`].
    ///
    /// # Panics
    ///
    /// At the first mistake, with a message that describes it.
    #[track_caller]
    pub fn seeds(&self, seeds: impl IntoIterator<Item = u64>) -> Outcome {
        self.trial.seeds(seeds)
    }

    fn with_look(mut self) -> Self {
        let both = self.input.clone().zip(self.read.clone());
        if let Some((app, (input, read))) = self.trial.app.as_mut().zip(both) {
            app.look = Some(Rc::new(move |state, random| {
                let state = state.downcast_ref().expect("the state is an `A`");
                Box::new(read(state, &input(random)))
            }));
        }
        self
    }
}

impl<A: Stored, M: Model> Debug for AppTrial<A, M> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("AppTrial").finish_non_exhaustive()
    }
}

/// The message of a mistake names the methods of a state machine. Returns what they are in an
/// application.
pub(super) fn advice(what: &str) -> &'static str {
    match what.split_once(':').map_or("", |(name, _)| name) {
        "position" => {
            "In a `Stored` state, the note has the position. `commit` must save each note in the \
             transaction of its commands, and sync if `must_sync` is set. `copy` must include the \
             notes.\n"
        }
        // An error of the encoding names its own cause.
        "snapshot" if !what.starts_with(Way::Restored.mistake(false, false)) => "",
        "snapshot" | "read after restore" => {
            "The snapshot of an `App` in memory is what serde writes: look for `#[serde(skip)]`, \
             and for `untagged` variants that look alike. A `cheap_copy` must be complete. The \
             snapshot of a `Stored` state is its `copy`.\n"
        }
        "linearizability" => {
            "If a member answers wrongly after a restart or a snapshot, look for `#[serde(skip)]` \
             in its state.\n"
        }
        "frozen view" => "The view of an `App` in memory is its `cheap_copy`.\n",
        _ => "",
    }
}

/// What to look for if only a cluster shows a mistake, and that cluster is upgraded.
pub(super) fn upgrade_advice(what: &str) -> &'static str {
    match what.split_once(':').map_or("", |(name, _)| name) {
        "members" | "linearizability" => {
            "The members were upgraded one by one. An old command must do the same in both types. \
             `App::upgrade` must set each new field from the old fields alone, and no answer may \
             depend on a new field before that.\n"
        }
        "command" | "stops" => {
            "The members were upgraded one by one. A new command needs a higher `App::VERSION` and \
             `App::since`, and a new field needs `#[serde(default)]`.\n"
        }
        _ => "",
    }
}
