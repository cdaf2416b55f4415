//! Hosts in one process, over TCP, and the states of their groups.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_raft::{
    Admin, App, Client, ClientSettings, Error, GroupId, Groups, Member, NodeId, Note, ReadLevel,
    Rest, Settings, StoreError, Stored,
};
use quorate_test_kit::{PATIENCE, eventually, free_address, soon, until};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

pub(super) const GROUP: GroupId = GroupId(7);
pub(super) const FIRST: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Only the hosts 1 to 3 are in the table of addresses.
pub(super) struct Hosts<A> {
    directory: TempDir,
    addresses: BTreeMap<u64, String>,
    running: BTreeMap<u64, Groups<A>>,
}

impl<A: Stored> Hosts<A> {
    pub(super) async fn start(count: u64) -> Self {
        let mut hosts = Self {
            directory: tempfile::tempdir().unwrap(),
            addresses: (1..=5).map(|id| (id, free_address().to_string())).collect(),
            running: BTreeMap::new(),
        };
        for id in 1..=count {
            hosts.open(id).await;
        }
        hosts
    }

    pub(super) fn settings(&self, id: u64) -> Settings {
        let mut settings = Settings::new(NodeId(id), self.path(id), self.address(id));
        settings.founders = FIRST.map(|id| (id, self.address(id.0).to_owned())).into();
        settings.timeout = PATIENCE;
        settings.tune(|options| {
            options.raft.election_timeout = Duration::from_millis(400);
            options.raft.heartbeat_interval = Duration::from_millis(80);
        });
        settings
    }

    pub(super) async fn open(&mut self, id: u64) {
        self.open_with(self.settings(id)).await;
    }

    pub(super) async fn open_with(&mut self, settings: Settings) {
        let id = settings.id.0;
        self.running
            .insert(id, Groups::open(settings).await.unwrap());
    }

    pub(super) async fn stop(&mut self, id: u64) {
        soon("a shutdown", self.running.remove(&id).unwrap().shutdown()).await;
    }

    pub(super) async fn wipe(&mut self, id: u64) {
        self.stop(id).await;
        fs::remove_dir_all(self.path(id)).unwrap();
    }

    pub(super) fn change_address(&mut self, id: u64) {
        self.addresses.insert(id, free_address().to_string());
    }

    /// Stops all hosts, repairs their disks, and opens them again.
    pub(super) async fn restart(&mut self) {
        let ids = Vec::from_iter(self.running.keys().copied());
        for &id in &ids {
            self.stop(id).await;
            let _ = fs::remove_file(self.path(id).join(BROKEN));
        }
        for id in ids {
            self.open(id).await;
        }
    }

    pub(super) fn path(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub(super) fn address(&self, id: u64) -> &str {
        &self.addresses[&id]
    }

    pub(super) fn host(&self, id: u64) -> &Groups<A> {
        &self.running[&id]
    }

    pub(super) fn member(&self, id: u64) -> Member<A> {
        self.host(id).get(GROUP).unwrap()
    }

    pub(super) fn client(&self) -> Client<A> {
        let mut settings = ClientSettings::new(self.addresses.values());
        settings.timeout = PATIENCE;
        Client::new(settings).unwrap()
    }

    pub(super) fn admin(&self, id: u64) -> Admin {
        let mut settings = ClientSettings::new([self.address(id)]);
        settings.timeout = PATIENCE;
        Admin::new(settings).unwrap()
    }

    pub(super) async fn create(&self, first: A) -> Member<A> {
        self.host(1).create(GROUP, &FIRST, first).await.unwrap()
    }

    pub(super) async fn change(&self, on: u64, new: u64, old: Option<u64>) -> Result<(), Error> {
        let new = (NodeId(new), self.address(new));
        self.member(on).change(Some(new), old.map(NodeId)).await
    }

    pub(super) async fn await_voters(&self, on: u64, voters: &[u64]) {
        let voters = Vec::from_iter(voters.iter().copied().map(NodeId));
        until("the voters", || {
            let members = self.member(on).status().raft.membership;
            members.voters().members() == voters && members.members() == voters
        })
        .await;
    }

    pub(super) async fn await_deletion(&self, id: u64) {
        until("a deletion", || !self.host(id).ids().contains(&GROUP)).await;
        assert!(!self.path(id).join("groups/7").exists());
    }

    /// The next end of a group on a host.
    pub(super) async fn next_end(&self, id: u64) -> (GroupId, Error) {
        eventually("the end of a group", async || {
            let (group, member) = self.host(id).next_event().await.unwrap();
            Some((group, member.err()?))
        })
        .await
    }
}

/// Lines in memory. A command has a number unless that is 0. The empty line gives the state to a
/// child.
#[derive(Default, Deserialize, Serialize)]
pub(super) struct Lines(pub(super) Vec<String>);

impl App for Lines {
    type Command = (u64, String);
    /// The number of lines, or `None` for "moved".
    type Response = Option<usize>;

    fn apply(&mut self, (_, line): (u64, String)) -> Result<Option<usize>, StoreError> {
        if self.0.last().is_some_and(String::is_empty) {
            return Ok(None);
        }
        self.0.push(line);
        Ok(Some(self.0.len()))
    }

    fn number((number, _): &(u64, String)) -> Option<(u64, u64)> {
        (*number > 0).then_some((1, *number))
    }
}

pub(super) async fn lines(member: &Member<Lines>) -> Vec<String> {
    let read = member.read(ReadLevel::Linearizable, |lines, _| lines.0.clone());
    read.await.unwrap()
}

#[derive(Default, Deserialize, Serialize)]
pub(super) struct Newer;

impl App for Newer {
    type Command = ();
    type Response = ();
    const VERSION: u32 = 2;

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }
}

/// With this file in the directory of a host, a [`Sum`] that has been saved panics when it is
/// opened, and fails to add 0.
pub(super) const BROKEN: &str = "broken";

/// A number on disk.
pub(super) struct Sum {
    file: PathBuf,
    pub(super) sum: u64,
    notes: Vec<Vec<u8>>,
}

impl Sum {
    pub(super) fn first(directory: &TempDir, sum: u64) -> Self {
        Self {
            sum,
            ..Self::open(directory.path()).unwrap()
        }
    }

    fn is_broken(&self) -> bool {
        self.file
            .ancestors()
            .take(6)
            .any(|at| at.join(BROKEN).exists())
    }
}

impl App for Sum {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        if more == 0 && self.is_broken() {
            Err("the disk is broken")?;
        }
        self.sum += more;
        Ok(self.sum)
    }
}

impl Stored for Sum {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let file = directory.join("sum");
        let saved =
            fs::read(&file).map_or(Ok((0, Vec::new())), |bytes| rmp_serde::from_slice(&bytes));
        let (sum, notes) = saved?;
        let state = Self { file, sum, notes };
        assert!(
            state.notes.is_empty() || !state.is_broken(),
            "the disk is broken"
        );
        Ok(state)
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.notes.truncate(note.number as usize);
        self.notes.push(note.bytes.to_vec());
        Ok(fs::write(
            &self.file,
            rmp_serde::to_vec(&(self.sum, &self.notes))?,
        )?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        fs::copy(&self.file, directory.join("sum"))?;
        Ok(Rest::none())
    }
}
