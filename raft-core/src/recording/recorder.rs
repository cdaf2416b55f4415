//! A [`Raft`] that records its calls.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Deref;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::difference;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Receipt, Transmit, Write};

use super::call::Call;
use super::{CRATE_VERSION, MAGIC, VERSION, hash};
use crate::saved::Saved;
use crate::wire::put_varint;
use crate::{
    ChangeError, Entries, Event, EventRef, Index, InstallError, LeasePermit, MembershipChange,
    Message, Position, ProposeError, ProposeTicket, Raft, ReadError, ReadTicket, RecoverError,
    Save, SaveRef, Snapshot, Term, TransferError,
};

/// A [`Raft`] that records its last calls. See [the module](crate::recording).
///
/// It has the same methods, and dereferences to the [`Raft`] for those that only read. Recording
/// costs as much as encoding each call for the wire. If recording is off, a call costs one
/// comparison more.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::recording::RecordedRaft;
/// use quorate_raft_core::{Config, Raft, Recovered};
///
/// let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
/// let raft = Raft::start(config, Recovered::default(), None, Instant::ORIGIN)?;
/// // Keeps the last 64 KiB of calls.
/// let mut recorded = RecordedRaft::new(raft.clone(), 64 << 10);
/// recorded.handle_timeout(Instant::from_millis(1));
/// assert!(recorded.recording().is_some_and(|bytes| bytes.len() < 64 << 10));
/// assert_eq!(RecordedRaft::new(raft, 0).recording(), None);
/// # Ok::<(), quorate_raft_core::StartError>(())
/// ```
#[derive(Clone, Debug)]
pub struct RecordedRaft {
    pub(super) raft: Box<Raft>,
    recorder: Option<Box<Recorder>>,
}

#[derive(Clone, Debug)]
struct Recorder {
    /// The size of one part. When the newer part is full, it replaces the older one.
    part_bytes: usize,
    older: Option<Part>,
    newer: Part,
    /// When the last call except polls was made.
    last: Instant,
    /// A checksum of all states before the last call.
    folded: u64,
}

/// Some calls, and the state before them.
#[derive(Clone, Debug)]
struct Part {
    raft: Raft,
    last: Instant,
    folded: u64,
    calls: BytesMut,
}

impl Recorder {
    fn note(&mut self, raft: &Raft, call: &Call, now: Instant) {
        if self.newer.calls.len() >= self.part_bytes {
            let newer = Part {
                raft: raft.clone(),
                last: self.last,
                folded: self.folded,
                calls: BytesMut::new(),
            };
            self.older = Some(core::mem::replace(&mut self.newer, newer));
        }
        let calls = &mut self.newer.calls;
        if call.is_poll() {
            return call.save(calls);
        }
        call.save(calls);
        put_varint(difference(self.last.as_nanos(), now.as_nanos()), calls);
        self.last = now;
        // The checksum is of the state before the call. So the record is complete if the call
        // panics.
        self.folded = raft.fold_vitals(self.folded);
        calls.put_u8(self.folded as u8);
    }
}

impl RecordedRaft {
    /// Keeps at most about `max_bytes` of the latest calls, and at least half of that. `0` disables
    /// recording.
    ///
    /// Also keeps two clones of `raft`. They share its entries, so they need at most the memory of
    /// two more [windows](crate::Config::window_bytes).
    pub fn new(raft: Raft, max_bytes: usize) -> Self {
        let recorder = (max_bytes > 0).then(|| {
            Box::new(Recorder {
                part_bytes: max_bytes.div_ceil(2),
                older: None,
                last: Instant::ORIGIN,
                folded: 0,
                newer: Part {
                    raft: raft.clone(),
                    last: Instant::ORIGIN,
                    folded: 0,
                    calls: BytesMut::new(),
                },
            })
        });
        let raft = Box::new(raft);
        Self { raft, recorder }
    }

    /// The recorded calls, for [`Recording::decode`](super::Recording::decode). `None` if recording
    /// is off.
    ///
    /// Takes as long as encoding all entries in the window. The bytes contain the commands in the
    /// messages and the log.
    pub fn recording(&self) -> Option<Bytes> {
        let recorder = self.recorder.as_ref()?;
        let parts = recorder.older.iter().chain([&recorder.newer]);
        let first = recorder.older.as_ref().unwrap_or(&recorder.newer);
        let mut out = BytesMut::new();
        out.put_slice(&MAGIC);
        VERSION.save(&mut out);
        Bytes::from(CRATE_VERSION).save(&mut out);
        first.raft.save(&mut out);
        first.raft.admission.has_summary().save(&mut out);
        first.last.save(&mut out);
        first.folded.save(&mut out);
        let len: usize = parts.clone().map(|part| part.calls.len()).sum();
        len.save(&mut out);
        parts.for_each(|part| out.put_slice(&part.calls));
        hash::of_machine(&self.raft).save(&mut out);
        hash::of_bytes(&out).save(&mut out);
        Some(out.freeze())
    }

    /// Ends the recording.
    pub fn into_inner(self) -> Raft {
        *self.raft
    }

    /// Like [`into_inner`](Self::into_inner), without moving the member in memory.
    pub fn into_box(self) -> Box<Raft> {
        self.raft
    }

    /// `call` is a closure, so that arguments are only cloned if recording is on.
    #[inline]
    fn note(&mut self, now: Instant, call: impl FnOnce() -> Call) {
        if let Some(recorder) = &mut self.recorder {
            recorder.note(&self.raft, &call(), now);
        }
    }
}

/// Does not record, and does not move the member in memory.
impl From<Box<Raft>> for RecordedRaft {
    fn from(raft: Box<Raft>) -> Self {
        let recorder = None;
        Self { raft, recorder }
    }
}

impl Deref for RecordedRaft {
    type Target = Raft;

    fn deref(&self) -> &Raft {
        &self.raft
    }
}

/// The methods of [`Raft`], each recorded before it is called.
macro_rules! verbs {
    ($($(#[$attribute:meta])* $name:ident($($given:ident: $type:ty),*) -> $gives:ty, $call:expr;)*) => {$(
        #[doc = concat!("[`Raft::", stringify!($name), "`], recorded.")]
        $(#[$attribute])*
        pub fn $name(&mut self, $($given: $type,)* now: Instant) -> $gives {
            self.note(now, || $call);
            self.raft.$name($($given,)* now)
        }
    )*};
}

impl RecordedRaft {
    verbs! {
        handle_message(from: NodeId, message: Message) -> (), Call::Message(from, message.clone());
        handle_timeout() -> (), Call::Timeout;
        handle_written(receipt: Receipt) -> (), Call::Written(receipt);
        handle_unreachable(to: NodeId) -> (), Call::Unreachable(to);
        propose(command: Bytes) -> Result<Position, ProposeError>, Call::Propose(command.clone());
        propose_anywhere(command: Bytes) -> Result<ProposeTicket, ProposeError>,
            Call::ProposeAnywhere(command.clone());
        propose_in_term(term: Term, command: Bytes) -> Result<Position, ProposeError>,
            Call::ProposeInTerm(term, command.clone());
        read() -> Result<ReadTicket, ReadError>, Call::Read;
        read_anywhere() -> Result<ReadTicket, ReadError>, Call::ReadAnywhere;
        lease_read() -> Result<LeasePermit, ReadError>, Call::LeaseRead;
        provide_entries(from: Index, entries: Entries) -> (),
            Call::ProvideEntries(from, entries.clone());
        provide_snapshot(to: NodeId, snapshot: Option<Snapshot>) -> (),
            Call::ProvideSnapshot(to, snapshot.clone());
        change_membership(change: &MembershipChange) -> Result<Position, ChangeError>,
            Call::ChangeMembership(change.clone());
        leave_joint() -> Result<Position, ChangeError>, Call::LeaveJoint;
        save_snapshot(applied: Index, state: Bytes) -> bool,
            Call::SaveSnapshot(applied, state.clone());
        transfer_leadership(to: NodeId) -> Result<(), TransferError>, Call::TransferLeadership(to);
        campaign() -> Result<(), TransferError>, Call::Campaign;
        forget_leader() -> bool, Call::ForgetLeader;
        install_snapshot(snapshot: Snapshot) -> Result<(), InstallError>,
            Call::InstallSnapshot(snapshot.clone());
        set_zones(zones: BTreeMap<NodeId, u32>) -> (), Call::SetZones(zones.clone());
        #[doc(hidden)]
        handle_unsaved_record(receipt: Receipt) -> (), Call::UnsavedRecord(receipt);
        #[doc(hidden)]
        retry_record() -> (), Call::RetryRecord;
        handle_too_old(peer: NodeId) -> (), Call::TooOld(peer);
        handle_stopped(peer: NodeId) -> (), Call::Stopped(peer);
        handle_busy_link(peer: NodeId) -> (), Call::BusyLink(peer);
        handle_full(to: NodeId) -> (), Call::Full(to);
        recover(lost: Option<Vec<NodeId>>, command: Option<Bytes>) -> Result<(), RecoverError>,
            Call::Recover(lost.clone(), command.clone());
    }

    /// Replaces `Config::founding`, and records that.
    pub fn set_founding(&mut self, founding: crate::Founding, now: Instant) {
        self.note(now, || Call::SetFounding(founding));
        self.raft.set_founding(founding, now);
    }

    /// [`Raft::set_state_ahead`], recorded.
    #[doc(hidden)]
    pub fn set_state_ahead(&mut self, last: Option<Position>) {
        self.note(self.raft.now, || Call::SetStateAhead(last));
        self.raft.set_state_ahead(last);
    }

    /// Replaces what the core knows against members as successors, and records that.
    #[doc(hidden)]
    pub fn set_handicaps(&mut self, handicaps: Vec<(NodeId, crate::Handicap)>) {
        self.note(self.raft.now, || Call::SetHandicaps(handicaps.clone()));
        self.raft.handicaps = handicaps;
    }

    /// [`Raft::compact`], recorded.
    pub fn compact(&mut self, through: Index) {
        self.note(self.raft.now, || Call::Compact(through));
        self.raft.compact(through);
    }

    /// [`Raft::release_applied`], recorded.
    #[doc(hidden)]
    pub fn release_applied(&mut self, keep_bytes: usize) {
        self.note(self.raft.now, || Call::ReleaseApplied(keep_bytes));
        self.raft.release_applied(keep_bytes);
    }

    /// [`Raft::poll_transmit`], recorded.
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        self.note(Instant::ORIGIN, || Call::PollTransmit);
        self.raft.poll_transmit()
    }

    /// [`Raft::poll_write`], recorded.
    #[must_use = "the write is lost unless the caller stores it"]
    pub fn poll_write(&mut self) -> Option<Write<Save>> {
        self.note(Instant::ORIGIN, || Call::PollWrite);
        self.raft.poll_write()
    }

    /// [`Raft::poll_write_ref`], recorded as [`Raft::poll_write`].
    #[must_use = "the write is lost unless the caller stores it"]
    pub fn poll_write_ref(&mut self) -> Option<Write<SaveRef<'_>>> {
        self.note(Instant::ORIGIN, || Call::PollWrite);
        self.raft.poll_write_ref()
    }

    /// [`Raft::poll_event`], recorded.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<Event> {
        self.note(Instant::ORIGIN, || Call::PollEvent);
        self.raft.poll_event()
    }

    /// [`Raft::poll_notice`], recorded.
    #[doc(hidden)]
    #[must_use = "the event is returned only once"]
    pub fn poll_notice(&mut self) -> Option<Event> {
        self.note(Instant::ORIGIN, || Call::PollNotice);
        self.raft.poll_notice()
    }

    /// [`Raft::poll_unsynced`], recorded.
    #[doc(hidden)]
    #[must_use = "the event is returned only once"]
    pub fn poll_unsynced(&mut self) -> Option<Event> {
        self.note(Instant::ORIGIN, || Call::PollUnsynced);
        self.raft.poll_unsynced()
    }

    /// [`Raft::poll_event_ref`], recorded as [`Raft::poll_event`].
    #[must_use = "the event is returned only once"]
    pub fn poll_event_ref(&mut self) -> Option<EventRef<'_>> {
        self.note(Instant::ORIGIN, || Call::PollEvent);
        self.raft.poll_event_ref()
    }

    /// See [`Raft::poll_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.raft.poll_timeout()
    }
}

crate::machine::machine!(RecordedRaft, Message, Save, Event);
