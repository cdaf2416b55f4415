//! A leader switches bundles on for good, by an [`Entry::Bundles`].
//!
//! Invariant: each member at that entry has said that it reads bundles, and each later one is asked
//! before it is added. The leader holds the lock of its joins from its last look at the members
//! until it has applied the entry. A later leader has the entry in its state before it adds anyone,
//! or the entry is lost. Only a silent process is added without an answer. If it is old, it stops
//! at the switch, and never gets a vote.

use std::future::pending;

use bytes::Bytes;
use quorate_raft_node::{NodeId, ReadLevel, Status};
use quorate_tcp::CallError;

use super::readers::{FIRST_PAUSE, MAX_PAUSE, Places, Readers, Rounds};
use super::{Format, Rules};
use crate::InitMode;
use crate::entry::Entry;
use crate::leading::Leader;
use crate::local::Local;

impl Leader<'_> {
    /// Returns when the switch is on. Call it after this term has read the [`Rules`].
    pub(crate) async fn switch_to_bundles(&self) {
        let local = self.local;
        let mut statuses = local.node.subscribe();
        let mut pause = FIRST_PAUSE;
        while !local.knows_bundles() {
            let commit = statuses.borrow().raft.commit;
            if Box::pin(self.try_to_switch()).await {
                let group = local.link.group.map(|group| group.0);
                tracing::info!(
                    id = local.roster.id().0,
                    group,
                    "the switch to bundles is on, so no release of Quorate before 0.2.0 can return"
                );
                return;
            }
            local.link.env.sleep(pause).await;
            pause = MAX_PAUSE.min(2 * pause);
            // An idle group needs no bundles, and must not wake. Only an entry ends format 1.
            if (local.link.group.is_some() || !local.knows(Format::Timed))
                && (statuses.wait_for(|it| it.raft.commit > commit).await).is_err()
            {
                return pending().await;
            }
        }
    }

    async fn try_to_switch(&self) -> bool {
        let local = self.local;
        if !local.knows(Format::Timed) {
            local.read_rules().await;
            if !local.knows(Format::Timed) {
                return false;
            }
        }
        let asked = local.roster.status().raft;
        if !local.all_read_bundles(&asked).await {
            return false;
        }
        let _no_joins = local.roster.replacing.write().await;
        let Ok(node) = local.node.fresh_status().await else {
            return false;
        };
        // A member whose removal is not committed still gets entries.
        let raft = &node.raft;
        if raft.membership != asked.membership || raft.membership_index > raft.commit {
            return false;
        }
        let entry = Entry::Bundles.encode();
        let proposed = local.node.propose_in_term(self.term, entry).await;
        if proposed.is_ok() {
            local.note_rules(Rules {
                format: Format::Timed,
                has_bundles: true,
            });
        }
        proposed.is_ok()
    }
}

impl Local {
    pub(crate) fn tell_about_bundles(&self) -> Result<Bytes, CallError> {
        self.rounds(&self.programs.readers()).answer()
    }

    fn rounds<'a>(&'a self, readers: &'a Readers) -> Rounds<'a> {
        Rounds {
            readers,
            link: &self.link,
            settings: &self.settings,
            version: self.program.version,
        }
    }

    async fn read_rules(&self) {
        let read = self.read_once(ReadLevel::Local, |it, _| Rules::of(&it.control));
        if let Ok(rules) = read.await {
            self.note_rules(rules);
        }
    }

    async fn all_read_bundles(&self, raft: &Status) -> bool {
        let readers = self.programs.readers();
        if self.link.group.is_some() {
            let members = raft.membership.members();
            return readers.agree(&*self.link.env, members).await;
        }
        let awaited = self.settings.awaited_founders(raft);
        let mut places = self.awaited_seeds(raft).await;
        for id in raft.membership.members().iter().chain(&awaited) {
            places.extend(self.addresses_of(*id, raft).map(|it| (Some(*id), it)));
        }
        self.rounds(&readers).run(places).await
    }

    /// The recorded address and the configured one. A missing one is empty.
    fn addresses_of(&self, id: NodeId, raft: &Status) -> impl Iterator<Item = String> {
        let recorded = raft.membership.contact(id).map(|it| it.address.clone());
        let configured = self.settings.founders.get(&id).cloned();
        [recorded, configured]
            .into_iter()
            .map(Option::unwrap_or_default)
    }

    /// After an `init`, the initial members join one by one, and only the seeds name them. So the
    /// seeds count until the cluster has had as many members.
    async fn awaited_seeds(&self, raft: &Status) -> Places {
        let mut seeds = Places::new();
        if self.settings.init != InitMode::Manual || raft.previous_cluster.is_some() {
            return seeds;
        }
        for seed in self.settings.contacts() {
            let found = self.link.calls.resolve(&seed).await;
            let unknown = found.is_empty().then_some(seed);
            seeds.extend(found.into_iter().chain(unknown).map(|it| (None, it)));
        }
        if raft.membership.members().len() + raft.membership.removed().len() >= seeds.len() {
            return Places::new();
        }
        seeds
    }
}
