//! A member: its state, and its inputs.
//!
//! An entry passes through `propose` and `replication` on the leader, `follower` and `gate` on the
//! others, then `commit` and `poll`. The rules of Raft are in these files:
//!
//! | Rule | File |
//! |---|---|
//! | elections (§5.2), the vote restriction (§5.4.1), pre-votes and check-quorum (thesis §9.6, §6.2) | `election` |
//! | elections after a hint that the leader has stopped | `stopped` |
//! | timeouts while a large message blocks a link | `busy` |
//! | log replication (§5.3) | `replication`, `follower` |
//! | commitment (§5.4.2) | `commit` |
//! | persistence before answers (figure 2) | `gate` |
//! | membership changes (§6, thesis §4) | `reconfigure`, `membership` |
//! | log compaction and snapshots (§7) | `snapshot` |
//! | linearizable reads (§8, thesis §6.4) | `reads`, `forward` |
//! | lease reads, and the promises behind them (thesis §6.4.1) | `promises` |
//! | proposals on members that do not lead | `relay` |
//! | leadership transfer (thesis §3.10), also when the disk hangs | `transfer`, `successor`, `stall` |
//! | who counts, and the recovery of a lost quorum | `admission` |

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_transport::{Receipt, Transmit, Write};

use crate::admission::Summarized;
use crate::forward::Forwarded;
use crate::gate::Gate;
use crate::load::LoadRange;
use crate::log::Log;
use crate::marks::Marks;
use crate::poll::Lent;
use crate::progress::{Mode, Progress};
use crate::promises::Lease;
use crate::propose::Proposals;
use crate::reads::Reads;
use crate::snapshot::Incoming;
use crate::stall::DiskWatch;
use crate::stopped::{EarlyHint, Hints};
use crate::tagged::any;
use crate::transfer::Transfer;
use crate::uncompared::Uncompared;
use crate::{
    Cause, Config, Counters, Event, Handicap, HardState, Identity, Index, Message, Position,
    Recovered, Role, Save, Snapshot, StartError, Term,
};

/// One member of a Raft cluster, without I/O.
///
/// Tell it what happened and when (`handle_*`, [`propose`](Self::propose), [`read`](Self::read)).
/// Then ask what to do (`poll_*`) until every poll is empty. The order of the polls does not
/// matter: what depends on a write comes out only after [`handle_written`](Self::handle_written).
/// [`Event`] lists the events that you must handle, and the [front page](crate) shows a restart.
///
/// ```
/// use quorate_raft_core::{Bytes, Config, Event, Instant, NodeId, Raft, Recovered};
///
/// // The only member of a cluster elects itself once its vote is durable.
/// let config = Config::new(NodeId(1), [NodeId(1)]);
/// let now = Instant::ORIGIN;
/// let mut raft = Raft::start(config, Recovered::default(), None, now)?;
/// while let Some(write) = raft.poll_write() {
///     // ... make `write.what` durable ...
///     raft.handle_written(write.receipt, now);
/// }
/// let position = raft.propose(Bytes::from("x = 1"), now)?;
/// let write = raft.poll_write().unwrap();
/// raft.handle_written(write.receipt, now);
/// let committed = core::iter::from_fn(|| raft.poll_event()).any(|event| match event {
///     Event::Committed { entries } => entries.iter().any(|entry| entry.position == position),
///     _ => false,
/// });
/// assert!(committed);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Raft {
    pub(crate) config: Config,
    /// All members except this one.
    pub(crate) others: Vec<NodeId>,
    pub(crate) random: SplitMix64,
    /// The latest time of any input.
    pub(crate) now: Instant,

    pub(crate) hard_state: HardState,
    /// The write that makes `hard_state` durable.
    pub(crate) hard_state_gate: Receipt,
    pub(crate) log: Log,
    pub(crate) gate: Gate,
    pub(crate) commit: Index,
    pub(crate) applied: Index,

    pub(crate) role: Role,
    pub(crate) leader: Option<NodeId>,
    /// When this member last heard from a leader, of this term or an earlier one.
    pub(crate) leader_heard: Option<Instant>,
    /// This member does not vote before this time, because a leader may hold a lease that relies on
    /// it.
    pub(crate) no_vote_until: Instant,
    /// When the disk's record may get the length of this start's promises. `None` once that length
    /// is durable.
    pub(crate) saves_promise_at: Option<Instant>,
    pub(crate) election_at: Instant,
    pub(crate) hints: Hints,
    pub(crate) early_hint: Option<EarlyHint>,
    /// The answers to a candidate or pre-candidate.
    pub(crate) votes: BTreeMap<NodeId, bool>,

    /// The progress of the followers, by id. Empty unless this member leads.
    pub(crate) peers: Vec<Progress>,
    /// The first entry of this leader's term.
    pub(crate) term_start: Index,
    pub(crate) heartbeat_at: Instant,
    pub(crate) quorum_check_at: Instant,
    pub(crate) reads: Reads,
    pub(crate) lease: Lease,
    /// The latest end of any [`LeasePermit`](crate::LeasePermit) that this member gave.
    pub(crate) permits_until: Instant,
    /// Boxed, because it is rare.
    pub(crate) transfer: Option<Box<Transfer>>,
    pub(crate) disk_watch: DiskWatch,
    /// Set by the driver of a leader. Most members have none.
    pub(crate) handicaps: Vec<(NodeId, Handicap)>,
    /// Reads for which this follower asks the leader.
    pub(crate) forwarded: Forwarded,
    pub(crate) proposals: Proposals,

    pub(crate) marks: Marks,
    pub(crate) incoming: Option<Incoming>,
    /// A snapshot that the application must restore once this write is durable.
    pub(crate) restoring: Option<(Receipt, Snapshot)>,
    /// The last entry that the disk is known to have lost, with the term of the leader that
    /// reported it. It has no effect once the log reaches it again.
    pub(crate) lost: Position,
    /// The entries that the last [`Event::Load`] asked for.
    pub(crate) loading: Option<LoadRange>,
    /// The entries that the next [`Event::Load`] will ask for.
    pub(crate) load_wanted: Option<LoadRange>,
    /// No load starts before this time, because the last one failed.
    pub(crate) load_again_at: Instant,
    pub(crate) events: VecDeque<Event>,
    /// The role, term and leader in the last [`Event::RoleChanged`].
    pub(crate) reported: RoleState,
    /// The role, term or leader may differ from `reported`.
    pub(crate) role_changed: bool,
    /// Why the role, term or leader last changed.
    pub(crate) cause: Cause,
    /// The clusters and disks of the members. Empty only with `Identity::trusting_any_disk`.
    pub(crate) admission: Summarized,
    /// This leader refuses commands and reads: see [`Status::paused_by`](crate::Status::paused_by).
    pub(crate) is_paused: bool,
    pub(crate) counters: Uncompared<Counters>,
    /// Only used by `poll_write_ref` and `poll_event_ref`.
    pub(crate) lent: Uncompared<Lent>,
    /// Next peer to check for messages; `ALL_SENT` if there is nothing to send. Followers use it
    /// for requests to the leader.
    pub(crate) next_peer: Uncompared<usize>,
}

crate::saved::saved!(struct Raft {
    config, others, random, now, hard_state, hard_state_gate, log, gate, commit, applied, role,
    leader, leader_heard, no_vote_until, election_at, votes, peers, term_start, heartbeat_at,
    quorum_check_at, reads, permits_until, transfer, disk_watch, forwarded, proposals, marks,
    incoming, restoring, lost, loading, load_wanted, load_again_at, events, reported, role_changed,
    cause, admission, is_paused, counters, lent, next_peer, handicaps, hints, early_hint, lease,
    saves_promise_at
});

/// The values that an [`Event::RoleChanged`] reports.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct RoleState {
    pub(crate) role: Role,
    pub(crate) term: Term,
    pub(crate) leader: Option<NodeId>,
}

crate::saved::saved!(struct RoleState {
    role, term, leader
});

/// # Starting and restarting
impl Raft {
    /// Starts or restarts a member with the data from its disk.
    ///
    /// `recovered` is the log, and `identity` is the last [`Save::Record`], as an
    /// `Option<DiskRecord>`. An empty disk has [`Recovered::default`] and `None`. A log without a
    /// record counts as a new disk, so the other members refuse it in place of a disk that they
    /// know. Pass an [`Identity`] to tell addresses, or to declare data from before records.
    ///
    /// The member does not know which entries after [`Recovered::applied`] are committed. It
    /// delivers them again once it hears from a leader, or leads. Until then, the state is as old
    /// as its snapshot, and so is any read that does not ask the core.
    ///
    /// A sole voter [needs no election timeout](Self::campaign): its first timeout can be due at
    /// once.
    ///
    /// Needs the feature `std`, on Unix or Windows.
    ///
    /// # Errors
    ///
    /// If a setting is out of its bounds, or the recovered data contradicts itself.
    #[cfg(all(feature = "std", any(unix, windows)))]
    pub fn start(
        config: Config,
        recovered: Recovered,
        identity: impl Into<Identity>,
        now: Instant,
    ) -> Result<Self, StartError> {
        let seed = quorate_clocks::random_seed();
        Self::new(config, recovered, identity, seed, now)
    }

    /// Like `start`, with your own seed: for simulations, and for targets without `std`.
    ///
    /// **The seed must be random at each start.** A new disk gets its id from the seed, so with a
    /// repeated one, an empty disk can pass for the disk that was lost. The seed also spreads the
    /// election timeouts, and keeps a late answer from before a restart from matching a new
    /// request.
    pub fn new(
        config: Config,
        recovered: Recovered,
        identity: impl Into<Identity>,
        seed: u64,
        now: Instant,
    ) -> Result<Self, StartError> {
        let log = Self::recover_log(&config, &recovered)?;
        let applied = recovered.applied.max(recovered.start.index);
        let mut raft = Self::follower(config, log, recovered.hard_state, applied, seed, now);
        raft.withhold_vote();
        raft.reset_election_timer();
        let identity = identity.into();
        let may_be_sole = !identity.has_unlisted_members;
        raft.identify(identity);
        if may_be_sole {
            raft.hasten_sole_election();
        }
        Ok(raft)
    }

    /// Fails if a start would fail. A driver asks before it binds a directory to this member.
    #[doc(hidden)]
    pub fn check_start(config: &Config, recovered: &Recovered) -> Result<(), StartError> {
        Self::recover_log(config, recovered).map(drop)
    }

    fn recover_log(config: &Config, recovered: &Recovered) -> Result<Log, StartError> {
        config.check()?;
        let log = Log::recover(recovered, &config.founders)?;
        let last = log.last();
        if last.term > recovered.hard_state.term {
            return Err(StartError::TermBehindLog {
                term: recovered.hard_state.term,
                last,
            });
        }
        let applied = recovered.applied.max(recovered.start.index);
        if applied > last.index {
            return Err(StartError::LogBehindApplication {
                applied,
                last: last.index,
            });
        }
        let founders = config.founders.members();
        let has_founders = log.members().index() == Index::ZERO && !founders.is_empty();
        if has_founders && !founders.contains(&config.id) {
            return Err(StartError::NotAMember { id: config.id });
        }
        Ok(log)
    }

    /// Lets a restarted member withhold its vote for an election timeout. Before the restart, it
    /// may have made a promise on which the leader's lease relies. The disk's record can prolong
    /// the wait.
    ///
    /// The first start of a member has no such wait, and neither has a sole voter whose log shows
    /// that no other member can have led: see [`campaign`](Self::campaign).
    fn withhold_vote(&mut self) {
        let is_first_start =
            self.hard_state == HardState::default() && self.log.last() == Position::ZERO;
        if !is_first_start && !self.was_only_possible_leader() {
            self.no_vote_until = self.now + self.config.election_timeout;
        }
    }

    /// A follower without a leader, whose whole log is durable.
    pub(crate) fn follower(
        config: Config,
        log: Log,
        hard_state: HardState,
        applied: Index,
        seed: u64,
        now: Instant,
    ) -> Self {
        let others = log.members().current().members().iter().copied();
        let others = others.filter(|&id| id != config.id).collect();
        let gate = Gate::new(log.last().index, config.max_outbox);
        Self {
            reads: Reads::new(&config),
            lease: Lease::NONE,
            hints: Hints::NEW,
            early_hint: None,
            others,
            config,
            random: SplitMix64::new(seed),
            now,
            hard_state,
            hard_state_gate: Receipt::default(),
            log,
            gate,
            commit: applied,
            applied,
            role: Role::Follower,
            leader: None,
            leader_heard: None,
            no_vote_until: now,
            saves_promise_at: None,
            election_at: now,
            votes: BTreeMap::new(),
            peers: Vec::new(),
            term_start: Index::ZERO,
            heartbeat_at: now,
            quorum_check_at: now,
            permits_until: Instant::ORIGIN,
            transfer: None,
            disk_watch: DiskWatch::default(),
            handicaps: Vec::new(),
            forwarded: Forwarded::new(seed),
            proposals: Proposals::default(),
            marks: Marks::default(),
            incoming: None,
            restoring: None,
            lost: Position::ZERO,
            loading: None,
            load_wanted: None,
            load_again_at: now,
            events: VecDeque::new(),
            reported: RoleState {
                role: Role::Follower,
                term: hard_state.term,
                leader: None,
            },
            role_changed: false,
            cause: Cause::Started,
            admission: Summarized::default(),
            is_paused: false,
            counters: Uncompared::default(),
            lent: Uncompared::default(),
            next_peer: Uncompared::default(),
        }
    }
}

/// # Telling the core what has happened
impl Raft {
    /// Handles a message from another member. Stale, unknown and malformed messages are dropped and
    /// counted.
    pub fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        self.advance(now);
        self.close_proposals();
        // Accept messages from unknown nodes: a member that is behind may not know the newest
        // members, but must hear from their leader (thesis §4.1).
        if from == self.config.id || self.is_halted() {
            self.counters.0.dropped_messages += 1;
            return;
        }
        if self.admission.is_some()
            && self.admission.surely_reaches(from) != Some(message.tag())
            && !self.accepts(from, &message)
        {
            self.counters.0.dropped_messages += 1;
            return;
        }
        match message {
            any!(Append(append)) => self.handle_append(from, append),
            any!(AppendReply(reply)) => self.handle_append_reply(from, reply),
            any!(Commit(commit)) => self.handle_commit(from, commit),
            any!(PreVote(request)) => self.handle_pre_vote(from, request),
            any!(PreVoteReply(reply)) => self.handle_pre_vote_reply(from, reply),
            any!(Vote(request)) => self.handle_vote(from, request),
            any!(VoteReply(reply)) => self.handle_vote_reply(from, reply),
            any!(TimeoutNow(timeout)) => self.handle_timeout_now(from, timeout),
            any!(ReadRequest(request)) => self.handle_read_request(from, request),
            any!(ReadReply(reply)) => self.handle_read_reply(from, reply),
            any!(Heartbeat(heartbeat)) => self.handle_heartbeat(from, heartbeat),
            any!(HeartbeatReply(reply)) => self.handle_heartbeat_reply(from, reply),
            other => self.handle_other_message(from, other),
        }
        self.report_role();
    }

    /// Most of these own memory. In one `match` with the others, each would cost all of them a
    /// drop flag.
    #[inline(never)]
    fn handle_other_message(&mut self, from: NodeId, message: Message) {
        match message {
            any!(SnapshotChunk(chunk)) => self.handle_snapshot_chunk(from, *chunk),
            any!(SnapshotReply(reply)) => self.handle_snapshot_reply(from, reply),
            any!(ProposeRequest(request)) => self.handle_propose_request(from, request),
            any!(ProposeReply(reply)) => self.handle_propose_reply(from, reply),
            Message::Greeting(greeting) => {
                self.handle_introduction(from, &greeting.introduction, &greeting.credentials)
            }
            any!(Survey(survey)) => self.handle_survey(from, survey),
            any!(SurveyReply(reply)) => self.handle_survey_reply(from, *reply),
            any!(LeaseSetting(setting)) => self.handle_lease_setting(from, setting),
            any!(PromiseRequest(request)) => self.handle_promise_request(from, request),
            any!(Promise(promise)) => self.handle_promise(from, promise),
            _ => self.counters.0.dropped_messages += 1,
        }
    }

    /// Runs every action that is due. You may call it early, late or twice.
    ///
    /// During a bootstrap, the delay of a late call does not count as waiting for the other initial
    /// members. So advance a test's clock in small steps.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.advance(now);
        self.close_proposals();
        self.expire_forwarded();
        self.save_promise_length();
        // Before the admission, which asks the members at once when they have changed.
        if self.role == Role::Leader {
            // At every deadline, because frequent reads postpone the one for heartbeats.
            self.commit_awaited_membership();
            self.demote_regressed();
        }
        // Before the election, because a member that is admitted here may be due to stand.
        if self.admission.may_be_due(self.now) && !self.postpone_admission() {
            // Record first: a new membership can add nodes that must be asked.
            self.record_news();
            self.ask_peers();
            self.continue_recovery();
            self.summarize();
        }
        if self.role == Role::Leader {
            if self.now >= self.quorum_check_at {
                self.check_quorum();
            }
            if self.role == Role::Leader && self.loading.is_some() {
                self.watch_load();
            }
            if self.role == Role::Leader && self.now >= self.heartbeat_at {
                self.heartbeat_at = self.now + self.config.heartbeat_interval;
                self.reads.want_round();
            }
            self.advance_transfer();
        } else if self.now >= self.election_at {
            self.stand_when_due();
        }
        self.report_role();
    }

    /// Confirms that every write up to `receipt` is durable.
    pub fn handle_written(&mut self, receipt: Receipt, now: Instant) {
        self.advance(now);
        self.close_proposals();
        self.gate.written(receipt);
        if self.restoring.is_some() {
            self.restore_if_durable();
        }
        if self.lost.index != Index::ZERO {
            self.notice_healing();
        }
        match self.role {
            Role::Candidate => self.count_own_vote(),
            Role::Leader => self.count_own_disk(),
            Role::Follower | Role::PreCandidate => {}
        }
        while let Some(number) = self.gate.poll_saved_record() {
            self.notice_saved_record(number);
        }
        self.log
            .shrink_window(self.config.window_bytes, self.gate.durable_index());
        self.report_role();
    }

    /// Stops sending entries to a member that seems unreachable, until the member answers a
    /// heartbeat. This call is safe even if the member is reachable.
    ///
    /// Call it whenever a connection has ended, before you send anything over the next one. This
    /// member then checks who answers at the address.
    pub fn handle_unreachable(&mut self, to: NodeId, now: Instant) {
        self.advance(now);
        if self.admission.is_some() {
            self.notice_unreachable(to);
        }
        self.suspend(to);
    }

    /// Like [`handle_unreachable`](Self::handle_unreachable), for a message that was dropped
    /// because the queue of a working connection is full.
    pub fn handle_full(&mut self, to: NodeId, now: Instant) {
        self.advance(now);
        self.suspend(to);
    }

    /// Stops sending entries to a member until it answers a heartbeat.
    pub(crate) fn suspend(&mut self, to: NodeId) {
        if let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == to)
            && matches!(peer.mode, Mode::Replicate { .. })
        {
            peer.next = peer.matched.next();
            peer.mode = Mode::Probe { waiting: true };
        }
    }

    pub(crate) fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
        if self.role == Role::Leader {
            self.next_peer.0 = 0;
        }
    }

    pub(crate) fn push_event(&mut self, event: Event) {
        self.events.push_back(event);
    }

    /// Adds an event, and removes the older ones that it makes obsolete.
    pub(crate) fn replace_event(&mut self, is_obsolete: impl Fn(&Event) -> bool, event: Event) {
        self.events.retain(|event| !is_obsolete(event));
        self.events.push_back(event);
    }

    pub(crate) const fn role_state(&self) -> RoleState {
        RoleState {
            role: self.role,
            term: self.hard_state.term,
            leader: self.leader,
        }
    }

    /// Call it whenever the role, the term or the leader changes, with the reason.
    pub(crate) const fn note_role_change(&mut self, cause: Cause) {
        self.cause = cause;
        self.role_changed = true;
    }

    /// Emits [`Event::RoleChanged`] if the role, the term or the leader has changed.
    #[inline]
    pub(crate) fn report_role(&mut self) {
        if self.role_changed {
            self.report_changed_role();
        }
        debug_assert!(
            self.reported == self.role_state(),
            "every change calls `note_role_change`"
        );
        // Only applied entries are compacted, and only committed ones are applied.
        debug_assert!(self.log.start().index <= self.applied || self.restoring.is_some());
        debug_assert!(self.applied <= self.commit);
        debug_assert!(self.commit <= self.log.last().index);
        debug_assert!(self.gate.durable_index() <= self.log.last().index);
        debug_assert!(self.log.last().term <= self.hard_state.term);
        debug_assert!(self.role != Role::Leader || self.leader == Some(self.config.id));
        debug_assert!(self.role == Role::Leader || self.peers.is_empty());
        debug_assert!(self.role == Role::Leader || self.transfer.is_none());
    }

    #[cold]
    fn report_changed_role(&mut self) {
        self.role_changed = false;
        let role = self.role;
        let term = self.hard_state.term;
        let leader = self.leader;
        let state = RoleState { role, term, leader };
        if self.reported == state {
            return;
        }
        // The previous leader will not answer requests for a read index.
        self.lose_forwarded();
        self.reported = state;
        let changed = Event::RoleChanged {
            role,
            term,
            leader,
            cause: self.cause,
        };
        self.replace_event(|event| matches!(event, Event::RoleChanged { .. }), changed);
    }
}

crate::machine::machine!(Raft, Message, Save, Event);
