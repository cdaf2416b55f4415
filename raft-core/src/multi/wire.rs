//! Parcels as bytes.
//!
//! A message of a group has the kind of its [`Message`]; its bytes are the id of the group (8),
//! then those of the message. [`Beats`] have a kind of their own. They contain thousands of similar
//! records, so most numbers are varints of the difference to the same number in the record before.
//!
//! | part | bytes |
//! |---|---|
//! | incarnation of the sender | 8 |
//! | flags: 1 watching, 2 has a support round, 4 has a support reply, 8 has tags | 1 |
//! | numbers of heartbeats, replies and wake-ups | 1 to 10 each |
//! | heartbeat | flags 1 (1 asks to sleep, 2 has a mark), group, term, commit, round; with a mark: mark (8), its commit |
//! | reply | flags 1 (1 sleeps, 2 has a mark), group, term, round; with a mark: mark (8) |
//! | wake-up | group |
//! | support round | epoch (8), round, differences from there to the answered and the proved round, number of changes; each change: difference from the round to its own, group, term |
//! | support reply | epoch (8), round, number of withdrawn groups, these groups |
//! | with flag 8 | the tag of each heartbeat, reply and change: 4, zero for none |

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_clocks::codec::{Reader, add_difference, difference, varint_len};
use quorate_transport::{Pieces, Wire, WireError, standalone};

use super::parcel::{GroupHeartbeat, GroupReply, SupportChange, SupportReply, SupportRound};
use super::{Beats, GroupId, Parcel};
use crate::tagged::Tag;
use crate::wire::{BASELINE, invalid, put_varint, take_varint};
use crate::{Heartbeat, HeartbeatReply, Index, Message, Term};

const BEATS: u8 = 64;

const WATCHING: u8 = 1;
const SUPPORT_ROUND: u8 = 2;
const SUPPORT_REPLY: u8 = 4;
const TAGS: u8 = 8;

const SLEEP: u8 = 1;
const MARK: u8 = 2;

/// The smallest size of each record.
const HEARTBEAT_BYTES: u64 = 5;
const REPLY_BYTES: u64 = 4;
const GROUP_BYTES: u64 = 1;
const CHANGE_BYTES: u64 = 3;

impl Parcel {
    /// Encodes the parcel with its version and its kind, like [`Message::to_bytes`].
    pub fn to_bytes(&self) -> Bytes {
        standalone::encode(self, BASELINE)
    }

    /// Decodes the bytes of [`to_bytes`](Self::to_bytes), and copies them once.
    ///
    /// # Errors
    ///
    /// If the bytes are not exactly one parcel of a known version. Treat that parcel as lost.
    pub fn from_bytes(bytes: impl AsRef<[u8]>) -> Result<Self, WireError> {
        standalone::decode(bytes.as_ref())
    }
}

impl Wire for Parcel {
    const VERSION: u8 = Message::VERSION;
    const OLDEST: u8 = Message::OLDEST;
    const UPGRADE_ADVICE: &'static str = Message::UPGRADE_ADVICE;

    fn kind(&self) -> u8 {
        match self {
            Self::Group { message, .. } => message.kind(),
            Self::Beats(_) => BEATS,
        }
    }

    fn since(&self) -> u8 {
        match self {
            Self::Group { message, .. } => message.since(),
            Self::Beats(_) => BASELINE,
        }
    }

    fn encoded_len(&self) -> usize {
        match self {
            Self::Group { message, .. } => 8 + message.encoded_len(),
            Self::Beats(beats) => {
                let mut count = Count(0);
                put_beats(beats, &mut count);
                count.0
            }
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Group { group, message } => {
                out.reserve(8 + message.encoded_len());
                out.put_u64_le(group.0);
                message.encode(out);
            }
            Self::Beats(beats) => put_beats(beats, out),
        }
    }

    fn encode_pieces(&self, version: u8, out: &mut Pieces) {
        match self {
            Self::Group { group, message } => {
                out.buffer().put_u64_le(group.0);
                message.encode_pieces(version, out);
            }
            Self::Beats(_) => self.encode(out.buffer()),
        }
    }

    fn decode(version: u8, kind: u8, mut body: Bytes) -> Result<Self, WireError> {
        if !(BASELINE..=Self::VERSION).contains(&version) {
            let newest = Self::VERSION;
            return Err(WireError::UnknownVersion { version, newest });
        }
        let mut reader = Reader::new(&body);
        if kind != BEATS {
            let group = GroupId(reader.u64()?);
            body.advance(8);
            let message = Message::decode(version, kind, body)?;
            return Ok(Self::Group { group, message });
        }
        let beats = take_beats(&mut reader)?;
        match reader.rest().len() {
            0 => Ok(Self::Beats(Box::new(beats))),
            left => Err(WireError::Trailing { left }),
        }
    }
}

/// Where [`put_beats`] writes: to a buffer, or to a [`Count`] of the bytes.
trait Out {
    fn byte(&mut self, byte: u8);
    fn fixed(&mut self, value: u64);
    fn number(&mut self, value: u64);
}

impl Out for BytesMut {
    fn byte(&mut self, byte: u8) {
        self.put_u8(byte);
    }

    fn fixed(&mut self, value: u64) {
        self.put_u64_le(value);
    }

    fn number(&mut self, value: u64) {
        put_varint(value, self);
    }
}

struct Count(usize);

impl Out for Count {
    fn byte(&mut self, _: u8) {
        self.0 += 1;
    }

    fn fixed(&mut self, _: u64) {
        self.0 += 8;
    }

    fn number(&mut self, value: u64) {
        self.0 += varint_len(value);
    }
}

/// The numbers of the last record, from which the next record stores differences.
#[derive(Default)]
struct Last {
    group: u64,
    term: u64,
    commit: u64,
    round: u64,
}

fn tags(beats: &Beats) -> impl Iterator<Item = Tag> {
    let changes = beats.support_round.iter().flat_map(|round| &round.changes);
    let heartbeats = beats.heartbeats.iter().map(|it| it.tag);
    let replies = beats.replies.iter().map(|it| it.tag);
    heartbeats.chain(replies).chain(changes.map(|it| it.tag))
}

fn take_tags(beats: &mut Beats, from: &mut Reader<'_>) -> Result<(), WireError> {
    let changes = beats
        .support_round
        .iter_mut()
        .flat_map(|it| &mut it.changes);
    let heartbeats = beats.heartbeats.iter_mut().map(|it| &mut it.tag);
    let replies = beats.replies.iter_mut().map(|it| &mut it.tag);
    for tag in heartbeats
        .chain(replies)
        .chain(changes.map(|it| &mut it.tag))
    {
        *tag = Tag(from.u32()?);
    }
    if tags(beats).all(|tag| tag == Tag::NONE) {
        return Err(invalid("all tags of the heartbeats are zero".into()));
    }
    Ok(())
}

fn put_beats(beats: &Beats, out: &mut impl Out) {
    out.fixed(beats.incarnation);
    let watching = u8::from(beats.is_watching) * WATCHING;
    let round = u8::from(beats.support_round.is_some()) * SUPPORT_ROUND;
    let reply = u8::from(beats.support_reply.is_some()) * SUPPORT_REPLY;
    let has_tags = tags(beats).any(|tag| tag != Tag::NONE);
    out.byte(watching | round | reply | (u8::from(has_tags) * TAGS));
    out.number(beats.heartbeats.len() as u64);
    out.number(beats.replies.len() as u64);
    out.number(beats.wakes.len() as u64);
    let mut last = Last::default();
    for beat in &beats.heartbeats {
        put_heartbeat(beat, &mut last, out);
    }
    last = Last::default();
    for beat in &beats.replies {
        put_reply(beat, &mut last, out);
    }
    put_groups(&beats.wakes, out);
    if let Some(round) = &beats.support_round {
        put_support_round(round, out);
    }
    if let Some(reply) = &beats.support_reply {
        out.fixed(reply.epoch);
        out.number(reply.round);
        out.number(reply.withdrawn.len() as u64);
        put_groups(&reply.withdrawn, out);
    }
    if has_tags {
        tags(beats)
            .flat_map(|tag| tag.0.to_le_bytes())
            .for_each(|byte| out.byte(byte));
    }
}

fn take_beats(from: &mut Reader<'_>) -> Result<Beats, WireError> {
    let incarnation = from.u64()?;
    let flags = take_flags(from, WATCHING | SUPPORT_ROUND | SUPPORT_REPLY | TAGS)?;
    let heartbeats = take_varint(from)?;
    let replies = take_varint(from)?;
    let wakes = take_varint(from)?;
    // Check the counts before allocating for them.
    let needed = heartbeats.saturating_mul(HEARTBEAT_BYTES);
    let needed = needed.saturating_add(replies.saturating_mul(REPLY_BYTES));
    from.need(needed.saturating_add(wakes.saturating_mul(GROUP_BYTES)))?;
    let mut last = Last::default();
    let heartbeats = (0..heartbeats).map(|_| take_heartbeat(from, &mut last));
    let heartbeats = heartbeats.collect::<Result<_, _>>()?;
    last = Last::default();
    let replies = (0..replies).map(|_| take_reply(from, &mut last));
    let replies = replies.collect::<Result<_, _>>()?;
    let mut beats = Beats {
        incarnation,
        is_watching: flags & WATCHING != 0,
        heartbeats,
        replies,
        wakes: take_groups(from, wakes)?,
        support_round: match flags & SUPPORT_ROUND {
            0 => None,
            _ => Some(take_support_round(from)?),
        },
        support_reply: match flags & SUPPORT_REPLY {
            0 => None,
            _ => Some(take_support_reply(from)?),
        },
    };
    if flags & TAGS != 0 {
        take_tags(&mut beats, from)?;
    }
    Ok(beats)
}

fn put_heartbeat(beat: &GroupHeartbeat, last: &mut Last, out: &mut impl Out) {
    let Heartbeat {
        term,
        commit,
        round,
        mark,
        mark_commit,
    } = beat.heartbeat;
    let has_mark = (mark, mark_commit) != (0, Index::ZERO);
    out.byte((u8::from(beat.asks_to_sleep) * SLEEP) | (u8::from(has_mark) * MARK));
    out.number(difference(last.group, beat.group.0));
    out.number(difference(last.term, term.0));
    out.number(difference(last.commit, commit.0));
    out.number(difference(last.round, round));
    if has_mark {
        out.fixed(mark);
        out.number(difference(commit.0, mark_commit.0));
    }
    *last = Last {
        group: beat.group.0,
        term: term.0,
        commit: commit.0,
        round,
    };
}

fn take_heartbeat(from: &mut Reader<'_>, last: &mut Last) -> Result<GroupHeartbeat, WireError> {
    let flags = take_flags(from, SLEEP | MARK)?;
    take_next(from, &mut last.group)?;
    take_next(from, &mut last.term)?;
    take_next(from, &mut last.commit)?;
    take_next(from, &mut last.round)?;
    let mut mark = 0;
    let mut mark_commit = 0;
    if flags & MARK != 0 {
        mark = from.u64()?;
        mark_commit = last.commit;
        take_next(from, &mut mark_commit)?;
        if (mark, mark_commit) == (0, 0) {
            return Err(invalid("the mark of a heartbeat is 0".into()));
        }
    }
    Ok(GroupHeartbeat {
        group: GroupId(last.group),
        tag: Tag::NONE,
        heartbeat: Heartbeat {
            term: Term(last.term),
            commit: Index(last.commit),
            round: last.round,
            mark,
            mark_commit: Index(mark_commit),
        },
        asks_to_sleep: flags & SLEEP != 0,
    })
}

fn put_reply(beat: &GroupReply, last: &mut Last, out: &mut impl Out) {
    let HeartbeatReply { term, round, mark } = beat.reply;
    let has_mark = mark != 0;
    out.byte((u8::from(beat.sleeps) * SLEEP) | (u8::from(has_mark) * MARK));
    out.number(difference(last.group, beat.group.0));
    out.number(difference(last.term, term.0));
    out.number(difference(last.round, round));
    if has_mark {
        out.fixed(mark);
    }
    last.group = beat.group.0;
    last.term = term.0;
    last.round = round;
}

fn take_reply(from: &mut Reader<'_>, last: &mut Last) -> Result<GroupReply, WireError> {
    let flags = take_flags(from, SLEEP | MARK)?;
    take_next(from, &mut last.group)?;
    take_next(from, &mut last.term)?;
    take_next(from, &mut last.round)?;
    let mut mark = 0;
    if flags & MARK != 0 {
        mark = from.u64()?;
        if mark == 0 {
            return Err(invalid("the mark of a heartbeat's reply is 0".into()));
        }
    }
    Ok(GroupReply {
        group: GroupId(last.group),
        tag: Tag::NONE,
        reply: HeartbeatReply {
            term: Term(last.term),
            round: last.round,
            mark,
        },
        sleeps: flags & SLEEP != 0,
    })
}

fn put_support_round(support: &SupportRound, out: &mut impl Out) {
    let round = support.round;
    out.fixed(support.epoch);
    out.number(round);
    out.number(difference(round, support.answered));
    out.number(difference(round, support.proved));
    out.number(support.changes.len() as u64);
    let mut last = Last::default();
    for change in &support.changes {
        out.number(difference(round, change.round));
        out.number(difference(last.group, change.group.0));
        out.number(difference(last.term, change.term.0));
        last.group = change.group.0;
        last.term = change.term.0;
    }
}

fn take_support_round(from: &mut Reader<'_>) -> Result<SupportRound, WireError> {
    let epoch = from.u64()?;
    let round = take_varint(from)?;
    let answered = add_difference(round, take_varint(from)?);
    let proved = add_difference(round, take_varint(from)?);
    let count = take_varint(from)?;
    from.need(count.saturating_mul(CHANGE_BYTES))?;
    let mut last = Last::default();
    let changes = (0..count).map(|_| {
        let round = add_difference(round, take_varint(from)?);
        take_next(from, &mut last.group)?;
        take_next(from, &mut last.term)?;
        Ok(SupportChange {
            round,
            group: GroupId(last.group),
            tag: Tag::NONE,
            term: Term(last.term),
        })
    });
    let changes = changes.collect::<Result<_, WireError>>()?;
    Ok(SupportRound {
        epoch,
        round,
        answered,
        proved,
        changes,
    })
}

fn take_support_reply(from: &mut Reader<'_>) -> Result<SupportReply, WireError> {
    let epoch = from.u64()?;
    let round = take_varint(from)?;
    let count = take_varint(from)?;
    from.need(count.saturating_mul(GROUP_BYTES))?;
    Ok(SupportReply {
        epoch,
        round,
        withdrawn: take_groups(from, count)?,
    })
}

fn put_groups(groups: &[GroupId], out: &mut impl Out) {
    let mut last = 0;
    for group in groups {
        out.number(difference(last, group.0));
        last = group.0;
    }
}

/// The caller has checked that `count` groups can follow.
fn take_groups(from: &mut Reader<'_>, count: u64) -> Result<Vec<GroupId>, WireError> {
    let mut group = 0;
    let groups = (0..count).map(|_| {
        take_next(from, &mut group)?;
        Ok(GroupId(group))
    });
    groups.collect()
}

/// Adds the next difference to `number`.
#[inline]
fn take_next(from: &mut Reader<'_>, number: &mut u64) -> Result<(), WireError> {
    *number = add_difference(*number, take_varint(from)?);
    Ok(())
}

fn take_flags(from: &mut Reader<'_>, known: u8) -> Result<u8, WireError> {
    let flags = from.u8()?;
    if flags & !known == 0 {
        Ok(flags)
    } else {
        Err(invalid(format!(
            "the flags are {flags:#04x}; only {known:#04x} may be set"
        )))
    }
}

#[cfg(test)]
mod tests;
