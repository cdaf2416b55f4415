//! Calls the function of each subcommand.

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::writer::BoxMakeWriter;

use super::completions::completions;
use super::{Cli, Command, parse, variables};
use crate::commands::job::enter_watchdog;
use crate::commands::{self, backup, members};
use crate::interrupts::die_if_interrupted;
use crate::serve::args::LogFormat;
use crate::serve::{self, LogLines};
use crate::tools::{check, demo, replay, sim};

/// The whole program `quorate`.
pub fn main() -> ExitCode {
    if let Some(code) = enter_watchdog() {
        return code;
    }
    let cli = Cli::from_words(std::env::args_os()).unwrap_or_else(|error| error.exit());
    show_log(&cli);
    if let Some(Command::Serve(_)) = cli.command {
        variables::warn_of_unknown(&parse::command());
    }
    let code = cli.run();
    die_if_interrupted();
    code
}

impl Cli {
    /// Runs the command. `check` and `demo` start this program again, so they need [`main`].
    pub fn run(self) -> ExitCode {
        match self.into_command() {
            Command::Serve(args) => with_runtime(|runtime| {
                let code = runtime.block_on(serve::run(args));
                // A drop would wait for threads that hang in a file, a pipe or a name lookup.
                runtime.shutdown_background();
                code
            }),
            Command::Demo(args) => block_on(demo::run(args)),
            Command::Holder(args) => block_on(demo::hold(args)),
            Command::Check(args) => check::run(&args),
            Command::Sim(args) => sim::run(&args),
            Command::Replay(args) => replay::run(&args),
            Command::Certs(args) => commands::certs(&args),
            Command::Init(args) => block_on(commands::init(args)),
            Command::Members(args) => block_on(members::run(args)),
            Command::Backup(args) => block_on(backup::save(args)),
            Command::Restore(args) => backup::restore(&args),
            Command::Status(args) => block_on(commands::status(args)),
            Command::Kv(args) => block_on(commands::kv(args)),
            Command::Lease(args) => block_on(commands::lease(args)),
            Command::Completions(args) => completions(&args),
        }
    }
}

fn block_on(command: impl Future<Output = ExitCode>) -> ExitCode {
    with_runtime(|runtime| runtime.block_on(command))
}

fn with_runtime(run: impl FnOnce(tokio::runtime::Runtime) -> ExitCode) -> ExitCode {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    match builder.enable_all().build() {
        Ok(runtime) => run(runtime),
        Err(error) => {
            eprintln!(
                "quorate: cannot start its threads: {error}. Check the limits of the process \
                 (ulimit -u)"
            );
            ExitCode::FAILURE
        }
    }
}

/// Writes log lines to stderr. `RUST_LOG` sets the level; the default is `info` for
/// `quorate serve`, nothing for `quorate sim --real`, otherwise `warn`.
fn show_log(cli: &Cli) {
    let (default, format) = match &cli.command {
        Some(Command::Serve(args)) => ("info", args.log_format),
        // Simulated nodes would warn about each fault.
        Some(Command::Sim(args)) if args.is_real => ("off", None),
        _ => ("warn", None),
    };
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default));
    let writer = match &cli.command {
        Some(Command::Serve(_)) => BoxMakeWriter::new(|| LogLines),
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
