//! What earlier attempts and older versions have left on a member that receives a snapshot.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::Path;

use bytes::Bytes;
use quorate_raft_core::{Index, Membership, Position, Snapshot, Term};
use quorate_transport::bulk::Manifest;
use tempfile::TempDir;

use super::incoming::Incoming;
use super::outgoing::Outgoing;
use super::stored::RECEIVED;
use super::stored::{SnapshotData, StateFile};
use super::{FilesOf, Folder, tree};
use crate::env::System;

pub(super) const AT: Position = Position {
    term: Term(3),
    index: Index(7),
};

/// The chunks that can be lost in a crash.
const WINDOW: usize = 100;

pub(super) const NONE: std::ops::RangeInclusive<Index> = Index(0)..=Index(0);

/// The content of each file, and no bytes for a folder.
pub(super) type State = BTreeMap<String, Vec<u8>>;

/// The files of a state, the largest first.
pub(super) fn state() -> State {
    state_of([("data", 5_000), ("received", 300), ("wal", 0)])
}

/// The largest file is in a subfolder, so the received file moves to another folder.
pub(super) fn nested_state() -> State {
    let folders = ["empty/", "t/", "t/0/"].map(|name| (name, 0));
    let files = [("t/0/data", 5_000), ("t/index", 300)];
    state_of(folders.into_iter().chain(files))
}

fn state_of(files: impl IntoIterator<Item = (&'static str, usize)>) -> State {
    let file = |(name, bytes): (&str, usize)| {
        let content = name.bytes().cycle().take(bytes);
        (name.to_owned(), content.collect())
    };
    files.into_iter().map(file).collect()
}

fn read(directory: &Path) -> BTreeMap<String, Vec<u8>> {
    let read = fs::read_dir(directory).unwrap().map(|entry| {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        (name.to_owned(), fs::read(&path).unwrap())
    });
    read.collect()
}

/// What a leader sends, the list of the files, and how the transfer is announced.
pub(super) fn send() -> (Bytes, Vec<StateFile>, Manifest) {
    send_state(&state())
}

pub(super) fn send_state(state: &State) -> (Bytes, Vec<StateFile>, Manifest) {
    let directory = tempfile::tempdir().unwrap();
    let folder = Folder::in_directory(System::without_runtime(), directory.path());
    let unfinished = folder.begin_copy(AT).unwrap();
    for (name, content) in state {
        if tree::is_folder(name) {
            fs::create_dir(unfinished.join(name)).unwrap();
        } else {
            fs::write(unfinished.join(name), content).unwrap();
        }
    }
    let files = folder.finish_copy(AT).unwrap();
    let snapshot = Snapshot {
        position: AT,
        membership: Membership::default(),
        data: SnapshotData::Files(files.clone()).encode(),
    };
    let mut outgoing = Outgoing::open(&folder, FilesOf::Copy, &snapshot).unwrap();
    let length = u32::try_from(outgoing.manifest.length).unwrap();
    let bytes = outgoing.read(&folder, 0, length).unwrap();
    for offset in (0..length).step_by(100) {
        let chunk = outgoing.read(&folder, offset.into(), (length - offset).min(250));
        assert!(bytes[offset as usize..].starts_with(&chunk.unwrap()));
    }
    (bytes, files, outgoing.manifest)
}

/// A member that has received everything, and has made no copies.
fn received() -> (TempDir, Vec<StateFile>) {
    let directory = tempfile::tempdir().unwrap();
    let (bytes, files, manifest) = send();
    let folder = Folder::in_directory(System::without_runtime(), directory.path());
    let (mut incoming, _) = Incoming::begin(&folder, manifest, WINDOW as u64, &NONE).unwrap();
    incoming.write(&bytes, 0).unwrap();
    incoming.sync().unwrap();
    (directory, files)
}

#[test]
fn a_transfer_continues_before_the_chunks_that_a_crash_may_have_lost() {
    let (bytes, _, manifest) = send();
    for received in (0..bytes.len()).step_by(97) {
        let directory = tempfile::tempdir().unwrap();
        let folder = Folder::in_directory(System::without_runtime(), directory.path());
        let begin = || Incoming::begin(&folder, manifest, WINDOW as u64, &NONE).unwrap();
        let (mut incoming, have) = begin();
        assert_eq!(have, 0);
        let durable = received.saturating_sub(WINDOW);
        incoming.write(&bytes[..durable], 0).unwrap();
        let lost = vec![0; received - durable];
        incoming.write(&lost, durable as u64).unwrap();

        let (mut incoming, have) = begin();
        assert_eq!(have, durable as u64);
        incoming.write(&bytes[durable..], have).unwrap();
        assert_eq!(incoming.finish(&folder).unwrap().position, AT);
    }
}

/// The checksums of the files do not cover the position and the members.
#[test]
fn a_file_of_full_length_is_not_trusted_if_a_crash_has_changed_any_byte() {
    let (bytes, files, manifest) = send();
    let description = files.iter().map(|file| file.bytes as usize).sum();
    let directory = tempfile::tempdir().unwrap();
    let folder = Folder::in_directory(System::without_runtime(), directory.path());
    let begin = || Incoming::begin(&folder, manifest, WINDOW as u64, &NONE).unwrap();
    for at in description..bytes.len() {
        let (mut incoming, _) = begin();
        incoming.write(&bytes, 0).unwrap();
        assert_eq!(begin().1, manifest.length);
        incoming.write(&[bytes[at] ^ 1], at as u64).unwrap();
        assert!(begin().1 < manifest.length, "byte {at}");
        assert!(incoming.finish(&folder).is_err(), "byte {at}");
    }
}

/// What [`Folder::adopt`] does after a transfer, step by step.
const STEPS: [fn(&Folder, &Path) -> io::Result<()>; 8] = [
    |_, arrived| File::create(arrived.join("received")).map(drop),
    |_, arrived| fs::write(arrived.join("received"), &state()["received"]),
    |_, arrived| File::create(arrived.join("wal")).map(drop),
    |folder, arrived| fs::rename(arrived, folder.of(AT)),
    |folder, _| {
        let received = File::options()
            .write(true)
            .open(folder.of(AT).join(RECEIVED))?;
        received.set_len(state()["data"].len() as u64)
    },
    |folder, _| fs::rename(folder.of(AT).join(RECEIVED), folder.of(AT).join("data")),
    |folder, _| fs::create_dir(folder.states()),
    |folder, _| {
        let name = folder.of(AT);
        fs::rename(&name, folder.states().join(name.file_name().unwrap()))
    },
];

#[test]
fn a_received_state_is_complete_after_a_crash_at_any_step() {
    for steps in 0..=STEPS.len() {
        let (directory, files) = received();
        let folder = Folder::in_directory(System::without_runtime(), directory.path());
        let arrived = folder.all_incoming(AT.index).unwrap().remove(0);
        for step in &STEPS[..steps] {
            step(&folder, &arrived).unwrap();
        }
        let adopted = folder.adopt(AT, &files).unwrap();
        assert!(read(&adopted) == state(), "after {steps} steps");
        assert_eq!(folder.adopt(AT, &files).unwrap(), adopted);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}

#[test]
fn a_damaged_snapshot_replaces_earlier_ones_once_a_newer_snapshot_exists() {
    let directory = tempfile::tempdir().unwrap();
    let folder = Folder::in_directory(System::without_runtime(), directory.path());
    fs::create_dir_all(folder.of(AT)).unwrap();
    fs::write(folder.of(AT).join("state"), "damaged").unwrap();
    let kept = folder.path().join(format!("damaged-{:020}-{:020}", 7, 3));
    let earlier = folder.path().join(format!("damaged-{:020}-{:020}", 2, 1));
    fs::create_dir_all(kept.join("obstacle")).unwrap();
    fs::create_dir_all(&earlier).unwrap();
    let mut damaged = Some(AT);
    folder.clean(AT.index, &[], &mut damaged).unwrap();
    assert!(earlier.exists());
    folder.clean(Index(9), &[], &mut damaged).unwrap();
    assert!(!earlier.exists());
    assert_eq!(read(&kept)["state"], b"damaged");
}
