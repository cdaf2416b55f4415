//! Messages and durable data as bytes: little-endian, with one encoding for each value.
//!
//! [`Message::to_bytes`] and [`Message::from_bytes`] convert a message. Transports with frames use
//! [`Wire`] instead. The functions encode the three fields of a [`Persist`](crate::Persist) for a
//! log of your own, which must add a checksum.
//!
//! | field | bytes |
//! |---|---|
//! | message outside a frame | version 1, kind 1, then its fields |
//! | term, index, round, offset, length of a snapshot | 8 |
//! | position | 16: term, index |
//! | flag | 1: 0 or 1 |
//! | tag | 4, never zero. It precedes the message, and adds 32 to its kind. An append then has no number of records, so the largest message keeps its size |
//! | entry with a payload | 21 and the payload: term 8, index 8, kind 1 (1 command, 2 membership), length 4 |
//! | run of entries without a payload | 21: term 8, index 8 of the first entry, kind 1 (0), number of further entries 4 |
//! | entries | number of records 4, then the records, each of one of the two kinds above |
//! | hard state | 9 or 17: term 8, a flag, and with that flag the vote 8 |
//! | snapshot | position 16, the membership, length 8, then the data |
//!
//! Entries have the same bytes on the wire and in the durable log. Witnesses are sent only runs and
//! memberships. A run is as long as possible: one that continues the run before it is malformed,
//! unless that one is full.
//!
//! The frame of a message names its version. The bytes of a released version never change. Anything
//! that an older node would refuse, such as a new kind of entry, needs a new version.
//!
//! # Serde
//!
//! The feature `serde` also works without `std`. Deserialising applies the checks of the decoders
//! and the constructors. Bytes are a sequence of numbers. Postcard copies it in one piece, and
//! other formats take each number alone. For large commands and snapshots in those, send the result
//! of `to_bytes` as `Bytes`.
//!
//! | type | form |
//! |---|---|
//! | [`Message`], [`Parcel`](crate::multi::Parcel) | the bytes of `to_bytes` |
//! | [`Entries`], [`Payload`], [`HardState`](crate::HardState), [`Snapshot`](crate::Snapshot), [`DiskRecord`](crate::DiskRecord), [`Membership`](crate::Membership), [`MembershipChange`](crate::MembershipChange), [`QuorumSet`](crate::QuorumSet) | bytes: the version 1, then the encoding |
//! | [`Entry`](crate::Entry), [`Persist`](crate::Persist), [`Save`](crate::Save), [`GroupSave`](crate::multi::GroupSave), [`GroupPersist`](crate::multi::GroupPersist), [`Position`](crate::Position) | their fields. A borrowed entry or write serialises like the owned one |
//! | [`Config`](crate::Config#settings-files), [`MultiConfig`](crate::multi::MultiConfig) | readable fields, with defaults |
//! | [`Status`](crate::Status), [`Counters`](crate::Counters), [`MultiCounters`](crate::multi::MultiCounters) | readable fields, which only serialise. A membership shows its ids and contacts, without weights |
//! | [`DiskId`](crate::DiskId), [`ClusterId`](crate::ClusterId) | a text of 32 hexadecimal digits |

mod durable;
mod entries;
#[doc(hidden)]
pub mod fields;
mod introduction;
mod links;
mod membership;
mod survey;

use alloc::boxed::Box;
use alloc::format;

use bytes::{Buf, BufMut, Bytes};
use quorate_clocks::Instant;
use quorate_clocks::codec::Reader;
use quorate_transport::bulk::BulkMessage;
use quorate_transport::{OLD_RELEASE_ADVICE, Pieces, standalone};

use crate::entries::Batch;
use crate::tagged::{Tag, any};
use crate::{
    Append, AppendOutcome, AppendReply, Commit, Entries, Heartbeat, HeartbeatReply, Index,
    LeaseSetting, Message, Payload, Promise, PromiseRequest, ProposeReply, ProposeRequest,
    ReadReply, ReadRequest, SnapshotChunk, SnapshotReply, StateDigest, Term, TimeoutNow, VoteReply,
    VoteRequest,
};

pub use durable::{decode_hard_state, decode_snapshot, encode_hard_state, encode_snapshot};
pub use entries::{ENTRY_HEADER_BYTES, decode_entries, encode_entries, entries_len};
use entries::{put_entry_header, put_records, take_records};
use fields::take_flag;
pub(crate) use fields::{invalid, put_count, put_position, put_varint, take_position, take_varint};
use introduction::{greeting_len, put_greeting, take_greeting};
pub use membership::{decode_membership, encode_membership, membership_len};
pub(crate) use membership::{put_lineage, take_lineage, take_membership};

#[doc(no_inline)]
pub use {
    bytes::BytesMut,
    quorate_transport::{Wire, WireError},
};

/// Bytes of an append before its first entry.
pub(crate) const APPEND_HEADER_BYTES: usize = 36;

/// Bytes of a chunk of a snapshot besides its data and the membership.
pub(crate) const CHUNK_HEADER_BYTES: usize = 44;

/// Version 5 adds the setting of leases, and reports on links. Version 6 adds promises.
const VERSION: u8 = 6;

/// The oldest version that a handshake offers. A peer with only [`BASELINE`] is older than 0.1.4.
const OLDEST: u8 = 5;

/// The oldest version that is read. [`Message::to_bytes`] and serde write it, because they have no
/// handshake. It stays when `VERSION` grows.
pub(crate) const BASELINE: u8 = 4;

/// The kind of [`Message::Append`].
const APPEND: u8 = 5;

/// Added to the kind of a message with a tag.
const TAGGED: u8 = 32;

const MATCHED: u8 = 0;
const REJECTED: u8 = 1;
const LOST: u8 = 2;

/// # Sending and receiving
impl Message {
    /// Encodes the message with its version and its kind, which add two bytes to
    /// [`Wire::encoded_len`]. Your transport must keep messages apart, detect damage, and tell who
    /// the sender is.
    ///
    /// A rolling upgrade needs no handshake. The bytes name version 4 unless only a later version
    /// has the message, so an older member reads every message that it knows.
    ///
    /// ```
    /// use quorate_raft_core::{Commit, Index, Message, Term};
    ///
    /// let message = Message::Commit(Commit { term: Term(3), commit: Index(9) });
    /// let bytes = message.to_bytes();
    /// assert_eq!(Message::from_bytes(&bytes), Ok(message));
    /// ```
    pub fn to_bytes(&self) -> Bytes {
        standalone::encode(self, BASELINE)
    }

    /// Decodes the bytes of [`to_bytes`](Self::to_bytes). Copies them once, so you can reuse the
    /// buffer. [`Wire::decode`] avoids that copy.
    ///
    /// # Errors
    ///
    /// If the bytes are not exactly one message of a known version. Treat that message as lost.
    pub fn from_bytes(bytes: impl AsRef<[u8]>) -> Result<Self, WireError> {
        standalone::decode(bytes.as_ref())
    }
}

impl Wire for Message {
    const VERSION: u8 = VERSION;
    const OLDEST: u8 = OLDEST;
    const UPGRADE_ADVICE: &'static str = OLD_RELEASE_ADVICE;

    fn kind(&self) -> u8 {
        let kind = match self {
            any!(PreVote(_)) => 1,
            any!(PreVoteReply(_)) => 2,
            any!(Vote(_)) => 3,
            any!(VoteReply(_)) => 4,
            any!(Append(_)) => APPEND,
            any!(AppendReply(_)) => 6,
            any!(Heartbeat(_)) => 7,
            any!(HeartbeatReply(_)) => 8,
            any!(SnapshotChunk(_)) => 9,
            any!(SnapshotReply(_)) => 10,
            any!(Commit(_)) => 11,
            any!(TimeoutNow(_)) => 12,
            any!(ReadRequest(_)) => 13,
            any!(ReadReply(_)) => 14,
            Self::Greeting(_) => 15,
            any!(ProposeRequest(_)) => 16,
            any!(ProposeReply(_)) => 17,
            any!(Transfer(_)) => 18,
            any!(Digest(_)) => 19,
            any!(Survey(_)) => 20,
            any!(SurveyReply(_)) => 21,
            any!(LeaseSetting(_)) => 22,
            any!(LinkReport(_)) => 23,
            any!(PromiseRequest(_)) => 24,
            any!(Promise(_)) => 25,
        };
        kind + u8::from(matches!(self, Self::Tagged(_))) * TAGGED
    }

    fn since(&self) -> u8 {
        match self {
            any!(LeaseSetting(_)) | any!(LinkReport(_)) => 5,
            any!(PromiseRequest(_)) | any!(Promise(_)) => 6,
            _ => BASELINE,
        }
    }

    fn encoded_len(&self) -> usize {
        let content = match self {
            any!(PreVote(_)) | any!(Vote(_)) => 25,
            any!(HeartbeatReply(_)) | any!(Promise(_)) => 24,
            any!(PreVoteReply(_)) | any!(VoteReply(_)) => 17,
            any!(Append(append)) => return APPEND_HEADER_BYTES + append.entries.encoded_len(),
            any!(AppendReply(reply)) => match reply.outcome {
                AppendOutcome::Matched { .. } => 17,
                AppendOutcome::Rejected { .. } | AppendOutcome::Lost { .. } => 33,
            },
            any!(Commit(_)) | any!(ReadRequest(_)) | any!(PromiseRequest(_)) => 16,
            any!(TimeoutNow(_)) => 32,
            any!(ReadReply(reply)) => 17 + reply.index.map_or(0, |_| 8),
            any!(Heartbeat(_)) => 40,
            any!(SnapshotChunk(chunk)) => {
                CHUNK_HEADER_BYTES + membership_len(&chunk.membership) + chunk.data.len()
            }
            any!(SnapshotReply(_)) => 32,
            any!(ProposeRequest(request)) => 24 + request.command.len(),
            any!(ProposeReply(reply)) => 25 + reply.position.map_or(0, |_| 16),
            any!(Transfer(transfer)) => 1 + transfer.encoded_len(),
            any!(Digest(_)) => 20,
            Self::Greeting(greeting) => greeting_len(greeting),
            any!(Survey(_)) => survey::SURVEY_BYTES,
            any!(SurveyReply(reply)) => survey::reply_len(reply),
            any!(LeaseSetting(_)) => 9,
            any!(LinkReport(report)) => links::report_len(report),
        };
        content + usize::from(matches!(self, Self::Tagged(_))) * Tag::BYTES
    }

    fn encode(&self, out: &mut BytesMut) {
        out.reserve(self.encoded_len());
        put_tag(self, out);
        match self {
            any!(PreVote(request)) | any!(Vote(request)) => {
                out.put_u64_le(request.term.0);
                put_position(request.last, out);
                out.put_u8(u8::from(request.is_transfer));
            }
            any!(PreVoteReply(reply)) | any!(VoteReply(reply)) => {
                out.put_u64_le(reply.term.0);
                out.put_u64_le(reply.asked.0);
                out.put_u8(u8::from(reply.granted));
            }
            any!(Append(append)) => {
                put_append_header(append, self.tag(), out);
                put_records(&append.entries, out);
            }
            any!(AppendReply(reply)) => {
                out.put_u64_le(reply.term.0);
                match reply.outcome {
                    AppendOutcome::Matched { index } => {
                        out.put_u8(MATCHED);
                        out.put_u64_le(index.0);
                    }
                    AppendOutcome::Rejected { previous, hint } => {
                        out.put_u8(REJECTED);
                        out.put_u64_le(previous.0);
                        put_position(hint, out);
                    }
                    AppendOutcome::Lost { held, last } => {
                        out.put_u8(LOST);
                        out.put_u64_le(held.0);
                        put_position(last, out);
                    }
                }
            }
            any!(Commit(commit)) => {
                out.put_u64_le(commit.term.0);
                out.put_u64_le(commit.commit.0);
            }
            any!(TimeoutNow(timeout)) => {
                out.put_u64_le(timeout.term.0);
                put_position(timeout.last, out);
                out.put_u64_le(timeout.mark);
            }
            any!(ReadRequest(request)) => {
                out.put_u64_le(request.term.0);
                out.put_u64_le(request.number);
            }
            any!(ReadReply(reply)) => {
                out.put_u64_le(reply.term.0);
                out.put_u64_le(reply.number);
                out.put_u8(u8::from(reply.index.is_some()));
                if let Some(index) = reply.index {
                    out.put_u64_le(index.0);
                }
            }
            any!(Heartbeat(heartbeat)) => {
                out.put_u64_le(heartbeat.term.0);
                out.put_u64_le(heartbeat.commit.0);
                out.put_u64_le(heartbeat.round);
                out.put_u64_le(heartbeat.mark);
                out.put_u64_le(heartbeat.mark_commit.0);
            }
            any!(HeartbeatReply(reply)) => {
                out.put_u64_le(reply.term.0);
                out.put_u64_le(reply.round);
                out.put_u64_le(reply.mark);
            }
            any!(SnapshotChunk(chunk)) => {
                put_chunk_header(chunk, out);
                out.put_slice(&chunk.data);
            }
            any!(SnapshotReply(reply)) => {
                out.put_u64_le(reply.term.0);
                put_position(reply.position, out);
                out.put_u64_le(reply.next);
            }
            Self::Greeting(greeting) => put_greeting(greeting, out),
            any!(Survey(survey)) => survey::put_survey(survey, out),
            any!(SurveyReply(reply)) => survey::put_reply(reply, out),
            any!(ProposeRequest(request)) => {
                put_propose_header(request, out);
                out.put_slice(&request.command);
            }
            any!(ProposeReply(reply)) => {
                out.put_u64_le(reply.term.0);
                out.put_u64_le(reply.session);
                out.put_u64_le(reply.number);
                out.put_u8(u8::from(reply.position.is_some()));
                if let Some(position) = reply.position {
                    put_position(position, out);
                }
            }
            any!(Transfer(transfer)) => {
                out.put_u8(transfer.kind());
                transfer.encode(out);
            }
            any!(Digest(state)) => {
                out.put_u64_le(state.index.0);
                out.put_u32_le(state.version);
                out.put_u64_le(state.digest);
            }
            any!(LeaseSetting(setting)) => {
                out.put_u64_le(setting.term.0);
                out.put_u8(u8::from(setting.takes_leases));
            }
            any!(LinkReport(report)) => links::put_report(report, out),
            any!(PromiseRequest(request)) => put_promise_request(*request, out),
            any!(Promise(promise)) => {
                put_promise_request(promise.to, out);
                out.put_u64_le(promise.nanos);
            }
        }
    }

    /// Does not copy commands and chunks of snapshots.
    fn encode_pieces(&self, _: u8, out: &mut Pieces) {
        match self {
            any!(Append(append)) => {
                put_tag(self, out.buffer());
                put_append_header(append, self.tag(), out.buffer());
                for (entry, count) in append.entries.batches().flat_map(Batch::records) {
                    put_entry_header(entry, count, out.buffer());
                    match entry.payload {
                        Payload::Empty => {}
                        Payload::Command(command) => out.put_shared(command),
                        Payload::Membership(members) => encode_membership(members, out.buffer()),
                    }
                }
            }
            any!(SnapshotChunk(chunk)) => {
                put_tag(self, out.buffer());
                put_chunk_header(chunk, out.buffer());
                out.put_shared(&chunk.data);
            }
            any!(ProposeRequest(request)) => {
                put_tag(self, out.buffer());
                put_propose_header(request, out.buffer());
                out.put_shared(&request.command);
            }
            any!(Transfer(transfer)) => {
                put_tag(self, out.buffer());
                out.buffer().put_u8(transfer.kind());
                transfer.encode_pieces(BulkMessage::VERSION, out);
            }
            _ => self.encode(out.buffer()),
        }
    }

    fn decode(version: u8, kind: u8, mut body: Bytes) -> Result<Self, WireError> {
        if !(BASELINE..=VERSION).contains(&version) {
            return Err(WireError::UnknownVersion {
                version,
                newest: VERSION,
            });
        }
        if (TAGGED..2 * TAGGED).contains(&kind) {
            let tag = Tag(Reader::new(&body).u32()?);
            body.advance(Tag::BYTES);
            let content = match kind - TAGGED {
                APPEND => Self::Append(take_append(&mut body, |body| take_records(body, None))?),
                kind => Self::decode(version, kind, body)?,
            };
            return match content.with_tag(tag) {
                tagged @ Self::Tagged(_) => Ok(tagged),
                _ => Err(invalid("a tag is zero, or belongs to a greeting".into())),
            };
        }
        let (message, left) = if kind == APPEND {
            let append = take_append(&mut body, decode_entries)?;
            (Self::Append(append), body.len())
        } else {
            let mut reader = Reader::new(&body);
            let message = take_message(version, kind, &mut reader, &body)?;
            (message, reader.rest().len())
        };
        if message.since() > version {
            return Err(WireError::UnknownKind { kind, version });
        }
        match left {
            0 => Ok(message),
            left => Err(WireError::Trailing { left }),
        }
    }
}

/// Takes any message except an append. `from` reads `body`.
#[inline]
fn take_message(
    version: u8,
    kind: u8,
    from: &mut Reader<'_>,
    body: &Bytes,
) -> Result<Message, WireError> {
    let message = match kind {
        1 => Message::PreVote(take_vote_request(from)?),
        2 => Message::PreVoteReply(take_vote_reply(from)?),
        3 => Message::Vote(take_vote_request(from)?),
        4 => Message::VoteReply(take_vote_reply(from)?),
        6 => Message::AppendReply(take_append_reply(from)?),
        7 => Message::Heartbeat(Heartbeat {
            term: Term(from.u64()?),
            commit: Index(from.u64()?),
            round: from.u64()?,
            mark: from.u64()?,
            mark_commit: Index(from.u64()?),
        }),
        8 => Message::HeartbeatReply(HeartbeatReply {
            term: Term(from.u64()?),
            round: from.u64()?,
            mark: from.u64()?,
        }),
        9 => Message::SnapshotChunk(Box::new(take_snapshot_chunk(from, body)?)),
        10 => Message::SnapshotReply(SnapshotReply {
            term: Term(from.u64()?),
            position: take_position(from)?,
            next: from.u64()?,
        }),
        11 => Message::Commit(Commit {
            term: Term(from.u64()?),
            commit: Index(from.u64()?),
        }),
        12 => Message::TimeoutNow(TimeoutNow {
            term: Term(from.u64()?),
            last: take_position(from)?,
            mark: from.u64()?,
        }),
        13 => Message::ReadRequest(ReadRequest {
            term: Term(from.u64()?),
            number: from.u64()?,
        }),
        14 => Message::ReadReply(ReadReply {
            term: Term(from.u64()?),
            number: from.u64()?,
            index: if take_flag(from)? {
                Some(Index(from.u64()?))
            } else {
                None
            },
        }),
        15 => Message::Greeting(Box::new(take_greeting(from)?)),
        16 => Message::ProposeRequest(ProposeRequest {
            term: Term(from.u64()?),
            session: from.u64()?,
            number: from.u64()?,
            command: {
                let len = from.rest().len();
                body.slice_ref(from.bytes(len as u64)?)
            },
        }),
        17 => Message::ProposeReply(ProposeReply {
            term: Term(from.u64()?),
            session: from.u64()?,
            number: from.u64()?,
            position: if take_flag(from)? {
                Some(take_position(from)?)
            } else {
                None
            },
        }),
        18 => {
            let kind = from.u8()?;
            let len = from.rest().len();
            let transfer = body.slice_ref(from.bytes(len as u64)?);
            let transfer = BulkMessage::decode(BulkMessage::VERSION, kind, transfer)?;
            Message::Transfer(Box::new(transfer))
        }
        19 => Message::Digest(StateDigest {
            index: Index(from.u64()?),
            version: from.u32()?,
            digest: from.u64()?,
        }),
        20 => Message::Survey(survey::take_survey(from)?),
        21 => Message::SurveyReply(Box::new(survey::take_reply(from)?)),
        22 => Message::LeaseSetting(LeaseSetting {
            term: Term(from.u64()?),
            takes_leases: take_flag(from)?,
        }),
        23 => Message::LinkReport(Box::new(links::take_report(from)?)),
        24 => Message::PromiseRequest(take_promise_request(from)?),
        25 => Message::Promise(Promise {
            to: take_promise_request(from)?,
            nanos: from.u64()?,
        }),
        _ => {
            return Err(WireError::UnknownKind { kind, version });
        }
    };
    Ok(message)
}

fn take_vote_request(from: &mut Reader<'_>) -> Result<VoteRequest, WireError> {
    Ok(VoteRequest {
        term: Term(from.u64()?),
        last: take_position(from)?,
        is_transfer: take_flag(from)?,
    })
}

fn take_vote_reply(from: &mut Reader<'_>) -> Result<VoteReply, WireError> {
    Ok(VoteReply {
        term: Term(from.u64()?),
        asked: Term(from.u64()?),
        granted: take_flag(from)?,
    })
}

fn take_promise_request(from: &mut Reader<'_>) -> Result<PromiseRequest, WireError> {
    Ok(PromiseRequest {
        term: Term(from.u64()?),
        asked_at: Instant::from_nanos(from.u64()?),
    })
}

fn take_append(
    body: &mut Bytes,
    take_entries: impl Fn(&mut Bytes) -> Result<Entries, WireError>,
) -> Result<Append, WireError> {
    let from = &mut Reader::new(body);
    let term = Term(from.u64()?);
    let previous = take_position(from)?;
    let commit = Index(from.u64()?);
    let taken = from.position();
    body.advance(taken);
    Ok(Append {
        term,
        previous,
        commit,
        entries: take_entries(body)?,
    })
}

fn take_append_reply(from: &mut Reader<'_>) -> Result<AppendReply, WireError> {
    let term = Term(from.u64()?);
    let outcome = match from.u8()? {
        MATCHED => AppendOutcome::Matched {
            index: Index(from.u64()?),
        },
        REJECTED => AppendOutcome::Rejected {
            previous: Index(from.u64()?),
            hint: take_position(from)?,
        },
        LOST => AppendOutcome::Lost {
            held: Index(from.u64()?),
            last: take_position(from)?,
        },
        kind => {
            return Err(invalid(format!(
                "the outcome of an append is {kind}, not 0 to 2"
            )));
        }
    };
    Ok(AppendReply { term, outcome })
}

fn take_snapshot_chunk(from: &mut Reader<'_>, body: &Bytes) -> Result<SnapshotChunk, WireError> {
    Ok(SnapshotChunk {
        term: Term(from.u64()?),
        position: take_position(from)?,
        membership: take_membership(from)?,
        total: from.u64()?,
        offset: from.u64()?,
        data: {
            let len = from.u32()?;
            body.slice_ref(from.bytes(u64::from(len))?)
        },
    })
}

fn put_tag(message: &Message, out: &mut BytesMut) {
    if let Message::Tagged(_) = message {
        out.put_u32_le(message.tag().0);
    }
}

fn put_promise_request(request: PromiseRequest, out: &mut BytesMut) {
    out.put_u64_le(request.term.0);
    out.put_u64_le(request.asked_at.as_nanos());
}

fn put_propose_header(request: &ProposeRequest, out: &mut BytesMut) {
    out.put_u64_le(request.term.0);
    out.put_u64_le(request.session);
    out.put_u64_le(request.number);
}

fn put_append_header(append: &Append, tag: Tag, out: &mut BytesMut) {
    out.put_u64_le(append.term.0);
    put_position(append.previous, out);
    out.put_u64_le(append.commit.0);
    if tag == Tag::NONE {
        put_count(append.entries.count_records(), out);
    }
}

fn put_chunk_header(chunk: &SnapshotChunk, out: &mut BytesMut) {
    out.put_u64_le(chunk.term.0);
    put_position(chunk.position, out);
    encode_membership(&chunk.membership, out);
    out.put_u64_le(chunk.total);
    out.put_u64_le(chunk.offset);
    out.put_u32_le(u32::try_from(chunk.data.len()).unwrap_or(u32::MAX));
}
