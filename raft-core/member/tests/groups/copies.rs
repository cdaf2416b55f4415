//! The copies of a state on disk that a leader makes for other hosts.

use std::path::Path;

use quorate_raft::{App, Note, Rest, StoreError, Stored};
use quorate_test_kit::is_thorough;
use tokio::task::JoinSet;

use super::*;

fn has_copy(host: &Path) -> bool {
    let groups = fs::read_dir(host.join("groups")).unwrap().flatten();
    let folders = groups.flat_map(|it| fs::read_dir(it.path().join("snapshots")));
    let mut names = folders.flatten().flatten().map(|it| it.file_name());
    names.any(|it| it.to_string_lossy().starts_with("copy-"))
}

#[tokio::test(flavor = "multi_thread")]
async fn many_new_groups_take_turns_and_leave_no_copy() {
    let hosts = Hosts::<Sum>::start(3).await;
    let create = |id| {
        let host = hosts.host(1).clone();
        async move { host.create_empty(GroupId(id), &FIRST).await.unwrap() }
    };
    JoinSet::from_iter((1..=12).map(create)).join_all().await;
    until("no copy", || (1..=3).all(|id| !has_copy(&hosts.path(id)))).await;
}

/// A [`Sum`] whose copy has many more files.
struct Scattered(Sum);

impl App for Scattered {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.0.apply(more)
    }
}

impl Stored for Scattered {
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
        let count = if is_thorough() { 20_000 } else { 200 };
        for name in (0..count).filter(|_| self.0.sum > 0) {
            fs::write(directory.join(name.to_string()), [7; 5_000])?;
        }
        self.0.copy(directory)
    }
}

#[test]
#[cfg(unix)]
#[allow(clippy::disallowed_types, reason = "starts a program")]
fn a_state_with_more_files_than_descriptors_travels_while_snapshots_are_taken() {
    let test = quorate_test_kit::this_test("groups::copies::main");
    let limit = if is_thorough() { 1_024 } else { 128 };
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!(r#"ulimit -n {limit}; exec "$0" "$@""#)]);
    let output = shell.arg(test.get_program()).args(test.get_args()).output();
    let output = output.unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(said.contains("ok. 1 passed"), "{output:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in a child process"]
async fn main() {
    let mut hosts = Hosts::<Scattered>::start(0).await;
    for id in [1, 2] {
        let mut settings = hosts.settings(id);
        settings.timeout *= 3;
        settings.tune(|options| {
            options.snapshot_every = 4;
            options.snapshot_bytes_per_second = if is_thorough() { 0 } else { 1_000_000 };
            options.raft.snapshot_chunk_bytes = 8 << 10;
        });
        hosts.open_with(settings).await;
    }
    let member = hosts
        .host(1)
        .create_empty(GROUP, &FIRST[..1])
        .await
        .unwrap();
    member.write(1).await.unwrap();
    let writes = async {
        loop {
            member.write(1).await.unwrap();
        }
    };
    tokio::select! {
        added = hosts.change(1, 2, None) => added.unwrap(),
        () = writes => {}
    }
    let counters = member.status().counters;
    assert!(counters.snapshots_saved > 1 && counters.snapshots_failed == 0);
    let restored = || hosts.member(2).status().counters.snapshots_restored;
    until("a restored snapshot", || restored() > 0).await;
    assert_eq!(restored(), 1);
    until("no copy", || !has_copy(&hosts.path(1))).await;
}
