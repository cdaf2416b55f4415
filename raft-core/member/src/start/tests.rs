//! Backups and starts on a simulated disk that fails.

use std::io;
use std::path::Path;

use bytes::Bytes;
use quorate_clocks::{Instant, SystemClock, WallTime};
use quorate_raft_log::files::{Fate, FileSystem, Operation, Simulated};
use quorate_raft_node::env::{Limits, Schedule, Stop, Task, Timer};
use quorate_raft_node::{Founding, Log, NodeId, StateMachine, StoreError};

use super::machine::{InitRequest, Start};
use super::*;
use crate::backup::{Chunks, save};
use crate::{App, InitMode};

/// It has the sum 5, and one session.
const BACKUP: &[u8] = include_bytes!("../../tests/format-1/memory.backup");

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Sum(u64);

impl App for Sum {
    type Command = ();
    type Response = ();

    fn apply(&mut self, (): ()) -> Result<(), StoreError> {
        Ok(())
    }
}

#[derive(Debug)]
struct OnlyFiles(Arc<dyn FileSystem>);

impl Env for OnlyFiles {
    fn now(&self) -> Instant {
        Instant::ORIGIN
    }
    fn wall(&self) -> WallTime {
        SystemClock::wall()
    }
    fn clock(&self) -> SystemClock {
        unreachable!()
    }
    fn timer(&self) -> Box<dyn Timer> {
        unreachable!()
    }
    fn spawn(&self, _: Task) {
        unreachable!()
    }
    fn pool(&self, _: String, _: usize) -> io::Result<Arc<dyn Schedule>> {
        unreachable!()
    }
    fn wait(&self, _: Instant, _: &Stop) {}
    fn files(&self) -> &Arc<dyn FileSystem> {
        &self.0
    }
    fn limits(&self) -> &Limits {
        &Limits::REAL
    }
}

/// A process that meets `fate` after `left` operations.
fn process(disk: &Simulated, mut left: u64, fate: Fate) -> Arc<dyn Env> {
    Arc::new(OnlyFiles(disk.start(move |operation, _| {
        if operation == Operation::Read {
            return Fate::Succeeds;
        }
        left = left.wrapping_sub(1);
        if left == u64::MAX {
            fate
        } else {
            Fate::Succeeds
        }
    })))
}

fn healthy(disk: &Simulated) -> Arc<dyn Env> {
    process(disk, 0, Fate::Succeeds)
}

fn disk_with(backup: &[u8]) -> Simulated {
    let disk = Simulated::new(0);
    healthy(&disk)
        .files()
        .replace(Path::new("/"), "new", "backup", backup)
        .unwrap();
    disk
}

fn options() -> LogOptions {
    LogOptions {
        segment_bytes: 4 << 10,
        ..LogOptions::default()
    }
}

/// Executes the actions of a start until its Raft node would run. All other nodes are silent.
fn decide(env: &Arc<dyn Env>, settings: Settings, init: Option<&str>) -> Result<Role, Error> {
    let mut directory = Directory::new(settings, First::of::<Sum>(None), env.clone(), options());
    let mut start = Start::new(directory.plan.clone(), 7);
    loop {
        let event = match start.poll_action().unwrap() {
            Action::StartNode(role) => return Ok(role),
            Action::Stop(refusal) => return Err(directory.explain(refusal)),
            Action::Warn(_) => continue,
            Action::Wait(why) => return Err(Error::NotDone(why)),
            Action::Survey { .. } => {
                if let Some(backup) = init {
                    let request = InitRequest {
                        nonce: 7,
                        attempt: 0,
                        nodes: 1,
                        from: Some(backup.into()),
                        after: Some(1 << 60),
                    };
                    start.request_init(request, None);
                }
                Event::Surveyed(Vec::new())
            }
            on_disk => directory.execute(on_disk)?,
        };
        start.handle(event, None, Instant::ORIGIN);
    }
}

fn listed() -> Settings {
    let mut settings = Settings::new(NodeId(1), "/data", "n1:1");
    settings.founders = [1, 2].map(|id| (NodeId(id), format!("n{id}:1"))).into();
    settings.restore = Some("/backup".into());
    settings.restore_after = Some(1 << 60);
    settings.replaces_itself = true;
    settings
}

fn manual() -> Settings {
    let mut settings = Settings::new(NodeId(1), "/data", "n1:1");
    settings.init = InitMode::Manual;
    settings.join = vec!["n1:1".to_owned()];
    settings
}

impl Chunks for std::slice::Chunks<'static, u8> {
    fn next(&mut self) -> Boxed<'_, Result<Option<Bytes>, Error>> {
        Box::pin(async { Ok(Iterator::next(self).map(Bytes::from_static)) })
    }
}

#[tokio::test]
async fn a_crash_leaves_the_old_or_the_new_backup() {
    let path = Path::new("/backup");
    let mut completed = 0;
    let old = &BACKUP[..20];
    for seed in 0..300 {
        let disk = disk_with(old).fork(seed);
        let env = process(&disk, seed / 10, Fate::Dies);
        let is_saved = save(&env, path, BACKUP.chunks(200)).await.is_ok();
        disk.lose_power();
        let found = disk.bytes(path);
        assert!(found == BACKUP || !is_saved && found == old, "{seed}");
        completed += u32::from(is_saved);
    }
    assert!((1..250).contains(&completed), "{completed}");
}

#[test]
fn a_restore_begins_again_after_a_crash_at_any_point() {
    begins_again(|env| decide(&env, listed(), None));
    begins_again(|env| decide(&env, manual(), Some("/backup")));
}

#[test]
fn a_start_after_a_crash_in_init_waits_on_an_empty_log() {
    for seed in 0.. {
        let disk = disk_with(BACKUP).fork(seed);
        let env = process(&disk, seed / 2, Fate::Dies);
        let is_complete = decide(&env, manual(), Some("/backup")).is_ok();
        if seed % 2 > 0 {
            disk.lose_power();
        }
        let waits = decide(&healthy(&disk), manual(), None).unwrap_err();
        assert!(waits.to_string().contains("finds no cluster"), "{waits}");
        let files = Arc::clone(healthy(&disk).files());
        assert_eq!(files.kind(Path::new("/data/bootstrap")).unwrap(), None);
        let (_, opened) = Log::open_in(files, Path::new("/data"), options()).unwrap();
        assert!(opened.snapshot.is_none(), "{seed}");
        if is_complete {
            return assert!(seed > 40);
        }
    }
}

fn begins_again(prepare: impl Fn(Arc<dyn Env>) -> Result<Role, Error>) {
    // Each crash hits a start that first discards an earlier attempt.
    let prepared = disk_with(BACKUP);
    prepare(healthy(&prepared)).unwrap();
    for seed in 0.. {
        let disk = prepared.fork(seed);
        let _ = prepare(process(&disk, seed / 4, Fate::Dies));
        if !disk.is_dead() {
            return assert!(seed > 100);
        }
        if seed % 4 > 0 {
            disk.lose_power();
        }
        prepare(healthy(&disk)).unwrap();
        let files = Arc::clone(healthy(&disk).files());
        let (_, opened) = Log::open_in(files, Path::new("/data"), options()).unwrap();
        let mut replica = Replica::first(Sum(0));
        replica.restore(&opened.snapshot.unwrap().data).unwrap();
        assert_eq!((replica.app::<Sum>().0, replica.control.sessions()), (5, 0));
    }
}

#[test]
fn no_failure_lets_a_member_found_beside_damaged_files() {
    let damaged = disk_with(BACKUP);
    healthy(&damaged)
        .files()
        .establish(Path::new("/data/damaged-1"))
        .unwrap();
    let founding = |left| {
        let env = process(&damaged.fork(left), left, Fate::Fails);
        // Nothing else keeps the core from bootstrapping at once.
        let mut settings = listed();
        settings.restore = None;
        decide(&env, settings, None).ok().map(|role| role.founding)
    };
    assert!(
        (0..200)
            .filter_map(founding)
            .all(|it| it == Founding::Never)
    );
    assert_eq!(founding(200), Some(Founding::Never));
}
