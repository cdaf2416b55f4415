//! The command line as a whole.
//!
//! [`Command`] and [`ServeArgs`] are exhaustive, so a new variant or field would break programs
//! that use them. The options and commands that came later are added to the parser here.

use std::ffi::OsString;

use clap::{Args, CommandFactory, FromArgMatches};

use super::variables::{self, name_variables, prefer_join, with_servers, with_variable};
use super::{
    BackupArgs, CheckOptions, Cli, Command, CompletionsArgs, DemoArgs, InitArgs, KvArgs, LeaseArgs,
    MemberArgs, MembersArgs, PictureArgs, RestoreArgs, ServeArgs, SimArgs, SimOptions, StatusArgs,
    secrets,
};

/// What `quorate` was asked to do. Only its binary needs this.
#[doc(hidden)]
#[derive(Debug)]
#[allow(missing_docs)]
#[allow(clippy::large_enum_variant)] // why: a process has only one.
pub enum Invocation {
    Serve(ServeArgs, MemberArgs),
    Init(InitArgs),
    Members(MembersArgs),
    Kv(KvArgs),
    Lease(LeaseArgs),
    Status(StatusArgs),
    Completions(CompletionsArgs),
    Demo(DemoArgs, PictureArgs),
    Check(CheckOptions),
    Sim(SimOptions),
    Backup(BackupArgs),
    Restore(RestoreArgs),
    /// Any other command.
    Other(Command),
}

impl Invocation {
    /// Parses the arguments of this process. Exits with a message if they are invalid.
    pub fn parse() -> Self {
        Self::try_parse_from(std::env::args_os()).unwrap_or_else(|error| error.exit())
    }

    /// Parses arguments, of which the first one is the name of the program.
    pub fn try_parse_from<I, T>(arguments: I) -> Result<Self, clap::Error>
    where
        I: IntoIterator<Item = T>,
        T: Into<OsString> + Clone,
    {
        let mut arguments: Vec<OsString> = arguments.into_iter().map(Into::into).collect();
        let mut quorate = command().mut_subcommand("serve", |serve| prefer_join(serve, &arguments));
        variables::apply(&quorate, &mut arguments)?;
        let matches = quorate
            .try_get_matches_from_mut(&arguments)
            .map_err(|error| secrets::hide(name_variables(error), &arguments))?;
        secrets::check(&quorate, &matches)?;
        Ok(match matches.subcommand() {
            Some(("serve", serve)) => {
                let mut args = ServeArgs::from_arg_matches(serve)?;
                if serve.value_source("cluster") == Some(clap::parser::ValueSource::DefaultValue) {
                    args.cluster = crate::serve::cluster_in(&args.data).unwrap_or(args.cluster);
                }
                Self::Serve(args, MemberArgs::from_arg_matches(serve)?)
            }
            Some(("init", init)) => Self::Init(InitArgs::from_arg_matches(init)?),
            Some(("members", members)) => Self::Members(MembersArgs::from_arg_matches(members)?),
            Some(("kv", kv)) => Self::Kv(KvArgs::from_arg_matches(kv)?),
            Some(("lease", lease)) => Self::Lease(LeaseArgs::from_arg_matches(lease)?),
            Some(("status", status)) => Self::Status(StatusArgs::from_arg_matches(status)?),
            Some(("completions", shell)) => {
                Self::Completions(CompletionsArgs::from_arg_matches(shell)?)
            }
            Some(("check", check)) => Self::Check(CheckOptions::from_arg_matches(check)?),
            Some(("sim", sim)) => Self::Sim(SimOptions {
                args: SimArgs::from_arg_matches(sim)?,
                is_real: sim.get_flag("real"),
            }),
            Some(("backup", backup)) => Self::Backup(BackupArgs::from_arg_matches(backup)?),
            Some(("restore", restore)) => Self::Restore(RestoreArgs::from_arg_matches(restore)?),
            command => {
                // The demo is also what runs without a command.
                let of_demo = command.map_or(&matches, |(_, options)| options);
                let cli = Cli::from_arg_matches(&matches)?;
                match cli.command.unwrap_or(Command::Demo(cli.demo)) {
                    Command::Demo(demo) => {
                        Self::Demo(demo, PictureArgs::from_arg_matches(of_demo)?)
                    }
                    other => Self::Other(other),
                }
            }
        })
    }

    /// For `quorate serve`, logs the variables that it ignores. Call it once the log is set up.
    pub fn warn_of_unknown_variables(&self) {
        if let Self::Serve(..) = self {
            variables::warn_of_unknown(&command());
        }
    }
}

/// The whole command line.
pub(super) fn command() -> clap::Command {
    let join = MemberArgs::augment_args(clap::Command::new("serve"));
    let pictures = PictureArgs::augment_args(clap::Command::new("demo"));
    Cli::command()
        .version(concat!(
            env!("CARGO_PKG_VERSION"),
            " (build ",
            env!("QUORATE_BUILD"),
            ")"
        ))
        .args(pictures.get_arguments())
        .mut_subcommand("serve", |serve| {
            serve.args(join.get_arguments()).mut_args(with_variable)
        })
        .mut_subcommand("demo", |demo| demo.args(pictures.get_arguments()))
        .mut_subcommand("check", |check| {
            CheckOptions::augment_args(clap::Command::new("check"))
                .about(check.get_about().cloned().unwrap_or_default())
                .long_about(check.get_long_about().cloned().unwrap_or_default())
                .after_help(check.get_after_help().cloned().unwrap_or_default())
        })
        .mut_subcommand("sim", SimOptions::augment)
        .subcommand(with_servers(InitArgs::command()))
        .subcommand(with_servers(MembersArgs::command()))
        .subcommand(with_servers(BackupArgs::command()))
        .subcommand(RestoreArgs::command())
        .subcommand(with_servers(StatusArgs::command()))
        .subcommand(with_servers(KvArgs::command()))
        .subcommand(with_servers(LeaseArgs::command()))
        .subcommand(CompletionsArgs::command())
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
    fn no_command_is_the_demo_and_takes_its_options() {
        for (arguments, seconds, seed) in [
            (&["quorate"][..], 30, None),
            (&["quorate", "--seconds", "5", "--seed", "7"], 5, Some(7)),
        ] {
            match Invocation::try_parse_from(arguments).unwrap() {
                Invocation::Demo(demo, _) => {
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
            match Invocation::try_parse_from(arguments).unwrap() {
                Invocation::Demo(_, pictures) => {
                    assert_eq!(pictures.html, Some("run.html".into()));
                }
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn a_recovery_accepts_the_loss_only_with_its_flag() {
        let parse = |more: &[&str]| {
            let start = ["quorate", "members", "recover"];
            Invocation::try_parse_from(start.iter().chain(more))
        };
        let parsed = |more| format!("{:?}", parse(more).unwrap());
        assert!(parsed(&[]).contains("accept_data_loss: false"));
        assert!(parsed(&["--accept-data-loss"]).contains("accept_data_loss: true"));
    }
}
