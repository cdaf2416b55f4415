//! The switch to bundles beside processes that are silent, hold their version, or pass for 0.1.4.
//!
//! Only simulated time can show that something does not happen. `.ci/rolling-upgrades` has the real
//! 0.1.4.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft::seam::{self, Answerer};
use quorate_raft::{
    Admin, App, ClientSettings, Context, Error, Founding, GroupId, Groups, Index, Init, InitMode,
    Member, NodeId, Settings, StoreError,
};
use quorate_raft_node::{Message, Parcel};
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Computer, Network, Ports, Report, lock};
use quorate_sim::Failure;
use serde::{Deserialize, Serialize};

use self::Release::{Held, New, Old, Slow, Stranded};
use crate::site::{Hands, Sent, Site, TIMEOUT, tune};

const IDS: [NodeId; 4] = [NodeId(1), NodeId(2), NodeId(3), NodeId(4)];
/// Longer than an election, and than the pause and the round of a leader.
const AMPLE_MS: u64 = 8_000;
const REASON: &str = "cannot read the bundles";

/// Whether a call asks about bundles.
pub(super) fn is_question(request: &[u8]) -> bool {
    request[1] == 5
}

/// What 0.1.4 answers to that question.
pub(super) fn refusal() -> Bytes {
    let phrase = quorate_transport::phrases::UNKNOWN_REQUEST;
    [b"\x02", phrase.as_bytes()].concat().into()
}

/// Answers each command with the index of its entry.
#[derive(Default, Deserialize, Serialize)]
struct Entries(u64);

impl App for Entries {
    type Command = u8;
    type Response = Index;

    fn apply_in(&mut self, _: u8, at: &Context) -> Result<Index, StoreError> {
        self.0 += 1;
        Ok(at.entry())
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Release {
    New,
    Held,
    /// Needs 1.5 s for each yes.
    Slow,
    Old,
    /// An old one whose own calls fail, so it does not join.
    Stranded,
}

#[derive(Default)]
struct Fleet {
    site: Site,
    is_manual: bool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    releases: BTreeMap<NodeId, Release>,
    members: BTreeMap<NodeId, Member<Entries>>,
    hosts: BTreeMap<NodeId, Groups<Entries>>,
    /// The error with which a member has ended.
    ends: BTreeMap<NodeId, String>,
    /// The questions about bundles that each computer has got.
    questions: BTreeMap<NodeId, u64>,
}

impl Fleet {
    fn release(&self, computer: &Computer) -> Release {
        lock(&self.state).releases[&computer.id()]
    }

    fn settings(&self, computer: &Computer, founders: &[NodeId]) -> Settings {
        let id = computer.id();
        let mut settings = Settings::new(id, "/data", self.site.addresses.of(id));
        settings.founders = self.site.addresses.table(founders.iter().copied());
        // As a leader, an old release writes no switch either.
        let holds = matches!(self.release(computer), Held | Old | Stranded);
        settings.hold_version = holds.then_some(0);
        settings.spread_leaders = false;
        settings.timeout = TIMEOUT;
        settings.tune(|options| tune(options, 0));
        settings
    }

    fn serve(self: &Arc<Self>, computer: &Computer, answer: Answerer) {
        let release = self.release(computer);
        let fleet = Arc::downgrade(self);
        let own = computer.clone();
        let disguised: Answerer = Arc::new(move |origin, request| {
            if !is_question(&request) {
                return answer(origin, request);
            }
            if let Some(fleet) = fleet.upgrade() {
                *lock(&fleet.state).questions.entry(own.id()).or_default() += 1;
            }
            let own = own.clone();
            let answer = answer(origin, request);
            Box::pin(async move {
                match release {
                    Old | Stranded => return refusal(),
                    Slow => own.sleep(Duration::from_millis(1_500)).await,
                    New | Held => {}
                }
                answer.await
            })
        });
        let address = self.site.addresses.of(computer.id());
        (self.site.ports).serve_at(address, computer.clone(), disguised);
    }

    /// The first three are initial members, and the fourth joins.
    async fn member(self: Arc<Self>, computer: Computer, network: Network<Message>) {
        let id = computer.id();
        let mut settings = self.settings(&computer, &IDS[..3]);
        let transport =
            (self.site.addresses).listen(&computer, &network, settings.founders.clone());
        if self.is_manual || id == IDS[3] {
            settings.join = std::mem::take(&mut settings.founders)
                .into_values()
                .collect();
        } else {
            settings.founding = Founding::Auto;
        }
        if self.is_manual {
            settings.init = InitMode::Manual;
        }
        let mut world = self.site.world(&computer);
        if self.release(&computer) == Stranded {
            world.calls = Arc::new(Ports::default());
        }
        let serve = |answer| self.serve(&computer, answer);
        let started = world.start_serving(settings, transport, None, serve).await;
        let member: Member<Entries> = started.map_err(Error::from).unwrap();
        lock(&self.state).members.insert(id, member.clone());
        let end = member.run_until(pending::<()>()).await.unwrap_err();
        lock(&self.state).ends.insert(id, end.to_string());
    }

    async fn host(self: Arc<Self>, computer: Computer, network: Network<Parcel>) {
        let settings = self.settings(&computer, &IDS);
        let transport =
            (self.site.addresses).listen(&computer, &network, settings.founders.clone());
        let world = self.site.world(&computer);
        let (host, answer) = seam::open_groups(&settings, world, transport).unwrap();
        self.serve(&computer, answer);
        lock(&self.state).hosts.insert(computer.id(), host);
    }
}

/// Runs all scripts, without faults.
pub(super) fn all(seed: u64, _: &Plan, _: Option<&mut Vec<String>>) -> Result<Report, Failure> {
    play(seed, false, Fleet::member, |it| it.upgrade())?;
    play(seed, false, Fleet::member, |it| it.join_during_a_round())?;
    play(seed, true, Fleet::member, |it| it.init())?;
    play(seed, false, Fleet::host, |it| it.groups())
}

fn play<M: Sent, F: Future<Output = ()> + Send + 'static>(
    seed: u64,
    is_manual: bool,
    main: fn(Arc<Fleet>, Computer, Network<M>) -> F,
    script: fn(&mut Script<'_, '_>) -> Result<(), Failure>,
) -> Result<Report, Failure> {
    let fleet = &Arc::new(Fleet {
        is_manual,
        ..Fleet::default()
    });
    let own = Arc::clone(fleet);
    let report = fleet.site.run(
        (seed, &crate::calm_plan(IDS.len() as u64), None),
        Box::new(move |computer, network| Box::pin(main(Arc::clone(&own), computer, network))),
        &|mut hands| {
            IDS.iter().for_each(|id| _ = hands.new_volume(*id));
            script(&mut Script { hands, fleet })
        },
    );
    // The members hold their computers, which hold the fleet.
    let state = std::mem::take(&mut *lock(&fleet.state));
    drop(state);
    report
}

struct Script<'a, 'b> {
    hands: Hands<'a>,
    fleet: &'b Fleet,
}

impl Script<'_, '_> {
    fn upgrade(&mut self) -> Result<(), Failure> {
        self.boot(&[(1, New), (2, New)]);
        self.expect(false, "an initial member has never run")?;
        self.boot(&[(3, Old)]);
        self.expect(false, "n3 is old")?;
        self.boot(&[(2, Old), (3, New)]);
        self.expect(false, "n2 is rolled back")?;
        self.boot(&[(2, Held)]);
        self.expect(false, "n2 holds its version")?;
        self.boot(&[(2, New)]);
        self.expect(true, "all are upgraded")?;
        self.boot(&[(1, New), (2, Held), (3, New), (4, Old)]);
        self.expect(true, "all have restarted")?;
        let end = lock(&self.fleet.state).ends.remove(&IDS[3]);
        let is_refused = end.as_ref().is_some_and(|why| why.contains(REASON));
        self.demand(is_refused && !self.lists_n4(), &format!("n4 has {end:?}"))?;
        self.boot(&[(4, Held)]);
        self.expect(true, "n4 is upgraded")?;
        self.demand(self.lists_n4(), "the upgraded n4 has not joined")
    }

    fn join_during_a_round(&mut self) -> Result<(), Failure> {
        self.boot(&[(1, New), (2, New), (3, Old)]);
        self.expect(false, "n3 is old")?;
        self.boot(&[(3, Slow)]);
        lock(&self.fleet.state).questions.clear();
        // The second question ends the round.
        while lock(&self.fleet.state).questions.get(&IDS[2]) < Some(&2) {
            self.hands.lab.pass(20)?;
        }
        self.boot(&[(4, Old)]);
        self.expect(false, "an old member has joined during the round")?;
        self.demand(self.lists_n4(), "n4 has not joined")
    }

    fn init(&mut self) -> Result<(), Failure> {
        self.boot(&[(1, New), (2, New), (3, Stranded)]);
        self.hands.lab.pass(1_000)?;
        let site = &self.fleet.site;
        let link = site.ports.link(&self.hands.outside, TIMEOUT);
        let seeds = site.addresses.table(IDS[..3].iter().copied());
        let admin = Admin::on(link, ClientSettings::new(seeds.into_values()));
        let created = self.call(1, async move { Ok(admin.init(Init::nodes(3)).await) })?;
        let lacks_voter = matches!(created, Err(Error::Unknown(_)));
        self.demand(lacks_voter, &format!("the init has {created:?}"))?;
        self.expect(false, "an old initial member has yet to join")?;
        self.boot(&[(3, New)]);
        self.expect(true, "all initial members are upgraded")
    }

    fn groups(&mut self) -> Result<(), Failure> {
        self.boot(&[(1, New), (2, New), (3, New), (4, Old)]);
        self.hands.lab.pass(1_000)?;
        let busy = self.create(1, 3)?;
        let idle = [self.create(2, 3)?, self.create(3, 3)?, self.create(4, 1)?];
        let last = |member: &Member<Entries>| member.status().raft.last.index;
        let fleet = self.fleet;
        let questions = || lock(&fleet.state).questions.values().sum::<u64>();
        self.hands.lab.pass(AMPLE_MS)?;
        self.expect_of(&busy, false, "a host without copies is old")?;

        self.hands.lab.pass(AMPLE_MS)?;
        let before = (questions(), idle.each_ref().map(last));
        self.boot(&[(4, New)]);
        self.hands.lab.pass(AMPLE_MS)?;
        self.demand(questions() == before.0, "idle groups have asked")?;
        self.is_packed(&busy)?;
        self.hands.lab.pass(AMPLE_MS)?;
        self.expect_of(&busy, true, "all hosts are upgraded")?;
        let is_idle = idle.each_ref().map(last) == before.1;
        self.demand(is_idle, "an idle group has a new entry")?;

        let before = questions();
        let new = [self.create(5, 1)?, self.create(6, 1)?, self.create(7, 1)?];
        self.hands.lab.pass(AMPLE_MS)?;
        self.demand(questions() - before == 6, "new groups do not share a round")?;
        self.demand(
            last(&new[0]) == last(&idle[2]),
            "a new group has a further entry",
        )?;
        self.expect_of(&new[0], true, "the group is new")?;

        self.boot(&[(4, Old)]);
        self.hands.lab.pass(1_000)?;
        let address = fleet.site.addresses.of(IDS[3]);
        let moved = async move { Ok(busy.change(Some((IDS[3], &address)), Some(IDS[2])).await) };
        let moved = self.call(1, moved)?;
        let is_refused = matches!(&moved, Err(Error::Refused(why)) if why.contains(REASON));
        self.demand(is_refused, &format!("the move has {moved:?}"))
    }

    fn boot(&mut self, releases: &[(u64, Release)]) {
        for &(id, release) in releases {
            lock(&self.fleet.state).releases.insert(NodeId(id), release);
            self.hands.boot(NodeId(id), Some(0));
        }
    }

    fn call<R: std::fmt::Debug + Send + 'static>(
        &mut self,
        id: u64,
        call: impl Future<Output = Result<R, Error>> + Send + 'static,
    ) -> Result<R, Failure> {
        match self.hands.call(NodeId(id), call)? {
            Some(Ok(result)) => Ok(result),
            failed => Err(self.hands.lab.failure(format!("no answer: {failed:?}"))),
        }
    }

    fn create(&mut self, group: u64, hosts: usize) -> Result<Member<Entries>, Failure> {
        let host = lock(&self.fleet.state).hosts[&IDS[0]].clone();
        self.call(1, async move {
            host.create_empty(GroupId(group), &IDS[..hosts]).await
        })
    }

    fn lists_n4(&self) -> bool {
        let leader = lock(&self.fleet.state).members[&IDS[0]].status();
        leader.raft.membership.contains(IDS[3])
    }

    /// Lets n1 lead for a while, and checks the writes of n1 and n2.
    fn expect(&mut self, has_bundles: bool, when: &str) -> Result<(), Failure> {
        self.hands.lab.pass(AMPLE_MS)?;
        let member = |id| lock(&self.fleet.state).members[id].clone();
        let members = [member(&IDS[0]), member(&IDS[1])];
        let first = members[0].clone();
        self.call(1, async move { first.transfer(Some(IDS[0])).await })?;
        self.hands.lab.pass(AMPLE_MS)?;
        (members.iter()).try_for_each(|member| self.expect_of(member, has_bundles, when))
    }

    fn expect_of(
        &mut self,
        member: &Member<Entries>,
        has_bundles: bool,
        when: &str,
    ) -> Result<(), Failure> {
        let is_packed = self.is_packed(member)?;
        let what = format!("{when}, but packing on {} is {is_packed}", member.id());
        self.demand(is_packed == has_bundles, &what)
    }

    fn is_packed(&mut self, member: &Member<Entries>) -> Result<bool, Failure> {
        let own = member.clone();
        let write = async move { own.write_many([0, 0]).await.into_iter().collect() };
        let entries: Vec<Index> = self.call(member.id().0, write)?;
        Ok(entries[0] == entries[1])
    }

    fn demand(&self, holds: bool, what: &str) -> Result<(), Failure> {
        let failure = || self.hands.lab.failure(format!("wrong switch: {what}"));
        holds.then_some(()).ok_or_else(failure)
    }
}
