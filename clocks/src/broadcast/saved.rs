//! The serde form of a causal broadcast.

use alloc::vec::Vec;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::inbox::Inbox;
use super::{BroadcastCounts, BroadcastLimits, BroadcastMessage, CausalBroadcast, Received};
use crate::{Actor, DecodeError, MatrixClock, VersionVector};

#[derive(Deserialize, Serialize)]
#[serde(rename = "CausalBroadcast")]
struct Saved<M> {
    me: Actor,
    limits: BroadcastLimits,
    matrix: MatrixClock,
    /// A member that has left has no row in the matrix.
    delivered: VersionVector,
    kept: Vec<M>,
    pending: Vec<M>,
    counts: BroadcastCounts,
}

/// Serialised with the fields `me`, `limits`, `matrix`, `delivered`, `kept`, `pending` and
/// `counts`. `pending` has the messages that were received, but not delivered yet.
impl<P: AsRef<[u8]> + Clone + Serialize> Serialize for CausalBroadcast<P> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let saved = Saved {
            me: self.me,
            limits: *self.limits(),
            matrix: self.matrix.clone(),
            delivered: self.delivered.clone(),
            kept: self.all_kept().collect(),
            pending: self.inboxes.values().flat_map(Inbox::messages).collect(),
            counts: self.counts,
        };
        saved.serialize(serializer)
    }
}

/// Refuses a state whose parts contradict each other, or exceed its limits.
impl<'de, P: AsRef<[u8]> + Clone + Deserialize<'de>> Deserialize<'de> for CausalBroadcast<P> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        rebuild(Saved::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

fn rebuild<P: AsRef<[u8]> + Clone>(
    saved: Saved<BroadcastMessage<P>>,
) -> Result<CausalBroadcast<P>, DecodeError> {
    let invalid = |what| Err(DecodeError::Invalid { what });
    let me = saved.me;
    match saved.matrix.row(me) {
        Some(row) if *row != saved.delivered => {
            return invalid("`delivered` differs from the member's row in the matrix");
        }
        None if saved.matrix.last(me).is_none() => return invalid("`me` never was a member"),
        _ => {}
    }
    if !saved.kept.is_sorted_by(|a, b| a.dot() < b.dot()) {
        return invalid("the kept messages are not ascending");
    }

    let mut member =
        CausalBroadcast::without_messages(me, saved.matrix, saved.delivered, saved.limits);
    let kept = saved.kept.len();
    for message in saved.kept {
        if !member.may_keep(message.dot()) {
            return invalid("a kept message was not delivered, or needs `relay`");
        }
        member.keep(message);
    }
    if member.all_kept().count() != kept {
        return invalid("the kept messages exceed the limits");
    }
    for message in saved.pending {
        let Ok(Received::Buffered { evicted: None, .. }) = member.receive(message) else {
            return invalid(
                "a pending message is a duplicate, is of another group, or does not fit",
            );
        };
    }
    member.counts = saved.counts;
    Ok(member)
}
