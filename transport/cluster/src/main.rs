//! The `quorate` command.
// why: a command reads the clock, opens files and starts processes.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use mimalloc::MiMalloc;
use quorate::cli::{Invocation, LogFormat, die_if_interrupted, enter_watchdog};
use quorate::serve::LogLines;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    if let Some(code) = enter_watchdog() {
        return code;
    }
    let invocation = Invocation::parse();
    show_log(&invocation);
    invocation.warn_of_unknown_variables();
    let code = match invocation {
        Invocation::Check(options) => quorate::check::run_in_workers(&options),
        other => other.run(),
    };
    die_if_interrupted();
    code
}

/// Writes log lines to stderr. `RUST_LOG` sets the level; the default is `info` for
/// `quorate serve`, nothing for `quorate sim --real`, otherwise `warn`.
fn show_log(invocation: &Invocation) {
    let (default, format) = match invocation {
        Invocation::Serve(_, member) => ("info", member.log_format),
        // Simulated nodes would warn about each fault.
        Invocation::Sim(options) if options.is_real => ("off", None),
        _ => ("warn", None),
    };
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default));
    let writer = match invocation {
        Invocation::Serve(..) => BoxMakeWriter::new(|| LogLines),
        _ => BoxMakeWriter::new(io::stderr),
    };
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(writer)
        // They would go to stderr, too, and end the program if it is closed.
        .log_internal_errors(false)
        .with_ansi(io::stderr().is_terminal());
    match format {
        Some(LogFormat::Json) => lines.json().flatten_event(true).init(),
        _ => lines.init(),
    }
}
