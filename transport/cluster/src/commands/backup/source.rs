//! Which node sends the backup.

use std::cmp::Reverse;

use futures_util::future::join_all;
use hyper::Response;

use super::BackupError;
use crate::api::{ProblemKind, header as names};
use crate::client::seam::Body;
use crate::client::{Client, Route};
use crate::commands::CommandError;
use crate::commands::args::BackupArgs;
use crate::commands::connect::answer;
use crate::service::backup_file::Stale;

/// A node that has begun to send a backup.
pub(crate) struct Source {
    pub(super) node: String,
    pub(crate) body: Body,
    /// `None` if the backup is current.
    pub(super) stale: Option<Stale>,
    /// The entries at the end of the node's log that a stale backup lacks. They may have been
    /// acknowledged.
    pub(super) unapplied: u64,
}

/// Asks for a current backup for as long as the client retries, and only then for a stale one.
pub(crate) async fn open(client: &mut Client, args: &BackupArgs) -> Result<Source, BackupError> {
    let (current, stale) = if args.force {
        (
            "/v1/backup?force=true",
            "/v1/backup?consistency=eventual&force=true",
        )
    } else {
        ("/v1/backup", "/v1/backup?consistency=eventual")
    };
    match answer(client.open(current, Route::Leader).await) {
        Ok((node, answer)) => Ok(Source {
            node,
            body: answer.into_body(),
            stale: None,
            unapplied: 0,
        }),
        Err(error @ CommandError::NoAnswer { .. }) if args.allow_stale => {
            newest(client, stale).await.unwrap_or(Err(error.into()))
        }
        Err(error) if lacks_a_leader(&error) => Err(BackupError::NotCurrent(error)),
        Err(error) => Err(error.into()),
    }
}

fn lacks_a_leader(error: &CommandError) -> bool {
    matches!(error, CommandError::NoAnswer { failure }
        if matches!(failure.problem(), Some(ProblemKind::NoLeader | ProblemKind::ReadTimeout)))
}

/// Asks the node that has applied the most entries. `None` if no node answers.
async fn newest(client: &mut Client, path: &str) -> Option<Result<Source, BackupError>> {
    let asked = (0..client.nodes()).map(|position| {
        let mut client = client.clone();
        async move { Some((position, client.status(position).await.ok()?)) }
    });
    let mut nodes: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    nodes.sort_by_key(|(_, status)| Reverse(status.applied));
    for (position, status) in nodes {
        if status.applied == 0 {
            return Some(Err(BackupError::Node {
                node: format!("node {}", status.id),
                what: "it has had no leader since its start, and has no snapshot, so its state is \
                       empty. Start a majority of the nodes, or see `quorate members recover \
                       --help`"
                    .to_owned(),
            }));
        }
        let opened = client.open(path, Route::Only(position)).await;
        if let Some((node, answer)) = opened.ok() {
            return Some(Ok(Source {
                node,
                stale: Some(staleness(&answer)),
                body: answer.into_body(),
                unapplied: status.last.saturating_sub(status.applied),
            }));
        }
    }
    None
}

fn staleness(answer: &Response<Body>) -> Stale {
    let header = answer.headers().get(names::STALENESS_MS);
    let max_age_ms = header.and_then(|header| header.to_str().ok()?.parse().ok());
    Stale { max_age_ms }
}
