use std::path::PathBuf;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};

use crate::client::TrustedNetwork;
use crate::client::seam::normalize;

/// The options of all commands that ask a running cluster.
#[derive(Args, Clone, Debug)]
pub(crate) struct ConnectArgs {
    /// The HTTP address of a member: HOST:PORT, or a URL with http:// or https://. With several,
    /// separated by commas, the command works while one of them is down.
    #[arg(
        long = "server",
        value_name = "ADDR",
        env = "QUORATE_SERVER",
        hide_env_values = true,
        value_delimiter = ',',
        default_value = "127.0.0.1:8101",
        value_parser = normalize,
        global = true
    )]
    pub(crate) servers: Vec<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    /// How long to retry until the cluster answers, in seconds. A retry never repeats a write that
    /// was done. Without this option, the command ends after 2 s if no address has ever accepted a
    /// connection, waits 10 s longer for slow name servers, and downloads a value or a list for as
    /// long as bytes arrive.
    #[arg(long, value_name = "S", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600), global = true)]
    pub(crate) timeout: u64,
    /// Print JSON.
    #[arg(long, global = true)]
    pub(crate) json: bool,
}

// The options of the client beside --server and --timeout. The command must have a field `timeout`
// after this one, because clap forgets the source of a value when it reads the value.
#[derive(Args, Clone, Debug)]
pub(crate) struct ClientArgs {
    /// A file with the token that the cluster asks for. With a token, HOST:PORT means HTTPS, unless
    /// HOST is localhost or a loopback address. Write http://HOST:PORT to send it unencrypted.
    #[arg(long, value_name = "FILE", env = "QUORATE_TOKEN_FILE", hide_env_values = true, value_parser = path(), global = true)]
    pub(crate) token_file: Option<PathBuf>,
    /// A PEM file with certificate authorities (CAs) to trust for https://, beside those of the
    /// system.
    #[arg(long, value_name = "FILE", env = "QUORATE_CA_FILE", hide_env_values = true, value_parser = path(), global = true)]
    pub(crate) ca_file: Option<PathBuf>,
    /// The ports that something else protects, such as a service mesh: raft, http, or raft,http.
    /// With http, HOST:PORT means plain HTTP also with a token. Default: none.
    #[arg(
        long,
        value_name = "PORTS",
        env = TrustedNetwork::VARIABLE,
        hide_env_values = true,
        global = true
    )]
    pub(crate) trusted_network: Option<TrustedNetwork>,
    /// Use only the cluster with this id, which `quorate status` shows. Default: the first cluster
    /// that answers.
    #[arg(
        long,
        value_name = "ID",
        env = "QUORATE_CLUSTER_ID",
        hide_env_values = true,
        global = true
    )]
    pub(crate) cluster_id: Option<String>,
    #[command(flatten)]
    pub(crate) timeout: TimeoutSource,
    /// The network and the clock of a simulation.
    #[cfg(test)]
    #[arg(skip)]
    pub(crate) env: Option<std::sync::Arc<dyn crate::client::seam::Env>>,
}

/// Accepts an empty path, so that an empty variable can count as unset.
fn path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

/// Distinguishes the default of `--timeout` from the same number on the command line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeoutSource {
    pub(crate) is_default: bool,
}

impl FromArgMatches for TimeoutSource {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_default = matches.value_source("timeout") == Some(ValueSource::DefaultValue);
        Ok(Self { is_default })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Args for TimeoutSource {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
