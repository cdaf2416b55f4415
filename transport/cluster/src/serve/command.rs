//! `quorate serve`: runs a server until a signal.

use std::process::ExitCode;
use std::time::Duration;

use rustix::process::{Resource, getrlimit, setrlimit};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::args::{LogFormat, ServeArgs};
use super::log_lines::{FLUSH_TIMEOUT, flush};
use super::{ServeError, ServeOptions, Server};
use crate::terminal::print;

/// After this time, the process exits without waiting for its disk. That is as safe as a crash.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs one node until SIGTERM or SIGINT. Prints one line to stdout when the node is ready, and
/// errors to stderr.
pub(crate) async fn run(args: ServeArgs) -> ExitCode {
    let is_json = args.log_format == Some(LogFormat::Json);
    let Err(error) = run_until_signal(args, is_json).await else {
        flush("").await;
        return ExitCode::SUCCESS;
    };
    let line = if is_json {
        json!({ "level": "ERROR", "message": error.to_string() }).to_string()
    } else {
        format!("quorate serve: {error}")
    };
    flush(&(line + "\n")).await;
    ExitCode::from(error.exit_code())
}

async fn run_until_signal(args: ServeArgs, is_json: bool) -> Result<(), ServeError> {
    let no_signals = |source| ServeError::usage(format!("cannot listen for signals: {source}"));
    // A SIGHUP during the start takes effect after it.
    let mut hangup = signal(SignalKind::hangup()).map_err(no_signals)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(no_signals)?;
    let mut interrupt = signal(SignalKind::interrupt()).map_err(no_signals)?;
    let options = ServeOptions::from_args(args)?;
    allow_descriptors();
    // To join a cluster can take long.
    let mut server = tokio::select! {
        started = Server::start(options) => started?,
        _ = terminate.recv() => return Ok(()),
        _ = interrupt.recv() => return Ok(()),
    };
    let id = server.id().0;
    let raft = server.raft_address();
    let http = server.http_address();
    let line = if is_json {
        json!({ "level": "INFO", "message": "ready", "id": id, "raft": raft, "http": http })
            .to_string()
    } else {
        format!("ready id={id} raft={raft} http={http}")
    };
    flush("").await;
    let _ = timeout(FLUSH_TIMEOUT, spawn_blocking(|| print(line + "\n"))).await;
    let reload = server.reloader();
    let reloads = async move {
        loop {
            hangup.recv().await;
            let _ = spawn_blocking(reload.clone()).await;
        }
    };
    let signal = tokio::select! {
        _ = terminate.recv() => Ok("SIGTERM"),
        _ = interrupt.recv() => Ok("SIGINT"),
        error = server.failed() => Err(error),
        never = reloads => never,
    };
    let signal = signal.inspect(|signal| tracing::info!(signal, "stopping"));
    // Also after a failure, this answers running requests, such as the removal of this node.
    let stopped = timeout(STOP_TIMEOUT, server.shutdown()).await;
    let seconds = STOP_TIMEOUT.as_secs();
    signal.and(stopped.unwrap_or(Err(ServeError::StopTimeout { seconds })))
}

/// Allows as many file descriptors as the system does. The usual limit of 1,024 is for programs
/// that use `select`.
fn allow_descriptors() {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(
            %error,
            "cannot raise the limit of file descriptors (ulimit -n), so fewer clients may connect"
        );
    }
}
