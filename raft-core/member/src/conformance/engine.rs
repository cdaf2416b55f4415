//! Calls a state as a member would, and compares it with one that was never closed or copied.
//!
//! A *step* is one transaction. The number of finished steps decides the content and the notes.

use std::fmt::Debug;
use std::ops::Range;
use std::panic::resume_unwind;
use std::sync::mpsc::{self, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use quorate_raft_node::{Index, Pace, Rest, tree};

use super::{Subject, breaks, compare, failed, migrate};
use crate::{Context, Note, StoreError, Stored, codec};

pub(super) const STEPS: usize = 330;
/// The second step with a note 0. The numbers before it need more than one byte, and more than one
/// digit, which shows keys that sort in another order.
const RENEWED_AT: usize = 290;
/// A step syncs if it completes a multiple of this number.
const SYNC_EVERY: usize = 20;
/// The time of the first command, in microseconds since 1970.
const FIRST_TIME: u64 = 1_800_000_000_000_000;

const DIRECTORY: &str = "all data must be in the directory that `Stored::open` gets";
const DETERMINISM: &str = "the same commands must have the same results";
const NOTES: &str = "`Stored::notes` must return the unchanged bytes of all notes since the last \
                     note 0, in the order of their numbers";
const SYNC: &str = "`Stored::commit` must make a note with `must_sync` durable, and all before it";
const TRANSACTION: &str = "a restart must keep the effects of a command exactly if it keeps the \
                           note of their `Stored::commit`";
const COPY: &str = "`Stored::copy` must write the content and the notes as they are during the \
                    call, in files that open anywhere";

pub(super) fn check<A: Stored, V: Debug + PartialEq>(
    subject: &Subject<A, V>,
) -> Result<(), StoreError> {
    // A member that receives a snapshot has two open states, so this one stays open.
    let mut reference = subject.open("reference")?;
    let run = Run::record(subject, &mut reference)?;
    let app = subject.open("own").and_then(|app| {
        run.expect(&app, 0)?;
        Ok(app)
    });
    let app = run.restart_often(app.map_err(breaks("directory", DIRECTORY))?)?;
    run.copy_twice(app)
}

/// The results of the reference.
struct Run<'a, A, V> {
    subject: &'a Subject<A, V>,
    /// The content after each step. A state has none before the first, which runs the migrations.
    views: Vec<V>,
    /// The hashes of the responses in each step.
    responses: Vec<Vec<u64>>,
}

impl<'a, A: Stored, V: Debug + PartialEq> Run<'a, A, V> {
    fn record(subject: &'a Subject<A, V>, app: &mut A) -> Result<Self, StoreError> {
        let mut run = Self {
            subject,
            views: Vec::new(),
            responses: Vec::new(),
        };
        for step in 0..STEPS {
            run.responses.push(run.apply(app, step)?);
            commit(app, step)?;
            run.views.push((subject.view)(app));
        }
        if run.views.iter().all(|view| *view == run.views[0]) {
            Err("nothing was tested: no command has changed the view")?;
        }
        Ok(run)
    }

    /// Returns the state after 300 steps.
    fn restart_often(&self, mut app: A) -> Result<A, StoreError> {
        let advanced = self.advance(&mut app, 0..280);
        advanced.map_err(breaks("determinism", DETERMINISM))?;
        let (mut app, _) = self.restart(app, 280..281)?;

        // A member can stop between a command and its commit.
        for step in 280..286 {
            self.apply(&mut app, step)?;
        }
        let (mut app, _) = self.restart(app, 280..281)?;

        let in_transaction = || breaks("transaction", TRANSACTION);
        (self.advance(&mut app, 280..286)).map_err(in_transaction())?;
        let (mut app, kept) = self.restart(app, 280..287)?;
        (self.advance(&mut app, kept..300)).map_err(in_transaction())?;
        Ok(self.restart(app, 300..301)?.0)
    }

    /// Returns the number of steps that the state has kept, which must be one of `allowed`.
    fn restart(&self, app: A, allowed: Range<usize>) -> Result<(A, usize), StoreError> {
        drop(app);
        let app = self.subject.open("own")?;
        let kept = steps_in(&app).map_err(breaks("notes", NOTES))?;
        if !allowed.contains(&kept) {
            let synced = allowed.start;
            let what = format!("a restart has kept {kept} of {synced} synced transactions");
            return Err(breaks("sync", SYNC)(what.into()));
        }
        (self.expect(&app, kept)).map_err(breaks("transaction", TRANSACTION))?;
        Ok((app, kept))
    }

    /// Two copies can overlap, and commands run before their slow parts.
    fn copy_twice(&self, mut app: A) -> Result<(), StoreError> {
        let copies = [("first", 305), ("second", 310)];
        let copied = || {
            let mut rests = Vec::new();
            let mut done = 300;
            for (name, steps) in copies {
                self.advance(&mut app, done..steps)?;
                let rest = app.copy(&self.subject.directory(name)?);
                rests.push(Delayed::start(rest.map_err(failed("the call"))?));
                done = steps;
            }
            self.advance(&mut app, done..320)?;
            (rests.into_iter().try_for_each(Delayed::finish)).map_err(failed("its `Rest`"))?;
            self.advance(&mut app, 320..STEPS)?;
            for (name, _) in copies {
                self.send(name, &format!("{name}-received"))?;
            }
            drop(app);
            let root = &self.subject.root;
            root.files.remove(&root.path.join("own"))?;
            for (name, steps) in copies {
                let mut received = self.subject.open(&format!("{name}-received"))?;
                self.expect(&received, steps)?;
                self.advance(&mut received, steps..STEPS)?;
            }
            Ok(())
        };
        copied().map_err(breaks("copy", COPY))
    }

    /// Moves the names and the bytes of a copy to another directory, as a transfer does.
    #[allow(clippy::disallowed_methods, reason = "the check runs on real files")]
    fn send(&self, from: &str, to: &str) -> Result<(), StoreError> {
        let files = &*self.subject.root.files;
        let from = self.subject.directory(from)?;
        let to = self.subject.directory(to)?;
        let names = tree::walk(files, &from)?;
        tree::create_folders(files, &to, names.iter().map(String::as_str))?;
        for name in names.iter().filter(|name| !tree::is_folder(name)) {
            std::fs::copy(from.join(name), to.join(name))?;
        }
        Ok(files.remove(&from)?)
    }

    /// Runs these steps, and compares their results with those of the reference.
    fn advance(&self, app: &mut A, steps: Range<usize>) -> Result<(), StoreError> {
        for step in steps.clone() {
            if self.apply(app, step)? != self.responses[step] {
                let Range { start, end } = commands_of(step);
                Err(format!("a command in {start}..{end} has another response"))?;
            }
            commit(app, step)?;
        }
        compare(&(self.subject.view)(app), &self.views[steps.end - 1])
    }

    fn apply(&self, app: &mut A, step: usize) -> Result<Vec<u64>, StoreError> {
        if step == 0 {
            migrate(app)?;
        }
        let apply = |number: usize| {
            let index = Index(number as u64 + 1);
            let context = Context::of(index, FIRST_TIME + index.0 * 1_000, 0);
            let response = app.apply_in(self.subject.command(number)?, &context);
            Ok(codec::hash(&response.map_err(failed("`App::apply`"))?)?)
        };
        commands_of(step).map(apply).collect()
    }

    /// Fails unless a state that was just opened has exactly this number of steps.
    fn expect(&self, app: &A, steps: usize) -> Result<(), StoreError> {
        let found = steps_in(app)?;
        if found != steps {
            Err(format!(
                "it has the notes of {found} transactions, and should have those of {steps}"
            ))?;
        }
        match steps.checked_sub(1) {
            Some(last) => compare(&(self.subject.view)(app), &self.views[last]),
            None => Ok(()),
        }
    }
}

/// The slow part of a copy, on a thread of its own. It begins at [`finish`](Self::finish), or after
/// two seconds, because an engine may let its commits wait for it.
struct Delayed {
    hold: Sender<()>,
    thread: JoinHandle<Result<(), StoreError>>,
}

impl Delayed {
    #[allow(clippy::disallowed_methods, reason = "the check is not simulated")]
    fn start(rest: Rest) -> Self {
        let (hold, held) = mpsc::channel();
        let thread = thread::spawn(move || {
            let _ = held.recv_timeout(Duration::from_secs(2));
            rest.finish(&Pace::new(0))
        });
        Self { hold, thread }
    }

    fn finish(self) -> Result<(), StoreError> {
        drop(self.hold);
        (self.thread.join()).unwrap_or_else(|panic| resume_unwind(panic))
    }
}

/// Of three steps, one has no command, one has one, and one has two.
const fn commands_of(step: usize) -> Range<usize> {
    match step % 3 {
        0 => step..step,
        1 => step - 1..step,
        _ => step - 1..step + 1,
    }
}

/// The step of the last note 0, up to `step`.
const fn renewal_before(step: usize) -> usize {
    if step < RENEWED_AT { 0 } else { RENEWED_AT }
}

/// The bytes are no text, and do not sort like the numbers.
fn note_of(step: usize) -> Vec<u8> {
    let filler = [0, 0xff, b'\n'].repeat(step % 5);
    [&(step as u16).to_le_bytes(), &filler[..]].concat()
}

fn commit(app: &mut impl Stored, step: usize) -> Result<(), StoreError> {
    let note = Note {
        number: (step - renewal_before(step)) as u64,
        bytes: &note_of(step),
        must_sync: (step + 1).is_multiple_of(SYNC_EVERY),
    };
    app.commit(note).map_err(failed("`Stored::commit`"))
}

/// The number of steps whose notes a state has. A member asks only after it has opened the state.
fn steps_in(app: &impl Stored) -> Result<usize, StoreError> {
    let notes = app.notes().map_err(failed("`Stored::notes`"))?;
    let is_renewed = notes.first() == Some(&note_of(RENEWED_AT));
    let first = if is_renewed { RENEWED_AT } else { 0 };
    for (place, note) in notes.iter().enumerate() {
        let step = first + place;
        if *note != note_of(step) || renewal_before(step) != first {
            Err(format!("place {place} does not have the note {place}"))?;
        }
    }
    Ok(first + notes.len())
}
