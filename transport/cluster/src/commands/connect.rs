//! The client of a command, from its options.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_cells::WriteId;

use super::CommandError;
use super::args::{ClientArgs, ConnectArgs};
use crate::client::{Client, Failure, Outcome, WriteOptions};

/// How long addresses that have never answered may refuse connections, unless the user names a
/// limit. A node that was just started needs a moment.
const STARTUP: Duration = Duration::from_secs(2);
/// The first timeout of an attempt. Then the next node is asked.
const FIRST_ATTEMPT: Duration = Duration::from_secs(3);
/// The time for slow lookups. A resolver asks its second server after 5 s, and a redirect to the
/// leader can need another lookup.
const LOOKUPS: Duration = Duration::from_secs(10);

impl ConnectArgs {
    pub(super) fn to_client(&self) -> Result<Client, CommandError> {
        connect(&self.servers, self.timeout, &self.client)
    }
}

/// A client that retries each request for `timeout` seconds. Fails if a file of the options cannot
/// be used.
pub(crate) fn connect(
    servers: &[String],
    timeout: u64,
    args: &ClientArgs,
) -> Result<Client, CommandError> {
    let patience = Duration::from_secs(timeout);
    let mut client = Client::new(servers, patience)
        .discovering_nodes()
        .with_trusted_network(args.trusted_network.unwrap_or_default());
    if let Some(path) = named(&args.token_file) {
        client = client
            .with_token_file(path)
            .map_err(|error| unusable("--token-file", path, error))?;
    }
    if let Some(path) = named(&args.ca_file) {
        let trusting = client.with_authorities_file(path);
        client = trusting.map_err(|error| unusable("--ca-file", path, error))?;
    }
    if let Some(id) = args.cluster_id.as_ref().filter(|id| !id.is_empty()) {
        let invalid = |error| CommandError::Input(format!("cannot use --cluster-id: {error}"));
        client = client.with_cluster_id(id).map_err(invalid)?;
    }
    // If one node hangs, there is time to ask two others.
    client.timeout = FIRST_ATTEMPT.min(patience / 3);
    client.lookup_patience = LOOKUPS.min(patience);
    if args.timeout.is_default {
        client.startup_patience = Some(STARTUP);
        client.lookup_grace = LOOKUPS;
        client.finishes_downloads = true;
    }
    #[cfg(test)]
    if let Some(env) = &args.env {
        client.env = env.clone();
    }
    Ok(client.with_retries(patience))
}

/// The answer, or the error with the right exit code.
pub(crate) fn answer<T>(mut outcome: Outcome<T>) -> Result<T, CommandError> {
    if let Outcome::Refused(problem) | Outcome::Unknown(Failure::Unavailable(problem)) =
        &mut outcome
        && problem.is_denial()
    {
        problem.detail += ". Set --token-file or QUORATE_TOKEN_FILE to a file with the right token";
    }
    match outcome {
        Outcome::Ok(answer) => Ok(answer),
        // A denial has another exit code than a missing key or a held lease.
        Outcome::Refused(problem) if problem.is_denial() => {
            Err(CommandError::Input(problem.detail))
        }
        Outcome::Refused(problem) => Err(CommandError::Refused(problem.detail)),
        Outcome::Unknown(failure) => Err(CommandError::Unknown { failure }),
        Outcome::Failed(failure) => Err(CommandError::NoAnswer { failure }),
    }
}

/// An empty variable counts as unset.
fn named(file: &Option<PathBuf>) -> Option<&Path> {
    file.as_deref().filter(|path| !path.as_os_str().is_empty())
}

fn unusable(option: &str, path: &Path, error: impl std::fmt::Display) -> CommandError {
    CommandError::Input(format!("cannot use {option} {}: {error}", path.display()))
}

/// Options with a new idempotency key, which nobody else uses.
pub(super) fn once() -> WriteOptions {
    WriteOptions::default().idempotency_key(format!("{:032x}", WriteId::random().0))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        connect: ConnectArgs,
    }

    #[tokio::test]
    async fn the_options_decide_whether_a_token_may_go_to_a_plain_member() {
        let token = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&token, "s3cret").unwrap();
        for (server, trusted, may_go) in [
            ("a:1", "", false),
            ("localhost:1", "raft", false),
            ("https://a:1", "http", false),
            ("a:1", "raft,http", true),
            ("http://a:1", "", true),
        ] {
            let words = ["quorate", "--server", server, "--trusted-network", trusted];
            let mut args = Command::parse_from(words).connect;
            args.client.token_file = Some(token.path().to_owned());
            let member = args.to_client().unwrap().only_for("b:1");
            assert_eq!(member.is_some(), may_go, "{server} {trusted}");
        }
    }
}
