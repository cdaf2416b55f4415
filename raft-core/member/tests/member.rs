//! Members and clients in one process, over TCP.
#![allow(clippy::disallowed_methods, reason = "the tests use files and sleep")]

mod admin;
mod agreement;
mod apps;
mod backups;
mod bundles;
mod callers;
mod calls;
mod certificates;
mod clients;
mod connections;
mod consumers;
mod duplicates;
mod edits;
mod failover;
mod gauges;
mod growth;
mod handles;
mod init;
mod joins;
mod leading;
mod lost;
mod migrations;
mod misread;
mod packing;
mod ports;
mod progress;
mod recovery;
mod replicas;
mod samples;
mod slips;
mod slow;
mod stored;
mod upgrades;
mod waits;

use std::fmt::Debug;
use std::time::Duration;

use quorate_raft::{
    App, Client, ClientSettings, Error, Founding, Member, NodeId, ReadLevel, Role, Settings,
    StoreError, Stored,
};
use quorate_test_kit::{PATIENCE, eventually, free_address, soon, until};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);

#[derive(Default, Deserialize, Serialize)]
struct Counter(u64);

#[derive(Deserialize, Serialize)]
enum Command {
    Add(u64),
    Get,
    AddLength(String),
    #[serde(skip_deserializing)]
    Unreadable,
}

impl App for Counter {
    type Command = Command;
    type Response = u64;

    fn apply(&mut self, command: Command) -> Result<u64, StoreError> {
        self.0 += match command {
            Command::Add(more) => more,
            Command::AddLength(text) => text.len() as u64,
            Command::Get | Command::Unreadable => 0,
        };
        Ok(self.0)
    }

    fn query(&self, command: &Command) -> Result<Option<u64>, StoreError> {
        Ok(matches!(command, Command::Get).then_some(self.0))
    }
}

/// The directories and addresses of the members 1 to 5.
struct Cluster {
    directory: TempDir,
    addresses: [String; 5],
    founders: u64,
}

impl Cluster {
    fn of(founders: u64) -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            addresses: [(); 5].map(|()| free_address().to_string()),
            founders,
        }
    }

    fn address(&self, id: u64) -> String {
        self.addresses[id as usize - 1].clone()
    }

    /// A member that is no founder knows no other member.
    fn settings(&self, id: u64) -> Settings {
        let data = self.directory.path().join(id.to_string());
        let mut settings = Settings::new(NodeId(id), data, self.address(id));
        if id <= self.founders {
            let founders = (1..=self.founders).map(|id| (NodeId(id), self.address(id)));
            settings.founders = founders.collect();
        }
        settings.timeout = PATIENCE;
        settings.tune(|options| {
            options.raft.election_timeout = ELECTION_TIMEOUT;
            options.raft.heartbeat_interval = ELECTION_TIMEOUT / 5;
        });
        settings
    }

    async fn start<A: Stored>(&self, id: u64) -> Member<A> {
        Member::start(self.settings(id)).await.unwrap()
    }

    async fn found<A: Stored>(&self) -> Vec<Member<A>> {
        let mut members = Vec::new();
        for id in 1..=self.founders {
            members.push(self.start(id).await);
        }
        members
    }

    /// Lets member 1 bootstrap alone, and restarts it so that it takes further members.
    async fn start_first<A: Stored>(&self) -> Member<A> {
        let_grow(self.start(1).await, self.settings(1)).await
    }

    /// Starts a member with settings that never bootstrap.
    async fn resume<A: Stored>(&self, id: u64) -> Member<A> {
        let mut settings = self.settings(id);
        settings.founding = Founding::Never;
        Member::start(settings).await.unwrap()
    }

    fn client_settings(&self) -> ClientSettings {
        let mut settings = ClientSettings::new(&self.addresses[..self.founders as usize]);
        settings.timeout = PATIENCE;
        settings
    }

    fn client<A: App>(&self) -> Client<A> {
        Client::new(self.client_settings()).unwrap()
    }
}

/// Restarts the only member of a cluster, so that it takes further members.
async fn let_grow<A: Stored>(alone: Member<A>, mut settings: Settings) -> Member<A> {
    alone.ready().await.unwrap();
    stop(&alone).await;
    settings.founding = Founding::Never;
    let first = Member::start(settings).await.unwrap();
    first.ready().await.unwrap();
    first
}

/// The place of a member that leads, or has just led.
async fn leader<A: Stored>(members: &[Member<A>]) -> usize {
    let leads = |member: &Member<A>| member.status().raft.role == Role::Leader;
    eventually("a leader", async || members.iter().position(leads)).await
}

async fn sum(member: &Member<Counter>) -> u64 {
    let read = member.read(ReadLevel::Linearizable, |counter, _| counter.0);
    read.await.unwrap()
}

async fn stop<A: Stored>(member: &Member<A>) {
    soon("a shutdown", member.shutdown()).await.unwrap();
}

/// Repeats a call that cannot run. On a busy machine, a client misses the first refusal, and cannot
/// know that.
async fn certain<T>(call: impl AsyncFn() -> Result<T, Error>) -> Result<T, Error> {
    let is_certain = |result: &Result<T, Error>| !matches!(result, Err(Error::Unknown(_)));
    eventually("an answer", async || Some(call().await).filter(is_certain)).await
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, Error>, expected: &str) {
    let is_expected = matches!(&result, Err(Error::Refused(why)) if why.contains(expected));
    assert!(is_expected, "{result:?}");
}
