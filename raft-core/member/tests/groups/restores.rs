//! Groups that begin with a backup, or with a new state on disk.

use std::path::Path;

use quorate_raft::{App, Context, Note, ReadLevel, Rest, StoreError, Stored};

use super::*;

/// A [`Sum`] of version 2, whose migration adds 100.
struct Migrated(Sum);

impl App for Migrated {
    type Command = u64;
    type Response = u64;
    const VERSION: u32 = 2;

    fn upgrade(&mut self, _: u32) -> Result<(), StoreError> {
        self.0.apply(100).map(drop)
    }

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.0.apply(more)
    }
}

impl Stored for Migrated {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        Sum::open(directory).map(Self)
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        self.0.notes()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.0.commit(note)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.0.copy(directory)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_and_a_restored_state_on_disk_are_migrated_once() {
    let old = Hosts::<Sum>::start(1).await;
    let member = old.host(1).create_empty(GROUP, &FIRST[..1]).await.unwrap();
    member.write(5).await.unwrap();
    let file = old.path(9);
    member.backup(&file).await.unwrap();

    let mut hosts = Hosts::<Migrated>::start(3).await;
    let restored = GroupId(8);
    hosts.host(1).create_empty(GROUP, &FIRST).await.unwrap();
    let first = hosts.host(1).restore(restored, &FIRST, &file).await;
    assert_eq!(first.unwrap().write(1).await.unwrap(), 106);
    assert_eq!(
        fs::read_dir(hosts.path(1).join("unfinished-copies"))
            .unwrap()
            .count(),
        0
    );
    hosts.restart().await;
    for host in 1..=3 {
        for (id, sum) in [(GROUP, 100), (restored, 106)] {
            let member = hosts.host(host).get(id).unwrap();
            let read = member.read(ReadLevel::Linearizable, |it, _| it.0.sum);
            assert_eq!(read.await.unwrap(), sum);
        }
    }
}

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct BadMigration;

impl App for BadMigration {
    type Command = ();
    type Response = ();
    const VERSION: u32 = 2;

    fn upgrade(&mut self, _: u32) -> Result<(), StoreError> {
        panic!("the migration has a bug")
    }

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_migration_that_panics_creates_no_group() {
    let hosts = Hosts::<BadMigration>::start(1).await;
    let created = hosts.host(1).create_empty(GROUP, &FIRST[..1]).await;
    assert!(matches!(created, Err(Error::Fault(_))), "{created:?}");
    assert!(hosts.host(1).get(GROUP).is_none());
}

/// Answers with the index of the command.
#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Indexes;

impl App for Indexes {
    type Command = u64;
    type Response = u64;

    fn number(number: &u64) -> Option<(u64, u64)> {
        Some((1, *number))
    }

    fn apply(&mut self, _: u64) -> Result<u64, StoreError> {
        unreachable!("a member calls `apply_in`")
    }

    fn apply_in(&mut self, _: u64, context: &Context) -> Result<u64, StoreError> {
        Ok(context.index().0)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_needs_a_new_id_and_continues_the_numbers_and_the_indexes() {
    let hosts = Hosts::<Indexes>::start(3).await;
    let member = hosts.create(Indexes).await;
    let mut index = 0;
    for number in 1..=50 {
        index = member.write(number).await.unwrap();
    }
    let file = hosts.path(9);
    member.backup(&file).await.unwrap();
    let restore = async |id| hosts.host(1).restore(GroupId(id), &FIRST, &file).await;
    assert_refused(restore(GROUP.0).await, "Use another id");
    hosts.host(1).delete(GROUP).await.unwrap();
    assert_refused(restore(GROUP.0).await, "Use another id");

    let missing = hosts.host(1).restore(GroupId(8), &FIRST, hosts.path(8));
    let why = missing.await.unwrap_err().to_string();
    assert!(why.contains("cannot restore"), "{why}");
    let restored = restore(8).await.unwrap();
    assert_eq!(restored.write(50).await.unwrap(), index);
    assert!(restored.write(51).await.unwrap() > index);
    assert_refused(restore(8).await, "Use another id");
}
