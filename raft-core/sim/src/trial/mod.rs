//! Simulates the state machine of a user, and judges what clients saw.

mod app;
mod board;
mod clients;
mod cluster;
mod examine;
mod files;
mod instance;
mod kills;
mod members;
mod on_disk;
mod proxy;
mod random;
mod report;
mod run;
mod script;
mod state;

use core::any::{Any, type_name};
use core::cell::Cell;
use core::fmt::Debug;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use bytes::Bytes;
use quorate_consistency::Model;
use quorate_raft_core::Position;
use quorate_raft_node::{Durable, DurableStateMachine, Replicated, StateMachine, StoreError};
use quorate_sim::Draws;

use self::board::Application;
use self::files::Files;
use self::instance::{InMemory, Machine, Response};
use self::on_disk::{OnDisk, Open};
use self::script::Script;

pub use self::app::AppTrial;
pub use self::random::Random;
use crate::Outcome;

/// Tests your state machine in simulated Raft clusters where everything fails.
///
/// Each member is the [`Node`](quorate_raft_node::Node) that runs in production, with its log and
/// its snapshot files on a simulated disk. What clients saw must be linearizable according to your
/// model. The [crate docs](crate) have an example.
///
/// # What a seed runs
///
/// 1. **Three nodes with faults**, for one simulated second, or for five if the seed is a multiple
///    of 4. Four clients propose on the leader, and read from any member with
///    [`ReadLevel::Anywhere`](quorate_raft_node::ReadLevel::Anywhere). The seed chooses a mix of
///    faults: processes die and lose power, also inside a file operation; disks are slow, full or
///    fail; threads stall; messages are lost, late or duplicated; links are cut. Each node takes a
///    snapshot about every 8 entries, for restarts and for members that are behind.
/// 2. **The same nodes without faults**, until the clients have their answers and all members have
///    caught up.
/// 3. **Your state machine alone**, with 40 inputs. Batches, snapshots and crashes must not change
///    its answers.
///
/// Time, tasks, threads, the network and the disk are simulated, and everything runs on the calling
/// thread. It needs no tokio runtime, and also works inside one. The members stay the same, and
/// there is no [`Host`](quorate_raft_node::Host).
///
/// Your code never sees an error of the simulated disk. A view of `freeze` writes into memory. A
/// snapshot is read into memory, and then passed to `restore` or to `restore_from`. A state on disk
/// has real files: see [`durable`](Self::durable).
///
/// # What it finds
///
/// A trial fails with the name of the mistake, the few steps that show it, and the seed that
/// repeats it:
///
/// | name | mistake |
/// |---|---|
/// | `determinism` | the result of a command depends on a clock, randomness, the environment, or the order of a `HashMap` |
/// | `hash order` | a response has its parts in the order of a `HashMap` |
/// | `batches` | the result depends on how the commands are divided into batches, or a command has no response |
/// | `snapshot` | a snapshot lacks a part of the state, or cannot be restored |
/// | `read after restore` | `restore` does not bring back what a read uses, such as a cache |
/// | `old data` | `restore` keeps a part of the state before it |
/// | `frozen view` | later commands change a view of `freeze` |
/// | `position` | a state on disk does not match its position, after a crash or in a copy |
/// | `members` | members that applied the same commands have different states, or an `App` gives different responses |
/// | `stops` | the code of an [`App`](Self::app) returns an error or panics in a member |
/// | `linearizability` | a response or a read contradicts the model |
///
/// A failure with the name `quorate` is a bug in this library, and not in your state machine.
///
/// The members are compared after every 8th entry, and at the end. States are compared by their
/// [digests](StateMachine::digest). Without digests, states in memory are compared by their
/// snapshots, unless these have the same bytes in another order, or change when they are restored
/// and taken again.
pub struct Trial<S: Replicated, M: Model> {
    create: Rc<Create>,
    /// Only for state on disk.
    reopen: Option<Rc<Reopen>>,
    /// Only for an `App`.
    app: Option<Application>,
    model: M,
    input: Box<Draw<M::Input>>,
    command: Box<Encode<M::Input>>,
    read: Box<Read<S::View, M::Input, M::Output>>,
    output: Box<Convert<S::Response, M::Input, M::Output>>,
    pages: Option<PathBuf>,
    /// Whether the bytes of a snapshot depend on the state alone, as far as is known.
    has_stable_snapshots: Cell<bool>,
}

type Create = dyn Fn() -> Result<Machine, String>;
type Reopen = dyn Fn(Files) -> Result<(Machine, Position), String>;
type Draw<I> = dyn Fn(&mut Random) -> I;
type Encode<I> = dyn Fn(&I) -> Option<Bytes>;
type Read<S, I, O> = dyn Fn(&S, &I) -> O;
type Convert<R, I, O> = dyn Fn(R, &I) -> O;

/// A model whose values can be compared and shown.
trait Specification: Model<Key: Debug, Input: Debug, Output: Debug + PartialEq + 'static> {}

impl<M: Model<Key: Debug, Input: Debug, Output: Debug + PartialEq + 'static>> Specification for M {}

/// An input, with its command unless it is a read.
struct Step<I> {
    input: I,
    command: Option<Bytes>,
}

impl<S, M> Trial<S, M>
where
    S: StateMachine,
    M: Model<Key: Debug, Input: Debug, Output: Debug + PartialEq + 'static>,
{
    /// A trial of the state machine that `create` returns in its first state. `model` says what
    /// clients may see.
    ///
    /// `quorate-consistency` has models for maps, registers, counters, queues and more.
    pub fn new(create: impl Fn() -> S + 'static, model: M) -> Self {
        let create = move || -> Result<Machine, _> { Ok(Box::new(InMemory(create()))) };
        Self::of(Rc::new(create), model)
    }
}

impl<D, M> Trial<Durable<D>, M>
where
    D: DurableStateMachine,
    M: Model<Key: Debug, Input: Debug, Output: Debug + PartialEq + 'static>,
{
    /// A trial of a state on disk. `open` opens it in a directory, as for [`Durable::new`].
    ///
    /// The nodes run it as a [`Durable`]. Your engine gets a real temporary directory for each
    /// state directory on the simulated disk. The files of a copy move to the simulated disk,
    /// travel to the other member as in production, and move to a real directory there.
    ///
    /// The engine's own file operations are not simulated, and never fail on purpose. After a
    /// crash, a member opens a copy of its files as they were between two calls: at the crash, or
    /// at the last sync.
    ///
    /// To find the mistakes inside a call, the trial finally starts the current test in other
    /// processes, and kills them while they apply commands. So call [`seeds`](Self::seeds) on the
    /// thread of the test, and only once.
    pub fn durable(open: impl Fn(&Path) -> Result<D, StoreError> + 'static, model: M) -> Self {
        Self::on_disk(Rc::new(open), model)
    }
}

impl<S, M> Trial<S, M>
where
    S: Replicated,
    M: Model<Key: Debug, Input: Debug, Output: Debug + PartialEq + 'static>,
{
    fn on_disk<D: DurableStateMachine>(open: Rc<Open<D>>, model: M) -> Self {
        let reopen = move |files| -> Result<(Machine, _), _> {
            let state = OnDisk::open(&open, files)?;
            let applied = state.applied();
            Ok((Box::new(state), applied))
        };
        let create = reopen.clone();
        let create = move || create(Files::default()).map(|(state, _)| state);
        Self {
            reopen: Some(Rc::new(reopen)),
            // The files of equal states can differ, for example in a count of syncs.
            has_stable_snapshots: Cell::new(false),
            ..Self::of(Rc::new(create), model)
        }
    }

    fn of(create: Rc<Create>, model: M) -> Self {
        Self {
            create,
            reopen: None,
            app: None,
            model,
            input: Box::new(|_| panic!("call `Trial::input`, which says what clients request")),
            command: Box::new(|_| panic!("call `Trial::command`, which encodes the inputs")),
            read: Box::new(|_, input| {
                panic!("call `Trial::read`: {input:?} has no command, so it is a read")
            }),
            output: Box::new(|response, _| {
                let response: Box<dyn Any> = Box::new(response);
                *response.downcast().unwrap_or_else(|_| {
                    let from = type_name::<S::Response>();
                    let to = type_name::<M::Output>();
                    panic!("call `Trial::output`, which turns a {from} into a {to}")
                })
            }),
            pages: None,
            has_stable_snapshots: Cell::new(true),
        }
    }

    /// Sets how to draw an input of the model.
    #[must_use]
    pub fn input(mut self, input: impl Fn(&mut Random) -> M::Input + 'static) -> Self {
        self.input = Box::new(input);
        self
    }

    /// Sets how an input becomes a command. Inputs without a command are reads.
    #[must_use]
    pub fn command(mut self, command: impl Fn(&M::Input) -> Option<Bytes> + 'static) -> Self {
        self.command = Box::new(command);
        self
    }

    /// Sets how a read looks at the state, as in [`Node::read`](quorate_raft_node::Node::read). It
    /// runs when that call has returned, on the state of the same member.
    #[must_use]
    pub fn read(mut self, read: impl Fn(&S::View, &M::Input) -> M::Output + 'static) -> Self {
        self.read = Box::new(read);
        self
    }

    /// Sets how the response to a command becomes an output of the model. By default it is the
    /// output.
    #[must_use]
    pub fn output(
        mut self,
        output: impl Fn(S::Response, &M::Input) -> M::Output + 'static,
    ) -> Self {
        self.output = Box::new(output);
        self
    }

    /// Writes pages about a failing run to this directory: `events.html` with the messages between
    /// the members, and `history.html` with what clients saw. By default there are none.
    #[must_use]
    pub fn pages(mut self, directory: impl Into<PathBuf>) -> Self {
        self.pages = Some(directory.into());
        self
    }

    /// Runs these seeds, and returns what happened in all of them together.
    ///
    /// In a debug build, a seed takes some tens of milliseconds. A seed with a state on disk can
    /// take a second.
    ///
    /// Within one version of Quorate, a seed gives the same run whichever features are enabled.
    ///
    /// # Panics
    ///
    /// At the first mistake, with a message that describes it.
    #[track_caller]
    pub fn seeds(&self, seeds: impl IntoIterator<Item = u64>) -> Outcome {
        // Does not return in a process that `kills::check` has started.
        kills::serve(self);
        let mut sum = Outcome::default();
        let mut first = None;
        for seed in seeds {
            let script = || Script::new(self, seed, report::STEPS);
            first.get_or_insert_with(|| (seed, script().play_all()));
            match report::run(self, seed) {
                Ok(outcome) => sum.add(&outcome),
                Err(report) => panic!("{report}"),
            }
        }
        if let Some((seed, played)) = first {
            // By now even a clock that shows only seconds has moved on.
            let repeated = Script::new(self, seed, report::STEPS).repeat(&played);
            if let Err(what) = repeated.and_then(|()| kills::check(self, seed)) {
                panic!("{}", report::alone(self, seed, &what));
            }
        }
        assert!(
            sum.acknowledged > 0,
            "nothing was tested: there were no seeds, or `Trial::command` returned no command"
        );
        sum
    }
}

impl<S: Replicated, M: Model> Trial<S, M> {
    /// The input with this number.
    fn step(&self, draws: Draws, number: u64) -> Step<M::Input> {
        let input = (self.input)(&mut Random::of_input(draws, number));
        let command = (self.command)(&input);
        Step { input, command }
    }

    fn output_of(&self, response: Response, input: &M::Input) -> M::Output {
        let response = response.downcast().expect("the instance is an `S`");
        (self.output)(*response, input)
    }

    fn read_in(&self, machine: &Machine, input: &M::Input) -> M::Output {
        let view = machine.view().downcast_ref();
        (self.read)(view.expect("the instance is an `S`"), input)
    }
}
