//! Which nodes cannot reach each other, and what is wrong with their machines.
//!
//! Followers exchange no messages of Raft until their leader fails. So each node sends every other
//! one a [`LinkReport`] in each round, which names the nodes that it no longer hears. A host does
//! that once for all its groups, so no idle group wakes.
//!
//! The report names a node twice if only large packets to that node get lost. A leader of 0.1.4
//! reads that as a broken link, too.

use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::LinkReport;

use super::Conditions;
use super::observed::Troubles;

/// Part of the protocol: each node relies on the rounds of the others, whatever their timeouts.
const ROUND: Duration = Duration::from_millis(500);
/// After this many election timeouts without a report, and at least as many rounds, a node is
/// unheard, and its last report is void.
const SILENT_TIMEOUTS: u32 = 4;
/// Limits the size of a report.
const MAX_UNHEARD: usize = 64;

pub(crate) struct Links {
    id: NodeId,
    own: Conditions,
    /// See [`Space::needed_bytes`](super::Space::needed_bytes).
    pub(crate) needed_bytes: Option<u64>,
    peers: BTreeMap<NodeId, Peer>,
    /// The rounds after which a node is unheard.
    max_silence: u32,
    round: u64,
    next_round_at: Instant,
    /// The next round, or earlier if a report waits.
    due: Instant,
    troubles: Option<Arc<Troubles>>,
}

#[derive(Default)]
struct Peer {
    /// Until it is unheard. Counting rounds keeps a pause of this node from looking like silence.
    rounds_left: u32,
    report: Option<LinkReport>,
    is_due: bool,
    is_arriving: bool,
    /// As the transport of this node has found.
    loses_large_packets: bool,
    /// The last round in which a part of a large message has arrived.
    arrived_in: Option<u64>,
}

impl Peer {
    const fn is_unheard(&self) -> bool {
        self.rounds_left == 0
    }

    /// How often a report names it.
    const fn mentions(&self) -> usize {
        if self.is_unheard() {
            1
        } else if self.loses_large_packets {
            2
        } else {
            0
        }
    }
}

impl Links {
    pub(crate) fn new(id: NodeId, election_timeout: Duration, now: Instant) -> Self {
        let rounds = election_timeout
            .as_nanos()
            .div_ceil(ROUND.as_nanos())
            .max(1);
        Self {
            id,
            own: Conditions::default(),
            needed_bytes: None,
            peers: BTreeMap::new(),
            max_silence: u32::try_from(rounds)
                .map_or(u32::MAX, |it| it.saturating_mul(SILENT_TIMEOUTS)),
            round: 0,
            next_round_at: now,
            due: now,
            troubles: None,
        }
    }

    /// When to [`poll`](Self::poll) next.
    #[inline]
    pub(crate) const fn due(&self) -> Instant {
        self.due
    }

    /// `None` while all is well.
    #[inline]
    pub(crate) const fn troubles(&self) -> Option<&Arc<Troubles>> {
        self.troubles.as_ref()
    }

    /// Begins to exchange reports with a node, unless this node does so already.
    pub(crate) fn add(&mut self, id: NodeId) {
        if id != self.id && !self.peers.contains_key(&id) {
            let peer = Peer {
                rounds_left: self.max_silence,
                ..Peer::default()
            };
            self.peers.insert(id, peer);
            self.hasten(id);
        }
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(NodeId) -> bool) {
        self.peers.retain(|id, _| is_kept(*id));
    }

    /// Sends a node its next report at once.
    pub(crate) fn hasten(&mut self, id: NodeId) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.is_due = true;
            self.due = Instant::ORIGIN;
        }
    }

    fn hasten_all(&mut self) {
        for peer in self.peers.values_mut() {
            peer.is_due = true;
        }
        self.due = Instant::ORIGIN;
    }

    /// A large message of `from` is arriving slowly, which its sender must learn.
    pub(crate) fn handle_arriving(&mut self, from: NodeId) {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.is_arriving = true;
            peer.arrived_in = Some(self.round);
            self.hasten(from);
        }
    }

    /// Call it before [`poll`](Self::poll).
    pub(crate) fn note_large_packets(&mut self, are_lost: impl Fn(NodeId) -> bool) {
        for (id, peer) in &mut self.peers {
            peer.loses_large_packets = are_lost(*id);
        }
    }

    pub(crate) fn handle_report(&mut self, from: NodeId, mut report: LinkReport) {
        self.add(from);
        let Some(peer) = self.peers.get_mut(&from) else {
            return;
        };
        report.is_receiving = false;
        let was_unheard = peer.is_unheard();
        let is_news = peer.report.as_ref() != Some(&report);
        peer.rounds_left = self.max_silence;
        peer.report = Some(report);
        if was_unheard {
            self.hasten_all();
        }
        if is_news {
            self.collect_troubles();
        }
    }

    /// Returns the reports to send. `own` is what is wrong with the machine of this node.
    pub(crate) fn poll(&mut self, own: Conditions, now: Instant) -> Vec<(NodeId, LinkReport)> {
        if own != self.own {
            self.own = own;
            self.hasten_all();
        }
        if now >= self.next_round_at {
            self.next_round_at = now + ROUND;
            self.begin_round();
        }
        self.due = self.next_round_at;
        self.collect_troubles();
        let mut report = LinkReport::default();
        report.conditions = own.0;
        // A host never forgets a node, and those that have left have the lower ids.
        let peers = self.peers.iter().rev();
        let named = peers.flat_map(|(id, it)| repeat_n(*id, it.mentions()));
        report.unheard = named.take(MAX_UNHEARD).collect();
        let due = self.peers.iter_mut().filter(|(_, it)| it.is_due);
        let reports = due.map(|(id, peer)| {
            peer.is_due = false;
            report.is_receiving = std::mem::take(&mut peer.is_arriving);
            (*id, report.clone())
        });
        reports.collect()
    }

    fn begin_round(&mut self) {
        self.round += 1;
        for peer in self.peers.values_mut() {
            peer.rounds_left = peer.rounds_left.saturating_sub(1);
            if peer.is_unheard() {
                peer.report = None;
            }
            peer.is_due = true;
        }
    }

    /// A link counts as broken only if both its ends report to this node. Otherwise the unheard one
    /// may be down, or have a driver without reports. A link of this node counts only if it loses
    /// large packets, because Raft notices every other failure of it.
    fn collect_troubles(&mut self) {
        let report_of = |id: &NodeId| self.peers.get(id)?.report.as_ref();
        let mut troubles = Troubles {
            needed_bytes: self.needed_bytes,
            ..Troubles::default()
        };
        troubles.conditions.insert(self.id, self.own);
        for (&id, peer) in &self.peers {
            let has_missed_round = peer.rounds_left < self.max_silence - 1;
            if has_missed_round && peer.arrived_in.is_some_and(|it| self.round - it <= 1) {
                troubles.held_up.insert(id);
            }
            let Some(report) = report_of(&id) else {
                continue;
            };
            let conditions = Conditions(report.conditions);
            troubles.conditions.insert(id, conditions);
            let unheard = report.unheard.iter().filter(|it| report_of(it).is_some());
            let links = unheard.map(|&other| (id.min(other), id.max(other)));
            troubles.broken_links.extend(links);
            if peer.loses_large_packets
                || report.unheard.array_windows().any(|it| *it == [self.id; 2])
            {
                troubles
                    .broken_links
                    .insert((id.min(self.id), id.max(self.id)));
            }
        }
        troubles.conditions.retain(|_, it| !it.is_empty());
        if self.troubles.as_deref() != Some(&troubles) {
            self.troubles = (troubles != Troubles::default()).then(|| Arc::new(troubles));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::Condition;

    /// The nodes 0 to 2.
    struct Mesh {
        nodes: Vec<Links>,
        now: Instant,
        own: [Conditions; 3],
    }

    impl Mesh {
        fn new() -> Self {
            let now = Instant::ORIGIN;
            let mut nodes = Vec::from_iter((0..3).map(|id| Links::new(NodeId(id), ROUND, now)));
            for node in &mut nodes {
                (0..3).for_each(|id| node.add(NodeId(id)));
            }
            let own = Default::default();
            Self { nodes, now, own }
        }

        fn pass(&mut self, rounds: u32, arrives: impl Fn(u64, u64) -> bool) {
            for _ in 0..rounds {
                self.now = self.now + ROUND;
                while let Some(at) = self.nodes.iter().position(|it| it.due() <= self.now) {
                    for (to, report) in self.nodes[at].poll(self.own[at], self.now) {
                        if arrives(at as u64, to.0) {
                            self.nodes[to.0 as usize].handle_report(NodeId(at as u64), report);
                        }
                    }
                }
            }
        }

        fn broken(&self) -> Vec<(u64, u64)> {
            let links = self.nodes[0].troubles().map(|it| &it.broken_links);
            Vec::from_iter(links.into_iter().flatten().map(|(a, b)| (a.0, b.0)))
        }
    }

    #[test]
    fn a_link_that_fails_in_one_direction_is_reported_until_it_works() {
        let mut mesh = Mesh::new();
        mesh.pass(9, |_, _| true);
        mesh.pass(2, |from, to| (from, to) != (2, 1));
        assert_eq!(mesh.broken(), []);
        mesh.pass(3, |from, to| (from, to) != (2, 1));
        assert_eq!(mesh.broken(), [(1, 2)]);
        mesh.pass(1, |_, _| true);
        assert!(mesh.nodes[0].troubles().is_none());
    }

    #[test]
    fn each_link_that_loses_large_packets_is_broken() {
        let mut mesh = Mesh::new();
        for (from, to) in [(1, 2), (2, 1), (0, 1), (2, 0)] {
            mesh.nodes[from as usize].note_large_packets(|id| id.0 == to);
            mesh.pass(2, |_, _| true);
            assert_eq!(mesh.broken(), [(from.min(to), from.max(to))]);
            mesh.nodes[from as usize].note_large_packets(|_| false);
            mesh.pass(2, |_, _| true);
            assert!(mesh.nodes[0].troubles().is_none());
        }
        mesh.pass(9, |from, to| (from, to) != (0, 1));
        assert_eq!(mesh.broken(), []);
    }

    #[test]
    fn a_node_is_held_up_while_only_parts_of_a_message_arrive() {
        let mut mesh = Mesh::new();
        let held_up = |mesh: &Mesh| Vec::from_iter(mesh.nodes[0].troubles()?.held_up.clone()).pop();
        for (reports_arrive, expected) in [(true, None), (false, Some(NodeId(2)))] {
            for _ in 0..9 {
                mesh.nodes[0].handle_arriving(NodeId(2));
                mesh.pass(1, |from, to| reports_arrive || (from, to) != (2, 0));
            }
            assert_eq!(held_up(&mesh), expected);
        }
        mesh.pass(1, |from, _| from != 2);
        assert_eq!(held_up(&mesh), None);
    }

    #[test]
    fn a_node_that_never_reports_breaks_no_link() {
        let mut mesh = Mesh::new();
        mesh.nodes[2].retain(|_| false);
        mesh.pass(64, |_, to| to != 2);
        assert!(mesh.nodes[0].troubles().is_none());
    }

    #[test]
    fn a_pause_of_all_nodes_breaks_no_link() {
        let mut mesh = Mesh::new();
        mesh.pass(2, |_, _| true);
        mesh.now = mesh.now + ROUND * 60;
        mesh.pass(1, |_, _| true);
        assert!(mesh.nodes[0].troubles().is_none());
    }

    #[test]
    fn the_conditions_of_a_machine_last_while_it_reports_them() {
        let mut mesh = Mesh::new();
        mesh.own[1] = Conditions::from_iter([Condition::ShortOfSpace]);
        mesh.pass(1, |_, _| true);
        let known = &mesh.nodes[0].troubles().unwrap().conditions;
        assert_eq!(*known, [(NodeId(1), mesh.own[1])].into());
        mesh.pass(5, |from, to| from != 1 && to != 1);
        assert!(mesh.nodes[0].troubles().is_none());
    }
}
