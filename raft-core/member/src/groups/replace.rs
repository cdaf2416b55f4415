//! Replacing the copies that a host has [lost](super::losses).
//!
//! The host saves an empty copy, which then joins like a member that replaces itself. So a restart
//! of any host only delays the replacement. Each replacement needs a [turn](super::turns).

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use quorate_raft_node::GroupId;

use super::moves::is_invited;
use super::record::Record;
use super::table::{Group, Table, of_host};
use super::turns::{AT_ONCE, Turn};
use crate::roster::{Applicant, Gate, has_own_role};
use crate::start::peers::join_all;
use crate::{Error, Member, Stored, lock};

impl<A: Stored> Table<A> {
    /// Tries once to begin the replacement of each lost copy.
    pub(super) async fn replace_lost_copies(self: &Arc<Self>) {
        if !self.settings.replaces_itself {
            return;
        }
        let queue = &Mutex::new(self.losses.ids().into_iter());
        let next = || lock(queue).next();
        let work = async |_| {
            let mut silent = BTreeSet::new();
            while let Some(id) = next() {
                if let Err(error) = self.replace_copy(id, &mut silent).await {
                    self.losses.note_delay(id, &error);
                }
            }
        };
        join_all((0..AT_ONCE).map(work).collect()).await;
    }

    /// Starts an empty copy in place of a lost one, unless the group has removed this host.
    async fn replace_copy(
        self: &Arc<Self>,
        id: GroupId,
        silent: &mut BTreeSet<String>,
    ) -> Result<(), Error> {
        let turn = self.turns.first().await;
        // The replacement of a learner would vote, beside the member that it was meant to relieve.
        let Some(addresses) = self.losses.of_voter(id) else {
            return Ok(());
        };
        let standing = self.standing_to_join(id, &addresses, silent).await?;
        if standing.is_member {
            self.join(id, standing.birth, addresses, Some(turn)).await?;
        }
        Ok(())
    }

    /// Lets a copy take the place of a lost one, if it is still an invited one.
    /// Needs the lock of the group, and blocks.
    pub(super) fn make_replacement(
        &self,
        group: &Group<A>,
        joins_at: Vec<String>,
    ) -> Result<(), Error> {
        // A deleted copy would come back, and a new learner would become a further voter.
        let Some(member) = group.member().ok().filter(|_| is_invited(group)) else {
            return Ok(());
        };
        let record = Record {
            host: self.host.id(),
            birth: group.birth.clone(),
            is_creating: false,
            joins_at,
        };
        let host = &self.host;
        (host.set_metadata(group.id, record.encode())).map_err(of_host)?;
        (host.sync()).map_err(|error| Error::Start(error.to_string()))?;
        group.phase.send_modify(|phase| phase.is_replacement = true);
        self.ask_for_place(&member, record.joins_at, None);
        Ok(())
    }

    /// Starts the task with which a replacement gets the vote of the lost copy.
    pub(super) fn ask_for_place(
        &self,
        member: &Member<A>,
        joins_at: Vec<String>,
        mut turn: Option<Turn>,
    ) {
        let address = self.options.address.clone();
        let mut contacts = vec![address.clone()];
        contacts.extend(joins_at);
        contacts.extend(self.settings.founders.values().cloned());
        let local = Arc::clone(member.local());
        local.roster.ask_through(contacts);
        local.roster.want_vote();
        let turns = Arc::clone(&self.turns);
        member.local().spawn_supervised(Box::pin(async move {
            let roster = local.roster.with_timeout(turns.length());
            let applicant = Applicant {
                address: &address,
                data: &local.settings.data,
                version: local.announced_version(),
                replaces: Some(roster.id()),
                is_read_replica: false,
            };
            let gate = Gate::new(true);
            loop {
                // A copy stays a replacement after it has got its place. Then it has no work.
                if turn.is_none() && !has_own_role(&roster.status()) {
                    turn = Some(turns.further().await);
                }
                let ends_at = turn
                    .as_ref()
                    .map_or_else(|| local.link.env.now(), |it| it.ends_at);
                if roster.join(applicant, &gate, ends_at).await {
                    return;
                }
                turn = None;
            }
        }));
    }
}
