//! The retry policy of all commands.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_cells::WriteId;
use tokio::time::{Instant, sleep};

use super::CommandError;
use super::args::{ClientArgs, ConnectArgs};
use crate::api::{Problem, ProblemKind};
use crate::client::{Client, Failure, Outcome, WriteOptions};
use crate::token::Token;

/// Time between two attempts.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);
/// How long addresses that have never answered may refuse connections, unless the user names a
/// limit. A node that was just started needs a moment.
const STARTUP: Duration = Duration::from_secs(2);
/// The first timeout of an attempt. Then the next node is asked.
const FIRST_ATTEMPT: Duration = Duration::from_secs(3);
/// The last attempt may take this long. A write that is cut off at once would have an unknown
/// outcome.
const LAST_ATTEMPT: Duration = Duration::from_secs(1);

/// Retries a request on each node in turn, until one answers or the timeout expires.
pub(crate) struct Session {
    pub(crate) client: Client,
    /// How long each request is retried.
    patience: Duration,
    is_patience_default: bool,
    /// The time that a node has to answer. It doubles for one request whenever as many attempts as
    /// there are nodes have timed out.
    attempt: Duration,
}

impl Session {
    pub(crate) fn new(args: &ConnectArgs) -> Result<Self, CommandError> {
        Self::connect(&args.servers, args.timeout, &args.client)
    }

    /// For commands with their own `--server` and `--timeout`, in seconds. Fails if a file of the
    /// options cannot be used.
    pub(crate) fn connect(
        servers: &[String],
        timeout: u64,
        args: &ClientArgs,
    ) -> Result<Self, CommandError> {
        let patience = Duration::from_secs(timeout);
        let mut client = Client::new(servers, patience).discovering_nodes();
        if let Some(path) = named(&args.token_file) {
            let token = Token::read(path).map_err(|error| unusable("--token-file", path, error))?;
            client = client.with_bearer(token);
        }
        if let Some(path) = named(&args.ca_file) {
            let pem = std::fs::read(path).map_err(|error| unusable("--ca-file", path, error))?;
            let trusting = client.with_authorities(&pem);
            client = trusting.map_err(|error| unusable("--ca-file", path, error))?;
        }
        if let Some(id) = args.cluster_id.as_ref().filter(|id| !id.is_empty()) {
            let invalid = |error| CommandError::Input(format!("cannot use --cluster-id: {error}"));
            client = client.with_cluster_id(id).map_err(invalid)?;
        }
        Ok(Self {
            is_patience_default: args.timeout.is_default,
            ..Self::of(client, patience)
        })
    }

    /// Retries each request for `patience`.
    pub(crate) fn of(client: Client, patience: Duration) -> Self {
        let session = Self {
            client,
            patience,
            is_patience_default: false,
            attempt: patience,
        };
        // If one node hangs, there is time to ask two others.
        session.with_attempts(FIRST_ATTEMPT.min(patience / 3))
    }

    /// `attempt` is the time that a node has to answer before another one is asked.
    pub(crate) fn with_attempts(mut self, attempt: Duration) -> Self {
        self.set_attempts(attempt);
        self
    }

    pub(super) fn set_attempts(&mut self, attempt: Duration) {
        self.attempt = attempt;
        self.client.set_timeout(attempt);
    }

    /// Retries each of the next requests for this long instead of `--timeout`, also at addresses
    /// that have never answered.
    pub(crate) fn set_patience(&mut self, patience: Duration) {
        self.patience = patience;
        self.is_patience_default = false;
    }

    /// Repeats a read until it is answered.
    pub(crate) async fn read<T>(
        &mut self,
        ask: impl AsyncFnMut(&mut Client) -> Outcome<T>,
    ) -> Result<T, CommandError> {
        self.write(ask).await.map_err(|error| match error {
            CommandError::Unknown { failure } => CommandError::NoAnswer { failure },
            error => error,
        })
    }

    /// Repeats a write until it is answered. The write must have an idempotency key, or be harmless
    /// when it is repeated.
    pub(crate) async fn write<T>(
        &mut self,
        mut ask: impl AsyncFnMut(&mut Client) -> Outcome<T>,
    ) -> Result<T, CommandError> {
        let start = Instant::now();
        let mut attempt = self.attempt;
        let mut tried = Tried::default();
        loop {
            let left = self.patience.saturating_sub(start.elapsed());
            self.client.set_timeout(attempt.min(left.max(LAST_ATTEMPT)));
            let outcome = ask(&mut self.client).await;
            self.client.set_timeout(self.attempt);
            let failure = match outcome {
                Outcome::Ok(answer) => return Ok(answer),
                Outcome::Refused(problem) if problem.kind() == Some(ProblemKind::KeyInFlight) => {
                    tried.may_have_run = true;
                    Failure::Unavailable(problem)
                }
                // An earlier attempt may have run, although access is denied to this one.
                Outcome::Refused(problem) if is_denial(&problem) && tried.may_have_run => {
                    let failure = Failure::Unavailable(Box::new(naming_the_token(*problem)));
                    return Err(CommandError::Unknown { failure });
                }
                Outcome::Refused(problem) => return Err(refusal(*problem)),
                Outcome::Unknown(failure) => {
                    tried.may_have_run = true;
                    failure
                }
                Outcome::Failed(failure) => failure,
            };
            // The client takes any success for an answer, also that of another program.
            if let Failure::Unintelligible {
                node,
                status: 200..300,
                ..
            } = &failure
            {
                self.client.leave_node_at(node);
            }
            tried.count(&failure);
            if matches!(failure, Failure::Timeout(_))
                && tried.timeouts.is_multiple_of(self.client.nodes())
            {
                attempt = attempt.saturating_mul(2);
            }
            let is_over = matches!(failure, Failure::Unsendable(_))
                || start.elapsed() >= self.patience_after(&tried);
            let failure = match tried.clearest.take() {
                Some(earlier) if clarity(&earlier) > clarity(&failure) => earlier,
                _ => failure,
            };
            if is_over {
                return Err(if tried.may_have_run {
                    CommandError::Unknown { failure }
                } else {
                    CommandError::NoAnswer { failure }
                });
            }
            tried.clearest = Some(failure);
            sleep(PAUSE).await;
        }
    }

    /// Sends a request that must not be repeated, and waits for its answer for `timeout`.
    pub(crate) async fn send_once<T>(
        &mut self,
        timeout: Duration,
        ask: impl AsyncFnOnce(&mut Client) -> Outcome<T>,
    ) -> Result<T, CommandError> {
        self.client.set_timeout(timeout);
        let outcome = ask(&mut self.client).await;
        self.client.set_timeout(self.attempt);
        match outcome {
            Outcome::Ok(answer) => Ok(answer),
            Outcome::Refused(problem) => Err(refusal(*problem)),
            Outcome::Unknown(failure) => Err(CommandError::Unknown { failure }),
            Outcome::Failed(failure) => Err(CommandError::NoAnswer { failure }),
        }
    }

    /// Shortens the patience if all addresses seem to be wrong. An address that has answered once
    /// is right.
    fn patience_after(&self, tried: &Tried) -> Duration {
        if self.client.has_reached_a_node() || tried.attempts < self.client.nodes() {
            self.patience
        } else if tried.wrong == tried.attempts {
            Duration::ZERO
        } else if tried.wrong + tried.unconnected == tried.attempts && self.is_patience_default {
            self.patience.min(STARTUP)
        } else {
            self.patience
        }
    }
}

/// The failed attempts of one request.
#[derive(Default)]
struct Tried {
    attempts: usize,
    timeouts: usize,
    unconnected: usize,
    /// Attempts that found something other than a node that this client can use.
    wrong: usize,
    may_have_run: bool,
    /// The failure to report.
    clearest: Option<Failure>,
}

impl Tried {
    fn count(&mut self, failure: &Failure) {
        self.attempts += 1;
        match failure {
            Failure::Timeout(_) => self.timeouts += 1,
            Failure::Connect { .. } => self.unconnected += 1,
            // A proxy answers like this while its node is away or busy.
            Failure::Unintelligible {
                status: 408 | 429 | 500..,
                ..
            } => {}
            Failure::Unintelligible { .. }
            | Failure::Tls { .. }
            | Failure::Address { .. }
            | Failure::Redirect { .. } => self.wrong += 1,
            _ => {}
        }
    }
}

/// How much a failure tells the user. An answer tells more than the silence of another node.
fn clarity(failure: &Failure) -> u8 {
    match failure {
        Failure::Connect { .. } | Failure::ConnectionLost { .. } | Failure::Timeout(_) => 0,
        Failure::Unavailable(_) => 2,
        _ => 1,
    }
}

fn is_denial(problem: &Problem) -> bool {
    matches!(problem.status, 401 | 403) && problem.kind() != Some(ProblemKind::FaultsNotAllowed)
}

fn naming_the_token(mut problem: Problem) -> Problem {
    problem.detail += ". Set --token-file or QUORATE_TOKEN_FILE to a file with the right token";
    problem
}

/// A denial has another exit code than a missing key or a held lease.
fn refusal(problem: Problem) -> CommandError {
    if is_denial(&problem) {
        CommandError::Input(naming_the_token(problem).detail)
    } else {
        CommandError::Refused(problem.detail)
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
