//! New groups on a simulated disk that loses its power.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use quorate_raft_log::files::{Fate, FileSystem, Mode, Operation, Simulated};

use crate::env::System;
use crate::snapshots::crashes::{dying, on_simulated};
use crate::{
    Batch, Durable, DurableStateMachine, GroupId, Host, Index, Memory, NodeId, Position, ReadLevel,
    Replicated, Rest, RestoreError, StartError, StateMachine, StoreError, Term,
};

const ID: NodeId = NodeId(1);
const GROUP: GroupId = GroupId(7);

fn open(files: Arc<dyn FileSystem>) -> Result<Host, StartError> {
    let env = on_simulated(System::current()?, files);
    let transport = Memory::mesh([ID], 8).remove(0);
    let mut options = super::HostOptions::new(ID);
    options.groups.apply_on_runtime = true;
    Host::open_in(env, Path::new("/host"), options, transport)
}

#[derive(Default)]
struct InMemory(Bytes);

impl StateMachine for InMemory {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        self.0.clone()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.0 = data.clone();
        Ok(())
    }
}

/// Has the content of its copy for good, and forgets each batch.
struct OnDisk {
    files: Arc<dyn FileSystem>,
    content: Bytes,
    applied: Position,
}

fn file_in(directory: &Path) -> PathBuf {
    directory.join("content")
}

fn on_disk(files: &Arc<dyn FileSystem>) -> Durable<OnDisk> {
    let files = Arc::clone(files);
    Durable::new(move |directory| {
        let file = files.open(&file_in(directory), Mode::Read)?;
        let mut content = vec![0; file.size()? as usize];
        file.read_exact_at(&mut content, 0)?;
        let term = Term(1);
        let index = Index(1);
        Ok(OnDisk {
            files: Arc::clone(&files),
            content: content.into(),
            applied: Position { term, index },
        })
    })
}

impl DurableStateMachine for OnDisk {
    type Response = ();

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.applied)
    }

    fn apply(&mut self, _: Batch<'_>) -> Result<Vec<()>, StoreError> {
        Ok(Vec::new())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let file = self.files.open(&file_in(directory), Mode::Create)?;
        file.write_all_at(&self.content, 0)?;
        Ok(Rest::none())
    }
}

type States<S> = fn(&Arc<dyn FileSystem>, Bytes) -> (<S as Replicated>::View, S);

/// Kills an initial member at each file operation. The next start bootstraps the group again, with
/// another first state.
async fn crash_everywhere<S: Replicated>(
    bytes: usize,
    states: States<S>,
    content: fn(&S::View) -> Bytes,
) {
    let [before, after] = [1, 2].map(|byte| Bytes::from(vec![byte; bytes]));
    for left in 0.. {
        let disk = Simulated::new(left as u64);
        let files = dying(&disk, left);
        let Ok(host) = open(Arc::clone(&files)) else {
            continue;
        };
        let (first, state) = states(&files, before.clone());
        let founded = host.found_with(GROUP, first, state, "metadata".into());
        for seed in 0..3 {
            let disk = disk.fork(seed);
            disk.lose_power();
            let files = dying(&disk, usize::MAX);
            let host = open(Arc::clone(&files)).unwrap();
            let is_there = host.groups() == [GROUP];
            assert!(is_there || founded.is_err(), "lost after {left} operations");
            assert_eq!(host.metadata(GROUP).unwrap() == "metadata", is_there);
            let (first, state) = states(&files, after.clone());
            let node = host.found(GROUP, first, state).unwrap();
            let found = node.read(ReadLevel::Local, move |state, _| content(state));
            let expected = if is_there { &before } else { &after };
            assert_eq!(found.await.unwrap(), expected, "{left} operations");
            host.shutdown().await;
        }
        host.shutdown().await;
        if founded.is_ok() {
            break;
        }
    }
}

#[tokio::test]
async fn a_group_with_a_first_state_is_whole_or_absent() {
    // In the log, and in a file.
    for bytes in [10, 1_000] {
        let states = |_: &_, first| (InMemory(first), InMemory::default());
        crash_everywhere(bytes, states, InMemory::snapshot).await;
    }
    let states = |files: &_, content| {
        let first = OnDisk {
            files: Arc::clone(files),
            content,
            applied: Position::ZERO,
        };
        (first, on_disk(files))
    };
    crash_everywhere(10, states, |state| state.content.clone()).await;
}

#[tokio::test]
async fn a_member_that_joins_deletes_the_files_of_an_unfinished_founding() {
    let mut unfinished = 0;
    for left in 0.. {
        let disk = Simulated::new(left as u64);
        let Ok(host) = open(dying(&disk, left)) else {
            continue;
        };
        let first = InMemory(vec![1; 1_000].into());
        let founded = host.found(GROUP, first, InMemory::default());
        let files = dying(&disk.fork(0), usize::MAX);
        host.shutdown().await;
        if founded.is_ok() {
            break;
        }
        let host = open(Arc::clone(&files)).unwrap();
        let snapshots = || files.list(Path::new("/host/groups/7/snapshots"));
        if host.groups().is_empty() && snapshots().is_ok_and(|names| !names.is_empty()) {
            unfinished += 1;
            let node = host.group(GROUP, [], InMemory::default()).unwrap();
            let state = node.read(ReadLevel::Local, |state, _| state.snapshot());
            assert_eq!(state.await.unwrap(), "", "{left} operations");
            assert!(snapshots().unwrap().is_empty(), "{left} operations");
        }
        host.shutdown().await;
    }
    assert!(unfinished > 0);
}

#[tokio::test]
async fn one_sync_makes_all_started_groups_durable() {
    let disk = Simulated::new(0);
    let syncs = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&syncs);
    let host = open(disk.start(move |operation, _| {
        counted.fetch_add((operation == Operation::Sync).into(), Ordering::Relaxed);
        Fate::Succeeds
    }));
    let host = host.unwrap();
    let before = syncs.load(Ordering::Relaxed);
    // The task of the host does not run before this one waits, so no member writes by itself.
    let join = |id| host.group(GroupId(id), [], InMemory::default()).unwrap();
    let _members: Vec<_> = (0..100).map(join).collect();
    host.sync().unwrap();
    assert_eq!(syncs.load(Ordering::Relaxed) - before, 1);
    disk.lose_power();
    assert_eq!(open(dying(&disk, usize::MAX)).unwrap().groups().len(), 100);
}
