//! Refuses a key, a token or a password in place of a path or an address, without quoting it.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{ArgMatches, Command};
use quorate_raft::seam::NO_SECRETS;
use quorate_tcp::secrets::{has_secret, may_show};

use super::variables::variable_in_use;

/// Options whose value never has PEM or credentials.
const PATHS_AND_ADDRESSES: [&str; 12] = [
    "data",
    "tls-cert",
    "tls-ca",
    "http-cert",
    "http-ca",
    "server",
    "raft",
    "join",
    "peer",
    "founder",
    "advertise",
    "advertise-http",
];

/// Options for files whose content users confuse with their path.
const SECRET_FILES: [&str; 7] = [
    "tls-key",
    "http-key",
    "token-file",
    "data-token-file",
    "admin-token-file",
    "metrics-token-file",
    "ca-file",
];

/// Checks the options that clap has accepted. Later errors and `Debug` would quote them.
pub(super) fn check(command: &Command, matches: &ArgMatches) -> Result<(), clap::Error> {
    for option in command.get_arguments() {
        let long = option.get_long().unwrap_or_default();
        let raw = matches.try_get_raw(option.get_id().as_str()).ok().flatten();
        // Clap has split a list, perhaps in the middle of a password.
        let values = Vec::from_iter(raw.into_iter().flatten()).join(OsStr::new(","));
        let is_suspect = SECRET_FILES.contains(&long)
            || PATHS_AND_ADDRESSES.contains(&long) && has_secret(&values.to_string_lossy());
        if is_suspect && !may_show(Path::new(&values)) {
            return Err(refusal(long));
        }
    }
    let Some((name, matches)) = matches.subcommand() else {
        return Ok(());
    };
    let subcommand = command.find_subcommand(name);
    subcommand.map_or(Ok(()), |subcommand| check(subcommand, matches))
}

/// Replaces an error of clap that would quote a secret, or a part of one.
pub(super) fn hide(error: clap::Error, arguments: &[OsString]) -> clap::Error {
    let text = |kind| error.get(kind).map(ToString::to_string);
    let option = text(ContextKind::InvalidArg).unwrap_or_default();
    let Some(invalid) = text(ContextKind::InvalidValue) else {
        let stray = text(ContextKind::InvalidSubcommand).unwrap_or(option);
        if has_secret(&stray) {
            return clap::Error::raw(
                error.kind(),
                format!("an unexpected argument {NO_SECRETS}\n"),
            );
        }
        return error;
    };
    let long = option.split(' ').next().unwrap_or_default();
    let long = long.trim_start_matches('-');
    // A list is split before it is parsed, perhaps in the middle of a password.
    let mut inputs = (arguments.iter().cloned()).chain(env::var_os(variable_in_use(long)));
    let quotes_secret = inputs.any(|input| {
        let input = input.to_string_lossy();
        has_secret(&input) && input.contains(&invalid)
    });
    if quotes_secret && !invalid.is_empty() {
        refusal(long)
    } else {
        error
    }
}

fn refusal(long: &str) -> clap::Error {
    let name = variable_in_use(long);
    let or_variable = env::var_os(&name).map(|_| format!(" (or {name})"));
    let or_variable = or_variable.unwrap_or_default();
    let message = format!("--{long}{or_variable} {NO_SECRETS}\n");
    clap::Error::raw(ErrorKind::ValueValidation, message)
}
