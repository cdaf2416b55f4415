//! `quorate kv`, `quorate lease` and `quorate status`: a running cluster for people and shell
//! scripts.
//!
//! Each request is repeated until it is answered. Writes have an idempotency key, so they are done
//! at most once.

mod acquire;
pub(crate) mod args;
pub(crate) mod backup;
pub(crate) mod certs;
pub(crate) mod connect;
mod import;
pub(crate) mod init;
pub(crate) mod job;
mod kv;
mod lease;
mod limits;
pub(crate) mod members;
mod pages;
mod raft;
mod renewal;
mod run;
pub(crate) mod status;

use std::io::{self, ErrorKind};
use std::process::ExitCode;

use quorate_raft::Error;
use serde::Serialize;

pub(crate) use self::raft::Embedded;

use self::args::{CertsArgs, InitArgs, KvArgs, LeaseArgs, StatusArgs};
use crate::api::ProblemKind;
use crate::client::Failure;
use crate::terminal::{print, say, visible_json};

pub(crate) fn certs(args: &CertsArgs) -> ExitCode {
    finish("certs", certs::run(args))
}

pub(crate) async fn init(args: InitArgs) -> ExitCode {
    finish("init", init::run(args).await)
}

/// Runs `quorate kv`.
pub(crate) async fn kv(args: KvArgs) -> ExitCode {
    finish("kv", kv::run(args).await)
}

/// Runs `quorate lease`.
pub(crate) async fn lease(args: LeaseArgs) -> ExitCode {
    finish("lease", lease::run(args).await)
}

/// Runs `quorate status`.
pub(crate) async fn status(args: StatusArgs) -> ExitCode {
    finish("status", status::run(args).await)
}

/// Prints the error.
pub(crate) fn finish(command: &str, done: Result<ExitCode, CommandError>) -> ExitCode {
    match done {
        Ok(code) => code,
        // The reader has closed the pipe, as `head` does. That is no error.
        Err(CommandError::Output(error) | CommandError::Unprinted(error))
            if error.kind() == ErrorKind::BrokenPipe =>
        {
            ExitCode::SUCCESS
        }
        Err(error) => {
            say(command, &error);
            ExitCode::from(error.exit_code())
        }
    }
}

/// Why a command has failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    /// The cluster has answered, and nothing was changed. Or a file cannot be written.
    #[error("{0}")]
    Refused(String),
    /// An option or the input is invalid, or the token was not accepted.
    #[error("{0}")]
    Input(String),
    /// Nothing was changed.
    #[error("{failure}{}", advice(failure))]
    NoAnswer { failure: Failure },
    #[error(
        "{failure}. The change may have happened, or may happen later. Look before you repeat the \
         command"
    )]
    Unknown { failure: Failure },
    /// The first call with `--raft` has failed.
    #[error("{0}. Check --raft, --cluster and --tls-*. For `quorate serve`, use --server instead")]
    NoMember(Error),
    #[error(transparent)]
    Raft(#[from] Error),
    #[error("cannot write to standard output: {0}")]
    Output(#[from] io::Error),
    #[error("the change is done, but its answer cannot be written to standard output: {0}")]
    Unprinted(io::Error),
}

impl CommandError {
    pub(crate) fn exit_code(&self) -> u8 {
        match self {
            Self::Refused(_) | Self::Output(_) | Self::Raft(_) => 1,
            Self::Input(_) | Self::NoMember(Error::Refused(_)) => 2,
            Self::NoAnswer { .. } | Self::NoMember(_) => 3,
            Self::Unknown { .. } | Self::Unprinted(_) => 4,
        }
    }
}

fn advice(failure: &Failure) -> &'static str {
    match (failure, failure.problem()) {
        (Failure::Connect { .. } | Failure::Timeout(_), _) => {
            ". Set --server or QUORATE_SERVER to the HTTP addresses of running members"
        }
        (Failure::ConnectionLost { .. }, _) => {
            ". If that is a program on quorate-raft, its port speaks no HTTP: use `status`, \
             `members` or `backup` with --raft HOST:PORT"
        }
        (Failure::Redirect { .. }, _) => ". Name all members in --server or QUORATE_SERVER",
        _ if failure.needs_tls_advice() => {
            ". Check that the address serves HTTPS with TLS 1.3. For a private CA, set --ca-file \
             or QUORATE_CA_FILE. For a program on quorate-raft, use --raft HOST:PORT"
        }
        (_, Some(ProblemKind::NoLeader)) => ". `quorate status` shows what the cluster waits for",
        _ => "",
    }
}

/// One line of JSON.
fn line(value: &impl Serialize) -> String {
    // Cannot fail: the answers have only text and numbers.
    visible_json(&serde_json::to_string(value).unwrap_or_default()).into_owned() + "\n"
}

/// Prints the answer to a change as JSON, or else its text for people.
fn print_answer(json: bool, answer: &impl Serialize, text: &str) -> Result<(), CommandError> {
    print(if json { line(answer) } else { text.to_owned() }).map_err(CommandError::Unprinted)
}

/// JSON in indented lines.
pub(crate) fn indented(value: &impl Serialize) -> String {
    visible_json(&serde_json::to_string_pretty(value).unwrap_or_default()).into_owned() + "\n"
}
