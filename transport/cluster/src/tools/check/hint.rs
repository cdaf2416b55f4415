//! Finds the options with which a refused file can be read.

use std::path::Path;

use clap::ValueEnum;
use quorate_consistency::formats::FormatError;
use quorate_consistency::isolation::{Packed, Promise};
use quorate_consistency::{
    Counter, KeyValue, MultiRegister, Mutex, PriorityQueue, Queue, ReadHistoryError, Register, Set,
    Stack, Strings,
};

use super::args::{CheckArgs, HistoryFormat, Model};
use super::load::{LoadError, Reads, read, read_lease, read_transactions};
use super::unsupported;

/// Adds a hint to the error of a file, if other options can read all of it, or if it holds a
/// well-known workload that is not supported.
pub(super) fn hinted(error: LoadError, path: &Path, args: &CheckArgs) -> LoadError {
    let named = args.format;
    let has_model = args.model.is_some();
    let hint = |format| {
        let may_be_transactions = has_model || format != named;
        let has_transactions =
            may_be_transactions && read_transactions(path, format, &mut Packed::default()).is_ok();
        let models = Model::value_variants().iter();
        let models = models.filter(|model| !has_transactions && reads(**model, path, format));
        let (mut models, others): (Vec<_>, Vec<_>) = models.partition(|one| starts(**one, args));
        let mut unfit = String::new();
        if models.is_empty() && !others.is_empty() {
            models = others;
            unfit += ", and leave out --initial";
        }
        if args.expect != Promise::SERIALIZABLE {
            unfit += ", and leave out --expect";
        }
        let models: Vec<_> = models.into_iter().map(name).collect();
        let advice = match &models[..] {
            [] if !has_transactions => return None,
            [] if has_model => "leave out --model to find out which isolation it keeps".to_owned(),
            [] => String::new(),
            [one] => format!("use --model {one}{unfit}"),
            [several @ .., last] => format!("use --model {} or {last}{unfit}", several.join(", ")),
        };
        Some(match (format, advice.strip_prefix("use ")) {
            _ if format != named => {
                let and = if advice.is_empty() { "" } else { ", and " };
                let option = format.map_or_else(
                    || "leave out --format".to_owned(),
                    |format| format!("use --format {}", name(&format)),
                );
                format!("To read the file, {option}{and}{advice}")
            }
            (_, Some(models)) if !has_model => {
                format!("If the file holds single operations, name their kind with {models}")
            }
            _ => format!("To read the file, {advice}"),
        })
    };
    let hint = formats_to_try(&error, named).into_iter().find_map(hint);
    match hint.or_else(|| is_about_content(&error).then(|| unsupported::workload(path))?) {
        Some(hint) => LoadError::Hinted {
            error: Box::new(error),
            hint,
        },
        None => error,
    }
}

/// Whether the file could be opened, and has content that the reader did not understand.
const fn is_about_content(error: &LoadError) -> bool {
    matches!(
        error,
        LoadError::Events { .. } | LoadError::Json(_) | LoadError::OnlyJson(_)
    )
}

/// Returns the values of `--format` that may get past an error.
fn formats_to_try(error: &LoadError, named: Option<HistoryFormat>) -> Vec<Option<HistoryFormat>> {
    let detected = named.map(|_| None);
    match error {
        LoadError::NoFormat => HistoryFormat::value_variants()
            .iter()
            .copied()
            .map(Some)
            .collect(),
        // These errors do not depend on the model.
        LoadError::Empty
        | LoadError::Events {
            error: FormatError::Syntax { .. },
            ..
        } => detected.into_iter().collect(),
        LoadError::Events {
            error: FormatError::Meaningless { .. },
            ..
        }
        | LoadError::Json(ReadHistoryError::Malformed { .. })
        | LoadError::Transactions(_)
        | LoadError::OnlyJson(_) => [named].into_iter().chain(detected).collect(),
        _ => Vec::new(),
    }
}

/// Whether a model can start with the value of `--initial`.
fn starts(model: Model, args: &CheckArgs) -> bool {
    args.initial_value().is_none_or(|initial| match model {
        Model::Counter => initial.parse::<i64>().is_ok(),
        _ => matches!(model, Model::Register | Model::Kv | Model::MultiRegister),
    })
}

fn reads(model: Model, path: &Path, format: Option<HistoryFormat>) -> bool {
    macro_rules! with {
        ($model:expr) => {
            read(&$model, path, format, Reads::Linearizable).is_ok()
        };
    }
    match model {
        Model::Register => with!(Register::new()),
        Model::Kv => with!(KeyValue),
        Model::MultiRegister => with!(MultiRegister::new()),
        Model::Strings => with!(Strings),
        Model::Counter => with!(Counter::new()),
        Model::Set => with!(Set::new()),
        Model::Queue => with!(Queue::new()),
        Model::Stack => with!(Stack::new()),
        Model::PriorityQueue => with!(PriorityQueue::new()),
        Model::Mutex => with!(Mutex::new()),
        Model::Lease => read_lease(path, format).is_ok(),
    }
}

/// Returns a value as the command line has it.
fn name(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map_or_else(String::new, |value| value.get_name().to_owned())
}
