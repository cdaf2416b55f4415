use std::process::ExitCode;

use clap::Parser;
use clap_complete::Shell;

use super::parse::command;
use crate::commands::{CommandError, finish};
use crate::terminal::print;

/// Print a script that completes commands and options in your shell.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "completions",
    after_help = "EXAMPLES:\n  \
        bash  source <(quorate completions bash)          in ~/.bashrc\n  \
        zsh   source <(quorate completions zsh)           in ~/.zshrc, after compinit\n  \
        fish  quorate completions fish | source           in ~/.config/fish/config.fish"
)]
pub(crate) struct CompletionsArgs {
    /// The shell.
    pub(crate) shell: Shell,
}

/// Runs `quorate completions`.
pub(crate) fn completions(args: &CompletionsArgs) -> ExitCode {
    // `generate` panics if it cannot write.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command(), "quorate", &mut script);
    let printed = print(script).map_err(CommandError::Output);
    finish("completions", printed.map(|()| ExitCode::SUCCESS))
}
