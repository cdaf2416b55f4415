//! The groups of a host share its questions about the time, but each follows its own members.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use quorate_raft::{App, Context, GroupId, Groups, NodeId, Settings, StoreError, seam};
use quorate_raft_node::Parcel;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::{Computer, Network, lock};
use quorate_sim::{Failure, Faults};
use serde::{Deserialize, Serialize};

use super::HOSTS;
use crate::site::{Hands, Site, TIMEOUT, tune};
use crate::wall_clock::{Ahead, Lead};

const DAY: Duration = Duration::from_hours(24);
/// The second byte of a question about the time.
const CLOCK_TOPIC: u8 = 4;

/// Responds with the time of the command, in seconds since 1970.
#[derive(Default, Deserialize, Serialize)]
struct Clock;

impl App for Clock {
    type Command = ();
    type Response = u64;

    fn apply(&mut self, (): ()) -> Result<u64, StoreError> {
        unreachable!("`apply_in` takes its place")
    }

    fn apply_in(&mut self, (): (), context: &Context) -> Result<u64, StoreError> {
        let time = context.time().duration_since(SystemTime::UNIX_EPOCH);
        Ok(time?.as_secs())
    }
}

#[derive(Default)]
struct World {
    site: Site,
    hosts: Mutex<BTreeMap<NodeId, Groups<Clock>>>,
    /// That of the second and the third host.
    lead: Lead,
    questions: AtomicUsize,
}

async fn host(world: Arc<World>, computer: Computer, network: Network<Parcel>) {
    let id = computer.id();
    let site = &world.site;
    let address = site.addresses.of(id);
    let mut settings = Settings::new(id, "/data", &address);
    settings.founders = site.addresses.table(HOSTS);
    settings.timeout = TIMEOUT;
    settings.tune(|options| tune(options, 0));
    let transport = (site.addresses).listen(&computer, &network, settings.founders.clone());
    let mut around = site.world(&computer);
    if HOSTS[1..3].contains(&id) {
        around.env = Arc::new(Ahead(around.env, Arc::clone(&world.lead)));
    }
    let (groups, answer) = seam::open_groups(&settings, around, transport).unwrap();
    lock(&world.hosts).insert(id, groups);
    let counted = Arc::clone(&world);
    let answer = move |origin, request: Bytes| {
        let is_question = request[1] == CLOCK_TOPIC;
        (counted.questions).fetch_add(is_question.into(), Ordering::Relaxed);
        answer(origin, request)
    };
    site.ports.serve_at(address, computer, Arc::new(answer));
}

fn script(world: &World, mut hands: Hands<'_>) -> Result<(), Failure> {
    hands.lab.calm();
    for id in HOSTS {
        let volume = hands.new_volume(id);
        hands.boot(id, Some(volume));
    }
    hands.lab.pass(1_000)?;
    let first = lock(&world.hosts)[&HOSTS[0]].clone();
    // The odd groups lack the two hosts whose clocks are set forward.
    let groups = (0..6).map(GroupId);
    for id in groups.clone() {
        let hosts = [&HOSTS[..3], &[HOSTS[0], HOSTS[3]]][id.0 as usize % 2].to_vec();
        let host = first.clone();
        let create = async move { host.create_empty(id, &hosts).await.map(drop) };
        hands.call(HOSTS[0], create)?.unwrap().unwrap();
    }
    let today = hands.outside.env().wall().as_nanos() / 1_000_000_000;
    for days in [1, 2] {
        *lock(&world.lead) = days * DAY;
        // The last answers have expired by then.
        hands.lab.pass(10_000)?;
        world.questions.store(0, Ordering::Relaxed);
        for id in groups.clone() {
            let mut write = || {
                let member = first.get(id).unwrap();
                hands.call(HOSTS[0], async move { member.write(()).await })
            };
            // A write does not wait for a survey if the member has an older result.
            write()?.unwrap().unwrap();
            let time = write()?.unwrap().unwrap();
            let expected = if id.0 % 2 == 0 { days } else { 0 };
            assert_eq!((time - today) / DAY.as_secs(), u64::from(expected), "{id}");
        }
        assert_eq!(world.questions.load(Ordering::Relaxed), HOSTS.len() - 1);
    }
    Ok(())
}

#[test]
fn a_host_asks_each_clock_once_and_each_group_follows_its_own_members() {
    let world = Arc::new(World::default());
    let own = Arc::clone(&world);
    let plan = Plan {
        nodes: HOSTS.len() as u64,
        faults: Faults::NONE,
        ..crate::plan_of(0)
    };
    let run = world.site.run(
        (0, &plan, None),
        Box::new(move |computer, network| Box::pin(host(Arc::clone(&own), computer, network))),
        &|hands| script(&world, hands),
    );
    run.unwrap();
}
