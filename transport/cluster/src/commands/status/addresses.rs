//! The findings on the advertised addresses, and on ports that this command cannot reach.

use std::collections::{BTreeMap, BTreeSet};

use quorate_raft::NodeId;
use quorate_raft::seam::{AddressCheck, Explained};

use super::{Survey, address_to_ask, answer_of};
use crate::api::{Member, MemberRole};

impl Survey {
    pub(super) fn address_findings(&self) -> Vec<String> {
        let of_raft = |check: AddressCheck| check.findings("Raft", "QUORATE_ADVERTISE");
        let (asked, _) = self.check_of_asked_port();
        if self.is_raft {
            return of_raft(asked).into_values().collect();
        }
        let mut raft = AddressCheck::default();
        raft.advertised = self.advertised(true);
        let wrong = self.explained().flat_map(|it| &it.wrong_addresses);
        let wrong = wrong.filter(|(id, address)| raft.advertised.get(id) == Some(address));
        raft.refuted = wrong.map(|(id, _)| *id).collect();
        let of_http = asked.findings("HTTP", "QUORATE_ADVERTISE_HTTP");
        let all = of_raft(raft).into_values().chain(of_http.into_values());
        all.collect()
    }

    /// The members that work, and have not answered this command although they should. If no
    /// follower has answered at its own address, the command may just have no way to them, as
    /// behind a proxy. That cannot hold for an address that the operator has listed.
    pub(super) fn closed_ports(&self) -> Vec<u64> {
        let (asked, proxy) = self.check_of_asked_port();
        let address = |it: &Member| address_to_ask(it, self.is_raft);
        let of_voters = Vec::from_iter(self.voters().filter_map(address));
        let of_voters = Vec::from_iter(of_voters.iter().map(String::as_str));
        let follows = |it: &&Member| Some(it.id) != self.members.leader;
        let mut followers = self.voters().filter(follows);
        let reaches_followers =
            asked.has_silent_alias(&of_voters) || followers.any(|it| asked.leads_to(NodeId(it.id)));
        let should_answer = |it: &Member| {
            address(it).is_some_and(|at| asked.is_listed(&at) && Some(at) != proxy)
                || reaches_followers && it.role == MemberRole::Voter
        };
        let is_closed =
            |it: &Member| self.is_heard_by_leader(it) == Some(true) && !self.has_answered(it);
        let others = self.seats().iter().filter(follows);
        let closed = others.filter(|it| is_closed(it) && should_answer(it));
        closed.map(|it| it.id).collect()
    }

    /// Also returns the address of a shared proxy, which the check leaves out.
    fn check_of_asked_port(&self) -> (AddressCheck, Option<String>) {
        let mut check = self.reached.clone();
        check.advertised = self.advertised(self.is_raft);
        let proxy = self.shared_proxy(&check.advertised);
        check
            .advertised
            .retain(|_, it| Some(&*it) != proxy.as_ref());
        (check, proxy)
    }

    /// The address of each member that runs, if all answers have the same one. They differ while a
    /// member moves, and if `--peer` overrides the address on which it listens.
    fn advertised(&self, is_raft: bool) -> BTreeMap<NodeId, String> {
        let runs =
            |it: &&Member| self.has_answered(it) || self.is_heard_by_leader(it) == Some(true);
        let answers = || {
            self.asked
                .iter()
                .filter_map(|it| answer_of(Some(it.member.id), &self.asked))
        };
        let agreed = self.seats().iter().filter(runs).filter_map(|member| {
            let told = answers()
                .flat_map(|it| &it.view.members)
                .filter(|it| it.id == member.id);
            let mut told = BTreeSet::from_iter(told.filter_map(|it| address_to_ask(it, is_raft)));
            let address = told.pop_first().filter(|_| told.is_empty())?;
            Some((NodeId(member.id), address))
        });
        agreed.collect()
    }

    /// An HTTP address that several members and all voters share, and that is no node's own port.
    fn shared_proxy(&self, advertised: &BTreeMap<NodeId, String>) -> Option<String> {
        let mut of_voters = self
            .voters()
            .filter_map(|it| advertised.get(&NodeId(it.id)));
        let first = of_voters.next()?;
        let is_owned = self.asked.iter().any(|it| {
            advertised.get(&NodeId(it.member.id)) == Some(first)
                && (it.answer.explained.as_ref()).is_some_and(|it| it.owns_http_address)
        });
        let sharers = advertised.values().filter(|it| *it == first);
        let is_shared = of_voters.all(|it| it == first) && sharers.count() > 1;
        (is_shared && !is_owned && !self.is_raft).then(|| first.clone())
    }

    fn explained(&self) -> impl Iterator<Item = &Explained> {
        self.asked.iter().flat_map(|it| &it.answer.explained)
    }
}
