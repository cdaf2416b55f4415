//! Directories in format 1 keep opening. They are in `format-1`, and never change.
//!
//! Each member is n1. It has added n2, and removed it again. Then it has applied these writes:
//!
//! | adds | caller | place |
//! |---|---|---|
//! | 1 | a client, whose call is in `first.request` and `first.answer` | before the snapshot |
//! | 10 | writer 1 | before the snapshot |
//! | 100 | another client, whose call is in `second.request` and `second.answer` | after the snapshot |
//! | 1,000 | writer 2 | after the snapshot |
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the tests use files"
)]

mod cluster;
mod format_2;
mod format_3;
#[cfg(unix)]
mod private;
mod release_0_1_0;
mod release_0_1_1;
mod release_0_1_2;
mod release_0_1_3;
mod release_0_1_4;
mod subfolders;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_raft::seam::cluster_number;
use quorate_raft::{
    App, GroupId, Groups, Member, NodeId, Note, ReadLevel, Rest, Settings, StoreError, Stored,
};
use quorate_tcp::TcpCalls;
use quorate_test_kit::{PATIENCE, free_address, soon};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

const ID: NodeId = NodeId(1);
const GROUP: GroupId = GroupId(7);

#[derive(Deserialize, Serialize)]
struct Add {
    more: u64,
    /// A writer has one command, with the number 1.
    writer: Option<u64>,
}

#[derive(Default, Deserialize, Serialize)]
struct InMemory {
    sum: u64,
}

impl App for InMemory {
    type Command = Add;
    type Response = u64;

    fn apply(&mut self, add: Add) -> Result<u64, StoreError> {
        self.sum += add.more;
        Ok(self.sum)
    }

    fn number(add: &Add) -> Option<(u64, u64)> {
        Some((add.writer?, 1))
    }
}

struct OnDisk {
    file: PathBuf,
    state: InMemory,
    notes: Vec<Vec<u8>>,
}

impl App for OnDisk {
    type Command = Add;
    type Response = u64;

    fn apply(&mut self, add: Add) -> Result<u64, StoreError> {
        self.state.apply(add)
    }

    fn number(add: &Add) -> Option<(u64, u64)> {
        InMemory::number(add)
    }
}

impl Stored for OnDisk {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let file = directory.join("sum");
        let saved = fs::read(&file).map(|bytes| rmp_serde::from_slice(&bytes));
        let (state, notes) = saved.ok().transpose()?.unwrap_or_default();
        Ok(Self { file, state, notes })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.notes.truncate(note.number as usize);
        self.notes.push(note.bytes.to_vec());
        let bytes = rmp_serde::to_vec(&(&self.state, &self.notes))?;
        Ok(fs::write(&self.file, bytes)?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        fs::copy(&self.file, directory.join("sum"))?;
        Ok(Rest::none())
    }
}

fn copy_of(name: &str) -> TempDir {
    fn copy(from: &Path, to: &Path) {
        for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
            let to = to.join(entry.file_name());
            if entry.path().is_dir() {
                fs::create_dir(&to).unwrap();
                copy(&entry.path(), &to);
            } else {
                fs::copy(entry.path(), &to).unwrap();
            }
            // The repository has the segments without the zeros at their ends.
            if to.ends_with("segment-00000000000000000001.log") {
                let segment = fs::File::options().write(true).open(to);
                segment.unwrap().set_len(256 << 10).unwrap();
            }
        }
    }
    let directory = tempfile::tempdir().unwrap();
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    copy(&written.join(name), directory.path());
    directory
}

fn settings(directory: &Path) -> Settings {
    let mut settings = Settings::new(ID, directory.join("data"), free_address());
    settings.founders = [(ID, settings.listen.clone())].into();
    settings.timeout = PATIENCE;
    settings.tune(|options| {
        options.raft.election_timeout = Duration::from_millis(300);
        options.raft.heartbeat_interval = Duration::from_millis(60);
    });
    settings
}

/// Repeats all four writes, and checks that none runs again. `first` is the sum before them.
async fn check<A: Stored<Command = Add, Response = u64>>(
    member: &Member<A>,
    settings: &Settings,
    first: u64,
    sum: fn(&A) -> u64,
) {
    for (more, writer, response) in [(10, 1, 11), (1_000, 2, 1_111)] {
        let writer = Some(writer);
        let repeated = member.write(Add { more, writer }).await;
        assert_eq!(repeated.unwrap(), first + response);
    }
    let calls = TcpCalls::new(cluster_number(&settings.cluster));
    for call in ["first", "second"] {
        let file = |kind| fs::read(settings.data.with_file_name(format!("{call}.{kind}"))).unwrap();
        let answer = calls.call(&settings.listen, pinned(file("request")).into());
        let answer = soon("an answer", answer).await.unwrap();
        assert_answer(&answer, &file("answer"), call);
    }
    let sum = member.read(ReadLevel::Linearizable, move |state, _| sum(state));
    assert_eq!(sum.await.unwrap(), first + 1_111);

    let members = member.status().raft.membership;
    assert_eq!(members.to_string(), "voters n1");
    assert_eq!(members.removed(), [NodeId(2)]);
}

/// A recorded request as a client with a pin sends it. Those of 0.1.0 have none.
fn pinned(mut request: Vec<u8>) -> Vec<u8> {
    let body = if request[2] == 0 { 3 } else { 11 };
    if request[body..].starts_with(b"\x81\xa5Write") {
        request.splice(body..body, *b"\x81\xa6Pinned\x92\xc0");
    }
    request
}

/// The id of the cluster is compared only if the recorded answer has one.
fn assert_answer(answer: &[u8], recorded: &[u8], call: &str) {
    let without_id = recorded.strip_prefix(b"\0\x81\xa6Answer");
    match (
        answer.strip_prefix(b"\0\x81\xa6Pinned\x92\xc4\x10"),
        without_id,
    ) {
        (Some(answer), Some(effect)) => assert_eq!(&answer[16..], effect, "{call}"),
        _ => assert_eq!(answer, recorded, "{call}"),
    }
}

#[tokio::test]
async fn a_member_keeps_its_state_members_and_sessions() {
    let directory = copy_of("format-1/member");
    // The second start reads what the first has written.
    for _ in 0..2 {
        let settings = settings(directory.path());
        let member = Member::<InMemory>::start(settings.clone()).await.unwrap();
        check(&member, &settings, 0, |state| state.sum).await;
        soon("a shutdown", member.shutdown()).await.unwrap();
    }
}

/// The group was created on n1 and n2, with the sum 10,000. The host has deleted its group 8.
#[tokio::test]
async fn a_host_keeps_its_groups_with_their_states_members_and_sessions() {
    let directory = copy_of("format-1/groups");
    for _ in 0..2 {
        let settings = settings(directory.path());
        let host = Groups::<OnDisk>::open(settings.clone()).await.unwrap();
        assert_eq!(host.ids(), [GROUP]);
        // Only a call with the hosts in the group's record returns the group.
        let own = tempfile::tempdir().unwrap();
        let dropped = OnDisk::open(own.path()).unwrap();
        let member = host.create(GROUP, &[ID, NodeId(2)], dropped).await.unwrap();
        check(&member, &settings, 10_000, |disk| disk.state.sum).await;
        soon("a shutdown", host.shutdown()).await;
    }
}
