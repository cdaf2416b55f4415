//! Runs `quorate check`, from the options to the exit code.

use std::io::{self, Write as _};
use std::path::Path;
use std::process::ExitCode;

use bytes::Bytes;
use quorate_consistency::formats::EventModel;
use quorate_consistency::{
    Counter, FencedLease, JsonModel, KeyValue, KeyValueInput, KeyValueOutput, MultiRegister, Mutex,
    Outcome, PriorityQueue, Queue, Register, Set, Stack, Strings, Verdict, verify,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::args::{CheckArgs, Model};
use super::decide::{Searched, Undecided};
use super::describe::Describe;
use super::eventual::{self, Converges};
use super::hint::hinted;
use super::independent::Independent;
use super::limits::Limits;
use super::load::{Loaded, Reads, read, read_lease};
use super::name::Name;
use super::outcome::{CheckError, Checked, Decided, Found};
use super::picture;
use super::report::{Report, report};
use super::revision_zero::{self, Request};
use super::source::is_stdin;
use super::transactions;

/// Prints the answer for each file. `answer` gets the number and the path of the file.
pub(super) fn run_with(
    args: &CheckArgs,
    mut answer: impl FnMut(usize, &Path) -> FileResult,
) -> ExitCode {
    if args.html.is_some() && args.files.len() > 1 {
        eprintln!(
            "quorate check: --html draws one history, but {} files are given; give only the file \
             to draw",
            args.files.len()
        );
        return ExitCode::from(2);
    }
    if let Some(page) = args
        .html
        .as_ref()
        .filter(|it| picture::holds_other_data(it))
    {
        let page = page.display();
        eprintln!(
            "quorate check: --html would overwrite {page}, which is no page; name a new file"
        );
        return ExitCode::from(2);
    }
    if args.files.iter().filter(|path| is_stdin(path)).count() > 1 {
        eprintln!("quorate check: standard input holds one history; give - only once");
        return ExitCode::from(2);
    }
    let mut all = Vec::with_capacity(args.files.len());
    for (at, path) in args.files.iter().enumerate() {
        let answer = answer(at, path);
        // A closed pipe is ignored: the exit code still tells the result.
        if let Some(report) = answer.report {
            let _ = writeln!(io::stdout().lock(), "{report}");
        }
        if let Some(error) = answer.error {
            let _ = writeln!(io::stderr().lock(), "quorate check: {error}");
        }
        all.extend(answer.checked);
    }
    ExitCode::from(Checked::exit_code(&all))
}

/// What the command prints about one file, and what counts for its exit code.
#[derive(Deserialize, Serialize)]
pub(super) struct FileResult {
    report: Option<String>,
    error: Option<String>,
    checked: Vec<Checked>,
}

impl FileResult {
    pub(super) fn without_verdict(
        args: &CheckArgs,
        path: &Path,
        checked: Checked,
        reason: &str,
    ) -> Self {
        let path = path.display();
        let verdict = if checked == Checked::Unreadable {
            "unreadable"
        } else {
            "unknown"
        };
        let json = json!({ "file": path.to_string(), "verdict": verdict, "reason": reason });
        Self {
            report: args.json.then(|| json.to_string()),
            error: Some(format!("{path}: {reason}")),
            checked: vec![checked],
        }
    }
}

/// Checks a file in this process. `fallback` gets the answer that counts if the process ends before
/// the check does.
pub(super) fn answer(args: &CheckArgs, path: &Path, fallback: &dyn Fn(FileResult)) -> FileResult {
    let found = |checked, mut report: Report| {
        let rest = if args.html.is_some() {
            "the page and the rest of the report were"
        } else {
            "the rest of the report was"
        };
        let note =
            format!("{rest} cut off at the limit of time or memory. Raise --seconds or --memory");
        report.text = format!("{}\n  {note}", report.text);
        report.json["cut_off"] = note.into();
        let is_drawn = args.html.is_none();
        fallback(with_verdict(
            args,
            path,
            &Decided {
                checked,
                report,
                is_drawn,
            },
        ));
    };
    match check_path(args, path, &found) {
        Ok(decided) => with_verdict(args, path, &decided),
        Err(error) => FileResult::without_verdict(args, path, error.checked(), &error.to_string()),
    }
}

fn with_verdict(args: &CheckArgs, path: &Path, decided: &Decided) -> FileResult {
    let report = if args.json {
        decided.report.json.to_string()
    } else {
        format!("{}: {}", path.display(), decided.report.text)
    };
    let mut checked = vec![decided.checked];
    if !decided.is_drawn {
        checked.push(Checked::Unreadable);
    }
    FileResult {
        report: Some(report),
        error: None,
        checked,
    }
}

fn check_path(args: &CheckArgs, path: &Path, found: Found<'_>) -> Result<Decided, CheckError> {
    if args.revision_zero.is_some() && args.model != Some(Model::Kv) {
        return Err(CheckError::NoRevisions);
    }
    let job = Job {
        args,
        limits: Limits::start(args),
        path,
        found,
    };
    let hinted = |error| hinted(error, path, args);
    /// Checks a file with a model. With a name, the model has a single object for each key.
    macro_rules! with {
        ($model:expr) => {{
            let loaded = read(&$model, path, args.format, Reads::Linearizable).map_err(hinted)?;
            job.check(&$model, &loaded, |key| Name::of_key(key))
        }};
        ($model:expr, $name:literal) => {{
            let model = Independent {
                model: $model,
                setup: None,
            };
            let loaded = read(&model.model, path, args.format, Reads::Linearizable);
            let loaded = loaded.map_err(hinted)?.keyed();
            let name = |(key, ()): &_| name_of(key, $name);
            job.check(&model, &loaded, name)
        }};
    }
    let initial = args.initial_value();
    let bytes = |text: &str| Bytes::from(text.to_owned());
    let Some(model) = args.model else {
        return transactions::check(args, path, found);
    };
    match model {
        _ if args.eventual && !matches!(model, Model::Set | Model::Counter) => {
            Err(CheckError::NoEventual)
        }
        Model::Register => with!(
            initial.map_or_else(Register::new, |all| Register::starting_at(bytes(all))),
            "the register"
        ),
        Model::MultiRegister => with!(
            initial.map_or_else(MultiRegister::new, |all| MultiRegister::all_at(bytes(all))),
            "the registers"
        ),
        Model::Counter => {
            let counter = match initial.map(str::parse) {
                None => Counter::new(),
                Some(Ok(sum)) => Counter::starting_at(sum),
                Some(Err(_)) => return Err(CheckError::NoNumber),
            };
            check_converging(job, counter, "the counter")
        }
        Model::Kv => {
            let loaded = read(&KeyValue, path, args.format, Reads::Linearizable).map_err(hinted)?;
            let Some(value) = initial.map(bytes) else {
                let name = |key: &Bytes| Name::of_key(key);
                return job.check_kv(&KeyValue, loaded, |input| input, name);
            };
            let key = Bytes::new();
            let put = KeyValueInput::Put { key, value };
            let model = Independent {
                model: KeyValue,
                setup: Some((put, KeyValueOutput::Written { revision: None })),
            };
            let name = |(_, key): &(_, Bytes)| Name::of_key(key);
            job.check_kv(&model, loaded.keyed(), |input| &mut input.1, name)
        }
        _ if initial.is_some() => Err(CheckError::NoInitial),
        Model::Strings => with!(Strings),
        Model::Set => check_converging(job, Set::new(), "the set"),
        Model::Queue => with!(Queue::new(), "the queue"),
        Model::Stack => with!(Stack::new(), "the stack"),
        Model::PriorityQueue => with!(PriorityQueue::new(), "the queue"),
        Model::Mutex => with!(Mutex::new(), "the lock"),
        Model::Lease => {
            let loaded = read_lease(path, args.format).map_err(hinted)?;
            let name = |_: &()| Name::Only("the lease");
            job.check(&FencedLease::new(), &loaded, name)
        }
    }
}

/// Names an object by its key, or by `only` if the file has no keys.
fn name_of(key: &Option<Bytes>, only: &'static str) -> Name {
    key.as_deref().map_or(Name::Only(only), Name::of_key)
}

/// Checks a set or a counter. They have `--eventual`, and a hint at that option.
fn check_converging<M>(job: Job<'_>, model: M, only: &'static str) -> Result<Decided, CheckError>
where
    M: Converges<Key = ()> + EventModel + JsonModel<Input: Clone, Output: Clone>,
{
    let Job { args, path, .. } = job;
    let independent = Independent { model, setup: None };
    let model = &independent.model;
    let load = |reads| {
        let loaded = read(model, path, args.format, reads).map(Loaded::keyed);
        loaded.map_err(|error| hinted(error, path, args))
    };
    if args.eventual {
        let name = |key: &_| name_of(key, only);
        return Ok(eventual::check(model, path, name, &load(Reads::All)?)?);
    }
    let loaded = load(Reads::Linearizable)?;
    let name = |(key, ()): &_| name_of(key, only);
    let mut decided = job.check(&independent, &loaded, name)?;
    if decided.checked == Checked::Violated {
        let converges = if loaded.weaker == 0 {
            eventual::holds(model, &loaded)
        } else {
            drop(loaded);
            load(Reads::All).is_ok_and(|all| eventual::holds(model, &all))
        };
        if converges {
            decided.report.text += &format!("\n  hint: {}", eventual::HINT);
            decided.report.json["hint"] = eventual::HINT.into();
        }
    }
    Ok(decided)
}

/// The check of one file.
#[derive(Clone, Copy)]
struct Job<'a> {
    args: &'a CheckArgs,
    limits: Limits,
    path: &'a Path,
    found: Found<'a>,
}

impl Job<'_> {
    fn check<M>(
        self,
        model: &M,
        loaded: &Loaded<M::Input, M::Output>,
        name: impl Fn(&M::Key) -> Name,
    ) -> Result<Decided, CheckError>
    where
        M: quorate_consistency::Model<Input: Describe, Output: Describe>,
    {
        let searched = self.limits.search(model, &loaded.history);
        present(self, model, loaded, searched, name)
    }

    fn check_kv<M>(
        self,
        model: &M,
        mut loaded: Loaded<M::Input, KeyValueOutput>,
        request: Request<M::Input>,
        name: impl Fn(&M::Key) -> Name,
    ) -> Result<Decided, CheckError>
    where
        M: quorate_consistency::Model<Input: Clone + Describe, Output = KeyValueOutput>,
    {
        let searched = revision_zero::search(self.limits, model, &mut loaded, request, self.args);
        present(self, model, &loaded, searched, name)
    }
}

/// Makes the report and the page from the result of a search.
fn present<M>(
    job: Job<'_>,
    model: &M,
    loaded: &Loaded<M::Input, M::Output>,
    searched: Result<Searched<M>, Undecided>,
    name: impl Fn(&M::Key) -> Name,
) -> Result<Decided, CheckError>
where
    M: quorate_consistency::Model<Input: Describe, Output: Describe>,
{
    let Job {
        args,
        limits,
        path,
        found,
    } = job;
    let describe = |verdict: &_| report(model, path, &name, loaded, verdict);
    let decided = searched.and_then(|searched| {
        limits.conclude(model, &loaded.history, searched, |verdict| {
            found(Checked::Violated, describe(verdict).0);
        })
    });
    let only_confirms = loaded
        .history
        .operations
        .iter()
        .all(|one| match &one.output {
            Outcome::Ok(output) => output.only_confirms(),
            _ => true,
        });
    let decided = match decided {
        Ok(Verdict::Holds(_)) if only_confirms => Err(Undecided::OnlyConfirmations),
        decided => decided,
    };
    let draw = |decided: Result<&_, &_>, explained: Option<&_>| {
        args.html.as_ref().is_none_or(|page| {
            picture::write(page, path, model, &name, loaded, decided, explained)
                .inspect_err(|error| eprintln!("quorate check: {error}"))
                .is_ok()
        })
    };
    let verdict = decided.inspect_err(|undecided| {
        draw(Err(undecided), None);
    })?;
    let (report, explained) = describe(&verdict);
    let is_drawn = draw(Ok(&verdict), explained.as_ref());
    if let Verdict::Holds(order) = &verdict {
        verify(model, &loaded.history, order)?;
    }
    let checked = if verdict.holds() {
        Checked::Holds
    } else {
        Checked::Violated
    };
    Ok(Decided {
        checked,
        report,
        is_drawn,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_violation_counts_more_than_a_file_that_cannot_be_read() {
        use Checked::{Holds, Undecided, Unreadable, Violated};
        assert_eq!(Checked::exit_code(&[]), 0);
        assert_eq!(Checked::exit_code(&[Holds, Holds]), 0);
        assert_eq!(Checked::exit_code(&[Holds, Undecided]), 3);
        assert_eq!(Checked::exit_code(&[Undecided, Unreadable]), 2);
        assert_eq!(Checked::exit_code(&[Unreadable, Violated, Holds]), 1);
    }
}
