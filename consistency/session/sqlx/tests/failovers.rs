//! Seeded sequences of switchovers, failovers and lag, while users write and read concurrently.

use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_test_kit::{Proxy, bound, seeds};
use tokio::task::JoinSet;

use crate::visitors::{self, Visitors};
use crate::*;

const USERS: usize = 8;

/// A primary and two standbys, each behind an address that stays.
struct Cluster {
    primary: Postgres,
    standbys: [Postgres; 2],
    addresses: [Proxy; 3],
}

#[derive(Clone)]
struct Customer {
    id: usize,
    user: User,
    /// The last value that this customer has written, or has seen after a loss.
    value: i64,
    /// Whether a failover has cut off the last write, and no read has reported it yet.
    has_lost: bool,
}

impl Cluster {
    async fn start() -> Option<Self> {
        let primary = start().await?;
        let accounts = format!(
            "grant pg_read_all_stats to app; \
             create table account as select generate_series(0, {USERS}) as id, 0::bigint as value; \
             grant all on account to app"
        );
        sql(&primary, &accounts).await;
        sql(&primary, &visitors::table()).await;
        let standbys = [primary.standby()?, primary.standby()?];
        let ports = [primary.port(), standbys[0].port(), standbys[1].port()];
        Some(Self {
            primary,
            standbys,
            addresses: ports.map(Proxy::start),
        })
    }

    /// What a process has that has just started.
    fn process(&self) -> PgReplicas {
        let [primary, first, second] = self.addresses.each_ref().map(Proxy::port);
        replicas(primary, &[first, second]).with_token_lifetime(Duration::from_secs(3_600))
    }

    async fn settle(&self) {
        for standby in &self.standbys {
            set(standby, "recovery_min_apply_delay = 0").await;
            catch_up(standby, &self.primary).await;
        }
    }

    /// Lets a process see each server, as it does under load.
    async fn show_to(&self, process: &PgReplicas) {
        let mut user = User::default();
        user.run(process, "select").await.unwrap();
        self.settle().await;
        for standby in &self.standbys {
            eventually("a read from each standby", async || {
                let mut reader = process.session(&user.0).reader().await.unwrap();
                let row = reader.fetch_one("select inet_server_port()").await.unwrap();
                (row.get::<i32, _>(0) == i32::from(standby.port())).then_some(())
            })
            .await;
        }
    }

    /// Does what the servers do every five minutes.
    async fn checkpoint(&self) {
        sql(&self.primary, "checkpoint").await;
        for standby in &self.standbys {
            catch_up(standby, &self.primary).await;
            sql(standby, "checkpoint").await;
        }
    }

    /// Promotes the first standby, and lets the second follow it. If the old primary `rejoins`, it
    /// is the next one to be promoted. Otherwise it is killed, and a new standby is added.
    /// Visitors make requests before, during and after the outage.
    async fn promote(self, rejoins: bool, processes: &[PgReplicas; 2], seed: u64) -> Self {
        let Self {
            primary: old,
            standbys: [primary, follower],
            addresses,
        } = self;
        let visitors = Visitors::start(processes, addresses[0].port(), seed);
        visitors.progress().await;
        visitors.expect_stop(rejoins);
        let stopped = if rejoins {
            Some(old.shut_down())
        } else {
            drop(old);
            None
        };
        visitors.progress().await;
        sql(&primary, "select pg_promote()").await;
        let source = format!("primary_conninfo = '{}'", primary.url());
        set(&follower, &source).await;
        let standbys = match stopped {
            Some(stopped) => [stopped.follow(&primary), follower],
            None => [follower, primary.standby().unwrap()],
        };
        for standby in &standbys {
            catch_up(standby, &primary).await;
        }
        let ports = [primary.port(), standbys[0].port(), standbys[1].port()];
        for (address, port) in addresses.iter().zip(ports) {
            address.move_to(port);
        }
        visitors.finish().await;
        // Open connections keep their server, so the pools would not reach each standby.
        let close = "select pg_terminate_backend(pid, 60000) from pg_stat_activity \
                     where usename = 'app'";
        for server in standbys.iter().chain([&primary]) {
            sql(server, close).await;
        }
        Self {
            primary,
            standbys,
            addresses,
        }
    }
}

impl Customer {
    fn new(id: usize) -> Self {
        Self {
            id,
            user: User::default(),
            value: 0,
            has_lost: false,
        }
    }

    async fn write(&mut self, replicas: &PgReplicas, value: i64) {
        let update = format!("update account set value = {value} where id = {}", self.id);
        self.user.run(replicas, &update).await.unwrap();
        self.value = value;
    }

    async fn try_read(&mut self, replicas: &PgReplicas) -> Result<i64, SessionError> {
        let session = replicas.session(&self.user.0);
        let select = format!("select value from account where id = {}", self.id);
        let found = match session.reader().await {
            Ok(mut reader) => Ok(reader.fetch_one(AssertSqlSafe(select)).await?.get(0)),
            Err(error) => Err(error),
        };
        self.user.0 = session.token().await;
        found
    }

    /// Expects one report after a loss, and otherwise the customer's own value.
    async fn read(&mut self, replicas: &PgReplicas) {
        if std::mem::take(&mut self.has_lost) {
            let report = self.try_read(replicas).await;
            let is_loss = matches!(report, Err(SessionError::Lost | SessionError::PossiblyLost));
            assert!(is_loss, "{}: {report:?}", self.id);
            self.value = self.try_read(replicas).await.unwrap();
        }
        assert_eq!(
            self.try_read(replicas).await.unwrap(),
            self.value,
            "{}",
            self.id
        );
    }
}

/// About half of the customers make requests at the same time. The others keep their old tokens.
async fn traffic(customers: &mut [Customer], processes: &[PgReplicas; 2], random: &mut SplitMix64) {
    let mut requests = JoinSet::new();
    for customer in customers.iter() {
        let mut random = SplitMix64::new(random.next_u64());
        let mut customer = customer.clone();
        let processes = processes.clone();
        requests.spawn(async move {
            for _ in 0..random.next_u64() % 2 * 8 {
                let number = random.next_u64();
                let process = &processes[(number % 2) as usize];
                if number % 6 < 2 {
                    customer.write(process, (number >> 1) as i64).await;
                } else {
                    customer.read(process).await;
                }
            }
            customer
        });
    }
    for customer in requests.join_all().await {
        let id = customer.id;
        customers[id] = customer;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_is_reported_once_and_nothing_else_is() {
    for seed in seeds(0..bound(1, 2)) {
        println!("seed {seed}");
        let Some(mut cluster) = Cluster::start().await else {
            return;
        };
        let mut random = SplitMix64::new(seed);
        let processes = [cluster.process(), cluster.process()];
        let mut customers = Vec::from_iter((0..USERS).map(Customer::new));
        let mut absent = Customer::new(USERS);
        absent.write(&processes[0], 1).await;
        for round in 0..bound(3, 7) {
            println!("round {round}");
            for process in &processes {
                cluster.show_to(process).await;
            }
            for standby in &cluster.standbys {
                let delay = random.next_u64() % 3 * 20;
                set(standby, &format!("recovery_min_apply_delay = {delay}")).await;
            }
            traffic(&mut customers, &processes, &mut random).await;
            cluster.settle().await;
            let mut witness = Customer::new(USERS - 1);
            witness
                .write(&processes[0], customers[USERS - 1].value)
                .await;
            cluster.settle().await;
            let is_lossy = round == 0 || round > 2 && random.next_u64().is_multiple_of(2);
            // The first two switchovers go there and back, within one period of checkpoints.
            let rejoins = !is_lossy && (round <= 2 || random.next_u64().is_multiple_of(2));
            if !rejoins {
                cluster.checkpoint().await;
                // The visitors lose their writes. No standby gets ahead of the promoted one.
                for standby in &cluster.standbys {
                    disconnect(standby).await;
                }
            }
            if is_lossy {
                for customer in &mut customers[..3] {
                    customer.read(&processes[0]).await;
                    customer.write(&processes[1], -round - 1).await;
                    customer.has_lost = true;
                }
            }
            cluster = cluster
                .promote(rejoins, &processes, random.next_u64())
                .await;
            // A new process accepts a token from just before the failover.
            witness.read(&cluster.process()).await;
        }

        // A new process cannot judge a token from several failovers ago, until that has expired.
        let doubt = absent.clone().try_read(&cluster.process()).await;
        assert!(
            matches!(doubt, Err(SessionError::PossiblyLost)),
            "{doubt:?}"
        );
        let forgetful = cluster.process().with_token_lifetime(Duration::ZERO);
        absent.clone().read(&forgetful).await;
        for customer in customers.iter_mut().chain([&mut absent]) {
            customer.read(&processes[customer.id % 2]).await;
        }
    }
}
