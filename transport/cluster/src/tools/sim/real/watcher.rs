//! A client that lists keys, and follows their changes from node to node.

use std::time::Duration;

use super::observations::{Listing, Watch};
use super::user::User;
use crate::api::{KeyChange, List, ProblemKind};
use crate::client::{self, Failure, Level, Outcome, Page};
use crate::tools::demo::Records;

/// The longest time for which a watcher waits for an event, or reads none.
const PATIENCE: Duration = Duration::from_secs(2);

/// The events of one connection.
pub(super) struct Stream {
    events: client::Watch,
    prefix: &'static str,
    /// `None` until the first event of a watch that begins now.
    watch: Option<Watch>,
    /// The newest acknowledged change when the request was sent.
    newest: u64,
    /// Whether the node has ended the stream with `revision-gone`.
    is_gone: bool,
}

/// A watch could not be opened.
pub(super) struct Retry {
    /// The position for the next attempt. `None` starts again.
    since: Option<u64>,
}

pub(super) async fn run(mut user: User) {
    let mut prefix = "";
    let mut position = None;
    while user.next_turn(user.cluster.pause).await {
        user.choose_node();
        if position.is_some() {
            user.computer.count("a watcher resumes");
        } else {
            prefix = user.pick(&["", "a/", "b/"]);
            if !user.one_in(3) {
                position = user.list(prefix).await;
                user.choose_node();
            }
        }
        match user.watch(prefix, position).await {
            Ok(mut stream) => {
                while user
                    .computer
                    .timeout(user.computer.up_to(PATIENCE), stream.read(&user))
                    .await
                    == Some(true)
                    && !user.computer.is_calm()
                {
                    if user.one_in(8) {
                        user.pause(PATIENCE).await;
                    }
                }
                position = stream.close(&user);
            }
            Err(Retry { since }) => position = since,
        }
    }
}

impl User {
    /// Returns the revision of the list.
    async fn list(&mut self, prefix: &'static str) -> Option<u64> {
        let level = self.pick(&[Level::Linearizable, Level::Eventual]);
        let page = Page {
            prefix: prefix.to_owned(),
            ..Page::default()
        };
        let newest = self.cluster.observations().newest;
        let list = self.client().keys(&page, level).await;
        let List {
            revision, entries, ..
        } = self.session.expect(list, &[]).ok()?;
        if level == Level::Linearizable && revision < newest {
            self.computer.fail(format!(
                "lists: a linearizable list has revision {revision}, but {newest} was \
                 acknowledged before"
            ));
        }
        for entry in &entries {
            let value = number(entry.value.as_deref());
            self.saw(entry.revision, &entry.key, Some(value));
        }
        let keys = entries
            .into_iter()
            .map(|entry| (entry.key, entry.revision))
            .collect();
        self.cluster.observations().listings.push(Listing {
            prefix,
            revision,
            keys,
        });
        Some(revision)
    }

    pub(super) async fn watch(
        &mut self,
        prefix: &'static str,
        since: Option<u64>,
    ) -> Result<Stream, Retry> {
        let newest = self.cluster.observations().newest;
        let opened = self.client().watch(prefix, since).await;
        let events = match self.session.expect(opened, &[ProblemKind::RevisionGone]) {
            Outcome::Ok(events) => events,
            Outcome::Refused(problem) => {
                // A node may have forgotten a revision. It must never call one unknown, because the
                // clients know only those of this cluster.
                if problem.detail.contains("has no revision") {
                    self.unexpected(problem.detail);
                }
                return Err(Retry { since: None });
            }
            Outcome::Unknown(_) | Outcome::Failed(_) => return Err(Retry { since }),
        };
        Ok(Stream {
            events,
            prefix,
            watch: since.map(|since| Watch::new(prefix, since)),
            newest,
            is_gone: false,
        })
    }
}

impl Stream {
    /// The watcher has all changes up to this revision.
    pub(super) fn position(&self) -> Option<u64> {
        self.watch.as_ref().map(|watch| watch.until)
    }

    /// Takes the next event. Returns false at the end of the stream.
    pub(super) async fn read(&mut self, user: &User) -> bool {
        match self.events.next_event().await {
            None => self.take(user, None),
            Some(Outcome::Ok(change)) => self.take(user, Some(change)),
            Some(Outcome::Failed(Failure::ConnectionLost { .. })) => return false,
            Some(gone) if gone.refusal() == Some(ProblemKind::RevisionGone) => {
                user.computer.count("a watcher is sent revision-gone");
                self.is_gone = true;
            }
            Some(other) => user.unexpected(format!("a watcher got {other:?}")),
        }
        true
    }

    fn take(&mut self, user: &User, change: Option<KeyChange>) {
        let id = self.events.revision().unwrap_or_default();
        let event = format!("client {} got revision {id} with {change:?}", user.number);
        user.cluster.observations().answers.update(event.as_bytes());
        // The position before the event. Only a heartbeat can repeat it.
        let before = id.saturating_sub(change.is_some().into());
        let least = self.position().unwrap_or(self.newest);
        if before < least || change.as_ref().is_some_and(|change| change.revision != id) {
            return user
                .computer
                .fail(format!("watches: {event} after revision {least}"));
        }
        user.computer.note(|| event);
        let watch = self
            .watch
            .get_or_insert_with(|| Watch::new(self.prefix, before));
        watch.until = id;
        if let Some(KeyChange { key, value, .. }) = change {
            watch.revisions.push(id);
            user.saw(id, &key, value.map(|value| number(Some(&value))));
        }
    }

    /// Returns the position from which the watcher can resume.
    pub(super) fn close(self, user: &User) -> Option<u64> {
        let position = self.position().filter(|_| !self.is_gone);
        user.cluster.observations().watches.extend(self.watch);
        position
    }
}

/// Clients write only positive numbers, so 0 stands for any other value.
fn number(value: Option<&[u8]>) -> u64 {
    value
        .and_then(|value| serde_json::from_slice(value).ok())
        .unwrap_or_default()
}
