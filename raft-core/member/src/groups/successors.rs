//! Stopping the copies that a recovery has given up, by the rule of the start machine.
//!
//! One request asks a host about all its groups, so the number of calls does not grow with them.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_raft_node::GroupId;

use super::requests::HostRequest;
use super::table::{Group, Table};
use crate::calls::Topic;
use crate::start::machine::{Card, Standing};
use crate::start::peers::{CARD_TIMEOUT, join_all};
use crate::start::superseded::{self, SAVE_TIMEOUT};
use crate::{Error, Stored, lock};

/// The time from one round of questions to the next.
const INTERVAL: Duration = Duration::from_secs(2);
/// Each received card lengthens that time, which bounds the cost of many recovered groups.
const PAUSE_PER_CARD: Duration = Duration::from_millis(1);

/// What a host knows about the recoveries of its groups.
#[derive(Default)]
pub(super) struct Recoveries {
    /// The recovered groups that ran here in the last round. An answer looks only at these.
    recovered: Mutex<Vec<GroupId>>,
    /// The groups that may have a file `superseded-ID`.
    pub(super) superseded: Mutex<BTreeSet<GroupId>>,
}

impl<A: Stored> Table<A> {
    /// Never returns.
    pub(super) async fn look_for_successors(self: &Arc<Self>) {
        let env = &self.link.env;
        loop {
            let began = env.now();
            let addresses = self.begin_round().await.into_iter();
            let cards = join_all(addresses.map(|it| self.ask_for_successors(it)).collect()).await;
            let interval = INTERVAL + PAUSE_PER_CARD * cards.into_iter().sum::<u32>();
            env.sleep(interval.saturating_sub(env.now().since(began)))
                .await;
        }
    }

    /// Notes the recovered groups, and returns the addresses of the other hosts.
    async fn begin_round(&self) -> BTreeSet<String> {
        let mut addresses = BTreeSet::from_iter(self.settings.founders.values().cloned());
        let mut recovered = Vec::new();
        for group in self.all() {
            tokio::task::consume_budget().await;
            group.with_status(|status| {
                recovered.extend(status.raft.previous_cluster.map(|_| group.id));
                for (_, contact) in status.raft.membership.contacts() {
                    if !addresses.contains(&contact.address) {
                        addresses.insert(contact.address.clone());
                    }
                }
            });
        }
        *lock(&self.recoveries.recovered) = recovered;
        addresses.retain(|it| !it.is_empty() && *it != self.options.address);
        addresses
    }

    /// The answer to [`HostRequest::Recovered`].
    pub(super) fn recovered_cards(&self) -> Vec<(GroupId, Card)> {
        let ids = lock(&self.recoveries.recovered).clone();
        let card = |id| Some((id, self.get(id)?.with_status(Card::of_group)?));
        ids.into_iter().filter_map(card).collect()
    }

    /// Returns the number of cards in the answer.
    async fn ask_for_successors(self: &Arc<Self>, address: String) -> u32 {
        // A call to a host must name a group. A host without groups has nothing to ask.
        let Some(any) = self.first_id() else { return 0 };
        let link = self.link_of(any);
        let ask = HostRequest::Recovered;
        let cards =
            link.ask::<_, Vec<(GroupId, Card)>>(&address, Topic::Groups, &ask, CARD_TIMEOUT);
        let cards = cards.await.unwrap_or_default();
        for (id, card) in &cards {
            if let Some(group) = self.get(*id)
                && let Some(own) = group.with_status(Standing::of)
                && card.supersedes(&own)
            {
                self.link
                    .env
                    .spawn(Box::pin(Arc::clone(self).give_up(group)));
            }
        }
        cards.len() as u32
    }

    /// Saves the verdict, and stops the copy.
    async fn give_up(self: Arc<Self>, group: Arc<Group<A>>) {
        let id = group.id;
        let Ok(member) = group.member() else { return };
        let save = self.exclusive(id, move |table| {
            // The copy may have been deleted, and a new one may have started since.
            let is_current = table.get(id).is_some_and(|it| Arc::ptr_eq(&it, &group));
            if !is_current || !lock(&table.recoveries.superseded).insert(id) {
                return Ok(());
            }
            tracing::error!(group = id.0, "a recovery has given up this copy");
            let saved = superseded::save_group(&**table.link.env.files(), &table.settings.data, id);
            saved.map_err(|error| Error::Start(error.to_string()))
        });
        // A slow disk must neither keep the copy running nor cancel the saving.
        let mut save = pin!(save);
        let in_time = self.link.env.timeout(SAVE_TIMEOUT, &mut save).await;
        let stop = member.local().roster.refuse(
            crate::start::machine::Refusal::Superseded,
            self.describe_successor(id),
        );
        let saved = async {
            match in_time {
                Ok(saved) => saved,
                Err(_) => save.await,
            }
        };
        if let ((), Err(error)) = tokio::join!(stop, saved) {
            tracing::error!(group = id.0, %error, "cannot save that the copy was given up");
        }
    }

    /// Removes the verdict on a copy that is deleted. Blocks.
    pub(super) fn forget_successor(&self, id: GroupId) -> Result<(), Error> {
        if lock(&self.recoveries.superseded).contains(&id) {
            let removed = superseded::undo_group(&**self.link.env.files(), &self.settings.data, id);
            removed.map_err(|error| Error::Unknown(error.to_string()))?;
            lock(&self.recoveries.superseded).remove(&id);
        }
        Ok(())
    }

    pub(super) fn describe_successor(&self, id: GroupId) -> String {
        format!(
            "{id} was recovered without this copy, which is kept. To join the recovered group, \
             `delete` the copy, and add this host again. If the recovery was a mistake, stop the \
             hosts of the recovered group and this one, and run: quorate members undo-recovery {}",
            self.settings.data.display()
        )
    }
}
