//! Tags, which tie a message to the disks of its sender and its receiver.

use alloc::boxed::Box;

use quorate_clocks::SplitMix64;
use quorate_transport::bulk::BulkMessage;

use crate::{
    Append, AppendReply, Commit, DiskId, Heartbeat, HeartbeatReply, LeaseSetting, LinkReport,
    Message, Promise, PromiseRequest, ProposeReply, ProposeRequest, ReadReply, ReadRequest,
    SnapshotChunk, SnapshotReply, StateDigest, Survey, SurveyReply, TimeoutNow, VoteReply,
    VoteRequest,
};

/// A message with a hash of the [two disks](crate::admission) between which it goes.
/// [`Message::untagged`] returns its content.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Tagged(pub(crate) Content);

#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Tag(pub(crate) u32);

impl Tag {
    /// Stands for a message without a tag.
    pub(crate) const NONE: Self = Self(0);
    pub(crate) const BYTES: usize = 4;

    /// The same in both directions. The hash is part of the wire format.
    pub(crate) fn of(one: DiskId, other: DiskId) -> Self {
        let low = one.min(other).0;
        let high = one.max(other).0;
        let mix = |hash, word| SplitMix64::new(hash ^ word as u64).next_u64();
        let hash = [low, low >> 64, high, high >> 64].into_iter().fold(0, mix);
        Self((hash as u32).max(1))
    }
}

/// The pattern for one kind of message, with or without a tag.
macro_rules! any {
    ($kind:ident($content:pat)) => {
        $crate::Message::$kind($content)
            | $crate::Message::Tagged($crate::Tagged($crate::tagged::Content::$kind(_, $content)))
    };
}

pub(crate) use any;

macro_rules! kinds {
    ($($kind:ident($content:ty) = $name:literal,)*) => {
        /// The tag is in each variant, where it fills padding. So a tagged message is no larger
        /// than another one.
        #[derive(Clone, Debug, Eq, Hash, PartialEq)]
        pub(crate) enum Content {
            $($kind(Tag, $content),)*
        }

        impl Message {
            /// The content of a [`Message::Tagged`], or any other message unchanged. Use it to look
            /// at a message, and pass the original to the receiver.
            #[must_use]
            pub fn untagged(self) -> Self {
                match self {
                    $(Self::Tagged(Tagged(Content::$kind(_, content))) => Self::$kind(content),)*
                    other => other,
                }
            }

            /// The kind of the message, for logs.
            #[doc(hidden)]
            #[inline]
            pub const fn name(&self) -> &'static str {
                match self {
                    $(any!($kind(_)) => $name,)*
                    Self::Greeting(_) => "introduction",
                }
            }

            /// Greetings get no tag, because they name the disk.
            #[inline]
            pub(crate) fn with_tag(self, tag: Tag) -> Self {
                match self {
                    other if tag == Tag::NONE => other,
                    $(Self::$kind(content) => Self::Tagged(Tagged(Content::$kind(tag, content))),)*
                    other => other,
                }
            }

            #[inline]
            pub(crate) const fn tag(&self) -> Tag {
                match self {
                    Self::Tagged(Tagged($(Content::$kind(tag, _))|*)) => *tag,
                    _ => Tag::NONE,
                }
            }
        }
    };
}

kinds! {
    PreVote(VoteRequest) = "pre_vote",
    PreVoteReply(VoteReply) = "pre_vote_reply",
    Vote(VoteRequest) = "vote",
    VoteReply(VoteReply) = "vote_reply",
    Append(Append) = "append",
    AppendReply(AppendReply) = "append_reply",
    Commit(Commit) = "commit",
    TimeoutNow(TimeoutNow) = "timeout_now",
    ReadRequest(ReadRequest) = "read_request",
    ReadReply(ReadReply) = "read_reply",
    Heartbeat(Heartbeat) = "heartbeat",
    HeartbeatReply(HeartbeatReply) = "heartbeat_reply",
    SnapshotChunk(Box<SnapshotChunk>) = "snapshot_chunk",
    SnapshotReply(SnapshotReply) = "snapshot_reply",
    ProposeRequest(ProposeRequest) = "propose_request",
    ProposeReply(ProposeReply) = "propose_reply",
    Transfer(Box<BulkMessage>) = "transfer",
    Digest(StateDigest) = "digest",
    Survey(Survey) = "survey",
    SurveyReply(Box<SurveyReply>) = "survey_reply",
    LeaseSetting(LeaseSetting) = "lease_setting",
    LinkReport(Box<LinkReport>) = "link_report",
    PromiseRequest(PromiseRequest) = "promise_request",
    Promise(Promise) = "promise",
}
