//! Three members suffer faults while clients write, and check each response.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use quorate_raft::Admin;
use quorate_test_kit::block_until;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use crate::cluster::{Cluster, append, letters};

const KEYS: [&str; 3] = ["ann", "bob", "eve"];

#[derive(Default)]
struct Progress {
    /// The acknowledged writes of each key.
    written: [AtomicUsize; 3],
    must_stop: AtomicBool,
}

/// One writer for each key.
struct Load {
    runtime: Runtime,
    writers: Vec<JoinHandle<()>>,
    progress: Arc<Progress>,
}

impl Load {
    fn start(cluster: &Cluster, written: [usize; 3]) -> Self {
        let runtime = Runtime::new().unwrap();
        let progress = Arc::new(Progress {
            written: written.map(AtomicUsize::new),
            must_stop: AtomicBool::new(false),
        });
        let writers = Vec::from_iter((0..KEYS.len()).map(|writer| {
            let client = cluster.client();
            let progress = Arc::clone(&progress);
            runtime.spawn(async move {
                let written = &progress.written[writer];
                while !progress.must_stop.load(Relaxed) {
                    append(&client, KEYS[writer], written.load(Relaxed)).await;
                    written.fetch_add(1, Relaxed);
                    // The pause saves processor time.
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            })
        }));
        Self {
            runtime,
            writers,
            progress,
        }
    }

    fn written(&self) -> [usize; 3] {
        self.progress.written.each_ref().map(|it| it.load(Relaxed))
    }

    fn advance(&self) {
        let goals = self.written().map(|count| count + 20);
        block_until("20 writes of each key", || {
            assert!(!self.writers.iter().any(JoinHandle::is_finished));
            self.written().iter().zip(goals).all(|(&n, goal)| n >= goal)
        });
    }

    /// Stops the writers, and checks that each running member has exactly their writes.
    fn finish(mut self, cluster: &mut Cluster) {
        self.advance();
        self.progress.must_stop.store(true, Relaxed);
        for writer in self.writers.drain(..) {
            self.runtime.block_on(writer).unwrap();
        }
        for id in Vec::from_iter(cluster.running.keys().copied()) {
            for (key, count) in KEYS.into_iter().zip(self.written()) {
                let value = cluster.ask(id, &format!("get {key}"));
                assert_eq!(value, letters(count), "{key} on member {id}");
            }
        }
    }
}

fn start(mut cluster: Cluster) -> (Cluster, Load) {
    cluster.start(&[1, 2, 3]);
    let load = Load::start(&cluster, [0; 3]);
    for id in 1..=3 {
        block_until("a shortened log", || cluster.number(id, "log start") > 0);
    }
    (cluster, load)
}

/// Wipes member 2, and waits until it votes again, with a copy from another member.
fn replace_voter(cluster: &mut Cluster, load: &Load) {
    cluster.wipe(2);
    load.advance();
    cluster
        .variables
        .insert("QUORATE_REPLACES_ITSELF", "true".into());
    cluster.start(&[2]);
    let admin = Admin::new(cluster.settings()).unwrap();
    block_until("member 2 as a voter", || {
        // A status costs much processor time.
        std::thread::sleep(Duration::from_millis(100));
        let copies = cluster.number(1, "copies") + cluster.number(3, "copies");
        let seats = load.runtime.block_on(admin.status()).unwrap().members;
        copies > 0 && seats.len() == 3 && seats.iter().all(|it| !it.is_learner && !it.is_open)
    });
}

#[test]
fn kills_and_a_wiped_voter_lose_and_double_no_write() {
    let (mut cluster, load) = start(Cluster::new(3));
    for ids in [&[1][..], &[2], &[3], &[1, 2, 3]] {
        ids.iter().for_each(|&id| cluster.kill(id));
        cluster.start(ids);
        load.advance();
    }
    replace_voter(&mut cluster, &load);
    // The copy has become a state that survives a kill.
    load.advance();
    cluster.kill(2);
    cluster.start(&[2]);
    // Without member 1, writes need the vote of member 2.
    cluster.kill(1);
    load.advance();
    cluster.start(&[1]);
    load.finish(&mut cluster);
}

#[test]
fn writes_continue_during_a_copy_of_ten_seconds() {
    let mut cluster = Cluster::new(3);
    cluster.variables.insert("SLOW_COPY", "true".into());
    let (mut cluster, load) = start(cluster);
    replace_voter(&mut cluster, &load);
    load.finish(&mut cluster);
}

#[test]
fn a_restored_backup_has_each_earlier_write_once() {
    let (mut cluster, load) = start(Cluster::new(3));
    let backup = cluster.directory.path().join("backup");
    let admin = Admin::new(cluster.settings()).unwrap();
    let before = load.written();
    load.runtime.block_on(admin.backup(&backup)).unwrap();
    let after = load.written();
    load.finish(&mut cluster);

    (1..=3).for_each(|id| cluster.wipe(id));
    let backup = backup.display().to_string();
    cluster.variables.insert("QUORATE_RESTORE", backup);
    cluster.start(&[1, 2, 3]);
    let restored = KEYS.map(|key| cluster.ask(1, &format!("get {key}")).len());
    for writer in 0..KEYS.len() {
        // One write can have run without its response.
        let possible = before[writer]..=after[writer] + 1;
        assert!(
            possible.contains(&restored[writer]),
            "{restored:?}, {possible:?}"
        );
    }
    Load::start(&cluster, restored).finish(&mut cluster);
}
