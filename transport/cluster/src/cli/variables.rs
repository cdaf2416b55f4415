//! Options as environment variables.

use std::env;
use std::ffi::OsString;

use clap::builder::BoolishValueParser;
use clap::error::{ContextKind, ContextValue};
use clap::{Arg, ArgAction, Command};

/// Also reads the option from its environment variable, unless that is empty.
pub(super) fn with_variable(option: Arg) -> Arg {
    let Some(name) = option.get_long().map(variable) else {
        return option;
    };
    if env::var_os(&name).is_some_and(|value| value.is_empty()) {
        return option;
    }
    let option = match option.get_action() {
        ArgAction::SetTrue => option.value_parser(BoolishValueParser::new()),
        // Several values in one variable. They contain commas.
        ArgAction::Append => option.value_delimiter(' '),
        _ => option,
    };
    option.env(name).hide_env_values(true)
}

/// With `--join` among the arguments, ignores the variables with which it would conflict.
pub(super) fn prefer_join(serve: Command, arguments: &[OsString]) -> Command {
    let mut options = arguments.iter().filter_map(|argument| argument.to_str());
    if !options.any(|option| option == "--join" || option.starts_with("--join=")) {
        return serve;
    }
    serve.mut_args(|option| match option.get_long() {
        Some("peer" | "founder") => option.env(None),
        _ => option,
    })
}

/// `--tls-cert` is `QUORATE_TLS_CERT`.
fn variable(option: &str) -> String {
    let name = option.trim_start_matches('-').replace('-', "_");
    format!("QUORATE_{}", name.to_uppercase())
}

/// Names the environment variables that an error is about. Clap only names the options.
pub(super) fn name_variables(mut error: clap::Error) -> clap::Error {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text.as_str()),
        _ => None,
    };
    let invalid = text(ContextKind::InvalidValue);
    let options = [ContextKind::InvalidArg, ContextKind::PriorArg].map(text);
    let mut tips = Vec::new();
    for option in options.into_iter().flatten() {
        let option = option.split(' ').next().unwrap_or_default();
        let name = variable(option);
        let Ok(set) = env::var(&name) else {
            continue;
        };
        // The command line may override the variable.
        let mut values = set.split(' ').chain(set.split(','));
        if invalid.is_none_or(|invalid| values.any(|value| value == invalid)) {
            let tip = format!("the environment variable {name} sets {option}");
            tips.push(tip.into());
        }
    }
    if !tips.is_empty() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(tips));
    }
    error
}
