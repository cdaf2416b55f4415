//! Finds the options with which a refused file can be read.

use std::path::Path;

use clap::ValueEnum;
use quorate_consistency::formats::FormatError;
use quorate_consistency::isolation::Packed;
use quorate_consistency::{
    Counter, FencedLease, KeyValue, MultiRegister, Mutex, PriorityQueue, Queue, ReadHistoryError,
    Register, Set, Stack, Strings,
};

use super::load::{LoadError, events, read, read_transactions};
use crate::cli::{AnyFormat, Model};

/// Adds a hint to the error of a file, if other options can read all of it.
pub(super) fn hinted(
    error: LoadError,
    path: &Path,
    named: Option<AnyFormat>,
    has_model: bool,
) -> LoadError {
    let hint = |format| {
        let may_be_transactions = has_model || format != named;
        let has_transactions =
            may_be_transactions && read_transactions(path, format, &mut Packed::default()).is_ok();
        let models = Model::value_variants().iter();
        let models = models.filter(|model| !has_transactions && reads(**model, path, format));
        let models: Vec<_> = models.map(name).collect();
        let advice = match &models[..] {
            [] if !has_transactions => return None,
            [] if has_model => "leave out --model to find out which isolation it keeps".to_owned(),
            [] => String::new(),
            [one] => format!("use --model {one}"),
            [several @ .., last] => format!("use --model {} or {last}", several.join(", ")),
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
    match formats_to_try(&error, named).into_iter().find_map(hint) {
        Some(hint) => LoadError::Hinted {
            error: Box::new(error),
            hint,
        },
        None => error,
    }
}

/// Returns the values of `--format` that may get past an error.
fn formats_to_try(error: &LoadError, named: Option<AnyFormat>) -> Vec<Option<AnyFormat>> {
    let detected = named.map(|_| None);
    match error {
        LoadError::NoFormat => AnyFormat::value_variants()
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

fn reads(model: Model, path: &Path, format: Option<AnyFormat>) -> bool {
    macro_rules! with {
        ($model:expr) => {
            read(&$model, Some(events), path, format).is_ok()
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
        Model::Lease => read(&FencedLease::new(), None, path, format).is_ok(),
    }
}

/// Returns a value as the command line has it.
fn name(value: &impl ValueEnum) -> String {
    let value = value.to_possible_value();
    value.map_or_else(String::new, |value| value.get_name().to_owned())
}
