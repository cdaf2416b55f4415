//! The requests of a [`Client`](crate::Client), and how a member answers them. The member makes one
//! attempt, and the client retries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_node::{NodeId, ReadLevel};
use quorate_tcp::CallError;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::answer::Answer;
use crate::any_node::on_node;
use crate::calls::{Boxed, Request, reply};
use crate::discovery::Card;
use crate::entry::{Command, Entry, Ticket};
use crate::local::Local;
use crate::replica::Replica;
use crate::writer::{Missed, Route};

#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Ask {
    /// The addresses of the members.
    Members,
    Open {
        key: u64,
    },
    Write {
        ticket: Ticket,
        since: u32,
        command: Bytes,
    },
    Read {
        since: u32,
        command: Bytes,
    },
    Card,
    /// One of the other requests, only for the cluster with this id. `None` accepts any cluster.
    Pinned(Option<u128>, Box<Self>),
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Reply {
    Members(Vec<String>),
    Answer(Answer),
    /// This member is older than the command, and has not proposed it.
    TooOld(NodeId),
    Card(Card),
    /// The answer to [`Ask::Pinned`], with the id of the cluster.
    Pinned(u128, Answer),
    /// This member belongs to the cluster with this id, and has ignored the request.
    OtherCluster(u128),
}

/// `check` reads a command of the application, which has this `version`.
pub(crate) fn answer<'a>(
    local: &'a Local,
    request: &'a Request,
    version: u32,
    check: fn(Bytes) -> Result<Command, String>,
) -> Boxed<'a, Result<Bytes, CallError>> {
    Box::pin(async move {
        let patience = local.link.timeout;
        let (pin, ask) = match request.body()? {
            Ask::Pinned(pin, ask) => (Some(pin), *ask),
            ask => (None, ask),
        };
        // Before the session: another cluster would call it expired, and open a new one.
        if let Some(Some(pin)) = pin {
            match local.roster.clusters() {
                ours if ours.contains(&Some(pin)) => {}
                [Some(other), _] => return reply(&Reply::OtherCluster(other)),
                [None, _] => Err(CallError::NotSent("it has no cluster yet".to_owned()))?,
            }
        }
        let answer = match ask {
            Ask::Pinned(..) => Err(CallError::Refused("the request has two pins".to_owned()))?,
            Ask::Card => return reply(&Reply::Card(Card::of(local).await)),
            Ask::Members => return reply(&Reply::Members(addresses(local))),
            Ask::Write { since, .. } | Ask::Read { since, .. } if since > version.max(1) => {
                return reply(&Reply::TooOld(local.roster.id()));
            }
            Ask::Open { key } => local.attempt(&Entry::Open { key }, patience).await,
            Ask::Write {
                ticket,
                since,
                command,
            } => {
                // The client may be another program. A command that this member cannot read would
                // stop all members.
                let mut command = check(command).map_err(CallError::Refused)?;
                command.since = command.since.max(since);
                local
                    .attempt(&Entry::Write(ticket, command), patience)
                    .await
            }
            Ask::Read { command, .. } => {
                let command = check(command).map_err(CallError::Refused)?;
                read(local, command.bytes, patience).await
            }
        };
        match answer {
            Ok(answer) => reply(&match pin.and_then(|_| local.roster.clusters()[0]) {
                Some(cluster) => Reply::Pinned(cluster, answer),
                None => Reply::Answer(answer),
            }),
            Err(Missed::Unknown(why)) => Err(CallError::Unanswered(why)),
            Err(Missed::NotDone(why)) => Err(CallError::NotSent(why)),
            Err(Missed::Final(Error::Refused(why))) => Err(CallError::Refused(why)),
            // This member has stopped, but another one may answer.
            Err(Missed::Final(error)) => Err(CallError::NotSent(error.to_string())),
        }
    })
}

async fn read(local: &Local, command: Bytes, patience: Duration) -> Result<Answer, Missed> {
    let view = Arc::new(move |replica: &Replica, _| replica.query(&command));
    match local
        .attempt_read(ReadLevel::Linearizable, view, patience)
        .await?
    {
        Ok(Some(outcome)) => Ok(Answer::Settled(outcome)),
        Ok(None) => Err(Missed::Final(Error::Refused(
            "`App::query` does not answer this command. Use `Client::write`".to_owned(),
        ))),
        Err(error) => Err(Missed::NotDone(format!("the query has failed: {error}"))),
    }
}

fn addresses(local: &Local) -> Vec<String> {
    let members = on_node!(&local.node, |node| node.status()).raft.membership;
    let addresses = members
        .contacts()
        .iter()
        .map(|(_, contact)| &contact.address);
    addresses
        .filter(|address| !address.is_empty())
        .cloned()
        .collect()
}
