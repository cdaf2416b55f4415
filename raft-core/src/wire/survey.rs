//! The messages of a recovery as bytes.
//!
//! | message | bytes |
//! |---|---|
//! | survey | number 8, the committed position 16, the term of the vote or zero 8 |
//! | its reply | the survey 32, term 8, last position 16, committed position 16, five flags 1 each, the leader as a flag 1 and 8, the membership. A byte 2 before the flags says that the log has lost entries |

use bytes::{BufMut, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::fields::{put_position, take_flag, take_position};
use super::membership::{encode_membership, membership_len, take_membership};
use crate::{Survey, SurveyReply, Term};

pub(super) const SURVEY_BYTES: usize = 32;

pub(super) fn put_survey(survey: &Survey, out: &mut BytesMut) {
    out.put_u64_le(survey.number);
    put_position(survey.committed, out);
    out.put_u64_le(survey.vote_in.0);
}

pub(super) fn take_survey(from: &mut Reader<'_>) -> Result<Survey, WireError> {
    Ok(Survey {
        number: from.u64()?,
        committed: take_position(from)?,
        vote_in: Term(from.u64()?),
    })
}

const HAS_LOST: u8 = 2;

pub(super) fn reply_len(reply: &SurveyReply) -> usize {
    usize::from(reply.has_lost)
        + SURVEY_BYTES
        + 46
        + reply.leader.map_or(0, |_| 8)
        + membership_len(&reply.membership)
}

pub(super) fn put_reply(reply: &SurveyReply, out: &mut BytesMut) {
    put_survey(&reply.to, out);
    out.put_u64_le(reply.term.0);
    put_position(reply.last, out);
    put_position(reply.commit, out);
    if reply.has_lost {
        out.put_u8(HAS_LOST);
    }
    let SurveyReply {
        holds_committed,
        is_admitted,
        is_witness,
        has_state,
        has_voted,
        ..
    } = *reply;
    for flag in [
        holds_committed,
        is_admitted,
        is_witness,
        has_state,
        has_voted,
        reply.leader.is_some(),
    ] {
        out.put_u8(u8::from(flag));
    }
    if let Some(leader) = reply.leader {
        out.put_u64_le(leader.0);
    }
    encode_membership(&reply.membership, out);
}

pub(super) fn take_reply(from: &mut Reader<'_>) -> Result<SurveyReply, WireError> {
    Ok(SurveyReply {
        to: take_survey(from)?,
        term: Term(from.u64()?),
        last: take_position(from)?,
        commit: take_position(from)?,
        has_lost: from.rest().starts_with(&[HAS_LOST]) && from.u8().is_ok(),
        holds_committed: take_flag(from)?,
        is_admitted: take_flag(from)?,
        is_witness: take_flag(from)?,
        has_state: take_flag(from)?,
        has_voted: take_flag(from)?,
        leader: take_flag(from)?
            .then(|| from.u64().map(NodeId))
            .transpose()?,
        membership: take_membership(from)?,
    })
}
