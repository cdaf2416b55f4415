//! Asks who answers at the HTTP addresses of a cluster, before a recovery. The node that recovers
//! and the command both do that.

use quorate_clocks::NodeId;
use quorate_raft::seam::recovery::{Answer, PATIENCE, Sighting, Survey};
use quorate_raft::seam::start::Phase;

use super::cards::{NoCard, card_in};
use super::direct::health;
use super::report::answer_of;
use crate::api::Members;
use crate::client::{Client, Outcome, Route};

/// Two clients that differ in the token.
pub(crate) struct Surveyor {
    pub(crate) anonymous: Client,
    pub(crate) with_token: Client,
}

impl Surveyor {
    /// `name` is that of the cluster. `addresses` are asked beside the recorded ones.
    pub(crate) async fn survey(mut self, name: &str, own: Answer, addresses: &[String]) -> Survey {
        for client in [&mut self.anonymous, &mut self.with_token] {
            client.timeout = PATIENCE;
            client.patience = None;
        }
        let asking = own.clone();
        let ask = |address| self.ask(address, name, &asking);
        let client = &self.anonymous;
        let resolve =
            |name: String| async move { client.env.timeout(PATIENCE, client.resolve(&name)).await };
        Survey::make(own, addresses.to_vec(), resolve, ask).await
    }

    async fn ask(&self, address: String, name: &str, own: &Answer) -> Sighting {
        let ours = own.cluster();
        let card = match card_in(&health(&self.anonymous, &address).await) {
            Ok(card) => card,
            // It may work with its data, so a recovery must not count it as lost.
            Err(NoCard::TooOld(id)) => return Sighting::Unreadable(id),
            Err(NoCard::OtherProgram) => return Sighting::Silent,
        };
        let shown = Sighting::of_card(&card, ours);
        let may_be_kin = matches!(shown, Sighting::OtherCluster) && own.has_seated(&card);
        let is_open = may_be_kin || matches!(shown, Sighting::Unreadable(_) | Sighting::Silent);
        let Some(NodeId(id)) = card.id.filter(|_| is_open) else {
            return shown;
        };
        // Another program or cluster may listen there, and must not get the token. A node without a
        // cluster id has shown nothing: it may be a restored copy of a member.
        let is_member = ours.is_some()
            && matches!(
                (card.phase, &shown),
                (Phase::Member(_), Sighting::Unreadable(_))
            );
        let trusting = self
            .with_token
            .only_for(&address)
            .filter(|_| is_member || may_be_kin);
        let Some(client) = trusting.or_else(|| self.anonymous.only_for(&address)) else {
            return Sighting::Silent;
        };
        match client.unpinned().members(Route::Only(0)).await {
            Outcome::Ok(Members { cluster, .. }) if cluster != name => Sighting::OtherCluster,
            Outcome::Ok(members) => match answer_of(id, members) {
                answer if may_be_kin && !answer.is_kin_of(own) => shown,
                answer => Sighting::Member(Box::new(answer)),
            },
            _ => shown,
        }
    }
}
