//! The life of a ledger under faults: a first state, an upgrade with a way back, backups, and a
//! restore. After the faults, a planted difference must be found, and a majority is lost.
//!
//! Each migration must run once, and time never goes back, even with a wall clock that is a year
//! ahead. A restore has each write before its backup, and higher tokens. Only the planted
//! difference may be reported.

mod program;
mod users;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft::{Admin, ClientSettings, Error, Member, ReadLevel};
use quorate_raft_node::env::Env;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Computer, Ports, Report, lock};
use quorate_sim::Failure;

use super::app::{Command, Entry, First, InMemory, Ledger, OnDisk, Release, Second};
use super::record::{Installed, check, with};
use super::{Setup, callers, has_settled};
use crate::site::{Hands, Site, TIMEOUT};

const YEAR: Duration = Duration::from_secs(365 * 86_400);
/// With stamps that are further behind it than this, the cluster's time moves in steps.
const MAX_LAG: Duration = Duration::from_secs(10);
const MAX_STEP: Duration = Duration::from_secs(300);
/// The number of commands in a first state.
const FIRST_COUNT: u64 = 3;
/// Enough writes for many comparisons of responses.
const MANY: u64 = 260;

/// What the script, the members and their users share.
struct Life {
    seed: u64,
    site: Site,
    setup: Arc<Setup>,
    ids: Vec<NodeId>,
    has_first_state: bool,
    /// Its calendar is a year ahead.
    ahead: Option<NodeId>,
    /// The most by which the other calendars are wrong, if that is known.
    skew: Option<Duration>,
    stage: Mutex<Stage>,
}

#[derive(Default)]
struct Stage {
    images: BTreeMap<NodeId, Image>,
    /// Whether the members that start now would bootstrap the cluster in format 1.
    begins_in_format_1: bool,
    /// Each file with its number of commands.
    backups: Vec<(Vec<u8>, u64)>,
    restored: Option<Vec<u8>>,
    /// The ids of numbered commands, by their places. Each id is also the writer.
    numbered: BTreeMap<u64, u64>,
    /// The newest `Member` of each computer.
    members: BTreeMap<NodeId, Box<dyn std::any::Any + Send>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Image {
    Old,
    /// The new program with `hold_version`.
    Held,
    New,
}

/// Runs a seed: in memory if it is even, and otherwise on disk.
pub(crate) fn operations(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    if seed.is_multiple_of(2) {
        run::<InMemory<First>, InMemory<Second>>(seed, plan, trace)
    } else {
        run::<OnDisk<First>, OnDisk<Second>>(seed, plan, trace)
    }
}

fn run<Old: Ledger, New: Ledger>(
    seed: u64,
    plan: &Plan,
    trace: Option<&mut Vec<String>>,
) -> Result<Report, Failure> {
    let life = Arc::new(Life::new(seed, plan));
    let _record = Installed::new(Arc::clone(&life.setup.settings));
    let shared = Arc::clone(&life);
    let main = Box::new(move |computer, network| {
        program::start::<Old, New>(computer, network, Arc::clone(&shared))
    });
    life.site.run((seed, plan, trace), main, &|hands| {
        let mut script = Script { hands, life: &life };
        script.found::<New>()?;
        script.upgrade::<Old>()?;
        script.restore()?;
        script.examine::<New>()?;
        if life.ids.len() > 1 {
            script.plant::<New>()?;
        }
        Ok(())
    })
}

impl Life {
    fn new(seed: u64, plan: &Plan) -> Self {
        let site = Site::default();
        let mut random = SplitMix64::new(seed.rotate_left(16));
        let setup = Setup {
            ports: site.ports.clone(),
            timeout: TIMEOUT,
            pause: Duration::from_millis(800),
            has_small_limit: false,
            ..Setup::new(seed, plan)
        };
        let beginning = random.below(3);
        Self {
            seed,
            site,
            ids: (1..=plan.nodes).map(NodeId).collect(),
            has_first_state: beginning == 0,
            ahead: (plan.nodes > 1 && random.below(3) == 0).then(|| NodeId(1 + random.below(2))),
            skew: (setup.settings.has_steady_clocks).then_some(plan.faults.clock_offset),
            setup: Arc::new(setup),
            stage: Mutex::new(Stage {
                begins_in_format_1: beginning == 1,
                ..Stage::default()
            }),
        }
    }

    fn has_right_calendars(&self) -> bool {
        self.ahead.is_none() && self.skew.is_some_and(|skew| skew < TIMEOUT)
    }

    /// How far the cluster's time may be from a wall clock, by the contract of `Context::time`.
    fn max_time_error(&self) -> Duration {
        let skew = self.skew.unwrap_or(YEAR / 2);
        // Once the time is ahead of all wall clocks, it can still take a step for each later clock
        // that stamps a command.
        let steps = if skew > MAX_LAG {
            self.ids.len() - 1
        } else {
            0
        };
        skew + MAX_STEP * steps as u32 + TIMEOUT
    }

    fn member<A: Ledger>(&self, id: NodeId) -> Option<Member<A>> {
        lock(&self.stage).members.get(&id)?.downcast_ref().cloned()
    }

    fn admin(&self, outside: &Computer, ids: &[NodeId]) -> Admin {
        let settings = ClientSettings::new(ids.iter().copied().map(Ports::address));
        Admin::on(self.site.ports.link(outside, TIMEOUT), settings)
    }
}

struct Script<'a, 'b> {
    hands: Hands<'a>,
    life: &'b Arc<Life>,
}

impl Script<'_, '_> {
    fn found<A: Ledger>(&mut self) -> Result<(), Failure> {
        let life = self.life;
        let outside = self.hands.outside.clone();
        with(|record| record.computers.insert(outside.id(), outside.clone()));
        if life.has_first_state {
            self.hands.count("a cluster has a first state");
            with(|record| record.applied = vec![0; FIRST_COUNT as usize]);
        }
        for &id in &life.ids {
            self.hands.new_volume(id);
            self.boot(id, Image::Old)?;
        }
        outside.spawn(users::follow::<A>(outside.clone(), Arc::clone(life)));
        outside.spawn(users::operate(outside.clone(), Arc::clone(life)));
        self.hands.pass_up_to(5_000)
    }

    /// All members get the new program, and one of them returns to the old one for a while.
    fn upgrade<Old: Ledger>(&mut self) -> Result<(), Failure> {
        let first = self.life.ids[0];
        let mut holder = self.hands.pick(&self.life.ids);
        let leader = (self.life.member::<Old>(first)).and_then(|it| it.status().raft.leader);
        if self.life.has_first_state && leader.is_none() {
            // The cluster may not exist yet. It begins at the version that this founder announces.
            holder = first;
        }
        with(|record| record.is_held = true);
        lock(&self.life.stage).begins_in_format_1 = false;
        for &id in &self.life.ids {
            self.boot(
                id,
                if id == holder {
                    Image::Held
                } else {
                    Image::New
                },
            )?;
        }
        self.hands.pass_up_to(3_000)?;
        self.boot(holder, Image::Old)?;
        with(|record| record.is_held = false);
        self.boot(holder, Image::New)?;
        self.hands.pass_up_to(5_000)
    }

    /// All volumes are lost.
    fn restore(&mut self) -> Result<(), Failure> {
        let life = self.life;
        if lock(&life.stage).backups.is_empty() {
            self.hands.lab.calm();
            self.settle()?;
            let outside = self.hands.outside.clone();
            let life = Arc::clone(life);
            self.call(async move { users::download(&outside, &life).await })?;
        } else {
            self.hands.count("a restore meets faults");
        }
        for &id in &life.ids {
            self.hands.boot(id, None);
        }
        // The calls to the old cluster end.
        self.hands.lab.pass(20_000)?;
        let mut stage = lock(&life.stage);
        let chosen = self.hands.random.below(stage.backups.len() as u64);
        let (file, count) = stage.backups.swap_remove(chosen as usize);
        stage.restored = Some(file);
        stage.numbered.retain(|place, _| *place <= count);
        drop(stage);
        with(|record| record.restore(count));
        for &id in &life.ids {
            self.hands.new_volume(id);
            self.boot(id, Image::New)?;
        }
        self.hands.pass_up_to(6_000)?;
        self.hands.lab.calm();
        self.settle()
    }

    /// The restored cluster knows the writers' numbers and the time, and reaches the new version.
    fn examine<A: Ledger>(&mut self) -> Result<(), Failure> {
        let life = self.life;
        let outside = self.hands.outside.clone();
        // The last calls of the operator end.
        self.hands.lab.pass(6_000)?;
        let numbered = lock(&life.stage).numbered.clone();
        for (place, id) in numbered {
            assert_eq!(self.write::<A>(users::numbered(id))?, place);
            self.hands.count("a number outlives a restore");
        }
        let novelty = A::Release::NOVELTY;
        let place = self.write::<A>(Entry {
            novelty,
            ..callers::entry(&outside)
        })?;
        let time = with(|record| record.stamps[&place].time);
        let time = time.duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let error = time.abs_diff(Duration::from_nanos(outside.wall().as_nanos()));
        if error > life.max_time_error() {
            return Err(self.hands.lab.failure(format!("wrong time: by {error:?}")));
        }
        let admin = life.admin(&outside, &life.ids);
        self.call(async move { admin.upgrade_encoding().await })?;
        self.hands.lab.pass(500)?;
        let admin = life.admin(&outside, &life.ids);
        let report = self.call(async move { admin.status().await })?;
        assert_eq!((report.state_version, report.encoding), (Some(2), Some(2)));
        assert_eq!(report.members.len(), life.ids.len());
        Ok(())
    }

    /// A follower gets another state. It is found and removed, or lost with all other followers.
    fn plant<A: Ledger>(&mut self) -> Result<(), Failure> {
        let life = self.life;
        let outside = self.hands.outside.clone();
        let leader = life.ids[0];
        let flawed = self.hands.pick(&life.ids[1..]);
        let admin = || life.admin(&outside, &[leader]);
        let member = |id| life.member::<A>(id).unwrap();
        let own = admin();
        assert_eq!(
            self.call(async move { own.transfer(Some(leader)).await })?,
            leader
        );
        with(|record| record.flawed = Some(flawed));
        let own = member(flawed);
        let planted = async move {
            own.read(ReadLevel::Linearizable, |app, _| app.flaw().set(true))
                .await
        };
        self.hands.call(flawed, planted)?.unwrap().unwrap();
        // Each write waits for the flawed member, so that no snapshot mends it.
        for _ in 0..MANY {
            if member(leader).status().diverged.is_empty() {
                let own = member(flawed);
                self.hands.call(flawed, async move {
                    own.write(Command::Count).await?;
                    own.write(Command::Count).await
                })?;
            }
        }
        if member(leader).status().diverged.is_empty() {
            return Err(self
                .hands
                .lab
                .failure(format!("no alarm: {flawed} differs")));
        }
        self.hands.count("a different response is found");
        if A::IN_MEMORY.is_some() {
            let own = admin();
            assert_eq!(self.call(async move { own.verify().await })?, [flawed]);
            self.hands.count("a different state is found");
        }
        self.hands.lab.pass(1_500)?;
        // With fewer members, the restart would cause an election.
        if life.ids.len() > 2 && member(flawed).status().mark().is_some() {
            self.hands.boot(flawed, Some(life.site.volumes(flawed) - 1));
            let is_marked = |it: Member<A>| it.status().mark().is_some();
            let marked = || {
                life.member::<A>(flawed)
                    .is_some_and(is_marked)
                    .then_some(())
            };
            self.wait_for(&|| marked().ok_or_else(|| format!("{flawed} has lost its mark")))?;
            self.hands.count("a mark outlasts a restart");
            let own = member(flawed);
            let calls = async move {
                let read = own.read(ReadLevel::Linearizable, |app, _| app.count());
                [read.await, own.write(Command::Count).await]
            };
            for result in self.hands.call(flawed, calls)?.unwrap() {
                assert!(matches!(result, Err(Error::NotDone(_))), "{result:?}");
            }
        }
        let own = admin();
        if life.has_right_calendars() && self.hands.pick(&[true, false]) {
            for &id in &life.ids[1..] {
                self.hands.boot(id, None);
            }
            self.hands.lab.pass(3_000)?;
            self.call(async move { own.recover(None).await })?;
            self.hands.count("an operator recovers the cluster");
        } else {
            self.call(async move { own.change(None, Some(flawed)).await })?;
            self.hands.count("an operator removes a member");
        }
        self.write::<A>(callers::entry(&outside))?;
        assert_eq!(member(leader).status().diverged, []);
        Ok(())
    }

    /// Restarts a computer on its newest volume.
    fn boot(&mut self, id: NodeId, image: Image) -> Result<(), Failure> {
        lock(&self.life.stage).images.insert(id, image);
        self.hands.boot(id, Some(self.life.site.volumes(id) - 1));
        self.hands.pass_up_to(1_000)
    }

    fn settle(&mut self) -> Result<(), Failure> {
        let ids = &self.life.ids;
        self.wait_for(&|| with(|record| has_settled(record, ids)))
    }

    fn wait_for<R>(&mut self, look: &dyn Fn() -> Result<R, String>) -> Result<R, Failure> {
        for _ in 0..2_000 {
            self.hands.lab.pass(50)?;
            if let Ok(found) = look() {
                return Ok(found);
            }
        }
        look().map_err(|what| self.hands.lab.failure(what))
    }

    /// Makes a call from outside after the faults. It must succeed.
    fn call<R: Send + 'static>(
        &mut self,
        call: impl Future<Output = Result<R, Error>> + Send + 'static,
    ) -> Result<R, Failure> {
        let (sender, result) = std::sync::mpsc::channel();
        (self.hands.outside).spawn(async move { drop(sender.send(call.await)) });
        let result =
            self.wait_for(&|| result.try_recv().map_err(|_| "never ends: a call".into()))?;
        result.map_err(|error| self.hands.lab.failure(format!("call fails: {error}")))
    }

    fn write<A: Ledger>(&mut self, entry: Entry<A::Release>) -> Result<u64, Failure> {
        let client = callers::new_client::<A>(&self.hands.outside, &self.life.setup);
        let place = self.call(async move { client.write(Command::Add(entry)).await })?;
        check(|record| record.acknowledge(entry.id, place, 0));
        Ok(place)
    }
}
