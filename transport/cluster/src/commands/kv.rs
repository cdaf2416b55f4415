//! `quorate kv`.

use std::fs::File;
use std::io::{self, IsTerminal, Read};
use std::process::ExitCode;

use super::args::{KvArgs, KvCommand, WriteArgs};
use super::connect::{answer, once};
use super::pages::print_pages;
use super::{CommandError, import, line, print_answer, say};
use crate::api::{KeyEntry, MAX_VALUE_BYTES, ProblemKind};
use crate::client::seam::PAUSE;
use crate::client::{Client, Outcome, Page, Route, WriteOptions};
use crate::service::Condition;
use crate::terminal::{Table, note, print, visible};

const HEAD: [&str; 3] = ["KEY", "REVISION", "VALUE"];

pub(super) async fn run(args: KvArgs) -> Result<ExitCode, CommandError> {
    let json = args.connect.json;
    let mut client = args.connect.to_client()?;
    match args.command {
        KvCommand::Get { key, level } => {
            let level = level.consistency;
            let Some(found) = answer(client.get(&key, level, Route::Leader).await)?.found else {
                return Err(CommandError::Refused(format!("there is no key {key:?}")));
            };
            if json {
                let revision = found.revision;
                let value = Some(found.value);
                print(line(&KeyEntry {
                    key,
                    revision,
                    value,
                }))?;
            } else if io::stdout().is_terminal() {
                print(for_terminal(&found.value))?;
            } else {
                print(found.value)?;
            }
        }
        KvCommand::Put {
            key,
            value,
            file,
            if_absent,
            write,
        } => {
            let value = match (value, file) {
                (Some(value), _) => {
                    if value == "-" {
                        say(
                            "kv",
                            "the value is a dash. To read the value from standard input, leave it \
                             out",
                        );
                    }
                    value.into()
                }
                (None, Some(file)) => {
                    let name = file.display().to_string();
                    let opened = File::open(file).map_err(|error| unreadable(&name, &error))?;
                    read_value(&name, opened)?
                }
                (None, None) => {
                    if io::stdin().is_terminal() {
                        note("Type the value. End it with Ctrl-D at the start of a line.");
                    }
                    read_value("standard input", io::stdin())?
                }
            };
            let mut options = options(write);
            if if_absent {
                options.condition = Condition::Absent;
            }
            let written = answer(name_revision(client.put(&key, value, &options).await, &key))?;
            print_answer(json, &written, &format!("revision {}\n", written.revision))?;
        }
        KvCommand::Delete { key, write } => {
            let deleted = client.delete(&key, &options(write)).await;
            let deleted = answer(name_revision(deleted, &key))?;
            let text = if deleted.existed {
                "deleted\n"
            } else {
                "there was no such key\n"
            };
            print_answer(json, &deleted, text)?;
        }
        KvCommand::List {
            prefix,
            keys,
            level,
        } => {
            let page = Page {
                prefix,
                names_only: keys,
                ..Page::default()
            };
            let level = level.consistency;
            let ask = async |client: &mut Client, page: &Page| client.keys(page, level).await;
            let revision = if keys {
                let row = |entry: &KeyEntry| [entry.key.clone()];
                print_pages(&mut client, json, page, None, row, ask).await?
            } else {
                let row =
                    |entry: &KeyEntry| row(&entry.key, entry.revision, entry.value.as_deref());
                print_pages(&mut client, json, page, Some(HEAD), row, ask).await?
            };
            if io::stderr().is_terminal() {
                note(&format!(
                    "later changes: quorate kv watch --since {revision}"
                ));
            }
        }
        KvCommand::Watch { prefix, since } => watch(client, json, &prefix, since).await?,
        KvCommand::Import(args) => return import::run(&client, json, &args).await,
    }
    Ok(ExitCode::SUCCESS)
}

fn options(write: WriteArgs) -> WriteOptions {
    let mut options = once();
    if let Some(key) = write.idempotency_key {
        options = options.idempotency_key(key);
    }
    if let Some(revision) = write.if_revision {
        options = options.at_revision(revision);
    }
    options.guard = write.lease;
    options
}

/// Explains a condition that does not hold by the options of this command. The service names HTTP
/// headers.
fn name_revision<T>(written: Outcome<T>, key: &str) -> Outcome<T> {
    match written {
        Outcome::Refused(mut problem) if problem.kind() == Some(ProblemKind::RevisionMismatch) => {
            problem.detail = match problem.revision {
                Some(revision @ 1..) => format!(
                    "the key {key:?} is at revision {revision}. Read its value before you change \
                     it"
                ),
                _ => format!("there is no key {key:?}"),
            };
            Outcome::Refused(problem)
        }
        other => other,
    }
}

fn read_value(name: &str, source: impl Read) -> Result<Vec<u8>, CommandError> {
    let mut value = Vec::new();
    let mut source = source.take(MAX_VALUE_BYTES as u64 + 1);
    source
        .read_to_end(&mut value)
        .map_err(|error| unreadable(name, &error))?;
    if value.len() > MAX_VALUE_BYTES {
        return Err(CommandError::Input(format!(
            "{name} has more than {MAX_VALUE_BYTES} bytes, the limit for a value"
        )));
    }
    Ok(value)
}

fn unreadable(name: &str, error: &io::Error) -> CommandError {
    CommandError::Input(format!("cannot read {name}: {error}"))
}

/// Prints each change, and goes on at another node if one stops. Ends only with an error.
async fn watch(
    mut client: Client,
    json: bool,
    prefix: &str,
    mut since: Option<u64>,
) -> Result<(), CommandError> {
    let mut table = Table::new();
    tokio::spawn(client.learn_members());
    loop {
        let mut watch = answer(client.watch(prefix, since).await)?;
        loop {
            match watch.next().await {
                Outcome::Ok(change) if json => print(line(&change))?,
                Outcome::Ok(change) => {
                    let row = row(&change.key, change.revision, change.value.as_deref());
                    print(table.lines(&[row]))?;
                }
                Outcome::Refused(problem) if problem.is_denial() => break,
                Outcome::Refused(problem) => return Err(CommandError::Refused(problem.detail)),
                Outcome::Unknown(_) | Outcome::Failed(_) => break,
            }
        }
        since = watch.revision();
        client.leave_node();
        tokio::time::sleep(PAUSE).await;
    }
}

/// A deleted key has no value.
fn row(key: &str, revision: u64, value: Option<&[u8]>) -> [String; 3] {
    let value = match value.map(|value| (value.len(), str::from_utf8(value))) {
        Some((_, Ok(text))) => text.to_owned(),
        Some((bytes, Err(_))) => format!("({bytes} bytes that are not text)"),
        None => "(deleted)".to_owned(),
    };
    [key.to_owned(), revision.to_string(), value]
}

/// Keeps lines and tabs, and ends the last line.
fn for_terminal(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let lines = text.lines().map(|line| {
        let parts: Vec<_> = line.split('\t').map(visible).collect();
        parts.join("\t") + "\n"
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_terminal_gets_lines_without_control_characters() {
        assert_eq!(for_terminal(b"a\tb\nc\x1b[2J"), "a\tb\nc\\u{1b}[2J\n");
        assert_eq!(for_terminal(b""), "");
    }

    #[test]
    fn a_value_that_is_too_large_is_refused_before_it_is_sent() {
        assert_eq!(
            read_value("x", &[7; MAX_VALUE_BYTES][..]).unwrap().len(),
            MAX_VALUE_BYTES
        );
        let refused = read_value("x", io::repeat(7)).unwrap_err();
        assert!(refused.to_string().contains("1048576 bytes"), "{refused}");
    }
}
