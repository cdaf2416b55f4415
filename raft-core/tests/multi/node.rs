//! What the groups of a node share, and what keeps them apart.

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{
    CreateError, Group, GroupId, MultiConfig, MultiEvent, MultiRaft, Parcel, UnknownGroup,
};
use quorate_raft_core::{
    Config, Entries, Event, Index, Membership, Message, Position, Recovered, Role, Snapshot,
    StartError, Term, VoteRequest,
};
use quorate_test_kit::{bound, is_thorough, seeds};
use quorate_transport::contract::{self, Cue, Plan};

use super::mesh::{Mesh, change};
use crate::common::ANY_DISK;

fn awake(nodes: u64, groups: u64) -> Mesh {
    let mut config = MultiConfig::new(Config::joining(NodeId(0)));
    config.hibernate_after = None;
    Mesh::with(nodes, groups, config)
}

#[test]
fn the_heartbeats_of_all_groups_to_one_node_are_one_message() {
    let mut mesh = awake(3, 100);
    let now = mesh.now;
    for group in (0..100).map(GroupId) {
        let node = &mut mesh.node(group.0 % 3 + 1).multi;
        let campaign = node.with(group, now, |group| group.campaign(now));
        campaign.unwrap().unwrap();
    }
    mesh.run(50);
    mesh.sent.clear();
    // Too short for the groups to doze.
    mesh.run(400);
    let mut beats = 0;
    for (_, transmit) in &mesh.sent {
        match &transmit.message {
            Parcel::Beats(parcel) => beats += parcel.len(),
            other => panic!("{other:?}"),
        }
    }
    // 100 groups with two followers each, a heartbeat and its reply, four times.
    assert_eq!(beats, 1_600);
    // Each node sends heartbeats and replies to two others.
    assert!(mesh.sent.len() <= 4 * 3 * 4, "{}", mesh.sent.len());
}

#[test]
fn messages_respect_max_beats() {
    let mut config = MultiConfig::new(Config::joining(NodeId(0)));
    config.hibernate_after = None;
    config.max_beats = 8;
    let mut mesh = Mesh::with(3, 100, config);
    mesh.run(3_000);
    let most = mesh
        .sent
        .iter()
        .map(|(_, transmit)| match &transmit.message {
            Parcel::Beats(beats) => beats.len(),
            _ => 0,
        });
    assert_eq!(most.max(), Some(8));
    let leads = |group| mesh.leader(GroupId(group)).is_some();
    assert!((0..100).all(leads));
}

/// A vote must be durable before it is sent (Raft, figure 2), even if votes of other groups are.
#[test]
fn a_vote_waits_for_its_own_write() {
    let now = Instant::from_millis(1);
    let config = MultiConfig::new(Config::joining(NodeId(1)));
    let mut node = MultiRaft::new(config, 1, now).unwrap();
    let founders = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    for group in [7, 8].map(GroupId) {
        node.create(group, founders.clone(), Recovered::default(), ANY_DISK, now)
            .unwrap();
        let request = VoteRequest {
            term: Term(1),
            last: Position::ZERO,
            is_transfer: false,
        };
        let message = Message::Vote(request);
        node.handle_message(NodeId(2), Parcel::Group { group, message }, now);
        assert_eq!(node.poll_transmit(), None);
    }
    let first = node.poll_write().unwrap();
    let second = node.poll_write().unwrap();
    assert_eq!(
        (first.what.group, second.what.group),
        (GroupId(7), GroupId(8))
    );
    assert!(first.receipt < second.receipt);
    node.handle_written(first.receipt, now);
    let voted = |node: &mut MultiRaft| match node.poll_transmit().map(|transmit| transmit.message) {
        Some(Parcel::Group {
            group,
            message: Message::VoteReply(reply),
        }) => Some((group, reply.granted)),
        None => None,
        other => panic!("{other:?}"),
    };
    assert_eq!(voted(&mut node), Some((GroupId(7), true)));
    assert_eq!(voted(&mut node), None);
    node.handle_written(second.receipt, now);
    assert_eq!(voted(&mut node), Some((GroupId(8), true)));
}

#[test]
fn unknown_groups_are_reported_and_removed_ones_are_not() {
    let mut mesh = awake(3, 2);
    mesh.run(2_000);
    let now = mesh.now;
    // Only nodes 2 and 3 have this group.
    let founders = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
    for id in [2, 3] {
        let node = &mut mesh.node(id).multi;
        node.create(
            GroupId(9),
            founders.clone(),
            Recovered::default(),
            None,
            now,
        )
        .unwrap();
    }
    mesh.run(2_000);
    let node = mesh.node(1);
    let unknown = |event: &MultiEvent| {
        matches!(
            event,
            MultiEvent::Unknown {
                group: GroupId(9),
                ..
            }
        )
    };
    assert!(node.events.iter().any(unknown), "{:?}", node.events);
    // Removing the unknown group, as a driver does after a restart, ends the reports.
    assert_eq!(
        node.multi.remove(GroupId(9), now),
        Err(UnknownGroup { group: GroupId(9) })
    );
    node.events.clear();
    let late = node.multi.counters().late;
    mesh.run(2_000);
    let node = mesh.node(1);
    assert!(!node.events.iter().any(unknown));
    assert!(node.multi.counters().late > late);
    let group = GroupId(9);
    let created = node
        .multi
        .create(group, founders.clone(), Recovered::default(), None, now);
    assert_eq!(created, Ok(()));
    let group = GroupId(1);
    let refused = node
        .multi
        .create(group, founders, Recovered::default(), None, now);
    assert_eq!(refused, Err(CreateError::Exists { group }));
}

#[test]
fn the_limits_of_groups_hold() {
    let now = Instant::from_millis(1);
    let mut config = MultiConfig::new(Config::joining(NodeId(1)));
    config.max_groups = 3;
    config.max_removed = 4;
    config.max_unknown = 5;
    let mut node = MultiRaft::new(config, 1, now).unwrap();
    let alone = Membership::of_voters([NodeId(1)]).unwrap();
    for round in 0..10 {
        for group in 0..3 {
            let group = GroupId(round * 3 + group);
            node.create(group, alone.clone(), Recovered::default(), None, now)
                .unwrap();
        }
        let refused = node.create(GroupId(99), alone.clone(), Recovered::default(), None, now);
        assert_eq!(refused, Err(CreateError::Full { limit: 3 }));
        for group in 0..3 {
            node.remove(GroupId(round * 3 + group), now).unwrap();
        }
    }
    assert_eq!(node.groups().count(), 0);
    // Only the last four of thirty removed groups are remembered.
    for group in (25..200).map(GroupId) {
        let commit = quorate_raft_core::Commit {
            term: Term(1),
            commit: Index(1),
        };
        let message = Message::Commit(commit);
        node.handle_message(NodeId(2), Parcel::Group { group, message }, now);
    }
    assert_eq!(node.counters().late, 4);
    let unknown = std::iter::from_fn(|| node.poll_event());
    let unknown = unknown.filter(|event| matches!(event, MultiEvent::Unknown { .. }));
    assert_eq!(unknown.count(), 5);
    assert_eq!(node.counters().unknown, 171);
}

#[test]
fn a_late_receipt_does_not_reach_the_next_group_in_the_place() {
    let now = Instant::from_millis(1);
    let config = MultiConfig::new(Config::joining(NodeId(1)));
    let mut node = MultiRaft::new(config, 1, now).unwrap();
    let alone = Membership::of_voters([NodeId(1)]).unwrap();
    node.create(
        GroupId(1),
        alone.clone(),
        Recovered::default(),
        ANY_DISK,
        now,
    )
    .unwrap();
    let now = node.poll_timeout().unwrap();
    let now = now.max(Instant::from_millis(2_000));
    node.handle_timeout(now);
    let write = node.poll_write().unwrap();
    node.remove(GroupId(1), now).unwrap();
    node.create(GroupId(2), alone, Recovered::default(), ANY_DISK, now)
        .unwrap();
    node.with(GroupId(2), now, |group| group.campaign(now))
        .unwrap()
        .unwrap();
    let of_second = node.poll_write().unwrap();
    assert_eq!(of_second.what.group, GroupId(2));
    // The first group's vote is durable. The second group's is not, but has the same receipt in its
    // own sequence.
    node.handle_written(write.receipt, now);
    assert_eq!(
        node.with(GroupId(2), now, |group| group.role()),
        Ok(Role::Candidate)
    );
    node.handle_written(of_second.receipt, now);
    assert_eq!(
        node.with(GroupId(2), now, |group| group.role()),
        Ok(Role::Leader)
    );
}

#[test]
fn invalid_settings_and_founders_are_refused() {
    let now = Instant::from_millis(1);
    let mut config = MultiConfig::new(Config::joining(NodeId(1)));
    config.max_beats = 0;
    let what = "max_beats is zero";
    assert_eq!(
        MultiRaft::new(config, 1, now).err(),
        Some(StartError::Setting { what })
    );
    let config = MultiConfig::new(Config::joining(NodeId(1)));
    let mut node = MultiRaft::new(config, 1, now).unwrap();
    let others = Membership::of_voters([2, 3].map(NodeId)).unwrap();
    let refused = node.create(GroupId(1), others, Recovered::default(), None, now);
    let error = StartError::NotAMember { id: NodeId(1) };
    let group = GroupId(1);
    let error = Box::new(error);
    assert_eq!(refused, Err(CreateError::Start { group, error }));
    assert_eq!(node.groups().count(), 0);
}

/// The test kit for all machines, with random commands and faults.
#[test]
fn the_contract_holds_among_three_nodes() {
    const GROUPS: u64 = 4;
    let ids = [NodeId(1), NodeId(2), NodeId(3)];
    let build = |id: NodeId| {
        let mut groups = Config::joining(id);
        groups.max_uncommitted_bytes = 1 << 20;
        groups.window_bytes = 2_000;
        groups.max_append_bytes = 1_000;
        let mut config = MultiConfig::new(groups);
        config.hibernate_after = Some(core::time::Duration::from_millis(200));
        let mut node = MultiRaft::new(config, id.0, Instant::ORIGIN).unwrap();
        let founders = Membership::of_voters(ids).unwrap();
        for group in (0..GROUPS).map(GroupId) {
            node.create(
                group,
                founders.clone(),
                Recovered::default(),
                None,
                Instant::ORIGIN,
            )
            .unwrap();
        }
        node
    };
    let user = |node: &mut MultiRaft, cue: Cue<MultiEvent>, now: Instant| match cue {
        Cue::Command(random) => {
            let id = GroupId(random / 64 % (GROUPS + 1));
            let command = |group: &mut Group<'_>| match random % 16 {
                0..4 => drop(group.propose(Bytes::copy_from_slice(&random.to_le_bytes()), now)),
                4 => drop(group.read_anywhere(now)),
                11 => {
                    drop(group.propose_anywhere(Bytes::copy_from_slice(&random.to_le_bytes()), now))
                }
                5 => drop(group.lease_read(now)),
                6 => drop(change(group, |it| it.learner(NodeId(3)), now)),
                7 => drop(change(group, |it| it.voter(NodeId(3)), now)),
                13 => drop(group.recover(None, None, now)),
                8 => drop(group.transfer_leadership(NodeId(random / 16 % 3 + 1), now)),
                9 => drop(group.campaign(now)),
                10 => group.compact(Index(group.applied().0.saturating_sub(random % 8))),
                _ => drop(group.status()),
            };
            let known = node.with(id, now, command);
            if known.is_err() && random % 16 == 11 {
                let founders = Membership::of_voters(ids).unwrap();
                drop(node.create(id, founders, Recovered::default(), None, now));
            } else if id == GroupId(GROUPS) && random % 16 == 12 {
                let _ = node.remove(id, now);
            }
        }
        Cue::Event(MultiEvent::Group { group, event }) => {
            let answer = |group: &mut Group<'_>| match event {
                Event::Load { from, .. } => group.provide_entries(from, Entries::new(), now),
                Event::SnapshotWanted { to } => {
                    let position = group.position_at(group.applied()).unwrap();
                    let snapshot = Snapshot {
                        position,
                        membership: group.membership_at(position.index).unwrap().clone(),
                        data: Bytes::from_static(b"state"),
                    };
                    group.provide_snapshot(to, Some(snapshot), now);
                }
                _ => {}
            };
            let _ = node.with(group, now, answer);
        }
        _ => {}
    };
    let mut events = 0;
    for seed in seeds(0..bound(3, 20)) {
        let report = contract::check(&Plan::new(seed), build, user).unwrap();
        assert!(report.deliveries > 0 && report.writes > 0);
        events += report.events;
    }
    if is_thorough() {
        assert!(events > 0);
    }
}

#[test]
fn a_group_keeps_its_own_zones_while_it_sleeps() {
    let mut mesh = Mesh::new(3, 1);
    let group = GroupId(0);
    let zones = std::collections::BTreeMap::from([1, 2, 3].map(|id| (NodeId(id), id as u32)));
    let now = mesh.now;
    let node = &mut mesh.node(1).multi;
    node.with(group, now, |it| it.set_zones(zones.clone(), now))
        .unwrap();
    mesh.run_until(10_000, |mesh| mesh.sleeps());
    let kept = mesh
        .node(1)
        .multi
        .with(group, now, |it| it.config().zones.clone());
    assert_eq!(kept, Ok(zones));
}
