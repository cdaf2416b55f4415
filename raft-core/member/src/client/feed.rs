//! The changes that a client follows, page by page.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::Index;

use super::{OTHER_ANSWER, Remote};
use crate::answer::Outcome;
use crate::history::Page;
use crate::serve::{Ask, Reply};
use crate::{Error, lock};

/// How long a member waits for a change. It is less than the patience of an attempt.
const WAIT: Duration = Duration::from_secs(1);

pub(crate) struct Feed {
    remote: Arc<Remote>,
    timeout: Duration,
    /// A recovery changes the id, and may give the same indexes to other commands.
    cluster: u128,
    page: Page,
}

impl Feed {
    pub(super) async fn begin(
        remote: &Arc<Remote>,
        timeout: Duration,
        after: Option<Index>,
        query: Option<Bytes>,
    ) -> Result<(Self, Option<Outcome>), Error> {
        let wait = Duration::ZERO;
        let ask = Ask::Changes { after, query, wait };
        let Reply::Changes(cluster, page, answer) = remote.retry(&ask, timeout).await? else {
            return Err(Error::NotDone(OTHER_ANSWER.to_owned()));
        };
        lock(&remote.known).cluster.get_or_insert(cluster);
        let remote = Arc::clone(remote);
        Ok((
            Self {
                remote,
                timeout,
                cluster,
                page,
            },
            answer,
        ))
    }

    pub(crate) async fn next(&mut self) -> Result<(Index, Bytes, Outcome), Error> {
        loop {
            if let Some(change) = self.page.changes.pop_front() {
                return Ok(change);
            }
            let ask = Ask::Changes {
                after: Some(self.page.last),
                query: None,
                wait: WAIT.min(self.timeout / 2),
            };
            let page = match self.remote.retry(&ask, self.timeout).await {
                Ok(Reply::Changes(cluster, page, _)) if cluster == self.cluster => Ok(page),
                Ok(Reply::Changes(..)) => Err(Error::Refused(
                    "the cluster was recovered. Begin again with `Client::changes`".to_owned(),
                )),
                Ok(_) => Err(Error::NotDone(OTHER_ANSWER.to_owned())),
                Err(error) => Err(error),
            };
            let warn = |error: &Error| tracing::warn!(%error, "a stream of changes has ended");
            self.page = page.inspect_err(warn)?;
        }
    }
}
