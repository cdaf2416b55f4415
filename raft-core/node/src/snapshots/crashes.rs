//! Snapshot folders on a simulated disk. A process dies at each file operation, the next one too,
//! and then the power fails.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_core::{Index, Membership, Snapshot};
use quorate_raft_log::files::{Fate, FileSystem, Operation, Simulated};
use quorate_transport::bulk::Manifest;

use super::incoming::Incoming;
use super::save::{Save, SaveReport, save};
use super::stored::{SnapshotData, StateFile};
use super::tests::{AT, NONE, State, nested_state, send, send_state, state};
use super::{FilesOf, Folder, Pace, SaveJob, SnapshotJob, tree};
use crate::env::{Env, Limits, Schedule, Stop, System, Task, Timer};
use crate::work::Work;

/// The system with a simulated disk and small limits.
#[derive(Debug)]
struct OnSimulated {
    system: Arc<dyn Env>,
    files: Arc<dyn FileSystem>,
    limits: Limits,
}

impl Env for OnSimulated {
    fn now(&self) -> Instant {
        self.system.now()
    }

    fn wall(&self) -> WallTime {
        self.system.wall()
    }

    fn clock(&self) -> SystemClock {
        self.system.clock()
    }

    fn timer(&self) -> Box<dyn Timer> {
        self.system.timer()
    }

    fn spawn(&self, task: Task) {
        self.system.spawn(task);
    }

    fn pool(&self, name: String, threads: usize) -> io::Result<Arc<dyn Schedule>> {
        self.system.pool(name, threads)
    }

    fn wait(&self, until: Instant, stop: &Stop) {
        self.system.wait(until, stop);
    }

    fn files(&self) -> &Arc<dyn FileSystem> {
        &self.files
    }

    fn limits(&self) -> &Limits {
        &self.limits
    }
}

/// Starts a process that dies in the operation after `left` that change something.
pub(crate) fn dying(disk: &Simulated, mut left: usize) -> Arc<dyn FileSystem> {
    disk.start(move |operation, _| {
        if matches!(
            operation,
            Operation::Open | Operation::Look | Operation::Read
        ) {
            return Fate::Succeeds;
        }
        left = left.wrapping_sub(1);
        if left == usize::MAX {
            Fate::Dies
        } else {
            Fate::Succeeds
        }
    })
}

fn start(disk: &Simulated, left: usize) -> Folder {
    folder_on(dying(disk, left))
}

pub(super) fn folder_on(files: Arc<dyn FileSystem>) -> Folder {
    let env = on_simulated(System::without_runtime(), files);
    Folder::in_directory(env, Path::new("/node"))
}

pub(crate) fn on_simulated(system: Arc<dyn Env>, files: Arc<dyn FileSystem>) -> Arc<dyn Env> {
    with_reserve(system, files, 0)
}

pub(crate) fn with_reserve(
    system: Arc<dyn Env>,
    files: Arc<dyn FileSystem>,
    reserved_bytes: u64,
) -> Arc<dyn Env> {
    let limits = Limits {
        max_here_bytes: 100,
        reserved_bytes,
        ..Limits::REAL
    };
    Arc::new(OnSimulated {
        system,
        files,
        limits,
    })
}

/// What a member has promised. It stands for the log, which keeps it in every crash.
#[derive(Clone, Debug, Default)]
struct Promised {
    /// The files of the snapshot in the record.
    record: Option<Vec<StateFile>>,
    /// The place of a state that has applied commands.
    state: Option<PathBuf>,
}

/// Lets two processes `work` until they die, and then `check`s the disk after a power failure,
/// without room.
fn crash_everywhere(
    work: &dyn Fn(&Folder, &mut Promised) -> io::Result<()>,
    check: &dyn Fn(&Folder, &Simulated, &Promised),
) {
    let mut checks = 0;
    let mut check_after_power_failure = |disk: &Simulated, promised: &Promised| {
        for _ in 0..if promised.record.is_some() { 6 } else { 0 } {
            checks += 1;
            let disk = disk.fork(checks);
            disk.lose_power();
            disk.set_capacity(disk.used_bytes());
            check(&start(&disk, usize::MAX), &disk, promised);
        }
    };
    for first in 0.. {
        let disk = Simulated::new(first as u64);
        let mut promised = Promised::default();
        let is_done = work(&start(&disk, first), &mut promised).is_ok();
        assert_ne!(is_done, disk.is_dead());
        check_after_power_failure(&disk, &promised);
        for second in 0.. {
            let disk = disk.fork(second as u64);
            let mut promised = promised.clone();
            let is_done = work(&start(&disk, second), &mut promised).is_ok();
            assert_ne!(is_done, disk.is_dead());
            check_after_power_failure(&disk, &promised);
            if is_done {
                break;
            }
        }
        if is_done {
            break;
        }
    }
    assert!(checks > 50, "{checks}");
}

fn receive(
    folder: &Folder,
    promised: &mut Promised,
    (bytes, files, manifest): &(Bytes, Vec<StateFile>, Manifest),
) -> io::Result<()> {
    if promised.record.is_none() {
        let (mut incoming, have) = Incoming::begin(folder, *manifest, manifest.length, &NONE)?;
        if have < manifest.length {
            incoming.write(bytes, 0)?;
            incoming.sync()?;
        }
        incoming.check_room(folder)?;
        incoming.finish(folder)?;
        promised.record = Some(files.clone());
    }
    Ok(())
}

fn check_files(folder: &Folder, _: &Simulated, promised: &Promised) {
    let files = promised.record.as_ref().unwrap();
    folder.check_files(FilesOf::Snapshot, AT, files).unwrap();
}

#[test]
fn a_received_snapshot_opens_once_the_log_has_it() {
    let sent = send();
    let work = |folder: &Folder, promised: &mut Promised| {
        receive(folder, promised, &sent)?;
        folder.check_files(FilesOf::Snapshot, AT, &sent.1).map(drop)
    };
    crash_everywhere(&work, &check_files);
}

#[test]
fn chunks_whose_sync_has_failed_are_written_again() {
    let sent = send();
    for seed in 0..20 {
        let disk = Simulated::new(seed);
        let mut promised = Promised::default();
        let failing = disk.start(|operation, _| match operation {
            Operation::Sync => Fate::Fails,
            _ => Fate::Succeeds,
        });
        receive(&folder_on(failing), &mut promised, &sent).unwrap_err();
        receive(&start(&disk, usize::MAX), &mut promised, &sent).unwrap();
        disk.lose_power();
        check_files(&start(&disk, usize::MAX), &disk, &promised);
    }
}

#[test]
fn a_received_state_stays_whole_and_in_its_place() {
    stays_whole(&state());
}

#[test]
fn a_received_state_with_subfolders_stays_whole() {
    stays_whole(&nested_state());
    stays_whole(&[("empty/".to_owned(), Vec::new())].into());
}

fn stays_whole(state: &State) {
    let sent = send_state(state);
    let work = |folder: &Folder, promised: &mut Promised| {
        receive(folder, promised, &sent)?;
        promised.state = Some(folder.adopt(AT, &sent.1)?);
        Ok(())
    };
    crash_everywhere(&work, &|folder, disk, promised| {
        let place = promised.state.clone();
        let place = place.unwrap_or_else(|| folder.adopt(AT, &sent.1).unwrap());
        let names = tree::walk(folder.files(), &place).unwrap().into_iter();
        let read = names.map(|name| {
            let content = (!tree::is_folder(&name)).then(|| disk.bytes(&place.join(&name)));
            (name, content.unwrap_or_default())
        });
        assert!(*state == read.collect());
    });
}

#[test]
fn an_own_snapshot_opens_once_the_log_has_it() {
    let work = |folder: &Folder, promised: &mut Promised| {
        if promised.record.is_some() {
            return folder.clean(Index::ZERO, &[], &mut None);
        }
        let job = SaveJob {
            position: AT,
            membership: Membership::default(),
            what: SnapshotJob::State(Bytes::from(vec![7; 2_000]).into()),
        };
        let Snapshot { data, .. } = save(folder, &Pace::new(0), job)?;
        let Ok(SnapshotData::Files(files)) = SnapshotData::decode(&data) else {
            panic!("the state is too large for its record");
        };
        promised.record = Some(files);
        Ok(())
    };
    crash_everywhere(&work, &check_files);
}

#[test]
fn a_snapshot_without_room_for_its_copies_is_not_installed_and_not_sent_again() {
    let sent = send();
    let disk = Simulated::new(0);
    let folder = start(&disk, usize::MAX);
    let mut promised = Promised::default();
    disk.set_capacity(sent.2.length + 299);
    let refused = receive(&folder, &mut promised, &sent).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::StorageFull);
    assert!(
        refused
            .to_string()
            .contains("needs 300 more bytes, and 299 are free")
    );
    let (_, have) = Incoming::begin(&folder, sent.2, sent.2.length, &NONE).unwrap();
    assert_eq!(have, sent.2.length);
}

#[test]
fn a_copy_leaves_a_reserve_that_an_own_snapshot_may_use() {
    const MIB: u64 = 1 << 20;
    let disk = Simulated::new(0);
    let files = dying(&disk, usize::MAX);
    let env = with_reserve(System::without_runtime(), files, 8 * MIB);
    let folder = Folder::in_directory(env, Path::new("/node"));
    let (done, reports) = std::sync::mpsc::channel();
    let mut worker = Save {
        folder: folder.clone(),
        pace: Arc::new(Pace::new(0)),
        done: Arc::new(done),
    };
    let mut run = |what| {
        let job = SaveJob {
            position: AT,
            membership: Membership::default(),
            what,
        };
        assert!(worker.take(job).is_continue());
        Vec::from_iter(reports.try_iter())
    };
    let state = || Bytes::from(vec![7; 6 << 20]).into();
    let copy = || SnapshotJob::copy_of(state(), &folder, AT);

    disk.set_capacity(7 * MIB);
    let refused = run(copy());
    let [
        SaveReport::NoRoomForCopy { needed_bytes },
        SaveReport::Copied(None),
    ] = refused[..]
    else {
        panic!("{refused:?}");
    };
    assert!(needed_bytes > 7 * MIB);
    let saved = run(SnapshotJob::State(state()));
    assert!(matches!(saved[..], [SaveReport::Written(..)]), "{saved:?}");

    disk.set_capacity(19 * MIB);
    let made = run(copy());
    assert!(
        matches!(made[..], [SaveReport::Copied(Some(_))]),
        "{made:?}"
    );
}
