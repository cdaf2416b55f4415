//! A leader in a process of its own is killed. The followers never reach their election timeout, so
//! only the closed port can make them replace it.

use std::env;
use std::future::pending;
use std::path::Path;

use quorate_raft::{GroupId, Groups};
use quorate_test_kit::{Process, this_test};

use super::*;

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const GROUP: GroupId = GroupId(7);
const NEVER: Duration = Duration::from_secs(3_600);
const HEARTBEAT: Duration = Duration::from_millis(50);

const PLAN: &str = "FAILOVER_PLAN";

#[derive(Clone, Copy, Deserialize, PartialEq, Serialize)]
enum Driver {
    Member,
    Groups,
}

#[derive(Deserialize, Serialize)]
struct Plan {
    driver: Driver,
    reads_on_a_lease: bool,
    directory: String,
    addresses: [String; 3],
}

impl Plan {
    fn settings(&self, at: usize) -> Settings {
        let data = Path::new(&self.directory).join(at.to_string());
        let mut settings = Settings::new(IDS[at], data, &self.addresses[at]);
        settings.founders = IDS.into_iter().zip(self.addresses.clone()).collect();
        settings.timeout = PATIENCE;
        // A new group needs no timeout for its first election, but a new cluster does.
        let timeout = if at == 0 && self.driver == Driver::Member {
            Duration::from_secs(2)
        } else {
            NEVER
        };
        settings.tune(move |options| {
            options.raft.election_timeout = timeout;
            options.raft.heartbeat_interval = HEARTBEAT;
        });
        settings
    }
}

/// Leads, adds 1, and waits to be killed.
#[tokio::test]
#[ignore = "the body of a child process"]
async fn lead_until_killed() {
    let plan: Plan = serde_json::from_str(&env::var(PLAN).unwrap()).unwrap();
    let (leader, _host) = match plan.driver {
        Driver::Member => (Member::start(plan.settings(0)).await.unwrap(), None),
        Driver::Groups => {
            let host = Groups::open(plan.settings(0)).await.unwrap();
            let created = host.create(GROUP, &IDS, Counter::default()).await;
            (created.unwrap(), Some(host))
        }
    };
    leader.ready().await.unwrap();
    eventually("the leadership", async || {
        let _ = leader.transfer(Some(IDS[0])).await;
        (leader.status().raft.role == Role::Leader).then_some(())
    })
    .await;
    if plan.reads_on_a_lease {
        let served = async || leader.read(ReadLevel::Lease, |_, at| at.level_served).await;
        assert_eq!(served().await.unwrap(), ReadLevel::Linearizable);
        let is_on_lease = async || (served().await.unwrap() == ReadLevel::Lease).then_some(());
        eventually("a lease", is_on_lease).await;
    }
    leader.write(Command::Add(1)).await.unwrap();
    pending::<()>().await;
}

struct Survivors {
    members: Vec<Member<Counter>>,
    _hosts: Vec<Groups<Counter>>,
    _directory: TempDir,
}

async fn kill_the_leader(driver: Driver, reads_on_a_lease: bool) -> Survivors {
    let directory = tempfile::tempdir().unwrap();
    let plan = Plan {
        driver,
        reads_on_a_lease,
        directory: directory.path().to_str().unwrap().to_owned(),
        addresses: IDS.map(|_| free_address().to_string()),
    };
    let mut members = Vec::new();
    let mut hosts = Vec::new();
    for settings in [1, 2].map(|at| plan.settings(at)) {
        match driver {
            Driver::Member => members.push(Member::start(settings).await.unwrap()),
            Driver::Groups => hosts.push(Groups::open(settings).await.unwrap()),
        }
    }
    let mut command = this_test("member::failover::lead_until_killed");
    let mut leader = Process::start(command.env(PLAN, serde_json::to_string(&plan).unwrap()));
    for host in &hosts {
        members.push(eventually("the group", async || host.get(GROUP)).await);
    }
    // Each read is a round trip, after which a follower knows more about the leader's leases.
    for member in members.iter().cycle().take(6) {
        let has_added = async || (sum(member).await == 1).then_some(());
        eventually("the write of the leader", has_added).await;
    }
    leader.kill();
    Survivors {
        members,
        _hosts: hosts,
        _directory: directory,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_is_replaced_without_a_timeout() {
    for driver in [Driver::Member, Driver::Groups] {
        let survivors = kill_the_leader(driver, false).await;
        let sum = survivors.members[0].write(Command::Add(1)).await;
        assert_eq!(sum.unwrap(), 2);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_lease_read_the_followers_keep_their_promises() {
    for driver in [Driver::Member, Driver::Groups] {
        let survivors = kill_the_leader(driver, true).await;
        // Without a promise, each follower would have had many turns meanwhile.
        tokio::time::sleep(20 * HEARTBEAT).await;
        for member in &survivors.members {
            let status = member.status().raft;
            assert_eq!((status.role, status.leader), (Role::Follower, Some(IDS[0])));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sole_voter_restarts_without_a_timeout() {
    let directory = tempfile::tempdir().unwrap();
    let address = free_address().to_string();
    let settings = |name: &str, timeout: Duration| {
        let mut settings = Settings::new(IDS[0], directory.path().join(name), &address);
        settings.founders = [(IDS[0], address.clone())].into();
        settings.timeout = PATIENCE;
        settings.tune(move |options| {
            options.raft.election_timeout = timeout;
            options.raft.heartbeat_interval = HEARTBEAT;
        });
        settings
    };
    // A first start waits for the members of an earlier cluster.
    for (sum, timeout) in [(1, 2 * HEARTBEAT), (2, NEVER), (3, NEVER)] {
        let member = Member::<Counter>::start(settings("member", timeout)).await;
        let member = member.unwrap();
        assert_eq!(member.write(Command::Add(1)).await.unwrap(), sum);
        stop(&member).await;

        let host = Groups::open(settings("host", timeout)).await.unwrap();
        if sum == 1 {
            let created = host.create(GROUP, &IDS[..1], Counter::default()).await;
            created.unwrap();
        }
        let group = eventually("the group", async || host.get(GROUP)).await;
        assert_eq!(group.write(Command::Add(1)).await.unwrap(), sum);
        host.shutdown().await;
    }
}
