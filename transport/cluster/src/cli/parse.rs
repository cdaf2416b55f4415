//! Reads the command line and the environment variables.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches};

use super::variables::{self, name_variables, prefer_join, with_servers, with_variable};
use super::{Cli, Command, secrets};
use crate::serve::cluster_in;

impl Cli {
    /// Parses a command line, whose first word is the name of the program. Unlike the derived
    /// parser, this reads and checks the environment variables, and quotes no secret in an error.
    pub fn from_words(
        words: impl IntoIterator<Item = impl Into<OsString>>,
    ) -> Result<Self, clap::Error> {
        let mut arguments: Vec<OsString> = words.into_iter().map(Into::into).collect();
        let mut quorate = command().mut_subcommand("serve", |serve| prefer_join(serve, &arguments));
        variables::apply(&quorate, &mut arguments)?;
        let matches = quorate
            .try_get_matches_from_mut(&arguments)
            .map_err(|error| secrets::hide(name_variables(error), &arguments))?;
        secrets::check(&quorate, &matches)?;
        let mut cli = Self::from_arg_matches(&matches)?;
        if let Some(Command::Serve(args)) = &mut cli.command
            && let Some(serve) = matches.subcommand_matches("serve")
            && serve.value_source("cluster") == Some(ValueSource::DefaultValue)
            && let Some(stored) = cluster_in(&args.data)
        {
            args.cluster = stored;
        }
        Ok(cli)
    }

    pub(crate) fn into_command(self) -> Command {
        self.command.unwrap_or(Command::Demo(self.demo))
    }
}

/// The whole command line, with its environment variables.
pub(super) fn command() -> clap::Command {
    Cli::command()
        .mut_subcommands(with_servers)
        .mut_subcommand("serve", |serve| serve.mut_args(with_variable))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command().debug_assert();
    }

    #[test]
    fn the_help_of_each_command_has_an_example() {
        let mut commands = vec![command()];
        while let Some(command) = commands.pop() {
            let help = command.get_after_help().map(ToString::to_string);
            let has_example = help.is_some_and(|help| help.starts_with("EXAMPLE"));
            assert!(has_example || command.is_hide_set(), "{command}");
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn no_help_shows_the_value_of_a_variable() {
        let mut commands = vec![command()];
        while let Some(command) = commands.pop() {
            for option in command.get_arguments() {
                let is_hidden = option.get_env().is_none() || option.is_hide_env_values_set();
                assert!(is_hidden, "{command} {}", option.get_id());
            }
            commands.extend(command.get_subcommands().cloned());
        }
    }

    #[test]
    fn no_global_option_has_the_id_of_an_option_of_the_demo() {
        let root = command();
        let mut commands = Vec::from_iter(root.get_subcommands());
        while let Some(command) = commands.pop() {
            for option in command.get_arguments().filter(|it| it.is_global_set()) {
                let id = option.get_id();
                assert!(root.get_arguments().all(|it| it.get_id() != id), "{id}");
            }
            commands.extend(command.get_subcommands());
        }
    }

    #[test]
    fn no_command_is_the_demo_and_takes_its_options() {
        for (arguments, seconds, seed) in [
            (&["quorate"][..], 30, None),
            (&["quorate", "--seconds", "5", "--seed", "7"], 5, Some(7)),
        ] {
            match Cli::from_words(arguments).unwrap().into_command() {
                Command::Demo(demo) => {
                    assert_eq!((demo.seconds, demo.seed), (seconds, seed));
                }
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn the_demo_draws_with_and_without_its_name() {
        for arguments in [
            &["quorate", "--html", "run.html"][..],
            &["quorate", "demo", "--html", "run.html"],
        ] {
            match Cli::from_words(arguments).unwrap().into_command() {
                Command::Demo(demo) => {
                    assert_eq!(demo.html, Some("run.html".into()));
                }
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn a_recovery_accepts_the_loss_only_with_its_flag() {
        let parse = |more: &[&str]| {
            let start = ["quorate", "members", "recover"];
            Cli::from_words(start.iter().chain(more))
        };
        let parsed = |more| format!("{:?}", parse(more).unwrap());
        assert!(parsed(&[]).contains("accept_data_loss: false"));
        assert!(parsed(&["--accept-data-loss"]).contains("accept_data_loss: true"));
    }
}
