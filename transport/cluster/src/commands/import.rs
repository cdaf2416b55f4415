//! `quorate kv import`: puts keys from a backup into a running cluster.
//!
//! Each write is conditional on what was read just before, so a repetition changes nothing. The
//! writes have no idempotency keys: a large import would use up those of the cluster.

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{BufReader, Seek};
use std::pin::pin;
use std::process::ExitCode;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use tokio::sync::mpsc;

use super::args::ImportArgs;
use super::connect::answer;
use super::{CommandError, line, say};
use crate::api::{KeyEntry, ProblemKind};
use crate::client::{Client, Failure, Level, Outcome, Route, WriteOptions};
use crate::numbers::grouped;
use crate::service::Condition;
use crate::service::backup_file::{self, Entry, FormatError};
use crate::terminal::{print, visible_name};

/// The number of keys in progress. As many again wait in memory.
const AT_ONCE: usize = 16;
/// How often a key is read and written, if it changes meanwhile or a write gets no answer.
const ATTEMPTS: usize = 3;

/// What has become of a key.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Fate {
    Created,
    Replaced,
    /// The key has the value of the backup already.
    Unchanged,
    /// Skipped, because the key has another value.
    Differs,
    /// Skipped, because the key was written under a lease.
    Fenced,
}

pub(super) async fn run(
    client: &Client,
    json: bool,
    args: &ImportArgs,
) -> Result<ExitCode, CommandError> {
    let file = checked(args)?;
    let (sender, mut entries) = mpsc::channel(AT_ONCE);
    let prefix = args.prefix.clone();
    let reader = tokio::task::spawn_blocking(move || {
        read(&file, &prefix, |entry| sender.blocking_send(entry).is_ok())
    });
    let mut report = Report {
        json,
        ..Report::default()
    };
    // After a failure, the keys in progress are finished, so that the report has them.
    let has_failed = Cell::new(false);
    let has_failed = &has_failed;
    // Each key begins at the leader that an earlier one has found. The first node may hang.
    let latest = &RefCell::new(client.clone());
    {
        let entries = stream::poll_fn(move |context| entries.poll_recv(context));
        let imports = entries
            .take_while(|_| std::future::ready(!has_failed.get()))
            .map(|entry: KeyEntry| async move {
                let value = entry.value.unwrap_or_default();
                let mut client = latest.borrow().clone();
                let fate = import(&mut client, &entry.key, value, args).await;
                latest.replace(client);
                (entry.key, fate)
            });
        let mut imports = pin!(imports.buffered(AT_ONCE));
        while let Some((key, fate)) = imports.next().await {
            report.add(&key, fate);
            has_failed.set(report.failure.is_some());
        }
    }
    if let Err(error) = reader.await.expect("reading a backup does not panic") {
        report.failure.get_or_insert_with(|| unusable(args, &error));
    }
    report.finish()
}

/// Opens the backup, and checks all of it. The checksum is in its last line.
fn checked(args: &ImportArgs) -> Result<File, CommandError> {
    let file = File::open(&args.file).map_err(|error| unusable(args, &error.into()))?;
    let mut has_key = false;
    let header = read(&file, &args.prefix, |_| {
        has_key = true;
        true
    });
    if let Some(stale) = header.map_err(|error| unusable(args, &error))?.stale {
        say("kv", format!("warning: the backup is {stale}"));
    }
    if !has_key {
        return Err(CommandError::Refused(format!(
            "the backup has no key that begins with {:?}",
            args.prefix
        )));
    }
    Ok(file)
}

/// Reads the file from its start, and passes the keys with this prefix to `take`. Fails as soon as
/// that returns `false`.
fn read(
    mut file: &File,
    prefix: &str,
    mut take: impl FnMut(KeyEntry) -> bool,
) -> Result<backup_file::Header, FormatError> {
    file.rewind()?;
    backup_file::read(BufReader::new(file), |entry| match entry {
        Entry::Key(entry) if entry.key.starts_with(prefix) => {
            take(entry).then_some(()).ok_or_else(String::new)
        }
        _ => Ok(()),
    })
}

fn unusable(args: &ImportArgs, error: &FormatError) -> CommandError {
    let advice = match error {
        FormatError::Io(error) if error.kind() == std::io::ErrorKind::NotSeekable => {
            ". It is read twice, so save it as a file first"
        }
        _ => "",
    };
    let file = args.file.display();
    CommandError::Input(format!("cannot import {file}: {error}{advice}"))
}

async fn import(
    client: &mut Client,
    key: &str,
    value: Bytes,
    args: &ImportArgs,
) -> Result<Fate, CommandError> {
    let mut doubt = None;
    let mut attempt = 0;
    let error = loop {
        attempt += 1;
        let (fate, options) = match plan(client, key, &value, args).await {
            Ok(Plan::Write(fate, options)) => (fate, options),
            // A write without an answer may be the reason why the key has its value.
            Ok(Plan::Leave(Fate::Unchanged)) => {
                return Ok(doubt.map_or(Fate::Unchanged, |(fate, _)| fate));
            }
            Ok(Plan::Leave(fate)) => return Ok(fate),
            Err(error) => break error,
        };
        let written = client.put(key, value.clone(), &options).await;
        let has_changed = written.refusal() == Some(ProblemKind::RevisionMismatch);
        match answer(written) {
            Ok(_) => return Ok(fate),
            Err(error) if attempt == ATTEMPTS => break error,
            Err(CommandError::Unknown { failure }) => doubt = Some((fate, failure)),
            Err(_) if has_changed => {}
            Err(error) => break error,
        }
    };
    Err(doubt.map_or(error, |(_, failure)| CommandError::Unknown { failure }))
}

enum Plan {
    Leave(Fate),
    Write(Fate, WriteOptions),
}

/// Reads the key, and decides whether and how to write it.
async fn plan(
    client: &mut Client,
    key: &str,
    value: &Bytes,
    args: &ImportArgs,
) -> Result<Plan, CommandError> {
    let found = answer(client.get(key, Level::Linearizable, Route::Leader).await)?.found;
    let (fate, condition) = match found {
        None => (Fate::Created, Condition::Absent),
        Some(found) if found.value == value => return Ok(Plan::Leave(Fate::Unchanged)),
        Some(found) if args.overwrite => (Fate::Replaced, Condition::Revision(found.revision)),
        Some(_) => return Ok(Plan::Leave(Fate::Differs)),
    };
    let mut options = WriteOptions::default();
    options.condition = condition;
    // A write without a token passes every fence, and one with a token gives its key a fence.
    if is_fenced(client, key).await? {
        if args.lease.is_none() {
            return Ok(Plan::Leave(Fate::Fenced));
        }
        options.guard.clone_from(&args.lease);
    }
    Ok(Plan::Write(fate, options))
}

async fn is_fenced(client: &mut Client, key: &str) -> Result<bool, CommandError> {
    match client.fence(key).await {
        Outcome::Failed(Failure::Unintelligible {
            node, status: 404, ..
        }) => Err(CommandError::Refused(format!(
            "{node} cannot tell which keys were written under a lease. Upgrade the nodes that run \
             0.1.4, and let each proxy pass /v1/fences/"
        ))),
        fence => Ok(answer(fence)?.token.is_some()),
    }
}

/// Prints the fate of each key, and the result of the whole import.
#[derive(Default)]
struct Report {
    json: bool,
    /// The number of keys with each [`Fate`].
    counts: [u64; 5],
    /// The first failure.
    failure: Option<CommandError>,
    /// Whether a write got no answer.
    has_doubt: bool,
    /// The import goes on without its output, as in a pipe to `head`.
    unprinted: Option<std::io::Error>,
}

impl Report {
    fn add(&mut self, key: &str, fate: Result<Fate, CommandError>) {
        let fate = match fate {
            Ok(fate) => fate,
            Err(error) => {
                self.has_doubt |= matches!(error, CommandError::Unknown { .. });
                self.failure.get_or_insert(match error {
                    CommandError::Refused(why) => {
                        CommandError::Refused(format!("cannot import the key {key:?}: {why}"))
                    }
                    other => other,
                });
                return;
            }
        };
        self.counts[fate as usize] += 1;
        let what = match fate {
            _ if self.json => {
                return self.print(line(&serde_json::json!({"key": key, "result": fate})));
            }
            Fate::Unchanged => return,
            Fate::Created => "created",
            Fate::Replaced => "replaced",
            Fate::Differs => "skipped, has another value:",
            Fate::Fenced => "skipped, needs its lease:",
        };
        self.print(format!("{what} {}\n", visible_name(key)));
    }

    fn print(&mut self, text: String) {
        if self.unprinted.is_none() {
            self.unprinted = print(text).err();
        }
    }

    fn finish(mut self) -> Result<ExitCode, CommandError> {
        let [created, replaced, unchanged, differing, fenced] = self.counts;
        if !self.json {
            let counts = [created, replaced, unchanged, differing + fenced].map(grouped);
            let [created, replaced, unchanged, skipped] = counts;
            self.print(format!(
                "{created} created, {replaced} replaced, {unchanged} unchanged, {skipped} skipped\n"
            ));
        }
        if let Some(error) = self.failure {
            if created + replaced == 0 && !self.has_doubt {
                return Err(error);
            }
            say("kv", error);
            say(
                "kv",
                "the import is incomplete. Repeat the command to go on",
            );
            return Ok(ExitCode::from(4));
        }
        if differing > 0 {
            say(
                "kv",
                "to replace the keys that have another value, add --overwrite",
            );
        }
        if fenced > 0 {
            say(
                "kv",
                "to import the keys that were written under a lease, run this command under that \
                 lease: quorate lease run NAME -- quorate kv import ...",
            );
        }
        match self.unprinted {
            _ if differing + fenced > 0 => Ok(ExitCode::FAILURE),
            Some(error) => Err(CommandError::Unprinted(error)),
            None => Ok(ExitCode::SUCCESS),
        }
    }
}
