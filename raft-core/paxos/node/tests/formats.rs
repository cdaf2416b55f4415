//! Directories of each format keep opening. The names and bytes here never change: a later format
//! gets a test of its own.
#![allow(clippy::disallowed_methods, reason = "writes a file")]

mod release_0_1_0;
mod release_0_1_1;

use std::fs;
use std::path::Path;

use miniz_oxide::inflate::decompress_to_vec_zlib;
use quorate_cells::{CellStore, Swap, Swapped, WriteId};
use quorate_paxos_node::{
    Changed, Config, Expected, Fault, Memory, Node, NodeId, PaxosCells, Read,
};
use quorate_test_kit::{PATIENCE, eventually};
use redb::{Database, TableDefinition};

/// The record of a key whose value node 1 has accepted in round 7 of epoch 1.
fn held(key: &[u8], value: &[u8]) -> Vec<u8> {
    let ballot = [1_u64, 7, 1, 1].map(u64::to_le_bytes).concat();
    let length = u32::try_from(key.len()).unwrap().to_le_bytes();
    let ballots = ballot.repeat(3);
    [&[1, 0][..], &length, key, &ballots, &[1], value].concat()
}

fn write_format_1(directory: &Path) -> Result<(), redb::Error> {
    let database = Database::create(directory.join("registers.redb"))?;
    let transaction = database.begin_write()?;
    let mut about = transaction.open_table(TableDefinition::<&str, u64>::new("about"))?;
    for name in ["format", "node", "life"] {
        about.insert(name, 1)?;
    }
    let mut records = transaction.open_table(TableDefinition::<&[u8], &[u8]>::new("records"))?;
    // The format, a write id, and the time to keep the cell: forever.
    let cell = [&[1][..], &[9; 16], &[0xff; 8], b"bob"].concat();
    for (key, record) in [
        (&b"\0owner"[..], held(b"owner", b"ann")),
        (b"\0cells/lease", held(b"cells/lease", &cell)),
        // The floor is 100.
        (b"\x01", vec![1, 2, 100, 0, 0, 0, 0, 0, 0, 0]),
    ] {
        let written_at = 5_u64.to_le_bytes();
        records.insert(key, &[&written_at[..], &record].concat()[..])?;
    }
    drop((about, records));
    Ok(transaction.commit()?)
}

#[tokio::test]
async fn a_directory_of_format_1_keeps_everything() {
    let directory = tempfile::tempdir().unwrap();
    write_format_1(directory.path()).unwrap();
    let id = NodeId(1);
    let transport = Memory::mesh([id], 64).remove(0);
    let node = Node::open(directory.path(), Config::new(id, [id]), transport).unwrap();

    let found = node.load("owner", Read::Newest, PATIENCE).await.unwrap();
    let found = found.expect("the key is in the file");
    assert_eq!((found.version.0, &found.value[..]), (7, &b"ann"[..]));
    let created = node.swap("new", Expected::Missing, "", PATIENCE).await;
    assert!(matches!(created, Ok(Changed::Applied(version)) if version.0 > 100));
    let lease = PaxosCells::new(node).load(b"lease").await.unwrap().entry;
    assert_eq!(lease.expect("the cell is in the file").value, "bob");
}

/// Adds the disk 77 with one incarnation and five commits. The node knows that it has had the disk
/// 66 before.
fn add_admission(directory: &Path, about: &[(&str, u64)]) -> Result<(), redb::Error> {
    for (name, numbers) in [
        ("disk", [77, 1, 0x9c89_f6c9_d85a_5644]),
        ("commits", [77, 5, 0xcc0c_d0c6_f765_520c]),
    ] {
        fs::write(directory.join(name), numbers.map(u64::to_le_bytes).concat())?;
    }
    let database = Database::open(directory.join("registers.redb"))?;
    let transaction = database.begin_write()?;
    for (name, number) in about {
        let table = TableDefinition::<&str, u64>::new("about");
        transaction.open_table(table)?.insert(name, number)?;
    }
    let disks = TableDefinition::<u64, (u64, u64, u64)>::new("disks");
    transaction.open_table(disks)?.insert(1, (1, 66, 1))?;
    Ok(transaction.commit()?)
}

#[tokio::test]
async fn a_directory_with_a_disk_id_keeps_its_admission() {
    let start = async |about: &[(&str, u64)]| {
        let directory = tempfile::tempdir().unwrap();
        write_format_1(directory.path()).unwrap();
        add_admission(directory.path(), about).unwrap();
        let id = NodeId(1);
        let transport = Memory::mesh([id], 64).remove(0);
        let node = Node::reopen(directory.path(), Config::new(id, [id]), transport).unwrap();
        let found = node.load("owner", Read::Newest, PATIENCE).await;
        node.shutdown()
            .await
            .map(|()| found.unwrap().unwrap().value)
    };
    let admitted = start(&[("disk", 77), ("commits", 5)]).await;
    assert_eq!(admitted.unwrap(), "ann");
    let new = start(&[("disk", 77), ("commits", 5), ("new", 1)]).await;
    assert!(matches!(new, Err(Fault::LostDisk { .. })), "{new:?}");
    for (disk, commits) in [(77, 4), (66, 5)] {
        let older = start(&[("disk", disk), ("commits", commits)]).await;
        assert!(matches!(older, Err(Fault::Restored { .. })), "{older:?}");
    }
}

#[tokio::test]
async fn either_copy_in_the_file_commits_counts() {
    for torn in [8, 32] {
        let directory = tempfile::tempdir().unwrap();
        write_format_1(directory.path()).unwrap();
        add_admission(directory.path(), &[("disk", 77), ("commits", 4)]).unwrap();
        let path = directory.path().join("commits");
        let mut copies = fs::read(&path).unwrap().repeat(2);
        copies[torn] ^= 1;
        fs::write(path, copies).unwrap();
        let id = NodeId(1);
        let transport = Memory::mesh([id], 64).remove(0);
        let node = Node::reopen(directory.path(), Config::joining(id), transport).unwrap();
        let end = node.shutdown().await;
        assert!(matches!(end, Err(Fault::Restored { .. })), "{end:?}");
    }
}

/// The commit 30c7e66 has written the file, as n1. The founders were n1 and n2, and n2 was removed.
#[tokio::test]
async fn a_directory_of_the_release_keeps_everything() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("registers.redb");
    let file = decompress_to_vec_zlib(include_bytes!("format-1.redb.zlib"));
    fs::write(&path, file.unwrap()).unwrap();
    let id = NodeId(1);
    let transport = Memory::mesh([id], 64).remove(0);
    // The node has a quorum only with the members of the file.
    let founders = Config::new(id, [id, NodeId(2)]);
    let node = Node::reopen(directory.path(), founders, transport).unwrap();

    let load = async |key| {
        let found = node.load(key, Read::Newest, PATIENCE).await.unwrap();
        found.map(|cell| (cell.version.0, cell.value))
    };
    assert_eq!(load("owner").await, Some((2, "ann".into())));
    assert_eq!(load("empty").await, Some((4, "".into())));
    assert_eq!(load("deleted").await, None);
    let created = node.swap("deleted", Expected::Missing, "", PATIENCE).await;
    assert!(matches!(created, Ok(Changed::Applied(version)) if version.0 > 15));

    // The cell `expired` is kept for a millisecond, and `day` for a day in which the node runs.
    let cells = PaxosCells::new(node.clone());
    let is_gone = async || {
        let seen = cells.load(b"expired").await.unwrap();
        seen.entry.is_none().then_some(())
    };
    eventually("the end of the expired cell", is_gone).await;
    for (key, version, value) in [("forever", 12, "bob"), ("day", 13, "eve")] {
        let found = cells.load(key.as_bytes()).await.unwrap().entry.unwrap();
        assert_eq!((found.version.0, found.value), (version, value.into()));
    }
    // The file also has the id of the write, so a retry is recognised.
    let mut retry = Swap::new("forever", None, "bob");
    retry.write = WriteId(1);
    assert!(matches!(cells.swap(&retry).await, Ok(Swapped::Done { .. })));
}

/// Makes node 1 the only voter of cluster 9, with its seat on this disk.
fn add_seat(directory: &Path, disk: u64) -> Result<(), redb::Error> {
    let [zero, one, two, cluster, disk] = [0, 1, 2, 9, disk].map(u64::to_le_bytes);
    let voters = [&[0, 1, 0, 0, 0, 1, 0, 0, 0, 0][..], &one, &zero].concat();
    let members = [&two[..], &zero, &[0], &voters, &[1, 0, 0, 0], &one].concat();
    let record = [&zero[..], &[2, 3], &members, &cluster, &one, &[1], &disk].concat();
    let database = Database::open(directory.join("registers.redb"))?;
    let transaction = database.begin_write()?;
    let records = TableDefinition::<&[u8], &[u8]>::new("records");
    transaction
        .open_table(records)?
        .insert(&[2][..], &record[..])?;
    Ok(transaction.commit()?)
}

#[tokio::test]
async fn a_directory_of_format_2_keeps_its_seats() {
    let start = async |seat| {
        let directory = tempfile::tempdir().unwrap();
        write_format_1(directory.path()).unwrap();
        let about = [("format", 2), ("disk", 77), ("commits", 5), ("new", 1)];
        add_admission(directory.path(), &about).unwrap();
        add_seat(directory.path(), seat).unwrap();
        let id = NodeId(1);
        let transport = Memory::mesh([id], 64).remove(0);
        let node = Node::reopen(directory.path(), Config::joining(id), transport).unwrap();
        let found = node.load("owner", Read::Newest, PATIENCE).await;
        node.shutdown()
            .await
            .map(|()| found.unwrap().unwrap().value)
    };
    assert_eq!(start(77).await.unwrap(), "ann");
    let other = start(66).await;
    assert!(matches!(other, Err(Fault::LostDisk { .. })), "{other:?}");
}
