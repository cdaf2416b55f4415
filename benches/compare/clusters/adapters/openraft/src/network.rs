//! The network. Appends are pipelined on a connection that stays open.

use std::future::ready;
use std::io::{self, Cursor, Read};
use std::net::SocketAddr;
use std::task::{self, Poll};

use anyhow::{Context, Result};
use bytes::Bytes;
use futures_util::stream::{self, FusedStream};
use futures_util::{SinkExt, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, SnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{EmptyNode, RaftNetworkFactory, RaftNetworkV2};
use quorate_compare_system::Place;
use quorate_compare_system::harness::wire::{self, Connection, encode};
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::{EncodedMap, LogId, Meta, Raft, Snapshot, Types, Vote, value_bytes};

const CHUNK_BYTES: usize = 1 << 20;

pub type Append = AppendEntriesRequest<Types>;
pub type Sent<T> = Result<T, RPCError<Types>>;

/// The first message of a connection.
#[derive(Deserialize, Serialize)]
enum Request {
    /// Each further message is an [`Append`].
    Appends,
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    /// The encoded map follows in chunks. The last chunk is empty.
    Snapshot(Vote, Meta),
}

/// An [`AppendResult`], which has no serde.
#[derive(Deserialize, Serialize)]
enum Appended {
    Through(Option<LogId>),
    Conflict(LogId, Option<Vec<LogId>>),
    HigherVote(Vote),
}

pub async fn answer(raft: Raft, mut connection: Connection) -> Result<()> {
    let answer = match wire::receive(&mut connection).await? {
        Request::Appends => return answer_appends(raft, connection).await,
        Request::PreVote(request) => encode(&raft.pre_vote(request).await?),
        Request::Vote(request) => encode(&raft.vote(request).await?),
        Request::Snapshot(vote, meta) => {
            let snapshot = receive_snapshot(meta, &mut connection).await?;
            encode(&raft.install_full_snapshot(vote, snapshot).await?)
        }
    };
    Ok(connection.send(answer).await?)
}

async fn receive_snapshot(meta: Meta, connection: &mut Connection) -> Result<Snapshot> {
    let mut map = Vec::new();
    loop {
        let chunk = connection.next().await.context("the snapshot is cut")??;
        if chunk.is_empty() {
            let snapshot = Box::new(Cursor::new(map));
            return Ok(Snapshot { meta, snapshot });
        }
        map.extend_from_slice(&chunk);
    }
}

async fn answer_appends(raft: Raft, connection: Connection) -> Result<()> {
    let (sink, frames) = connection.split();
    let appends = frames.scan((), |(), frame| {
        ready(
            frame
                .ok()
                .and_then(|frame| rmp_serde::from_slice(&frame).ok()),
        )
    });
    let answers = raft.stream_append(appends).map(|result| {
        Ok(encode(&match result.map_err(io::Error::other)? {
            Ok(last) => Appended::Through(last),
            Err(AppendError::Conflict { log_id, hint }) => {
                Appended::Conflict(log_id, hint.map(|hint| hint.log_ids))
            }
            Err(AppendError::HigherVote(vote)) => Appended::HigherVote(vote),
        }))
    });
    Ok(answers.boxed().forward(sink).await?)
}

pub struct Network(pub Place);

impl RaftNetworkFactory<Types> for Network {
    type Network = Link;

    async fn new_client(&mut self, to: u64, _: &EmptyNode) -> Link {
        Link {
            address: self.0.of(to).advertised,
            connection: None,
            unanswered: 0,
        }
    }
}

pub struct Link {
    address: SocketAddr,
    connection: Option<Connection>,
    unanswered: usize,
}

pub fn failed(error: impl ToString) -> RPCError<Types> {
    Unreachable::from_string(error.to_string()).into()
}

/// Reserves the room at once, so that the values are not copied while the buffer grows.
fn encode_append(append: &Append) -> Result<Bytes> {
    const HEADER_BYTES: usize = 64;
    let values: usize = append.entries.iter().map(value_bytes).sum();
    let mut bytes = Vec::with_capacity(values + HEADER_BYTES * (append.entries.len() + 1));
    rmp_serde::encode::write(&mut bytes, append)?;
    Ok(bytes.into())
}

impl Link {
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse<Types>> {
        let mut connection = wire::connect(self.address).await?;
        connection
            .feed(encode(&Request::Snapshot(vote, snapshot.meta)))
            .await?;
        let mut map = snapshot.snapshot;
        loop {
            let read = spawn_blocking(move || {
                let mut chunk = Vec::with_capacity(CHUNK_BYTES);
                (&mut map)
                    .take(CHUNK_BYTES as u64)
                    .read_to_end(&mut chunk)?;
                io::Result::Ok((chunk, map))
            });
            let (chunk, rest) = read.await??;
            let is_last = chunk.is_empty();
            connection.send(Bytes::from(chunk)).await?;
            if is_last {
                return wire::receive(&mut connection).await;
            }
            map = rest;
        }
    }

    /// Sends all appends that are ready, and returns the next answer.
    fn poll_answer(
        &mut self,
        appends: &mut (impl FusedStream<Item = Append> + Unpin),
        context: &mut task::Context<'_>,
    ) -> Poll<Option<Result<AppendResult<Types>>>> {
        let Some(connection) = &mut self.connection else {
            return Poll::Ready(None);
        };
        while SinkExt::<Bytes>::poll_ready_unpin(connection, context)?.is_ready()
            && let Poll::Ready(Some(append)) = appends.poll_next_unpin(context)
        {
            connection.start_send_unpin(encode_append(&append)?)?;
            self.unanswered += 1;
        }
        let _ = SinkExt::<Bytes>::poll_flush_unpin(connection, context)?;
        if self.unanswered == 0 && appends.is_terminated() {
            return Poll::Ready(None);
        }
        let frame = task::ready!(connection.poll_next_unpin(context))
            .context("the connection is closed")??;
        self.unanswered -= 1;
        Poll::Ready(Some(Ok(match rmp_serde::from_slice(&frame)? {
            Appended::Through(last) => Ok(last),
            Appended::Conflict(log_id, hint) => Err(AppendError::Conflict {
                log_id,
                hint: hint.map(ConflictHint::new),
            }),
            Appended::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })))
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = EncodedMap;

    async fn append_entries(
        &mut self,
        append: Append,
        option: RPCOption,
    ) -> Sent<AppendResult<Types>> {
        let mut answers = self.stream_append(stream::iter([append]), option).await?;
        answers.next().await.ok_or_else(|| failed("no answer"))?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Sent<BoxStream<'s, Sent<AppendResult<Types>>>>>
    where
        S: Stream<Item = Append> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            if self.connection.is_none() || self.unanswered > 0 {
                let mut connection = wire::connect(self.address).await.map_err(failed)?;
                connection
                    .feed(encode(&Request::Appends))
                    .await
                    .map_err(failed)?;
                self.connection = Some(connection);
                self.unanswered = 0;
            }
            let mut appends = appends.fuse();
            let answers = stream::poll_fn(move |context| {
                let answer = self.poll_answer(&mut appends, context);
                // The follower closes the connection after a refusal.
                if let Poll::Ready(Some(Err(_) | Ok(Err(_)))) = answer {
                    self.connection = None;
                }
                answer.map_err(failed)
            });
            Ok(answers.boxed())
        })
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Ok(self.send_snapshot(vote, snapshot).await.map_err(failed)?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Sent<VoteResponse<Types>> {
        wire::call(self.address, Request::PreVote(request))
            .await
            .map_err(failed)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Sent<VoteResponse<Types>> {
        wire::call(self.address, Request::Vote(request))
            .await
            .map_err(failed)
    }
}
