//! Options as environment variables.

use std::env;
use std::ffi::OsString;

use clap::builder::BoolishValueParser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, Command};
use quorate_raft::seam::{Unsupported, Variables};

const SERVER: &str = "QUORATE_SERVER";

/// If one of these is misspelt, a command uses another cluster or writes without its lease.
const OF_CLIENTS: [&str; 3] = [SERVER, "QUORATE_CLUSTER_ID", "QUORATE_LEASE"];

const USE_RESTORE: &str = "Remove it, and use `quorate init --from` or `quorate restore`";

/// The variables of `quorate-raft` that `quorate serve` must not ignore.
const OF_THE_LIBRARY: [Unsupported; 4] = [
    Unsupported {
        name: "QUORATE_RESTORE",
        advice: USE_RESTORE,
    },
    Unsupported {
        name: "QUORATE_RESTORE_AFTER",
        advice: USE_RESTORE,
    },
    Unsupported {
        name: "QUORATE_REPLACES",
        advice: "Remove it, and use QUORATE_REPLACES_ITSELF or `quorate members replace`",
    },
    Unsupported {
        name: "QUORATE_HOLD_VERSION",
        advice: "Remove it: only programs on quorate-raft can hold a version",
    },
];

/// Also reads the option of `quorate serve` from its environment variable, unless that is empty.
pub(super) fn with_variable(option: Arg) -> Arg {
    let Some(name) = option.get_long().map(variable) else {
        return option;
    };
    if env::var(&name).is_ok_and(|value| value.is_empty()) {
        return option;
    }
    let option = match option.get_action() {
        ArgAction::SetTrue => option.value_parser(BoolishValueParser::new()),
        _ => option,
    };
    option.env(name).hide_env_values(true)
}

/// Lets white space separate the addresses in `QUORATE_SERVER`. Clap knows only one separator.
pub(super) fn with_servers(command: Command) -> Command {
    let variables = Variables::from_env();
    let text = variables.text(SERVER).unwrap_or_default();
    if !text.contains(char::is_whitespace) {
        return command;
    }
    let servers = variables.list(SERVER).join(",");
    command.mut_args(|option| match option.get_long() {
        Some("server") => option
            .env(None)
            .default_value(&servers)
            .hide_default_value(true),
        _ => option,
    })
}

/// With `--join` among the arguments, ignores the variables with which it would conflict.
pub(super) fn prefer_join(serve: Command, arguments: &[OsString]) -> Command {
    if !is_given("join", arguments) {
        return serve;
    }
    serve.mut_args(|option| match option.get_long() {
        Some("peer" | "founder") => option.env(None),
        _ => option,
    })
}

/// Checks the names of the variables for the command in `arguments`. For `quorate serve`, adds the
/// lists in variables to the arguments, because clap cannot split a value at any white space.
pub(super) fn apply(quorate: &Command, arguments: &mut Vec<OsString>) -> Result<(), clap::Error> {
    let name = arguments.get(1);
    let Some(command) = name.and_then(|name| quorate.find_subcommand(name)) else {
        return Ok(());
    };
    if arguments.iter().any(|it| it == "--help" || it == "-h") {
        return Ok(());
    }
    let variables = Variables::from_env();
    let wanted = variables_of(command, arguments);
    let mut wanted = Vec::from_iter(wanted.iter().map(String::as_str));
    let applied = if command.get_name() == "serve" {
        let checked = variables.check_names(&wanted, &OF_THE_LIBRARY);
        checked.and_then(|()| add_lists(&variables, arguments))
    } else {
        wanted.retain(|name| OF_CLIENTS.contains(name));
        variables.check_typos(&wanted)
    };
    applied.map_err(|why| clap::Error::raw(ErrorKind::ValueValidation, why + "\n"))
}

/// Warns of each variable that no command reads. It may be meant for the service.
pub(super) fn warn_of_unknown(quorate: &Command) {
    let known = variables_of(quorate, &[]);
    let known = Vec::from_iter(known.iter().map(String::as_str));
    for name in Variables::from_env().unknown(&known) {
        tracing::warn!("ignoring the unknown environment variable {name}");
    }
}

/// The variables that a command and its subcommands read, unless `arguments` override them.
fn variables_of(command: &Command, arguments: &[OsString]) -> Vec<String> {
    let mut names = Vec::new();
    for option in command.get_arguments() {
        let long = option.get_long().unwrap_or_default();
        // Clap does not know a variable of `serve` that is set, but empty.
        let has_variable = option.get_env().is_some() || command.get_name() == "serve";
        if has_variable && !is_given(long, arguments) {
            let name = option.get_env().and_then(|name| name.to_str());
            names.push(name.map_or_else(|| variable(long), str::to_owned));
        }
    }
    if names.iter().any(|name| name == "QUORATE_FOUNDER") {
        names.push("QUORATE_FOUNDERS".to_owned());
    }
    for subcommand in command.get_subcommands() {
        names.extend(variables_of(subcommand, arguments));
    }
    names
}

fn add_lists(variables: &Variables, arguments: &mut Vec<OsString>) -> Result<(), String> {
    if is_given("join", arguments) {
        return Ok(());
    }
    let mut added = Vec::new();
    for option in ["peer", "founder"] {
        if is_given(option, arguments) {
            continue;
        }
        let name = match option {
            "peer" => "QUORATE_PEER",
            _ => variables.name_of_founders()?,
        };
        // A comma separates the two addresses of one node.
        let nodes = variables.text(name).unwrap_or_default();
        let nodes = nodes.split_whitespace();
        added.extend(nodes.map(|node| format!("--{option}={node}")));
    }
    let join = variables.list("QUORATE_JOIN");
    if !join.is_empty() {
        added.push(format!("--join={}", join.join(",")));
    }
    arguments.splice(2..2, added.into_iter().map(OsString::from));
    Ok(())
}

fn is_given(long: &str, arguments: &[OsString]) -> bool {
    arguments.iter().any(|argument| {
        let argument = argument.to_string_lossy();
        argument
            .split('=')
            .next()
            .and_then(|it| it.strip_prefix("--"))
            == Some(long)
    })
}

/// `--tls-cert` is `QUORATE_TLS_CERT`.
fn variable(option: &str) -> String {
    let name = option.trim_start_matches('-').replace('-', "_");
    format!("QUORATE_{}", name.to_uppercase())
}

/// Like [`variable`], in the spelling that the user has chosen.
pub(super) fn variable_in_use(option: &str) -> String {
    match Variables::from_env().name_of_founders() {
        Ok(name) if option.trim_start_matches('-') == "founder" => name.to_owned(),
        _ => variable(option),
    }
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
        let name = variable_in_use(option);
        let Ok(set) = env::var(&name) else {
            continue;
        };
        // The command line may override the variable.
        let mut values = set.split_whitespace().chain(set.split(','));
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
