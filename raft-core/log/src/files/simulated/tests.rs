use std::collections::BTreeSet;
use std::sync::mpsc;

use super::*;
use crate::files::{Kind, Mode, OpenFile};

/// A disk with a process, whose next operation has the fate `next`.
struct Bench {
    disk: Simulated,
    files: Arc<dyn FileSystem>,
    next: Arc<Mutex<Fate>>,
}

fn at(path: &str) -> &Path {
    Path::new(path)
}

fn kind<T: fmt::Debug>(result: io::Result<T>) -> ErrorKind {
    result.unwrap_err().kind()
}

impl Bench {
    fn on(disk: Simulated) -> Self {
        let next = Arc::new(Mutex::new(Fate::Succeeds));
        let fate = Arc::clone(&next);
        let files = disk.start(move |_, _| std::mem::replace(&mut *lock(&fate), Fate::Succeeds));
        Self { disk, files, next }
    }

    /// Has the durable directories `/a` and `/b`, and the durable file `/a/x` of one byte.
    fn new(seed: u64) -> Self {
        let bench = Self::on(Simulated::new(seed));
        bench.files.establish(at("/a")).unwrap();
        bench.files.establish(at("/b")).unwrap();
        bench.file("/a/x", &[1]);
        bench.sync("/a");
        bench
    }

    /// Syncs the content, but not the name.
    fn file(&self, path: &str, bytes: &[u8]) -> Box<dyn OpenFile> {
        let file = self.files.open(at(path), Mode::Create).unwrap();
        file.write_all_at(bytes, 0).unwrap();
        file.sync().unwrap();
        file
    }

    fn sync(&self, directory: &str) {
        self.files.sync_directory(at(directory)).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        self.files.rename(at(from), at(to)).unwrap();
    }

    fn next(&self, fate: Fate) {
        *lock(&self.next) = fate;
    }

    fn x(&self) -> Vec<u8> {
        self.disk.bytes(at("/a/x"))
    }

    /// Each file with its size, such as "/a/x=1 /b/y=2".
    fn listing(&self) -> String {
        let sizes = self.disk.sizes();
        assert_eq!(self.disk.used_bytes(), sizes.values().flatten().sum());
        let files = sizes.iter();
        let files =
            files.filter_map(|(path, size)| Some(format!("{}={}", path.display(), (*size)?)));
        files.collect::<Vec<_>>().join(" ").replace('\\', "/")
    }
}

/// The different results of many seeds.
fn outcomes<T: Ord>(run: impl Fn(Bench) -> T) -> Vec<T> {
    let all: BTreeSet<_> = (0..300).map(|seed| run(Bench::new(seed))).collect();
    all.into_iter().collect()
}

/// The listings that a power failure after `change` can leave.
fn survivors(change: impl Fn(&Bench)) -> Vec<String> {
    outcomes(|bench| {
        change(&bench);
        bench.disk.lose_power();
        bench.listing()
    })
}

#[test]
fn a_name_is_durable_only_after_a_sync_of_its_own_directory() {
    let create = |bench: &Bench, synced| {
        bench.file("/b/y", &[2, 2]);
        bench.sync(synced);
    };
    for other in ["/", "/a"] {
        assert_eq!(
            survivors(|bench| create(bench, other)),
            ["/a/x=1", "/a/x=1 /b/y=2"]
        );
    }
    assert_eq!(survivors(|bench| create(bench, "/b")), ["/a/x=1 /b/y=2"]);
    let remove = |bench: &Bench, synced| {
        bench.files.remove(at("/a/x")).unwrap();
        bench.sync(synced);
    };
    assert_eq!(survivors(|bench| remove(bench, "/b")), ["", "/a/x=1"]);
    assert_eq!(survivors(|bench| remove(bench, "/a")), [""]);
}

#[test]
fn files_are_lost_with_the_name_of_their_directory() {
    let found = survivors(|bench| {
        bench.files.create_directory(at("/c")).unwrap();
        bench.file("/c/y", &[2, 2]);
        bench.sync("/c");
    });
    assert_eq!(found, ["/a/x=1", "/a/x=1 /c/y=2"]);
}

#[test]
fn a_rename_is_atomic_and_durable_with_its_target() {
    let moved = |synced| {
        survivors(|bench| {
            bench.rename("/a/x", "/b/y");
            bench.sync(synced);
        })
    };
    assert_eq!(moved("/a"), ["/a/x=1", "/b/y=1"]);
    assert_eq!(moved("/b"), ["/b/y=1"]);
    assert_eq!(
        survivors(|bench| bench.rename("/a", "/b")),
        ["/a/x=1", "/b/x=1"]
    );
    let replaced = survivors(|bench| {
        bench.file("/a/y", &[2, 2]);
        bench.rename("/a/y", "/a/x");
    });
    assert_eq!(replaced, ["/a/x=1", "/a/x=1 /a/y=2", "/a/x=2"]);
}

#[test]
fn an_old_name_does_not_come_back_after_a_durable_rename() {
    let found = survivors(|bench| {
        bench.rename("/a/x", "/a/y");
        bench.rename("/a/y", "/b/z");
        bench.sync("/b");
    });
    assert_eq!(found, ["/b/z=1"]);
}

#[test]
fn a_renamed_file_is_not_lost_when_its_old_name_is_used_again() {
    let found = survivors(|bench| {
        bench.rename("/a/x", "/b/y");
        bench.file("/a/x", &[2, 2]);
    });
    assert_eq!(found, ["/a/x=1", "/a/x=2 /b/y=1", "/b/y=1"]);
}

#[test]
fn changes_of_different_names_survive_in_any_order() {
    let found = survivors(|bench| {
        bench.file("/a/y", &[2, 2]);
        bench.files.remove(at("/a/x")).unwrap();
    });
    assert_eq!(found, ["", "/a/x=1", "/a/x=1 /a/y=2", "/a/y=2"]);
}

#[test]
fn a_power_failure_keeps_whole_aligned_sectors() {
    let found = outcomes(|bench| {
        let file = bench.file("/a/x", &[1; 1024]);
        file.write_all_at(&[2; 24], 500).unwrap();
        bench.disk.lose_power();
        let bytes = bench.x();
        assert!(bytes[500..512] == [bytes[500]; 12] && bytes[512..524] == [bytes[512]; 12]);
        (bytes[500], bytes[512])
    });
    assert_eq!(found, [(1, 1), (1, 2), (2, 1), (2, 2)]);
}

#[test]
fn an_unsynced_size_survives_with_or_without_its_bytes() {
    let grown = outcomes(|bench| {
        let file = bench.file("/a/x", &[1]);
        file.write_all_at(&[2; 999], 1).unwrap();
        bench.disk.lose_power();
        let bytes = bench.x();
        (bytes.len(), bytes[bytes.len() - 1])
    });
    assert_eq!(grown, [(1, 1), (512, 0), (512, 2), (1000, 0), (1000, 2)]);
    let emptied = survivors(|bench| drop(bench.files.open(at("/a/x"), Mode::Create).unwrap()));
    assert_eq!(emptied, ["/a/x=0", "/a/x=1"]);
}

#[test]
fn a_failed_sync_can_forget_bytes_that_stay_readable() {
    let found = outcomes(|bench| {
        let file = bench.file("/a/x", &[1]);
        file.write_all_at(&[2], 0).unwrap();
        bench.next(Fate::Fails);
        file.sync().unwrap_err();
        file.sync().unwrap();
        assert_eq!(bench.x(), [2]);
        bench.disk.lose_power();
        bench.x()
    });
    assert_eq!(found, [[1], [2]]);
}

#[test]
fn a_write_that_fails_or_dies_changes_a_part() {
    let written = |fate| {
        outcomes(|bench| {
            let file = bench.file("/a/x", &[1, 1]);
            bench.next(fate);
            file.write_all_at(&[2, 2], 0).unwrap_err();
            assert_eq!(bench.disk.is_dead(), fate == Fate::Dies);
            bench.x()
        })
    };
    assert_eq!(written(Fate::Fails), [[1, 1], [2, 1]]);
    assert_eq!(written(Fate::Dies), [[1, 1], [2, 1], [2, 2]]);
}

#[test]
fn a_death_can_leave_a_part_of_a_removed_tree() {
    let found = outcomes(|bench| {
        bench.file("/a/y", &[2, 2]);
        bench.next(Fate::Dies);
        bench.files.remove(at("/a")).unwrap_err();
        (bench.disk.sizes().len(), bench.listing())
    });
    let expected = [(1, ""), (2, ""), (3, "/a/y=2"), (4, "/a/x=1 /a/y=2")];
    assert_eq!(
        found,
        expected.map(|(paths, files)| (paths, files.to_owned()))
    );
}

#[test]
fn a_kill_keeps_the_cache_unsynced_and_stops_the_process() {
    let found = outcomes(|old| {
        let file = old.file("/a/x", &[1]);
        file.write_all_at(&[2], 0).unwrap();
        old.disk.kill();
        assert!(old.disk.is_dead());
        let new = Bench::on(old.disk.clone());
        old.next(Fate::Dies);
        file.write_all_at(&[3], 0).unwrap_err();
        file.sync().unwrap_err();
        old.files.remove(at("/a/x")).unwrap_err();
        assert_eq!(*lock(&old.next), Fate::Dies, "the judge was asked");
        assert!(!new.disk.is_dead());
        assert_eq!(new.x(), [2]);
        new.disk.lose_power();
        new.x()
    });
    assert_eq!(found, [[1], [2]]);
}

#[test]
fn a_lock_ends_with_its_guard_or_its_process() {
    let old = Bench::new(0);
    drop(old.files.lock(at("/lock")).unwrap());
    let stale = old.files.lock(at("/lock")).unwrap();
    assert_eq!(kind(old.files.lock(at("/lock"))), ErrorKind::WouldBlock);
    let new = Bench::on(old.disk);
    let _lock = new.files.lock(at("/lock")).unwrap();
    drop(stale);
    assert_eq!(kind(new.files.lock(at("/lock"))), ErrorKind::WouldBlock);
}

#[test]
fn the_judge_sees_every_operation() {
    use Operation::*;
    let (seen, trace) = mpsc::channel();
    let files = Simulated::new(0).start(move |operation, path| {
        seen.send((operation, path.to_path_buf())).unwrap();
        Fate::Succeeds
    });
    let saw = |operations: &[Operation], path| {
        let expected = operations.iter().map(|&each| (each, PathBuf::from(path)));
        assert_eq!(Vec::from_iter(trace.try_iter()), Vec::from_iter(expected));
    };
    files.create_directory(at("/a")).unwrap();
    files.list(at("/a")).unwrap();
    files.kind(at("/a")).unwrap();
    files.free_bytes(at("/a")).unwrap();
    files.sync_directory(at("/a")).unwrap();
    saw(&[Create, Look, Look, Look, SyncDirectory], "/a");
    let file = files.open(at("/x"), Mode::Continue).unwrap();
    saw(&[Create], "/x");
    files.rename(at("/x"), at("/y")).unwrap();
    files.open(at("/y"), Mode::Read).unwrap();
    files.lock(at("/y")).unwrap();
    files.remove(at("/y")).unwrap();
    saw(&[Rename, Open, Create, Remove], "/y");
    file.write_all_at(&[1], 0).unwrap();
    file.set_size(2).unwrap();
    file.size().unwrap();
    file.read_exact_at(&mut [0], 0).unwrap();
    file.sync().unwrap();
    saw(&[Write, Write, Look, Read, Sync], "/x");
}

#[test]
fn wrong_calls_fail_as_on_linux() {
    use ErrorKind::*;
    let bench = Bench::new(0);
    let files = &bench.files;
    let renamed = |from, to| kind(files.rename(at(from), at(to)));
    assert_eq!(renamed("/b", "/a"), DirectoryNotEmpty);
    assert_eq!(renamed("/b", "/a/x"), NotADirectory);
    assert_eq!(renamed("/a/x", "/b"), IsADirectory);
    assert_eq!(renamed("/a", "/a/c"), InvalidInput);
    assert_eq!(renamed("/a/x", "/c/x"), NotFound);
    assert_eq!(kind(files.create_directory(at("/a"))), AlreadyExists);
    assert_eq!(kind(files.open(at("/y"), Mode::Write)), NotFound);
    assert_eq!(kind(files.list(at("/a/x"))), NotADirectory);
    assert_eq!(files.kind(at("/c/x")).unwrap(), None);
    assert_eq!(files.kind(at("/")).unwrap(), Some(Kind::Directory));
    let file = files.open(at("/a/x"), Mode::Read).unwrap();
    assert_eq!(kind(file.read_exact_at(&mut [0; 2], 0)), UnexpectedEof);
    file.write_all_at(&[2], 0).unwrap_err();
    assert_eq!(bench.x(), [1]);
}

#[test]
fn a_full_disk_takes_what_fits() {
    let bench = Bench::new(0);
    bench.disk.set_capacity(5);
    let file = bench.file("/b/y", &[2]);
    assert_eq!(bench.files.free_bytes(at("/b")).unwrap(), 3);
    assert_eq!(kind(file.write_all_at(&[3; 9], 0)), ErrorKind::StorageFull);
    assert_eq!(kind(file.set_size(5)), ErrorKind::StorageFull);
    assert_eq!(bench.listing(), "/a/x=1 /b/y=4");
    file.write_all_at(&[4; 4], 0).unwrap();
    bench.rename("/a/x", "/b/y");
    assert_eq!(bench.files.free_bytes(at("/b")).unwrap(), 4);
}

#[test]
fn a_disk_without_inodes_takes_no_new_name() {
    let bench = Bench::new(0);
    bench.disk.set_lacks_inodes(true);
    assert_eq!(bench.files.free_inodes(at("/a")).unwrap(), Some(0));
    let file = bench.files.open(at("/a/y"), Mode::Create).map(drop);
    assert_eq!(kind(file), ErrorKind::StorageFull);
    assert_eq!(
        kind(bench.files.create_directory(at("/c"))),
        ErrorKind::StorageFull
    );
    bench.files.open(at("/a/x"), Mode::Create).unwrap();
}

#[test]
fn a_removed_file_is_readable_until_its_last_handle_frees_it() {
    let bench = Bench::new(0);
    let inode = Arc::downgrade(&bench.disk.state().existing(at("/a/x")));
    let file = bench.files.open(at("/a/x"), Mode::Read).unwrap();
    bench.files.remove(at("/a")).unwrap();
    bench.sync("/");
    let mut byte = [0];
    file.read_exact_at(&mut byte, 0).unwrap();
    assert_eq!((byte, inode.strong_count()), ([1], 1));
    drop(file);
    assert_eq!(inode.strong_count(), 0);
}

#[test]
fn damage_is_durable() {
    let found = survivors(|bench| bench.disk.damage(at("/a/x"), |bytes| bytes.push(2)));
    assert_eq!(found, ["/a/x=2"]);
}

#[test]
fn the_seed_decides_everything_and_a_fork_is_independent() {
    let run = |seed| {
        let bench = Bench::new(seed);
        let file = bench.file("/a/x", &[]);
        file.write_all_at(&[2; 9_000], 0).unwrap();
        let fork = Bench::on(bench.disk.fork(seed));
        fork.disk.lose_power();
        assert_eq!(bench.x(), [2; 9_000]);
        (fork.x(), bench.files.random())
    };
    let runs: Vec<_> = (0..20).map(run).collect();
    assert!(runs.iter().cloned().eq((0..20).map(run)));
    assert!(
        runs.iter()
            .any(|other| other.0 != runs[0].0 && other.1 != runs[0].1)
    );
}
