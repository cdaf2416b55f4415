//! The state machine that buffers messages and delivers them in causal order.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::inbox::{Inbox, Stored, same};
use super::kept::Kept;
use super::message::size;
use super::{
    BroadcastAcknowledgeError, BroadcastCounts, BroadcastError, BroadcastLimits, BroadcastMessage,
    BroadcastReceiveError, NotBroadcast,
};
use crate::{
    Actor, Dot, DotRange, MatrixClock, MatrixRecordError, StabilityCertificate, VersionVector,
};

/// The result of [`CausalBroadcast::receive`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Received {
    /// The message is new, and was buffered.
    Buffered {
        /// Whether [`poll_deliver`](CausalBroadcast::poll_deliver) can return it immediately.
        ready: bool,
        /// Later messages of the sender that were dropped to make room.
        /// [`missing`](CausalBroadcast::missing) lists them, so that you request them again.
        evicted: Option<DotRange>,
    },
    /// The message was received before, and was dropped.
    Duplicate,
}

/// One member of a group that broadcasts messages in causal order: every member delivers each
/// message exactly once, and after all messages that its sender had delivered before.
///
/// In a chat over plain connections, an answer can arrive before its question. Here each message
/// carries the version vector of what its sender had delivered, and waits until these messages are
/// delivered too. Concurrent messages are delivered in any order, which can differ between members.
/// If you need the same order everywhere, use consensus.
///
/// # Driving it
///
/// This is a state machine without I/O. The network may lose, duplicate and reorder messages. The
/// driver:
///
/// - [saves the member](Self#restarts) before it sends anything;
/// - calls [`broadcast`](Self::broadcast), and sends the message to all other members;
/// - passes received messages to [`receive`](Self::receive), then calls
///   [`poll_deliver`](Self::poll_deliver) until it returns `None`. A message counts as delivered
///   when it was polled;
/// - now and then sends [`delivered`](Self::delivered) to all others, who pass it to
///   [`acknowledge`](Self::acknowledge). This tells them which messages exist, and which they can
///   forget;
/// - now and then requests the [`missing`](Self::missing) messages from their sender, or from
///   [another member that has them](MatrixClock::holders), who answers with [`kept`](Self::kept).
///
/// # Limits
///
/// [`BroadcastLimits`] bound the memory for each sender. Messages that are too far ahead are
/// refused with [`Overflow`](BroadcastReceiveError::Overflow), but the next message in order is
/// always accepted. If other members do not acknowledge our messages, `broadcast` eventually fails
/// with [`Backlog`](BroadcastError::Backlog). So a silent member stops the group until it is
/// [removed](Self::leave).
///
/// # Membership
///
/// Decide about members elsewhere, for example by consensus, and tell all of them. At most
/// [`MatrixClock::MAX_MEMBERS`] members can leave a group, and each that ever sent a message keeps
/// an entry in every vector. When there are too many, start a new group from what all have
/// delivered.
///
/// Members must be trusted: a forged vector can stop deliveries, but it cannot use up memory or
/// cause a panic.
///
/// Based on Birman, Schiper and Stephenson, "Lightweight Causal and Atomic Group Multicast" (ACM
/// TOCS 1991, §5). Payloads are cloned, so use a type that is cheap to clone, such as `Arc<[u8]>`.
///
/// ```
/// use quorate_clocks::{
///     Actor, BroadcastLimits, CausalBroadcast, Incarnation, MatrixClock, NodeId, Received,
/// };
///
/// let [a, b, c] = [1, 2, 3].map(|node| Actor::new(NodeId(node), Incarnation(1)));
/// let group = MatrixClock::with_members([a, b, c])?;
/// let member = |me| CausalBroadcast::new(me, group.clone(), BroadcastLimits::default());
/// let (mut alice, mut bob, mut carol) = (member(a)?, member(b)?, member(c)?);
///
/// // Alice asks. Bob receives the question and answers. Carol receives the answer first.
/// let question = alice.broadcast("lunch?")?;
/// bob.receive(question.clone())?;
/// assert!(bob.poll_deliver().is_some());
/// let answer = bob.broadcast("at one")?;
///
/// assert_eq!(carol.receive(answer)?, Received::Buffered { ready: false, evicted: None });
/// assert!(carol.poll_deliver().is_none());
/// assert_eq!(carol.missing()[0].to_string(), "n1.1: 1 to 1");
/// carol.receive(question.clone())?;
/// assert_eq!(carol.poll_deliver().map(|message| *message.payload()), Some("lunch?"));
/// assert_eq!(carol.poll_deliver().map(|message| *message.payload()), Some("at one"));
/// assert_eq!(carol.receive(question)?, Received::Duplicate);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Restarts
///
/// **Save before you send.** Save the member and the application's state in one atomic write,
/// before you send a message, [`delivered`](Self::delivered) or [`held`](Self::held). Otherwise a
/// restarted member gives an old number to a new message, or needs messages that the others have
/// forgotten. One write can cover many calls. Also save after `join` and `leave`.
///
/// With the feature `serde`, save the whole member, which includes its buffered messages. Without
/// it, save [`matrix`](Self::matrix) and [`all_kept`](Self::all_kept). Buffered messages are then
/// requested again; if you have reported them as `held`, save and receive them again yourself.
/// Either way, the member keeps its incarnation.
///
/// ```
/// use quorate_clocks::{
///     Actor, BroadcastLimits, BroadcastMessage, CausalBroadcast, Incarnation, MatrixClock, NodeId,
/// };
///
/// let [me, peer] = [1, 2].map(|node| Actor::new(NodeId(node), Incarnation(1)));
/// let limits = BroadcastLimits::default();
/// let mut member = CausalBroadcast::new(me, MatrixClock::with_members([me, peer])?, limits)?;
/// let first = member.broadcast(b"first".to_vec())?;
///
/// // Save these bytes with the application's state. Only then send `first`.
/// let matrix = member.matrix().to_bytes();
/// let kept: Vec<_> = member.all_kept().map(BroadcastMessage::to_bytes).collect();
///
/// // After a crash, the member can resend its message, and continues with the next number.
/// let mut member = CausalBroadcast::new(me, MatrixClock::from_bytes(&matrix)?, limits)?;
/// for bytes in &kept {
///     member.restore(BroadcastMessage::from_bytes(bytes)?.map(<[u8]>::to_vec));
/// }
/// assert!(member.all_kept().eq([&first]));
/// assert_eq!(member.broadcast(b"second".to_vec())?.dot().counter, 2);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// A member that lost its state, or has only a backup, must not continue. It joins as a new
/// [incarnation](Actor#restarts), from the snapshot of another member, and its old incarnation
/// leaves. If it continues anyway, **its messages can vanish without an error**, because the others
/// take them for duplicates. It gets [`Amnesia`](BroadcastReceiveError::Amnesia) only if it hears
/// of an old message before it has reused that number.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct CausalBroadcast<P> {
    pub(super) me: Actor,
    limits: BroadcastLimits,
    /// What each member is known to have delivered. Our own row equals `delivered`.
    pub(super) matrix: MatrixClock,
    pub(super) delivered: VersionVector,
    /// The union of the other members' rows.
    pub(super) announced: VersionVector,
    /// The buffered messages of each other member. Empty ones are removed.
    pub(super) inboxes: BTreeMap<Actor, Inbox<P>>,
    /// The delivered messages of each member that others may request. Empty ones are removed.
    pub(super) kept: BTreeMap<Actor, Kept<P>>,
    pub(super) counts: BroadcastCounts,
}

/// # Starting, sending and delivering
impl<P: AsRef<[u8]> + Clone> CausalBroadcast<P> {
    /// Creates the member `me` of a group.
    ///
    /// For a new group, create the matrix with [`MatrixClock::with_members`]. To join later, start
    /// from the snapshot of a member, after it has called [`join`](Self::join) for `me`. The
    /// snapshot consists of:
    ///
    /// - the application's state;
    /// - the member's [`matrix`](Self::matrix), to pass to this function;
    /// - the messages of [`all_kept`](Self::all_kept), to pass to [`restore`](Self::restore).
    ///
    /// All members must know the same members and removed members. After a
    /// [restart](Self#restarts), pass the saved matrix, never that of a new group.
    ///
    /// # Errors
    ///
    /// [`BroadcastError::NotMember`] if `me` is not in the matrix.
    pub fn new(
        me: Actor,
        matrix: MatrixClock,
        limits: BroadcastLimits,
    ) -> Result<Self, BroadcastError> {
        let Some(delivered) = matrix.row(me).cloned() else {
            return Err(BroadcastError::NotMember { me });
        };
        Ok(Self::without_messages(me, matrix, delivered, limits))
    }

    /// Creates a message, which counts as delivered here. [Save the member](Self#restarts), and
    /// then send the message to all other members.
    ///
    /// # Errors
    ///
    /// [`NotBroadcast`], which returns the payload, if we have left the group, the message is too
    /// large, or too many of our messages are not acknowledged.
    pub fn broadcast(&mut self, payload: P) -> Result<BroadcastMessage<P>, NotBroadcast<P>> {
        match self.count_own(payload.as_ref().len()) {
            Err(error) => Err(NotBroadcast { payload, error }),
            Ok(dot) => {
                let message = BroadcastMessage::counted(dot, self.delivered.clone(), payload);
                self.keep(message.clone());
                self.counts.broadcast = self.counts.broadcast.saturating_add(1);
                Ok(message)
            }
        }
    }

    /// Buffers a received message. It does not matter who sent it. Call
    /// [`poll_deliver`](Self::poll_deliver) next.
    ///
    /// # Errors
    ///
    /// [`BroadcastReceiveError`] if the message does not belong to this group, or there is no room
    /// for it.
    pub fn receive(
        &mut self,
        message: BroadcastMessage<P>,
    ) -> Result<Received, BroadcastReceiveError> {
        let received = self.buffer(message);
        let count = match &received {
            Ok(Received::Duplicate) => &mut self.counts.duplicates,
            Err(_) => &mut self.counts.refused,
            Ok(Received::Buffered { .. }) => return received,
        };
        *count = count.saturating_add(1);
        received
    }

    /// Delivers the next message whose causes have all been delivered. `None` if there is none.
    ///
    /// Poll again after [`receive`](Self::receive) and [`leave`](Self::leave).
    #[must_use = "the message counts as delivered"]
    pub fn poll_deliver(&mut self) -> Option<BroadcastMessage<P>> {
        let delivered = &self.delivered;
        let (sender, inbox) = self
            .inboxes
            .iter_mut()
            .find_map(|(sender, inbox)| inbox.is_ready(delivered).then_some((*sender, inbox)))?;
        let message = inbox.take()?;
        if inbox.is_empty() {
            self.inboxes.remove(&sender);
        }
        self.delivered.observe(message.dot());
        self.matrix.raise(self.me, message.dot());
        self.counts.delivered = self.counts.delivered.saturating_add(1);
        if self.limits.relay {
            self.keep(message.clone());
        }
        Some(message)
    }
}

/// # Repairing lost messages
impl<P: AsRef<[u8]> + Clone> CausalBroadcast<P> {
    /// Records what another member has delivered, and forgets the messages that all members have.
    /// Returns how many.
    ///
    /// # Errors
    ///
    /// [`BroadcastAcknowledgeError`] if `from` is not a member, or `delivered` includes messages
    /// that do not exist or do not count.
    pub fn acknowledge(
        &mut self,
        from: Actor,
        delivered: &VersionVector,
    ) -> Result<usize, BroadcastAcknowledgeError> {
        let unknown = delivered.iter().find(|(actor, seen)| {
            // Ignore impossible claims: no member has more of our messages than we sent, or knows
            // better what we have delivered.
            self.matrix.is_member(from)
                && (*actor == self.me || from == self.me)
                && *seen > self.delivered.get(*actor)
        });
        if let Some((actor, counter)) = unknown {
            return Err(BroadcastAcknowledgeError::Amnesia {
                from,
                seen: Dot { actor, counter },
                known: self.delivered.get(actor),
            });
        }
        self.record(from, delivered)?;
        // Even if this acknowledgement is old: received messages carry newer vectors.
        Ok(self.forget_stable())
    }

    /// The messages that exist but have not arrived, as far as there is room for them. Request them
    /// again.
    pub fn missing(&self) -> Vec<DotRange> {
        let mut missing = Vec::new();
        let mut exists = self.delivered.clone();
        exists.merge(&self.announced);
        for (sender, last) in self.matrix.removed() {
            if last > 0 {
                exists.observe(Dot {
                    actor: sender,
                    counter: last,
                });
            }
        }
        for (sender, last) in exists.iter().filter(|(sender, _)| *sender != self.me) {
            let delivered = self.delivered.get(sender);
            let last = last.min(delivered.saturating_add(self.window()));
            let mut next = delivered;
            let arrived = self.inboxes.get(&sender).into_iter();
            for counter in arrived.flat_map(Inbox::counters) {
                missing.extend(between(sender, next, counter));
                next = counter;
            }
            if let Some(end) = last.checked_add(1) {
                missing.extend(between(sender, next, end));
            } else {
                missing.extend(DotRange::new(sender, next.saturating_add(1), last));
            }
        }
        missing
    }

    /// The messages of a range that are still kept. Send them to a member that misses them.
    ///
    /// Some may be missing, because messages that all members have delivered are forgotten.
    pub fn kept(&self, range: DotRange) -> impl Iterator<Item = &BroadcastMessage<P>> {
        let kept = self.kept.get(&range.actor()).into_iter();
        kept.flat_map(move |kept| kept.range(range))
    }
}

/// # Saving and restoring
impl<P: AsRef<[u8]> + Clone> CausalBroadcast<P> {
    /// All messages that are kept, those of each sender in order. They are part of the snapshot for
    /// a new member.
    pub fn all_kept(&self) -> impl Iterator<Item = &BroadcastMessage<P>> {
        self.kept.values().flat_map(Kept::messages)
    }

    /// Keeps a message from the snapshot that this member started from. Returns whether it was
    /// useful.
    ///
    /// Other members assume that we have the messages of the snapshot, and may request them.
    /// Without them, a message is lost if the other members that have it fail. Pass the messages of
    /// each sender in order, before you receive others.
    pub fn restore(&mut self, message: BroadcastMessage<P>) -> bool {
        let dot = message.dot();
        let kept = self.kept.get(&dot.actor);
        let next = kept.is_none_or(|kept| kept.is_next(dot.counter));
        let useful = next && self.may_keep(dot);
        if useful {
            self.keep(message);
        }
        useful
    }
}

/// # Inspecting
impl<P: AsRef<[u8]> + Clone> CausalBroadcast<P> {
    /// The messages that were delivered here, including our own. [Save the
    /// member](Self#restarts), and then send this to the other members.
    pub const fn delivered(&self) -> &VersionVector {
        &self.delivered
    }

    /// Our identity.
    pub const fn me(&self) -> Actor {
        self.me
    }

    /// What each member is known to have delivered.
    pub const fn matrix(&self) -> &MatrixClock {
        &self.matrix
    }

    /// Proves which messages all members have delivered.
    pub fn certificate(&self) -> StabilityCertificate {
        self.matrix.certificate()
    }

    /// The configured limits.
    pub const fn limits(&self) -> &BroadcastLimits {
        &self.limits
    }

    /// Counters for monitoring.
    pub const fn counts(&self) -> &BroadcastCounts {
        &self.counts
    }

    /// The number of buffered messages of a sender, and their total size.
    pub fn pending(&self, sender: Actor) -> (usize, usize) {
        let inbox = self.inboxes.get(&sender);
        inbox.map_or((0, 0), |inbox| (inbox.len(), inbox.bytes()))
    }

    /// How many messages of a sender have arrived without a gap, delivered or buffered. When a
    /// member [leaves](Self::leave), the group needs this number to agree on how many of its
    /// messages count.
    pub fn held(&self, sender: Actor) -> u64 {
        let mut held = self.delivered.get(sender);
        let waiting = self.inboxes.get(&sender).into_iter();
        for counter in waiting.flat_map(Inbox::counters) {
            if held.checked_add(1) != Some(counter) {
                break;
            }
            held = counter;
        }
        held
    }

    pub(super) fn without_messages(
        me: Actor,
        matrix: MatrixClock,
        delivered: VersionVector,
        limits: BroadcastLimits,
    ) -> Self {
        Self {
            me,
            limits,
            announced: matrix.seen_by_others(me),
            matrix,
            delivered,
            inboxes: BTreeMap::new(),
            kept: BTreeMap::new(),
            counts: BroadcastCounts::default(),
        }
    }

    pub(super) fn may_keep(&self, dot: Dot) -> bool {
        (self.limits.relay || dot.actor == self.me) && self.delivered.contains(dot)
    }

    fn buffer(&mut self, message: BroadcastMessage<P>) -> Result<Received, BroadcastReceiveError> {
        if self.is_duplicate(&message)? {
            return Ok(Received::Duplicate);
        }
        let dot = message.dot();
        let size = message.size();
        let limit = self.limits.message();
        if size > limit {
            let message = dot;
            return Err(BroadcastReceiveError::TooLarge {
                message,
                size,
                limit,
            });
        }
        // Record that the sender had delivered these causes, and that the message exists, even if
        // there is no room for it. This fails for a sender that has left, which has no row.
        let _ = self.record(dot.actor, message.vector());
        let delivered = self.delivered.get(dot.actor);
        let inbox = self.inboxes.entry(dot.actor).or_insert_with(Inbox::new);
        let stored = inbox.store(message, delivered, &self.limits);
        let messages = inbox.len();
        let bytes = inbox.bytes();
        if inbox.is_empty() {
            self.inboxes.remove(&dot.actor);
        }
        match stored {
            Stored::Duplicate => Ok(Received::Duplicate),
            Stored::Conflict => Err(BroadcastReceiveError::Conflict { message: dot }),
            Stored::Full => Err(BroadcastReceiveError::Overflow {
                sender: dot.actor,
                again: DotRange::one(dot),
                messages,
                bytes,
            }),
            Stored::Kept { evicted, count } => {
                self.counts.evicted = self.counts.evicted.saturating_add(count);
                let inbox = self.inboxes.get_mut(&dot.actor);
                let ready = dot.counter - delivered == 1
                    && inbox.is_some_and(|inbox| inbox.is_ready(&self.delivered));
                Ok(Received::Buffered { ready, evicted })
            }
        }
    }

    /// Whether a message was delivered before. Fails if it does not belong to this group.
    fn is_duplicate(&self, message: &BroadcastMessage<P>) -> Result<bool, BroadcastReceiveError> {
        let dot = message.dot();
        let vector = message.vector();
        match self.matrix.last(dot.actor) {
            Some(last) if dot.counter > last => {
                let message = dot;
                return Err(BroadcastReceiveError::Left { message, last });
            }
            None if !self.matrix.is_member(dot.actor) => {
                let sender = dot.actor;
                return Err(BroadcastReceiveError::Unknown { sender });
            }
            _ => {}
        }
        // Checked last, because only members know what we have sent.
        let sent = self.delivered.get(self.me);
        if vector.get(self.me) > sent {
            let actor = self.me;
            let counter = vector.get(self.me);
            let sender = dot.actor;
            let seen = Dot { actor, counter };
            return Err(BroadcastReceiveError::Amnesia { sender, seen, sent });
        }
        if self.delivered.contains(dot) {
            let mut kept = self.kept(DotRange::one(dot));
            return if kept.next().is_some_and(|kept| !same(kept, message)) {
                Err(BroadcastReceiveError::Conflict { message: dot })
            } else {
                Ok(true)
            };
        }
        if let Some(actor) = self.matrix.first_stranger(vector) {
            let message = dot;
            return Err(BroadcastReceiveError::UnknownCause { message, actor });
        }
        if let Some(uncounted) = self.matrix.first_uncounted(vector) {
            return Err(BroadcastReceiveError::BeyondLast {
                message: dot,
                cause: Dot {
                    actor: uncounted.removed,
                    counter: uncounted.seen,
                },
                last: uncounted.last,
            });
        }
        Ok(false)
    }

    /// Counts a new message of our own, if there is room for it.
    fn count_own(&mut self, payload: usize) -> Result<Dot, BroadcastError> {
        let me = self.me;
        if !self.matrix.is_member(me) {
            return Err(BroadcastError::NotMember { me });
        }
        let mut counted = self.delivered.clone();
        let Ok(dot) = counted.increment(me) else {
            return Err(BroadcastError::Exhausted { me });
        };
        let size = size(&counted, payload);
        let limit = self.limits.message();
        if size > limit {
            return Err(BroadcastError::TooLarge { size, limit });
        }
        if !self.has_room(size) {
            self.forget_stable();
        }
        if !self.has_room(size) {
            return Err(self.backlog());
        }
        self.delivered = counted;
        self.matrix.raise(me, dot);
        Ok(dot)
    }

    fn has_room(&self, size: usize) -> bool {
        match self.kept.get(&self.me) {
            Some(kept) => kept.has_room(size, &self.limits),
            None => Kept::<P>::new().has_room(size, &self.limits),
        }
    }

    fn backlog(&self) -> BroadcastError {
        let kept = self.kept.get(&self.me);
        let (messages, bytes) = kept.map_or((0, 0), |kept| (kept.len(), kept.bytes()));
        let slowest = self.matrix.rows().min_by_key(|(_, row)| row.get(self.me));
        BroadcastError::Backlog {
            messages,
            bytes,
            slowest: slowest.map_or(self.me, |(slowest, _)| slowest),
        }
    }

    /// Keeps a delivered message for members that may have missed it.
    ///
    /// This may drop the oldest message of another sender. That is safe: all members have the same
    /// limits, so the sender could only send this message because all members had delivered the
    /// oldest one.
    pub(super) fn keep(&mut self, message: BroadcastMessage<P>) {
        let sender = message.sender();
        let kept = self.kept.entry(sender).or_insert_with(Kept::new);
        kept.push(message, &self.limits);
        if kept.is_empty() {
            self.kept.remove(&sender);
        }
    }

    /// Records what a member has delivered.
    fn record(&mut self, member: Actor, seen: &VersionVector) -> Result<(), MatrixRecordError> {
        if self.matrix.record(member, seen)? {
            self.note_row_of(member);
        }
        Ok(())
    }

    /// Adds the row of a member to `announced`.
    pub(super) fn note_row_of(&mut self, member: Actor) {
        if let Some(row) = self.matrix.row(member).filter(|_| member != self.me) {
            self.announced.merge(row);
        }
    }

    fn window(&self) -> u64 {
        self.limits.pending_messages.max(1)
    }
}

/// The messages between two others.
fn between(sender: Actor, after: u64, before: u64) -> Option<DotRange> {
    DotRange::new(sender, after.checked_add(1)?, before.checked_sub(1)?)
}
