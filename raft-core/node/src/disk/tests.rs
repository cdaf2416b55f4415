use std::sync::mpsc::{self, Sender, channel};

use bytes::Bytes;
use quorate_raft_core::{HardState, Membership, Payload, Term};
use quorate_raft_log::{Log, LogOptions, MemoryLog, StoreError};

use super::*;
use crate::env::System;

struct Sink(Sender<(u32, DiskReport)>);

impl Reported<&mut Vec<(Slot, DiskReport)>> for Sink {
    fn report(&self, reports: &mut Vec<(Slot, DiskReport)>) {
        for (slot, report) in reports.drain(..) {
            self.0.send((slot.0, report)).unwrap();
        }
    }
}

/// Sends a byte of snapshots in a second.
struct Rig(Disk, mpsc::Receiver<(u32, DiskReport)>);

impl Rig {
    fn new() -> Self {
        let (sink, reports) = channel();
        let disk = Disk::new(
            System::without_runtime(),
            Pace::new(1),
            Arc::new(Sink(sink)),
        );
        Self(disk, reports)
    }

    /// Does jobs that have waited together.
    fn run<const N: usize>(&mut self, jobs: [(u32, DiskJob); N]) -> Vec<(u32, DiskReport)> {
        let jobs = jobs.map(|(slot, job)| (Slot(slot), job));
        assert!(self.0.take(jobs.into()).is_continue());
        self.0.finish();
        self.1.try_iter().collect()
    }
}

fn open(log: impl LogStore) -> DiskJob {
    DiskJob::Open(Arc::new(Mutex::new(Box::new(log))))
}

fn at(index: u64) -> Position {
    Position {
        term: Term(1),
        index: Index(index),
    }
}

fn write(index: u64) -> DiskJob {
    let entry = Entry {
        position: at(index),
        payload: Payload::Empty,
    };
    DiskJob::Write(Write {
        receipt: Receipt(index),
        what: Save::Log(Persist {
            entries: vec![entry].into(),
            ..Persist::default()
        }),
    })
}

#[test]
fn a_failed_log_stays_locked_until_it_is_closed() {
    let directory = tempfile::tempdir().unwrap();
    let log = || Log::open(directory.path(), LogOptions::default());
    let mut rig = Rig::new();
    // The log refuses a gap.
    let reports = rig.run([(0, open(log().unwrap().0)), (0, write(2))]);
    assert!(matches!(reports[..], [(0, DiskReport::Failed(_))]));
    assert!(rig.run([(0, write(1))]).is_empty());
    assert!(log().is_err());
    let reports = rig.run([(0, DiskJob::Close)]);
    assert!(matches!(reports[..], [(0, DiskReport::Closed)]));
    assert_eq!(log().unwrap().0.last(), Position::ZERO);
}

#[test]
fn the_newest_snapshot_is_saved_after_earlier_writes() {
    use DiskReport::{Closed, Saved, SnapshotLoaded, Written};
    let directory = tempfile::tempdir().unwrap();
    let log = || Log::open(directory.path(), LogOptions::default()).unwrap();
    let mut rig = Rig::new();
    rig.run([(0, open(log().0))]);
    let load = |rig: &mut Rig| {
        let load = DiskJob::Load(Load::Snapshot { to: NodeId(2) });
        match rig.run([(0, load)]).pop() {
            Some((0, SnapshotLoaded { snapshot, .. })) => snapshot.map(|loaded| *loaded),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(load(&mut rig), None);
    let snapshot = Snapshot {
        position: at(1),
        membership: Membership::of_voters([NodeId(1)]).unwrap(),
        data: "state".into(),
    };
    let reports = rig.run([(0, write(1)), (0, DiskJob::Save(snapshot.clone()))]);
    assert!(matches!(
        reports[..],
        [(0, Written { .. }), (0, Saved { .. })]
    ));
    assert_eq!(load(&mut rig).as_ref(), Some(&snapshot));
    // The next follower has to wait.
    assert_eq!(load(&mut rig), None);
    let reports = rig.run([(0, write(2)), (0, DiskJob::Close)]);
    assert!(matches!(reports[..], [(0, Written { .. }), (0, Closed)]));
    let (log, opened) = log();
    assert_eq!((log.last(), opened.snapshot), (at(2), Some(snapshot)));
}

/// Panics in each call.
struct Broken;

macro_rules! panicking {
    ($($name:ident($($argument:ty),*) -> $result:ty;)*) => {$(
        fn $name(&mut self, $(_: $argument),*) -> Result<$result, StoreError> {
            panic!("as asked")
        }
    )*};
}

impl LogStore for Broken {
    panicking! {
        hard_state() -> HardState;
        snapshot() -> Option<Snapshot>;
        identity() -> Bytes;
        entries(Index, Index, usize) -> Vec<Entry>;
        write(&Persist) -> ();
        save_snapshot(&Snapshot) -> ();
        save_identity(&Bytes) -> ();
        purge(Index) -> ();
        sync() -> ();
    }
}

#[test]
fn a_panic_of_one_log_leaves_the_others_and_its_slot_usable() {
    use DiskReport::{Closed, Failed, Written};
    let mut rig = Rig::new();
    rig.run([(0, open(Broken)), (3, open(MemoryLog::default()))]);
    let reports = rig.run([(3, write(1)), (0, write(1)), (3, write(2))]);
    let [(0, Failed(fault)), (3, Written { writes: 2, .. })] = &reports[..] else {
        panic!("{reports:?}");
    };
    assert!(matches!(&**fault, Fault::Panicked { message, .. } if message == "as asked"));
    assert!(matches!(rig.run([(0, DiskJob::Close)])[..], [(0, Closed)]));
    let reports = rig.run([(0, open(MemoryLog::default())), (0, write(1))]);
    assert!(matches!(reports[..], [(0, Written { writes: 1, .. })]));
}
