//! The calls that change a [`Raft`].

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt::Debug;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::Receipt;

use crate::{
    Entries, Founding, Handicap, Index, MembershipChange, Message, Position, Raft, Snapshot,
};

#[derive(Clone, Debug)]
pub(super) enum Call {
    PollTransmit,
    PollWrite,
    PollEvent,
    Message(NodeId, Message),
    Timeout,
    Written(Receipt),
    Unreachable(NodeId),
    Propose(Bytes),
    Read,
    ReadAnywhere,
    LeaseRead,
    ProvideEntries(Index, Entries),
    ProvideSnapshot(NodeId, Option<Snapshot>),
    Compact(Index),
    ChangeMembership(MembershipChange),
    LeaveJoint,
    SaveSnapshot(Index, Bytes),
    TransferLeadership(NodeId),
    Campaign,
    ForgetLeader,
    InstallSnapshot(Snapshot),
    SetZones(BTreeMap<NodeId, u32>),
    PollNotice,
    ProposeAnywhere(Bytes),
    ProposeInTerm(crate::Term, Bytes),
    UnsavedRecord(Receipt),
    RetryRecord,
    Full(NodeId),
    Recover(Option<Vec<NodeId>>, Option<Bytes>),
    SetFounding(Founding),
    PollUnsynced,
    ReleaseApplied(usize),
    SetHandicaps(Vec<(NodeId, Handicap)>),
    SetStateAhead(Option<Position>),
    Stopped(NodeId),
    BusyLink(NodeId),
    TooOld(NodeId),
}

crate::saved::saved!(enum Call {
    0 => PollTransmit,
    1 => PollWrite,
    2 => PollEvent,
    3 => Message(from, message),
    4 => Timeout,
    5 => Written(receipt),
    6 => Unreachable(to),
    7 => Propose(command),
    8 => Read,
    9 => ReadAnywhere,
    10 => LeaseRead,
    11 => ProvideEntries(from, entries),
    12 => ProvideSnapshot(to, snapshot),
    13 => Compact(through),
    14 => ChangeMembership(change),
    15 => LeaveJoint,
    16 => SaveSnapshot(applied, state),
    17 => TransferLeadership(to),
    18 => Campaign,
    19 => ForgetLeader,
    20 => InstallSnapshot(snapshot),
    21 => SetZones(zones),
    22 => PollNotice,
    23 => ProposeAnywhere(command),
    24 => UnsavedRecord(receipt),
    25 => RetryRecord,
    26 => Full(to),
    27 => Recover(lost, command),
    28 => SetFounding(founding),
    29 => PollUnsynced,
    30 => ReleaseApplied(keep_bytes),
    31 => SetHandicaps(handicaps),
    32 => SetStateAhead(last),
    33 => ProposeInTerm(term, command),
    34 => Stopped(peer),
    35 => BusyLink(peer),
    36 => TooOld(peer),
});

impl Call {
    /// Whether the call has no time argument.
    pub(super) const fn is_poll(&self) -> bool {
        matches!(
            self,
            Self::PollTransmit
                | Self::PollWrite
                | Self::PollEvent
                | Self::PollNotice
                | Self::PollUnsynced
        )
    }

    /// Makes the call. Returns its result, unless that is `()` or `None`.
    pub(super) fn make(self, raft: &mut Raft, now: Instant) -> Option<Box<dyn Debug>> {
        fn some<T: Debug + 'static>(given: T) -> Option<Box<dyn Debug>> {
            Some(Box::new(given))
        }
        match self {
            Self::PollTransmit => return raft.poll_transmit().and_then(some),
            Self::PollWrite => return raft.poll_write().and_then(some),
            Self::PollEvent => return raft.poll_event().and_then(some),
            Self::PollNotice => return raft.poll_notice().and_then(some),
            Self::PollUnsynced => return raft.poll_unsynced().and_then(some),
            Self::Message(from, message) => raft.handle_message(from, message, now),
            Self::Timeout => raft.handle_timeout(now),
            Self::Written(receipt) => raft.handle_written(receipt, now),
            Self::Unreachable(to) => raft.handle_unreachable(to, now),
            Self::Propose(command) => return some(raft.propose(command, now)),
            Self::ProposeAnywhere(command) => return some(raft.propose_anywhere(command, now)),
            Self::ProposeInTerm(term, command) => {
                return some(raft.propose_in_term(term, command, now));
            }
            Self::Read => return some(raft.read(now)),
            Self::ReadAnywhere => return some(raft.read_anywhere(now)),
            Self::LeaseRead => return some(raft.lease_read(now)),
            Self::ProvideEntries(from, entries) => raft.provide_entries(from, entries, now),
            Self::ProvideSnapshot(to, snapshot) => raft.provide_snapshot(to, snapshot, now),
            Self::Compact(through) => raft.compact(through),
            Self::ReleaseApplied(keep_bytes) => raft.release_applied(keep_bytes),
            Self::ChangeMembership(change) => return some(raft.change_membership(&change, now)),
            Self::LeaveJoint => return some(raft.leave_joint(now)),
            Self::SaveSnapshot(at, state) => return some(raft.save_snapshot(at, state, now)),
            Self::TransferLeadership(to) => return some(raft.transfer_leadership(to, now)),
            Self::Campaign => return some(raft.campaign(now)),
            Self::ForgetLeader => return some(raft.forget_leader(now)),
            Self::InstallSnapshot(snapshot) => return some(raft.install_snapshot(snapshot, now)),
            Self::SetZones(zones) => raft.set_zones(zones, now),
            Self::UnsavedRecord(receipt) => raft.handle_unsaved_record(receipt, now),
            Self::RetryRecord => raft.retry_record(now),
            Self::SetFounding(founding) => raft.set_founding(founding, now),
            Self::SetHandicaps(handicaps) => raft.handicaps = handicaps,
            Self::SetStateAhead(last) => raft.set_state_ahead(last),
            Self::TooOld(peer) => raft.handle_too_old(peer, now),
            Self::Stopped(peer) => raft.handle_stopped(peer, now),
            Self::BusyLink(peer) => raft.handle_busy_link(peer, now),
            Self::Full(to) => raft.handle_full(to, now),
            Self::Recover(lost, command) => return some(raft.recover(lost, command, now)),
        }
        None
    }
}
