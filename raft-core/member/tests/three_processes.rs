//! A cluster from end to end: three processes with real sockets and disks, configured by variables.
#![allow(clippy::disallowed_types, reason = "starts programs")]

use std::future::pending;
use std::process::Stdio;

use quorate_raft::{App, Client, ClientSettings, Member, Settings, StoreError};
use quorate_test_kit::{PATIENCE, Process, nowhere, this_test};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::task::JoinSet;

const CALLERS: u64 = 8;
const WRITES_PER_CALLER: u64 = 10;

#[derive(Default, Deserialize, Serialize)]
struct Counter(u64);

impl App for Counter {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.0 += more;
        Ok(self.0)
    }
}

#[tokio::test]
#[ignore = "the program of a member"]
async fn member() {
    let mut settings = Settings::from_env().unwrap();
    // A member that was down needs a snapshot.
    settings.tune(|options| {
        options.snapshot_every = 30;
        options.keep_entries = 5;
    });
    let member = Member::<Counter>::start(settings).await.unwrap();
    member.run_until(pending::<()>()).await.unwrap();
}

struct Cluster {
    directory: TempDir,
    addresses: [String; 3],
}

impl Cluster {
    fn start(&self, id: usize) -> Process {
        let [one, two, three] = &self.addresses;
        let mut member = this_test("member");
        member.env("QUORATE_ID", id.to_string());
        member.env("QUORATE_FOUNDERS", format!("1={one},2={two},3={three}"));
        member.env("QUORATE_FOUND", "all");
        member.env("QUORATE_DATA", self.directory.path().join(id.to_string()));
        Process::start(member.stdout(Stdio::null()))
    }
}

/// Starts callers that each add 1 several times, and return the sums that they got.
fn count(client: &Client<Counter>) -> JoinSet<Vec<u64>> {
    let caller = async |client: Client<Counter>| {
        let mut sums = Vec::new();
        for _ in 0..WRITES_PER_CALLER {
            sums.push(client.write(1).await.unwrap());
        }
        sums
    };
    (0..CALLERS).map(|_| caller(client.clone())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_write_runs_once_while_the_members_are_killed() {
    let cluster = Cluster {
        directory: tempfile::tempdir().unwrap(),
        addresses: [(); 3].map(|()| nowhere()),
    };
    let mut members = [1, 2, 3].map(|id| cluster.start(id));
    let mut settings = ClientSettings::new(&cluster.addresses);
    settings.timeout = PATIENCE;
    let client = Client::<Counter>::new(settings).unwrap();
    let mut sums = count(&client).join_all().await.concat();

    // Each majority in turn: it needs the member that was killed before.
    for id in 1..=3 {
        let callers = count(&client);
        sums.push(client.write(1).await.unwrap());
        members[id - 1].kill();
        sums.extend(callers.join_all().await.concat());
        sums.extend(count(&client).join_all().await.concat());
        members[id - 1] = cluster.start(id);
    }
    members.iter_mut().for_each(Process::kill);
    let _restarted = [1, 2, 3].map(|id| cluster.start(id));
    sums.extend(count(&client).join_all().await.concat());

    // A lost write would repeat a sum, and a repeated write would skip one.
    sums.sort_unstable();
    assert_eq!(sums, Vec::from_iter(1..=sums.len() as u64));
}
