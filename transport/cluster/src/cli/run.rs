//! Calls the function of each subcommand.

use std::process::ExitCode;

use super::{Command, Invocation};
use crate::{backup, check, commands, demo, members, replay, serve, sim};

impl Invocation {
    /// Runs the command.
    // An async function is compiled in the crate that awaits it, with all generic code that it
    // uses. In `main.rs`, this function would compile much of the library a second time.
    pub fn run(self) -> ExitCode {
        let runtime = match tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()
        {
            Ok(runtime) => runtime,
            Err(error) => {
                eprintln!(
                    "quorate: cannot start its threads: {error}. Check the limits of the process \
                     (ulimit -u)"
                );
                return ExitCode::FAILURE;
            }
        };
        let command = match self {
            Self::Serve(args, join) => {
                let code = runtime.block_on(serve::run_member(args, join));
                // A drop would wait for threads that hang in a file, a pipe or a name lookup.
                runtime.shutdown_background();
                return code;
            }
            Self::Init(args) => return runtime.block_on(commands::init(args)),
            Self::Members(args) => return runtime.block_on(members::run(args)),
            Self::Kv(args) => return runtime.block_on(commands::kv(args)),
            Self::Lease(args) => return runtime.block_on(commands::lease(args)),
            Self::Status(args) => return runtime.block_on(commands::status(args)),
            Self::Completions(args) => return commands::completions(&args),
            Self::Demo(args, pictures) => {
                return runtime.block_on(demo::run_and_draw(args, pictures));
            }
            Self::Check(options) => return check::run_any(options),
            Self::Sim(options) => return sim::run_any(&options),
            Self::Backup(args) => return runtime.block_on(backup::save(args)),
            Self::Restore(args) => return backup::restore(&args),
            Self::Other(command) => command,
        };
        match command {
            Command::Serve(args) => runtime.block_on(serve::run(args)),
            Command::Demo(args) => runtime.block_on(demo::run(args)),
            Command::Holder(args) => runtime.block_on(demo::hold(args)),
            Command::Check(args) => check::run(args),
            Command::Sim(args) => sim::run(&args),
            Command::Replay(args) => replay::run(&args),
        }
    }
}
