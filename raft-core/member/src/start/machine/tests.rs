//! Single decisions of the machine. The search tries their orders.

use quorate_raft_node::NodeId;

use super::*;

const NONCE: u64 = 100;

pub(super) fn manual(kind: Kind, id: u64) -> Plan {
    Plan {
        id: NodeId(id),
        kind,
        bootstrap: Bootstrap::Manual,
        founding: Founding::default(),
        list: [].into(),
        seeds: vec!["seeds".to_owned()],
        replaces_itself: true,
        is_read_replica: false,
        brings_data: false,
        name: 1,
        version: 1,
    }
}

fn feed(start: &mut Start, event: Event) -> Vec<Action> {
    start.actions.clear();
    start.handle(event, None, Instant::ORIGIN);
    Vec::from(start.actions.clone())
}

fn opened(plan: Plan, disk: Disk) -> Start {
    let mut start = Start::new(plan, NONCE);
    feed(&mut start, Event::Opened(disk));
    start
}

/// Node 1 on an empty directory.
fn waiting() -> Start {
    opened(manual(Kind::Service, 1), Disk::Sound(Content::default()))
}

fn answer(id: u64, phase: Phase, change: impl FnOnce(&mut Process)) -> Answer {
    let mut process = waiting().process();
    process.nonce = id;
    change(&mut process);
    let card = Card {
        id: Some(NodeId(id)),
        process: Some(process),
        phase,
        seats: None,
    };
    Answer {
        address: format!("at-{id}"),
        card: Ok(card),
    }
}

const EMPTY: Phase = Phase::Empty { first_state: None };

fn empty(id: u64) -> Answer {
    answer(id, EMPTY, |_| {})
}

fn member(id: u64, cluster: u32, previous: Option<u32>, has_leader: bool) -> Answer {
    let cluster = Cluster {
        id: Some(cluster),
        previous,
        has_leader,
        ..Cluster::default()
    };
    answer(id, Phase::Member(cluster), |_| {})
}

fn silent() -> Answer {
    Answer {
        address: "at-9".to_owned(),
        card: Err("cannot connect to at-9".to_owned()),
    }
}

fn request(nodes: u32) -> InitRequest {
    InitRequest {
        nonce: NONCE,
        attempt: 0,
        nodes,
        from: None,
        after: None,
    }
}

#[test]
fn init_says_what_keeps_it_from_three_nodes() {
    let mut copy = empty(3);
    copy.card.as_mut().unwrap().process = None;
    let twin = answer(2, EMPTY, |it| it.nonce = 22);
    let other = |change: fn(&mut Process)| vec![answer(3, EMPTY, change)];
    for (third, expected) in [
        (vec![], "Later(\"2 of 3 nodes answer: n1, n2. "),
        (vec![empty(2)], "Later(\"2 of 3"),
        (vec![empty(3), silent()], "n3 (cannot connect to at-9)"),
        (vec![empty(3), empty(4)], "Refused(\"there are 4 nodes"),
        (vec![twin], "Refused(\"two nodes have the id 2"),
        (vec![copy], "Refused(\"n3 is a copy in a group"),
        (other(|it| it.name = 2), "Refused(\"n3 has another cluster"),
        (
            other(|it| it.version = 2),
            "Refused(\"n3 announces version 2",
        ),
        (
            other(|it| it.is_manual = false),
            "Refused(\"n3 does not wait",
        ),
        (vec![answer(3, Phase::Damaged, |_| {})], "n3 has damaged"),
        (
            vec![answer(3, Phase::Loading, |_| {})],
            "Later(\"n3 is still",
        ),
        (
            other(|it| it.brings_data = true),
            "Refused(\"n3 has a first state, but",
        ),
        (vec![member(3, 7, None, false)], "Exists"),
        (vec![empty(0)], "Lower { id: "),
    ] {
        let mut start = waiting();
        assert_eq!(start.request_init(request(3), None), InitAnswer::Working);
        let answers = [vec![empty(2)], third].concat();
        feed(&mut start, Event::Surveyed(answers));
        let answer = format!("{:?}", start.request_init(request(3), None));
        assert!(answer.contains(expected), "{expected}: {answer}");
        assert_eq!(start.state, State::Waiting);
    }
}

#[test]
fn init_names_a_node_that_is_too_old() {
    let mut old = empty(3);
    old.card = Ok(Card::TOO_OLD);
    let mut start = waiting();
    assert_eq!(start.request_init(request(3), None), InitAnswer::Working);
    feed(&mut start, Event::Surveyed(vec![empty(2), old]));
    let InitAnswer::Refused(why) = start.request_init(request(3), None) else {
        panic!("the request was not refused");
    };
    assert!(why.starts_with("cannot use at-3: it runs a"), "{why}");
}

#[test]
fn the_second_survey_needs_the_same_processes() {
    for (nonce, commits) in [(2, true), (22, false)] {
        let mut start = waiting();
        start.request_init(request(2), None);
        feed(&mut start, Event::Surveyed(vec![empty(2)]));
        feed(&mut start, Event::Prepared(Ok(0)));
        let second = answer(2, EMPTY, |it| it.nonce = nonce);
        let actions = feed(&mut start, Event::Surveyed(vec![second]));
        assert_eq!(matches!(actions[0], Action::StartNode(_)), commits);
        assert_eq!(actions[0] == Action::Discard, !commits);
        assert_eq!(start.awaits_second_voter(), commits);
    }
}

#[test]
fn an_empty_node_says_what_it_waits_for() {
    for (answers, expected) in [
        (
            vec![empty(2), silent()],
            "The empty nodes are n1, n2 (cannot connect to at-9). If they had data, check the \
             volumes, or restore a backup with `quorate init --nodes N --from FILE`",
        ),
        (
            vec![empty(2), answer(0, Phase::Initializing, |_| {})],
            "waits for n0, which is creating the cluster",
        ),
        (
            vec![
                empty(2),
                member(3, 7, None, false),
                member(4, 7, None, false),
            ],
            "the cluster 00000007 on n3, n4 has no leader",
        ),
        (
            vec![member(3, 7, None, true), member(4, 8, None, false)],
            "the cluster 00000007 on n3, and the cluster 00000008 on n4. Stop",
        ),
    ] {
        let actions = feed(&mut waiting(), Event::Surveyed(answers));
        let says = matches!(&actions[0], Action::Wait(why) if why.contains(expected));
        assert!(says, "{expected}: {actions:?}");
    }
}

#[test]
fn an_empty_node_joins_a_recovered_cluster_through_its_members_alone() {
    let answers = vec![
        empty(2),
        member(3, 7, None, true),
        member(4, 8, Some(7), true),
    ];
    let actions = feed(&mut waiting(), Event::Surveyed(answers));
    let joins = matches!(&actions[..], [Action::Join { through, .. }] if through == &["at-4"]);
    assert!(joins, "{actions:?}");
}

#[test]
fn a_damaged_log_stays_until_a_leader_is_in_sight() {
    for kind in [Kind::Service, Kind::Member] {
        let addresses = Vec::new();
        let mut start = opened(manual(kind, 1), Disk::Damaged { addresses });
        start.request_init(request(1), None);
        for answers in [vec![], vec![member(2, 7, None, false)]] {
            let actions = feed(&mut start, Event::Surveyed(answers));
            assert!(matches!(
                actions[..],
                [Action::Wait(_), Action::Survey { .. }]
            ));
        }
        let answer = start.request_init(request(1), None);
        assert!(matches!(answer, InitAnswer::Refused(why) if why.contains("n1 has damaged")));
        let mut actions = feed(&mut start, Event::Surveyed(vec![member(2, 7, None, true)]));
        if kind == Kind::Service {
            actions = feed(&mut start, Event::Joined(Joined::Done));
        }
        assert_eq!(actions, [Action::SetAside]);
    }
}

#[test]
fn a_damaged_node_asks_its_seeds_and_the_members_in_its_log() {
    let addresses = vec!["at-4".to_owned(), "seeds".to_owned()];
    let first = opened(manual(Kind::Service, 1), Disk::Damaged { addresses }).poll_action();
    let Some(Action::Survey { addresses, .. }) = first else {
        panic!("{first:?}");
    };
    assert_eq!(addresses, ["seeds", "at-4"]);
}

#[test]
fn only_a_first_state_of_init_is_discarded_without_asking() {
    for (bootstrap_size, expected) in [
        (Some(3), Action::Discard),
        (None, Action::Stop(Refusal::Unfinished)),
    ] {
        let content = Content {
            stage: Stage::Prepared,
            bootstrap_size,
            ..Content::default()
        };
        let start = opened(manual(Kind::Member, 1), Disk::Sound(content));
        assert_eq!(start.actions, [expected]);
    }
}

#[test]
fn a_member_warns_when_its_cluster_has_outgrown_its_list() {
    for (members, founding, warns) in [
        (3, Founding::All, false),
        (5, Founding::All, true),
        (5, Founding::Never, false),
    ] {
        let has_first_state = false;
        let plan = Plan {
            bootstrap: Bootstrap::Listed { has_first_state },
            founding,
            list: (1..=3).map(|id| (NodeId(id), None)).collect(),
            ..manual(Kind::Service, 1)
        };
        let content = Content {
            stage: Stage::Used,
            members: (1..=members).map(NodeId).collect(),
            ..Content::default()
        };
        let first = opened(plan, Disk::Sound(content)).poll_action();
        let is_warning = matches!(&first, Some(Action::Warn(it)) if it.contains("lacks n4, n5"));
        assert_eq!(is_warning, warns, "{first:?}");
    }
}

#[test]
fn a_running_member_that_has_lost_its_vote_asks_for_it_again() {
    let content = Content {
        stage: Stage::Used,
        ..Content::default()
    };
    let mut start = opened(manual(Kind::Member, 1), Disk::Sound(content));
    feed(&mut start, Event::Joined(Joined::Done));
    let mut node = Standing::default();
    node.cluster.has_leader = true;
    for is_learner in [false, true] {
        start.actions.clear();
        let node = Standing { is_learner, ..node };
        start.handle(Event::Surveyed(Vec::new()), Some(node), Instant::ORIGIN);
        let asks = matches!(start.poll_action(), Some(Action::Join { .. }));
        assert_eq!(asks, is_learner);
    }
}

/// Node 1, as the only initial member and without seeds.
pub(super) fn sole(kind: Kind) -> Plan {
    let has_first_state = false;
    Plan {
        bootstrap: Bootstrap::Listed { has_first_state },
        list: [(NodeId(1), Some("at-1".to_owned()))].into(),
        seeds: Vec::new(),
        replaces_itself: false,
        ..manual(kind, 1)
    }
}

#[test]
fn only_a_node_that_would_bootstrap_unasked_needs_seeds_for_other_members() {
    type Change = fn(&mut Plan);
    let cases: [(&str, Change, bool); 8] = [
        ("no seeds", |_| {}, true),
        ("only itself", |it| it.seeds.push("at-1".into()), true),
        ("the old rule", |it| it.founding = Founding::Auto, true),
        ("seeds", |it| it.seeds.push("at-2".into()), false),
        ("never", |it| it.founding = Founding::Never, false),
        ("manual", |it| it.bootstrap = Bootstrap::Manual, false),
        ("joins", |it| it.bootstrap = Bootstrap::Never, false),
        ("a list", |it| it.list.extend([(NodeId(2), None)]), false),
    ];
    let alone = Standing {
        is_only_member: true,
        ..Standing::default()
    };
    for (case, change, needs_seeds) in cases {
        let mut plan = sole(Kind::Member);
        change(&mut plan);
        // The last node was removed.
        for (members, has_others) in [(&[1][..], false), (&[1, 2], true), (&[2], false)] {
            let content = Content {
                stage: Stage::Used,
                members: members.iter().copied().map(NodeId).collect(),
                ..Content::default()
            };
            let start = opened(plan.clone(), Disk::Sound(content));
            let is_refused = matches!(start.actions[0], Action::Stop(Refusal::LacksSeeds(_)));
            assert_eq!(is_refused, needs_seeds && has_others, "{case}, {members:?}");
            let takes_second = start.check_newcomer(NodeId(2), &alone).is_ok();
            assert_eq!(takes_second, !needs_seeds, "{case}");
            assert_eq!(start.check_newcomer(NodeId(1), &alone), Ok(()), "{case}");
        }
    }
}

#[test]
fn a_node_that_is_alone_notices_members_that_its_log_lacks() {
    for (seed, is_unlisted) in [
        (member(2, 7, None, true), true),
        (member(2, 8, Some(7), false), true),
        (member(1, 7, None, false), false),
        (empty(2), false),
        (silent(), true),
    ] {
        let content = Content {
            stage: Stage::Used,
            cluster: Some(7),
            members: vec![NodeId(1)],
            is_alone: true,
            ..Content::default()
        };
        let mut start = opened(manual(Kind::Service, 1), Disk::Sound(content));
        let actions = feed(&mut start, Event::Surveyed(vec![seed.clone()]));
        let Action::StartNode(role) = &actions[0] else {
            panic!("{actions:?}");
        };
        assert_eq!(role.has_unlisted_members, is_unlisted, "{seed:?}");
    }
}

/// As after a recovery that has kept only this node.
#[test]
fn a_seed_that_is_not_asked_may_be_a_member_that_the_log_lacks() {
    let content = Content {
        stage: Stage::Used,
        cluster: Some(7),
        members: vec![NodeId(1)],
        ..Content::default()
    };
    let start = opened(manual(Kind::Service, 1), Disk::Sound(content));
    assert!(start.has_unlisted_members);
}
