//! Other users of the machine cannot read a log.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::Path;

use quorate_raft_log::files::{FileSystem, Mode, System};
use quorate_raft_log::{Log, LogOptions};
use quorate_test_kit::{share, shared_in};

use crate::files::entries;

fn write_log(directory: &Path) {
    let (mut log, _) = Log::open(directory, LogOptions::default()).unwrap();
    log.write(&entries(1..=3)).unwrap();
    log.sync().unwrap();
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().mode() & 0o7777
}

#[test]
fn new_files_are_private_in_a_directory_that_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    share(path);
    write_log(path);
    assert_eq!(shared_in(path), [""; 0]);
    assert_eq!(mode(&path.join("segment-00000000000000000001.log")), 0o600);
    assert_eq!(mode(path), 0o755);
    // No later correction hides how this file was created.
    System.lock(&path.join("other")).unwrap();
    assert_eq!(mode(&path.join("other")), 0o600);
}

#[test]
fn opening_a_log_closes_its_files_and_no_others() {
    let [directory, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let path = directory.path();
    write_log(path);
    for folder in ["damaged-1", "lost+found"] {
        fs::create_dir(path.join(folder)).unwrap();
        fs::write(path.join(folder).join("end"), "").unwrap();
    }
    for file in ["endpoints", "snapshot-old.tar"] {
        fs::write(path.join(file), "").unwrap();
    }
    fs::write(outside.path().join("file"), "").unwrap();
    symlink(outside.path(), path.join("damaged-1/folder")).unwrap();
    symlink(outside.path().join("file"), path.join("damaged-1/file")).unwrap();
    share(path);
    share(outside.path());
    fs::set_permissions(path.join("damaged-1"), Permissions::from_mode(0o2775)).unwrap();
    let special = mode(&path.join("damaged-1")) & 0o7000;

    Log::open(path, LogOptions::default()).unwrap();
    let foreign = [
        "endpoints",
        "lost+found",
        "lost+found/end",
        "snapshot-old.tar",
    ];
    assert_eq!(shared_in(path), foreign);
    assert_eq!(mode(&path.join("damaged-1")), special | 0o700);
    assert_eq!(mode(outside.path()), 0o755);
    assert_eq!(mode(&outside.path().join("file")), 0o644);
}

/// A file that is written again keeps its mode, and passes it on when it is renamed.
#[test]
fn the_rest_of_an_unfinished_replacement_is_closed_too() {
    let directory = tempfile::tempdir().unwrap();
    for name in ["ours.new", "ours.tmp", "theirs.new"] {
        fs::write(directory.path().join(name), "").unwrap();
    }
    share(directory.path());
    System.make_private(directory.path(), &|name| name == "ours");
    assert_eq!(shared_in(directory.path()), ["theirs.new"]);
}

#[test]
fn a_file_that_must_be_new_is_not_written_through_a_link() {
    let directory = tempfile::tempdir().unwrap();
    let [link, target] = ["link", "target"].map(|name| directory.path().join(name));
    symlink(&target, &link).unwrap();
    let refusal = System.open(&link, Mode::New).unwrap_err();
    assert_eq!(refusal.kind(), ErrorKind::AlreadyExists);
    System.open(&target, Mode::New).unwrap();
    assert_eq!(mode(&target), 0o600);
}
