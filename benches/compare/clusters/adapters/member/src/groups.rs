//! A host of Quorate's `Groups`, with its default settings. Puts and gets use the first group.

use std::sync::Mutex;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate_compare_system::harness::{self, Task};
use quorate_compare_system::{Place, Store};
use quorate_raft::{Error, GroupId, Groups, Member, NodeId};

use crate::{Map, Running, settings};

const GROUPS: u64 = 1_000;
/// How many groups a host creates at a time.
const CREATORS: u64 = 16;

pub fn run(place: &Place) -> Result<()> {
    harness::run(place, async |place| {
        let host = Host {
            groups: Groups::open(settings(place)).await?,
            noted: Mutex::default(),
        };
        if place.id == 1 {
            host.create(0).await?;
        }
        Ok(host)
    })
}

struct Host {
    groups: Groups<Map>,
    noted: Mutex<Vec<Member<Map>>>,
}

impl Host {
    fn member(&self, id: u64) -> Result<Member<Map>> {
        let member = self.groups.get(GroupId(id));
        member.with_context(|| format!("group {id} does not run here"))
    }

    /// Repeats the call after a timeout. The harness limits the time.
    async fn create(&self, id: u64) -> Result<()> {
        let mut hosts = [1, 2, 3].map(NodeId);
        hosts.rotate_left(self.groups.id().0 as usize - 1);
        loop {
            match self.groups.create_empty(GroupId(id), &hosts).await {
                Err(Error::NotDone(_) | Error::Unknown(_)) => {}
                created => return Ok(created.map(drop)?),
            }
        }
    }

    async fn create_own_third(&self) -> Result<()> {
        let creators = (0..CREATORS).map(|creator| async move {
            let first = self.groups.id().0 + 3 * creator;
            for id in (first..GROUPS).step_by(3 * CREATORS as usize) {
                self.create(id).await?;
            }
            anyhow::Ok(())
        });
        try_join_all(creators).await.map(drop)
    }

    fn note_groups_of(&self, host: NodeId) -> Result<()> {
        let mut led = Vec::new();
        for id in 0..GROUPS {
            let member = self.member(id)?;
            let leader = member.status().raft.leader;
            if leader.with_context(|| format!("group {id} has no leader"))? == host {
                led.push(member);
            }
        }
        let count = led.len() as u64;
        ensure!(
            count.abs_diff(GROUPS / 3) <= GROUPS / 50,
            "{host} leads {count} of {GROUPS} groups, which is not a third"
        );
        *self.noted.lock().unwrap() = led;
        Ok(())
    }

    async fn write_to_noted_groups(&self) -> Result<()> {
        let noted = self.noted.lock().unwrap().clone();
        let writes = noted
            .into_iter()
            .map(|member| async move { member.write((u64::MAX, Bytes::new())).await });
        try_join_all(writes).await?;
        Ok(())
    }
}

impl Store for Host {
    async fn leads(&self) -> Result<bool> {
        Running(self.member(0)?).leads().await
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        Running(self.member(0)?).put(key, value).await
    }

    async fn get(&self, key: u64, is_linearizable: bool) -> Result<Bytes> {
        Running(self.member(0)?).get(key, is_linearizable).await
    }

    async fn perform(&self, task: Task) -> Result<()> {
        match task {
            Task::CreateGroups => self.create_own_third().await,
            Task::NoteGroupsOf(host) => self.note_groups_of(NodeId(host)),
            Task::WriteToNotedGroups => self.write_to_noted_groups().await,
            _ => bail!("a host cannot perform {task:?}"),
        }
    }
}
