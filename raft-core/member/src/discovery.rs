//! Asking the addresses in the settings who runs there. That needs no leader, so it tells an empty
//! founder whether its cluster exists, and a member where the others have moved.

use std::future::pending;
use std::time::Duration;

use quorate_raft_node::{DiskState, Founding, NodeId, ReadLevel};
use serde::{Deserialize, Serialize};

use crate::Settings;
use crate::any_node::on_node;
use crate::calls::{Link, Topic, is_too_new};
use crate::local::Local;
use crate::roster::is_empty;
use crate::serve::{Ask, Reply};
use crate::settings::Beginning;

/// The timeout of one question.
const PATIENCE: Duration = Duration::from_secs(2);
/// The time between two rounds of questions.
const PAUSE: Duration = Duration::from_millis(250);
/// How long [`Founding::Auto`] waits for a `join` address.
const MAX_SILENCE: Duration = Duration::from_secs(10);

/// What a member says about itself.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Card {
    /// `None` for a member of 0.1.0.
    id: Option<NodeId>,
    /// The id of its cluster, and the one before the last recovery.
    clusters: Vec<u128>,
    pub(crate) is_empty: bool,
    /// The [`App::VERSION`](crate::App::VERSION) that its state has reached, or 0 if it is busy.
    version: u32,
    /// Identifies the first state with which this empty founder waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    first: Option<u32>,
}

impl Card {
    pub(crate) async fn of(local: &Local) -> Self {
        // A member that applies slowly must not pass for a silent one.
        let version = local.read_once(ReadLevel::Local, |replica, _| replica.control.version());
        let version = local.link.env.timeout(PATIENCE / 4, version).await;
        let node = local.roster.status();
        // Until the id of the cluster is durable, a crash can undo the founding.
        let waits = is_new(local) || node.raft.cluster.is_none();
        let first = local.settings.beginning.given().filter(|_| waits);
        Self {
            first,
            id: Some(node.raft.id),
            clusters: local.roster.clusters().into_iter().flatten().collect(),
            is_empty: is_empty(&node) || first.is_some(),
            version: version.map_or(0, Result::unwrap_or_default),
        }
    }

    /// An address can lead to the member that asks.
    fn has_no_cluster(&self, asker: NodeId) -> bool {
        self.is_empty || self.id == Some(asker) && self.clusters.is_empty()
    }

    pub(crate) async fn at(link: &Link, address: &str) -> Option<Self> {
        let ask = |ask| link.ask(address, Topic::Commands, &ask, PATIENCE);
        let reply = match ask(Ask::Card).await {
            Err(error) if is_too_new(&error) => ask(Ask::Members).await,
            reply => reply,
        };
        match reply.ok()? {
            Reply::Card(card) => Some(card),
            Reply::Members(members) => Some(Self {
                is_empty: members.is_empty(),
                ..Self::default()
            }),
            _ => None,
        }
    }
}

/// The version that the first member with data has reached, or 0.
pub(crate) async fn reached_version(link: &Link, addresses: &[String]) -> u32 {
    for address in addresses {
        if let Some(card) = Card::at(link, address).await.filter(|card| !card.is_empty) {
            return card.version;
        }
    }
    0
}

/// The address of a member that has a cluster.
pub(crate) async fn find_cluster(link: &Link, settings: &Settings) -> Option<String> {
    find(link, settings, |card| !card.has_no_cluster(settings.id)).await
}

/// The address of a member of another cluster than `ours`.
pub(crate) async fn find_other_cluster(
    link: &Link,
    settings: &Settings,
    ours: u128,
) -> Option<String> {
    let is_other = |card: Card| !card.clusters.is_empty() && !card.clusters.contains(&ours);
    find(link, settings, is_other).await
}

async fn find(link: &Link, settings: &Settings, fits: impl Fn(Card) -> bool) -> Option<String> {
    for address in other_addresses(settings) {
        if Card::at(link, &address).await.is_some_and(&fits) {
            return Some(address);
        }
    }
    None
}

/// Ends a founder without a first state if another one waits with one. Otherwise a majority of
/// such founders would begin an empty cluster.
pub(crate) async fn refuse_empty_founding(local: &Local, settings: &Settings) {
    while settings.is_founder() && settings.beginning == Beginning::Empty && is_new(local) {
        for address in other_addresses(settings) {
            let card = Card::at(&local.link, &address).await;
            if card.is_some_and(|card| card.first.is_some()) && is_new(local) {
                let why = format!(
                    "{address} waits to found the cluster with a first state, unlike this founder. Give all founders the same \
                     `restore` (QUORATE_RESTORE) and `founding` (QUORATE_FOUND)"
                );
                return local.roster.refuse(why).await;
            }
        }
        local.link.env.sleep(PAUSE).await;
    }
}

fn other_addresses(settings: &Settings) -> Vec<String> {
    let (mut others, own) = (settings.contacts(), settings.founders.get(&settings.id));
    others.retain(|address| Some(address) != own);
    others
}

/// Unlike [`is_empty`], it holds for a first state, and for a copy without the file `disk`.
pub(crate) fn is_new(local: &Local) -> bool {
    matches!(local.roster.status().disk, Some((_, DiskState::New)))
}

/// Returns when a founder belongs to a cluster, or has found one that it can join.
///
/// The core waits for the other founders. With [further addresses](Settings::further_addresses), it
/// starts with [`Founding::Never`], and may found only when these have no cluster. With a
/// first state, the same holds for the founders.
pub(crate) async fn await_cluster(local: &Local, settings: &Settings) {
    let (env, roster) = (&local.link.env, &local.roster);
    let allow = |founding| on_node!(&local.node, |node| node.set_founding(founding));
    let (others, first, began) = (
        other_addresses(settings),
        settings.beginning.given(),
        env.now(),
    );
    let mut silent = first.map_or_else(|| settings.further_addresses(), |_| others.clone());
    let disagrees = |card: &Card| {
        card.first != first && card.id.is_none_or(|id| settings.founders.contains_key(&id))
    };
    while is_new(local) {
        for address in &others {
            match Card::at(&local.link, address).await {
                Some(card) if card.is_empty && disagrees(&card) => {}
                Some(card) if card.has_no_cluster(settings.id) => silent.retain(|it| it != address),
                Some(_) => return allow(Founding::Never),
                None => {}
            }
        }
        let is_late = env.now().since(began) >= MAX_SILENCE;
        if is_late && settings.founding == Founding::Auto && !silent.is_empty() {
            tracing::warn!(
                id = settings.id.0,
                ?silent,
                "these `join` addresses have not answered for 10 s, so this member may found a new cluster. To wait for them, set \
                 `founding` (QUORATE_FOUND) to `all`"
            );
            silent.clear();
        }
        let founding = settings.founding;
        let awaited = if silent.is_empty() {
            if first.is_none() || settings.prepares() {
                allow(founding);
            }
            "its cluster".to_owned()
        } else if first.is_some() {
            format!(
                "{} to start with the same first state or file in `restore`",
                silent.join(", ")
            )
        } else {
            format!("an answer from {}", silent.join(", "))
        };
        env.sleep(PAUSE).await;
        if is_new(local) {
            roster.note_delay(format!(
                "it has no data, and waits for {awaited}. `founding` (QUORATE_FOUND) is `{founding}`. It counts as `never` beside a \
                 folder `damaged-*`"
            ));
        }
    }
}

/// Returns if all addresses, and this founder, have no cluster: the one that it has found is gone.
pub(crate) async fn await_no_cluster(local: &Local, settings: &Settings) {
    while settings.is_founder() && is_empty(&local.roster.status()) {
        local.link.env.sleep(4 * PAUSE).await;
        let mut are_empty = true;
        for address in &settings.contacts() {
            let card = Card::at(&local.link, address).await;
            are_empty &= card.is_some_and(|card| card.has_no_cluster(settings.id));
        }
        if are_empty {
            return;
        }
    }
    pending().await
}

/// While the member knows no leader, tells its node which members run at `addresses`.
pub(crate) async fn find_members(local: &Local, addresses: &[String]) {
    while !addresses.is_empty() {
        for address in addresses {
            let raft = local.roster.status().raft;
            let mut ours = local.roster.clusters().into_iter().flatten();
            if raft.leader.is_none()
                && raft.is_admitted
                && let Some(card) = Card::at(&local.link, address).await
                && let Some(id) = card.id.filter(|id| *id != raft.id)
                && (card.clusters.is_empty() || ours.any(|id| card.clusters.contains(&id)))
            {
                on_node!(&local.node, |node| node
                    .suggest_address(id, address.clone()));
            }
        }
        local.link.env.sleep(4 * PAUSE).await;
    }
}
