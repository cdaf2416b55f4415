//! A client that lists keys, and follows their changes from node to node.

use std::time::Duration;

use axum::http::Method;
use bytes::Bytes;
use tokio::sync::mpsc;

use super::client::{Call, Client, Ended};
use super::cluster::Answer;
use super::observations::{Listing, Watch};
use crate::api::{KeyChange, KeyEntry, List, Problem, ProblemKind, header as names};

/// The longest time for which a watcher waits for an event, or reads none.
const PATIENCE: Duration = Duration::from_secs(2);

/// The events of one connection.
pub(super) struct Stream {
    pieces: mpsc::Receiver<Bytes>,
    prefix: &'static str,
    /// `None` until the first event of a watch that begins now.
    watch: Option<Watch>,
    /// The newest acknowledged change when the request was sent.
    newest: u64,
    /// Whether the node has ended the stream with `revision-gone`.
    is_gone: bool,
}

pub(super) async fn run(mut client: Client) {
    let (mut prefix, mut position) = ("", None);
    while client.next_turn(client.cluster.pause).await {
        client.choose_node();
        if position.is_some() {
            client.computer.count("a watcher resumes");
        } else {
            prefix = client.pick(&["", "a/", "b/"]);
            if !client.one_in(3) {
                position = client.list(prefix, client.one_in(2)).await;
                client.choose_node();
            }
        }
        match client.watch(prefix, position).await {
            Ok(mut stream) => {
                while client
                    .computer
                    .timeout(client.computer.up_to(PATIENCE), stream.read(&client))
                    .await
                    == Some(true)
                    && !client.computer.is_calm()
                {
                    if client.one_in(8) {
                        client.pause(PATIENCE).await;
                    }
                }
                position = stream.close(&client);
            }
            Err(next) => position = next,
        }
    }
}

impl Client {
    /// Returns the revision of the list.
    pub(super) async fn list(
        &mut self,
        prefix: &'static str,
        is_linearizable: bool,
    ) -> Option<u64> {
        let level = if is_linearizable {
            "linearizable"
        } else {
            "eventual"
        };
        let call = Call::new(
            Method::GET,
            format!("/v1/kv?prefix={prefix}&consistency={level}"),
        );
        let newest = self.cluster.observations().newest;
        let Ended::Answered(answer) = self.call(&call).await else {
            return None;
        };
        let List::<KeyEntry> {
            revision, entries, ..
        } = self.body(&call, &answer)?;
        if is_linearizable && revision < newest {
            self.computer.fail(format!("lists: a linearizable list has revision {revision}, but {newest} was acknowledged before"));
        }
        let mut observations = self.cluster.observations();
        for entry in &entries {
            self.check(observations.saw(
                entry.revision,
                &entry.key,
                Some(number(entry.value.as_deref())),
            ));
        }
        let keys = entries
            .into_iter()
            .map(|entry| (entry.key, entry.revision))
            .collect();
        observations.listings.push(Listing {
            prefix,
            revision,
            keys,
        });
        Some(revision)
    }

    /// The error is the position for the next attempt.
    pub(super) async fn watch(
        &mut self,
        prefix: &'static str,
        since: Option<u64>,
    ) -> Result<Stream, Option<u64>> {
        let path = format!("/v1/watch/kv?prefix={prefix}");
        let call = match since {
            None => Call::new(Method::GET, path),
            Some(since) if self.one_in(2) => {
                Call::new(Method::GET, format!("{path}&since={since}"))
            }
            Some(since) => Call::new(Method::GET, path).header(names::LAST_EVENT_ID, since),
        };
        let newest = self.cluster.observations().newest;
        let Ended::Answered(mut answer) = self.call(&call).await else {
            return Err(since);
        };
        let Some(pieces) = answer.stream.take() else {
            if !has_forgotten(&answer) {
                self.unexpected(&call, &answer);
            }
            return Err(None);
        };
        Ok(Stream {
            pieces,
            prefix,
            watch: since.map(|since| Watch::new(prefix, since)),
            newest,
            is_gone: false,
        })
    }
}

/// A node may answer that it has forgotten a revision. It must never call a revision unknown,
/// because the clients know only those of this cluster.
fn has_forgotten(answer: &Answer) -> bool {
    let denies = |problem: &Problem| problem.detail.contains("has no revision");
    answer.kind() == Some(ProblemKind::RevisionGone) && !answer.problem.as_ref().is_some_and(denies)
}

impl Stream {
    /// The watcher has all changes up to this revision.
    pub(super) fn position(&self) -> Option<u64> {
        self.watch.as_ref().map(|watch| watch.until)
    }

    /// Takes the next events. Returns false at the end of the stream.
    pub(super) async fn read(&mut self, client: &Client) -> bool {
        let Some(piece) = self.pieces.recv().await else {
            return false;
        };
        client.cluster.observations().answers.update(&piece);
        for event in String::from_utf8_lossy(&piece).split_terminator("\n\n") {
            client
                .computer
                .note(|| format!("{} to client {}: {event:?}", client.node, client.number));
            client.check(self.take(client, event));
        }
        true
    }

    fn take(&mut self, client: &Client, event: &str) -> Result<(), String> {
        let field = |name| event.lines().find_map(|line| line.strip_prefix(name));
        let unexpected = || format!("unexpected answer: a watcher got {event:?}");
        let data = field("data: ");
        let Some(id) = field("id: ") else {
            let problem = data.and_then(|data| serde_json::from_str::<Problem>(data).ok());
            client.computer.count("a watcher is sent revision-gone");
            self.is_gone =
                problem.and_then(|problem| problem.kind()) == Some(ProblemKind::RevisionGone);
            return self.is_gone.then_some(()).ok_or_else(unexpected);
        };
        let id: u64 = id.parse().map_err(|_| unexpected())?;
        // The position before the event. Only a heartbeat can repeat it.
        let before = id.saturating_sub(data.is_some().into());
        let least = self.position().unwrap_or(self.newest);
        if before < least {
            return Err(format!(
                "watches: a watcher of {} got {event:?} after revision {least}",
                client.node
            ));
        }
        let watch = self
            .watch
            .get_or_insert_with(|| Watch::new(self.prefix, before));
        watch.until = id;
        let Some(data) = data else {
            return Ok(());
        };
        let change = serde_json::from_str::<KeyChange>(data).ok();
        let change = change
            .filter(|change| change.revision == id)
            .ok_or_else(unexpected)?;
        watch.revisions.push(id);
        let value = change.value.map(|value| number(Some(&value)));
        client.cluster.observations().saw(id, &change.key, value)
    }

    /// Returns the position from which the watcher can resume.
    pub(super) fn close(self, client: &Client) -> Option<u64> {
        let position = self.position().filter(|_| !self.is_gone);
        client.cluster.observations().watches.extend(self.watch);
        position
    }
}

/// Clients write only positive numbers, so 0 stands for any other value.
fn number(value: Option<&[u8]>) -> u64 {
    value
        .and_then(|value| serde_json::from_slice(value).ok())
        .unwrap_or_default()
}
