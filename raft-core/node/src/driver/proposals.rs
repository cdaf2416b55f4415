//! Proposals, from the call until their position in the log is known.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use quorate_raft_core::{
    Message, Position, ProposeError, ProposeReply, ProposeRequest, ProposeTicket, Role, Term,
};
use quorate_transport::Transmit;

use super::Driver;
use super::callers::Callers;
use crate::command::Reply;
use crate::{ProposeFailed, Replicated};

/// The callers whose proposals have no result.
pub(super) struct Proposals<R> {
    /// Their entries have a position.
    pub(super) placed: Callers<Reply<R>>,
    /// The leader, which is another member, has not answered yet.
    pub(super) forwarded: BTreeMap<ProposeTicket, Reply<R>>,
    bundles: Option<Box<OpenBundles>>,
}

/// The proposals with several commands, in the order of their calls. One that has its result stays
/// until all before it have theirs.
#[derive(Default)]
struct OpenBundles {
    /// Each with its commands beyond the first.
    each: VecDeque<(Place, u64)>,
    extra: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Placed(Position),
    Forwarded(ProposeTicket),
}

impl<R> Default for Proposals<R> {
    fn default() -> Self {
        Self {
            placed: Callers::default(),
            forwarded: BTreeMap::new(),
            bundles: None,
        }
    }
}

impl<R> Proposals<R> {
    /// Tells the callers with an entry that this member will not learn its result.
    pub(super) fn abandon_placed(&mut self) {
        for (_, reply) in self.placed.take_all() {
            reply.send(Err(ProposeFailed::Unknown));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.placed.len() + self.forwarded.len()
    }

    /// Like [`len`](Self::len), but counts each command of a bundle.
    #[inline]
    fn commands(&mut self) -> usize {
        let Some(bundles) = &mut self.bundles else {
            return self.len();
        };
        let has_result = |(place, _): &mut (Place, u64)| match place {
            Place::Placed(position) => !self.placed.contains(*position),
            Place::Forwarded(ticket) => !self.forwarded.contains_key(ticket),
        };
        while let Some((_, extra)) = bundles.each.pop_front_if(has_result) {
            bundles.extra -= extra;
        }
        let extra = bundles.extra as usize;
        self.bundles.take_if(|it| it.each.is_empty());
        self.len() + extra
    }

    #[inline]
    fn note_bundle(&mut self, place: Place, extra: u64) {
        if extra > 0 {
            let bundles = self.bundles.get_or_insert_default();
            bundles.each.push_back((place, extra));
            bundles.extra += extra;
        }
    }

    fn place(&mut self, ticket: ProposeTicket, position: Position) {
        let Some(reply) = self.forwarded.remove(&ticket) else {
            return;
        };
        self.placed.insert(position, reply);
        // The leader answers in order, so only those that still wait for it can be newer.
        let newest = self
            .bundles
            .iter_mut()
            .flat_map(|it| it.each.iter_mut().rev());
        let mut newest = newest.take(self.forwarded.len() + 1);
        if let Some((place, _)) = newest.find(|it| it.0 == Place::Forwarded(ticket)) {
            *place = Place::Placed(position);
        }
    }
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn propose(&mut self, command: Bytes, reply: Reply<S::Response>) {
        match self.append(command) {
            Ok(position) => self.await_entry(position, reply),
            Err(failed) => self.refuse(reply, failed),
        }
    }

    /// Proposes the commands in order. After one refusal, all later commands are refused too, so
    /// the accepted ones have no gap.
    pub(super) fn propose_many(&mut self, proposals: Vec<(Bytes, Reply<S::Response>)>) {
        let mut proposals = proposals.into_iter();
        while let Some((command, reply)) = proposals.next() {
            match self.append(command) {
                Ok(position) => self.await_entry(position, reply),
                Err(failed) => {
                    let later = match failed {
                        ProposeFailed::TooLarge { .. } => ProposeFailed::Skipped,
                        _ => failed.clone(),
                    };
                    self.refuse(reply, failed);
                    for (_, reply) in &mut proposals {
                        self.refuse(reply, later.clone());
                    }
                }
            }
        }
    }

    #[inline]
    fn append(&mut self, command: Bytes) -> Result<Position, ProposeFailed> {
        if self.raft.role() == Role::Leader
            && let Some(failed) = self.refusal()
        {
            return Err(failed);
        }
        let extra = self.common.options.extra_commands(&command);
        let position = self.raft.propose(command, self.now).map_err(failed)?;
        (self.member.proposals).note_bundle(Place::Placed(position), extra);
        Ok(position)
    }

    #[inline]
    fn await_entry(&mut self, position: Position, reply: Reply<S::Response>) {
        self.member.counters.proposals += 1;
        self.member.proposals.placed.insert(position, reply);
    }

    pub(super) fn propose_in_term(
        &mut self,
        term: Term,
        command: Bytes,
        reply: Reply<S::Response>,
    ) {
        if self.raft.role() == Role::Leader && self.raft.term() != term {
            self.refuse(reply, ProposeFailed::Lost);
        } else {
            self.propose(command, reply);
        }
    }

    /// Proposes through the leader, if this node does not lead.
    pub(super) fn propose_anywhere(&mut self, command: Bytes, reply: Reply<S::Response>) {
        // A witness never learns the response, and a node that stops may not.
        let can_answer = !self.raft.is_witness() && self.member.stop.leaving.is_none();
        if self.raft.role() == Role::Leader || !can_answer {
            self.propose(command, reply);
            return;
        }
        if let Some(failed) = self.refusal() {
            self.refuse(reply, failed);
            return;
        }
        let extra = self.common.options.extra_commands(&command);
        match self.raft.propose_anywhere(command, self.now) {
            Ok(ticket) => {
                self.member.counters.proposals += 1;
                if self.member.proposals.forwarded.is_empty() {
                    self.member.holds.timed = Some((ticket, self.now));
                }
                self.member.proposals.forwarded.insert(ticket, reply);
                (self.member.proposals).note_bundle(Place::Forwarded(ticket), extra);
            }
            Err(error) => self.refuse(reply, failed(error)),
        }
    }

    /// Why this node accepts no proposals at the moment.
    fn refusal(&mut self) -> Option<ProposeFailed> {
        if self.member.stop.is_due {
            return Some(ProposeFailed::Stopped);
        }
        let open = self.member.proposals.commands();
        (open >= self.common.options.max_open_proposals).then_some(ProposeFailed::Overloaded)
    }

    fn refuse(&mut self, reply: Reply<S::Response>, failed: ProposeFailed) {
        self.member.counters.proposals_refused += 1;
        reply.send(Err(failed));
    }

    /// The leader has appended the command. Its response comes from this node's state machine.
    pub(super) fn proposal_placed(&mut self, ticket: ProposeTicket, position: Position) {
        if let Some((_, at)) = self.member.holds.timed.take_if(|(of, _)| *of == ticket) {
            self.note_round_trip(at);
        }
        self.member.proposals.place(ticket, position);
    }

    pub(super) fn proposal_refused(&mut self, ticket: ProposeTicket) {
        if let Some(reply) = self.member.proposals.forwarded.remove(&ticket) {
            let leader = self.raft.leader();
            self.refuse(reply, ProposeFailed::NotLeader { leader });
        }
    }

    pub(super) fn proposal_unanswered(&mut self, ticket: ProposeTicket) {
        if let Some(reply) = self.member.proposals.forwarded.remove(&ticket) {
            reply.send(Err(ProposeFailed::Unknown));
        }
    }

    /// Refuses a proposal that the transport did not accept, in place of the leader. The command
    /// certainly never runs.
    pub(super) fn refuse_unsent(&mut self, transmit: Transmit<Message>) {
        if let Message::ProposeRequest(ProposeRequest {
            term,
            session,
            number,
            ..
        }) = transmit.message.untagged()
        {
            let reply = Message::ProposeReply(ProposeReply {
                term,
                session,
                number,
                position: None,
            });
            let reply = self.raft.seal(transmit.to, reply);
            self.raft.handle_message(transmit.to, reply, self.now);
        }
    }
}

fn failed(error: ProposeError) -> ProposeFailed {
    match error {
        ProposeError::NotLeader { leader, .. } => ProposeFailed::NotLeader { leader },
        ProposeError::Transferring { to, .. } => ProposeFailed::Transferring { to },
        ProposeError::TooLarge {
            limit_bytes,
            command,
        } => ProposeFailed::TooLarge {
            bytes: command.len(),
            limit_bytes,
        },
        ProposeError::Full { .. } | ProposeError::LogFull { .. } => ProposeFailed::Overloaded,
        other => {
            unreachable!("the driver handles every refusal of a command, but not this: {other}")
        }
    }
}
