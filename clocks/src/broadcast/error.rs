//! Errors of the causal broadcast.

use crate::{Actor, Dot, DotRange, MatrixRecordError};

/// A payload cannot be [broadcast](crate::CausalBroadcast::broadcast). The error returns the
/// payload.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{error}")]
#[allow(missing_docs)]
pub struct NotBroadcast<P> {
    pub payload: P,
    #[source]
    pub error: BroadcastError,
}

/// The reason why a payload cannot be broadcast. Nothing was changed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum BroadcastError {
    /// We are not a member of the group, or have left it.
    #[error("cannot broadcast: {me} is not a member of the group")]
    NotMember {
        /// Our identity.
        me: Actor,
    },
    /// The message exceeds the limits.
    #[error(
        "cannot broadcast: the message has {size} bytes, and the limit is {limit}; split it, or \
         raise the limits"
    )]
    TooLarge {
        /// The [size](crate::BroadcastMessage::size) of the message.
        size: usize,
        /// The maximum size.
        limit: usize,
    },
    /// Too many of our messages were not acknowledged by all members yet.
    #[error(
        "cannot broadcast: {messages} messages with {bytes} bytes were not acknowledged by all \
         members; wait for {slowest}, or remove it"
    )]
    Backlog {
        /// The number of unacknowledged messages.
        messages: usize,
        /// Their total size.
        bytes: usize,
        /// The member that has acknowledged the fewest.
        slowest: Actor,
    },
    /// We have sent `u64::MAX` messages.
    #[error(
        "cannot broadcast: {me} has sent the maximum number of messages; join as its next \
         incarnation"
    )]
    Exhausted {
        /// Our identity.
        me: Actor,
    },
}

/// A message cannot be [received](crate::CausalBroadcast::receive).
///
/// Buffered and delivered messages are unchanged. [`missing`](crate::CausalBroadcast::missing) may
/// list the refused message, to request it again when there is room.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum BroadcastReceiveError {
    /// The sender never was a member.
    #[error(
        "{sender} is not a member: drop the message, or add the sender with join and request the \
         message again"
    )]
    Unknown {
        /// The sender of the message.
        sender: Actor,
    },
    /// The sender has left, and this message does not count.
    #[error("dropped message {message}: its sender left after {last} messages")]
    Left {
        /// The refused message.
        message: Dot,
        /// The number of the sender's messages that count.
        last: u64,
    },
    /// The message depends on one from an actor that never was a member.
    #[error(
        "message {message} depends on a message of {actor}, which is not a member: add it with \
         join, and request the message again"
    )]
    UnknownCause {
        /// The refused message.
        message: Dot,
        /// The unknown actor.
        actor: Actor,
    },
    /// The message depends on one that does not count, because its sender has left.
    #[error(
        "dropped message {message}: it depends on message {cause}, whose sender left after {last} \
         messages"
    )]
    BeyondLast {
        /// The refused message.
        message: Dot,
        /// The message that it depends on.
        cause: Dot,
        /// The number of messages that count from the sender of `cause`.
        last: u64,
    },
    /// The message depends on one of ours that we have not sent. We lost our state, or another
    /// process uses our identity.
    #[error(
        "{sender} has seen our message {seen}, but we have sent only {sent}: our state was lost, \
         or another process uses our identity; stop, and join as the next incarnation"
    )]
    Amnesia {
        /// The sender of the refused message.
        sender: Actor,
        /// Our message that we do not know.
        seen: Dot,
        /// The number of messages that we have sent.
        sent: u64,
    },
    /// A different message has the same name, so two processes use the sender's identity.
    #[error(
        "there are two different messages {message}: two processes use the same identity; stop \
         one of them"
    )]
    Conflict {
        /// The name of both messages.
        message: Dot,
    },
    /// The message exceeds the limits.
    #[error(
        "message {message} has {size} bytes, and the limit is {limit}: use the same limits on all \
         members"
    )]
    TooLarge {
        /// The refused message.
        message: Dot,
        /// Its [size](crate::BroadcastMessage::size).
        size: usize,
        /// The maximum size.
        limit: usize,
    },
    /// The message must wait for earlier ones, and there is no room to keep it until they arrive.
    #[error(
        "no room to buffer the message: {messages} messages of {sender} with {bytes} bytes wait \
         for earlier ones; request those first, and {again} later"
    )]
    Overflow {
        /// The sender whose messages fill the buffer.
        sender: Actor,
        /// The refused message, to request again after earlier ones are delivered.
        again: DotRange,
        /// The number of buffered messages of the sender.
        messages: usize,
        /// Their total size.
        bytes: usize,
    },
}

/// An acknowledgement cannot be [recorded](crate::CausalBroadcast::acknowledge). Nothing was
/// changed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum BroadcastAcknowledgeError {
    /// It is not from a member, or includes messages that do not count.
    #[error("{0}")]
    Record(#[from] MatrixRecordError),
    /// It includes a message that we should know, but do not. We lost our state, or another process
    /// uses our identity.
    #[error(
        "{from} has seen message {seen}, but we know only {known} messages of that sender: our \
         state was lost, or another process uses our identity; stop, and join as the next \
         incarnation"
    )]
    Amnesia {
        /// The member that has seen the message.
        from: Actor,
        /// The message that we do not know.
        seen: Dot,
        /// The number of messages that we know from its sender.
        known: u64,
    },
}
