//! Whether a host is ready.
//!
//! Each copy proves once that this program can run it: it serves a current read. Whatever happens
//! to its group afterwards concerns all hosts alike, so it must not take them all out of service.
//! A probe reads only what is noted here, and so wakes no group.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_raft_node::GroupId;
use quorate_raft_node::health::Condition;

use super::moves::is_empty;
use super::requests::PAUSE;
use super::table::{Group, Table};
use crate::roster::has_own_role;
use crate::{Error, Member, Stored, lock};

/// The state of a copy that has not caught up yet.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Start {
    /// The host is not ready before the copy has caught up.
    Awaited,
    /// Another host adds the copy to its group, and waits for it.
    Joins,
    /// Its group runs on too few hosts to elect a leader.
    Excused,
    /// It has ended, or its state cannot be saved.
    Failed,
}

/// The copies that have not caught up since they started.
#[derive(Default)]
pub(super) struct Starts(Mutex<BTreeMap<GroupId, Start>>);

impl Starts {
    pub(super) fn begin(&self, id: GroupId, start: Start) {
        lock(&self.0).insert(id, start);
    }

    pub(super) fn forget(&self, id: GroupId) {
        lock(&self.0).remove(&id);
    }

    fn contains(&self, id: GroupId) -> bool {
        lock(&self.0).contains_key(&id)
    }

    /// Changes the state of a copy, if it is `from`. `None` means that it has caught up.
    pub(super) fn change<A>(&self, copy: &Group<A>, from: Start, to: Option<Start>) {
        // A copy ends before another one gets its id. The borrow delays that end.
        let phase = copy.phase.borrow();
        let mut starts = lock(&self.0);
        if phase.end.is_none() && starts.get(&copy.id) == Some(&from) {
            match to {
                Some(to) => starts.insert(copy.id, to),
                None => starts.remove(&copy.id),
            };
        }
    }

    pub(super) fn with(&self, start: Start) -> Vec<GroupId> {
        let starts = lock(&self.0);
        let matching = starts.iter().filter(|(_, it)| **it == start);
        matching.map(|(id, _)| *id).collect()
    }
}

impl<A: Stored> Table<A> {
    pub(super) async fn await_readiness(&self) -> Result<(), Error> {
        let timeout = self.link.timeout;
        let deadline = self.link.env.now().saturating_add(timeout);
        loop {
            if let Some(failure) = self.failure.borrow().clone() {
                return Err(failure);
            }
            let why = match self.hindrance() {
                None => return Ok(()),
                Some(Hindrance::Failed(why)) => {
                    return Err(Error::Start(format!("the host is not ready: {why}")));
                }
                Some(Hindrance::Waits(why)) => why,
            };
            if self.link.env.now() >= deadline {
                return Err(Error::NotDone(format!(
                    "the host is not ready after {timeout:.1?}: {why}"
                )));
            }
            self.link.env.sleep(PAUSE).await;
        }
    }

    /// Why a host with a working log is not ready.
    pub(super) fn hindrance(&self) -> Option<Hindrance> {
        // An answer becomes a loss, a loss becomes a copy, and a copy can fail. Each step is noted
        // before the one before it is forgotten, so reading in this order misses nothing.
        let unanswered = self.roll.hindrance();
        let lost = self.describe_losses();
        let awaited = self.starts.with(Start::Awaited);
        let failed = self.starts.with(Start::Failed);
        let describe = |ids: &[GroupId], what| {
            let why = self.describe_start(*ids.first()?);
            Some(format!("{} of its copies {what}. {why}", ids.len()))
        };
        if let Some(why) = describe(&failed, "cannot start") {
            return Some(Hindrance::Failed(format!(
                "{why}. Start a program that can run the group, or `delete` the copy"
            )));
        }
        let why = lost.or_else(|| describe(&awaited, "must catch up first"));
        why.or(unanswered).map(Hindrance::Waits)
    }

    fn describe_start(&self, id: GroupId) -> String {
        let describe = |copy: Arc<Group<A>>| match copy.member() {
            Err(end) => end.to_string(),
            Ok(member) => obstacle(&copy, &member).unwrap_or_else(|| {
                let status = member.status();
                match member.unchecked_state() {
                    _ if status.raft.leader.is_none() => "no leader is known".to_owned(),
                    Some(why) => format!("it {why}"),
                    None => format!("it has applied the log only up to {}", status.applied),
                }
            }),
        };
        let why = self.get(id).map_or_else(|| "deleted".to_owned(), describe);
        format!("{id}: {why}")
    }

    /// Returns when a copy has caught up and has checked its state, or when it has stopped.
    pub(super) async fn watch_start(&self, copy: &Group<A>, member: &Member<A>) {
        let starts = &self.starts;
        let is_clear = || obstacle(copy, member).is_none();
        let limit = self.link.timeout.max(self.sweep_interval());
        let mut pause = PAUSE;
        loop {
            let has_leader = member.wait_for(|status| status.raft.leader.is_some());
            if !starts.contains(copy.id) || has_leader.await.is_err() {
                return;
            }
            // Only a read shows that a follower does not lag: a leader tells it no commit index
            // beyond the follower's log.
            if is_clear() && member.current(limit).await.is_some() && is_clear() {
                break;
            }
            if !is_clear() {
                starts.change(copy, Start::Excused, Some(Start::Awaited));
            }
            self.link.env.sleep(pause).await;
            pause = (2 * pause).min(self.options.raft.election_timeout);
        }
        // The state of a new group fails its check on all hosts alike.
        starts.change(copy, Start::Joins, None);
        starts.change(copy, Start::Excused, Some(Start::Awaited));
        let has_result = member.wait_for(|it| {
            !it.awaits_state_check || it.conditions(it.raft.id).contains(Condition::UnsavedState)
        });
        if !starts.contains(copy.id) || has_result.await.is_err() {
            return;
        }
        if member.has_failed_state_check() {
            starts.change(copy, Start::Awaited, Some(Start::Failed));
        }
        if member.wait_for(|it| !it.awaits_state_check).await.is_ok() {
            starts.change(copy, Start::Awaited, None);
            starts.change(copy, Start::Failed, None);
        }
    }

    /// Notes that a copy has ended. Call it while no other copy can get its id.
    pub(super) fn note_end(&self, id: GroupId, end: &Error) {
        // A shutdown and a recovery say nothing about this program, or this host.
        if matches!(end, Error::NotDone(_) | Error::Removed)
            || lock(&self.recoveries.superseded).contains(&id)
        {
            self.starts.forget(id);
        } else if let Some(start) = lock(&self.starts.0).get_mut(&id) {
            *start = Start::Failed;
        }
    }
}

/// Why a host is not ready.
pub(super) enum Hindrance {
    Waits(String),
    /// A copy cannot start, so waiting does not help.
    Failed(String),
}

/// What keeps a copy from being ready, even if it has a leader and all committed entries.
pub(super) fn obstacle<A: Stored>(copy: &Group<A>, member: &Member<A>) -> Option<String> {
    member.hindrance().or_else(|| {
        let has_place = copy.with_status(|it| it.raft.is_admitted && has_own_role(it));
        if copy.is_replacement() && has_place != Some(true) {
            Some("it replaces a lost copy, and does not vote yet".to_owned())
        } else {
            is_empty(copy).then(|| "it has not received the state".to_owned())
        }
    })
}
