//! The program behind `cargo compare`.

use std::process::ExitCode;

use clap::Parser;
use quorate_report::{Arguments, Scope};

/// Compares Quorate with other systems, and ends with one table and one chart.
///
/// After the build, it measures the Raft core, clocks, idempotency keys and embedded Raft for about
/// five minutes. It needs no server. The clusters of embedded Raft need Linux.
#[derive(Parser)]
#[command(bin_name = "cargo compare", version, args_override_self = true)]
struct Command {
    /// Measure all rivals and all rows. This takes over an hour, and needs database servers
    #[arg(long)]
    full: bool,
    #[command(flatten)]
    arguments: Arguments,
}

fn main() -> ExitCode {
    let Command { full, arguments } = Command::parse();
    let scope = if full { Scope::Full } else { Scope::Overview };
    match quorate_report::run(&arguments, scope) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
