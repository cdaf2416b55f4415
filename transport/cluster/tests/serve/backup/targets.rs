//! What `quorate backup` writes to, and what it leaves when it fails.

use std::fs::{self, File};
use std::os::unix::fs::{FileTypeExt, symlink};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::thread;

use quorate_test_kit::{Process, Signal, until};

use super::{backup, file_of, names_in, sending};
use crate::serve::processes::quorate;
use crate::serve::support::directory;

fn backup_in(directory: &Path, server: &str, arguments: &[&str]) -> Command {
    let mut command = quorate(&["backup", "--server", server]);
    command.args(arguments).current_dir(directory);
    command
}

fn make_pipe(path: &Path) {
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Linux and its tools"]
async fn a_backup_goes_through_pipes_and_links() {
    let dir = directory();
    let text = file_of(9, 1, &["red"]);
    let dir = dir.path();
    let server = sending(text.clone(), text.len()).await;
    symlink("/dev/fd/1", dir.join("out")).unwrap();
    for name in ["-", "out"] {
        let output = backup_in(dir, &server, &[name]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(output.stdout, text.as_bytes());
        assert!(String::from_utf8_lossy(&output.stderr).contains("at revision 9"));
    }

    // The file behind a descriptor keeps what it has.
    let appended = dir.join("appended");
    fs::write(&appended, "first\n").unwrap();
    let mut command = backup_in(dir, &server, &["out"]);
    command.stdout(File::options().append(true).open(&appended).unwrap());
    assert!(command.output().unwrap().status.success());
    assert_eq!(
        fs::read_to_string(appended).unwrap(),
        format!("first\n{text}")
    );

    let pipe = dir.join("pipe");
    make_pipe(&pipe);
    let reader = thread::spawn({
        let pipe = pipe.clone();
        || fs::read_to_string(pipe).unwrap()
    });
    let output = backup_in(dir, &server, &["pipe"]).output().unwrap();
    assert!(output.status.success() && output.stdout.is_empty());
    assert!(pipe.metadata().unwrap().file_type().is_fifo());
    assert_eq!(reader.join().unwrap(), text);

    // At first, the target of the link does not exist.
    fs::create_dir(dir.join("share")).unwrap();
    symlink("share/latest", dir.join("latest")).unwrap();
    for _ in 0..2 {
        backup(&server, &dir.join("latest"));
        assert_eq!(fs::read_to_string(dir.join("share/latest")).unwrap(), text);
        fs::write(dir.join("share/latest"), file_of(8, 1, &["old"])).unwrap();
    }
    assert!(dir.join("latest").is_symlink());
    assert_eq!(
        names_in(dir),
        ["appended", "latest", "out", "pipe", "share"]
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Linux and its tools"]
async fn a_bad_answer_replaces_nothing_and_the_next_server_is_asked() {
    let dir = directory();
    let text = file_of(9, 1, &["red"]);
    let file = dir.path().join("file");
    let good = file_of(8, 1, &["good"]);
    fs::write(&file, &good).unwrap();
    let damaged = sending(text.replace("red", "rod"), text.len()).await;
    let (_, error) = backup(&damaged, &file);
    assert!(error.contains("checksum"), "{error}");
    assert_eq!(fs::read_to_string(&file).unwrap(), good);
    assert_eq!(names_in(dir.path()), ["file"]);
    let output = backup_in(dir.path(), &damaged, &["-"]).output().unwrap();
    assert!(!output.status.success());
    assert!(!String::from_utf8_lossy(&output.stdout).contains("blake3"));

    let longer = file_of(9, 1, &[&"x".repeat(1_000)]);
    let stalled = sending(longer[..1_000].to_owned(), longer.len()).await;
    let servers = format!("{stalled},{}", sending(text.clone(), text.len()).await);
    let mut command = backup_in(dir.path(), &servers, &["--timeout", "2", "file"]);
    assert!(command.output().unwrap().status.success());
    assert_eq!(fs::read_to_string(&file).unwrap(), text);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Linux and its tools"]
async fn every_signal_removes_the_unfinished_file() {
    let dir = directory();
    let text = file_of(9, 1, &["red"]);
    let stalled = sending(text[..text.len() - 5].to_owned(), text.len()).await;
    let has_bytes = |name: &String| dir.path().join(name).metadata().unwrap().len() > 0;
    let signals = [Signal::INT, Signal::TERM, Signal::QUIT, Signal::USR1];
    for (signal, is_sending) in signals.into_iter().zip([true, false, true, false]) {
        let mut command = backup_in(dir.path(), &stalled, &["--timeout", "600", "file"]);
        let mut process = Process::start(&mut command);
        until("the unfinished file", || {
            let names = names_in(dir.path());
            names.iter().any(|name| !is_sending || has_bytes(name))
        })
        .await;
        process.signal(signal);
        let ended = process.wait();
        if signal == Signal::INT {
            assert_eq!(ended.signal(), Some(2));
        } else {
            assert_eq!(ended.code(), Some(1));
        }
        assert_eq!(names_in(dir.path()), [""; 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Linux and its tools"]
async fn a_cluster_that_went_back_destroys_no_backup() {
    let dir = directory();
    let good = file_of(9, 1, &["red"]);
    let empty = file_of(4, 1, &[]);
    // A restore changes the name of the cluster.
    let good = good.replace("old", "older");
    let dir = dir.path();
    let server = sending(empty.clone(), empty.len()).await;
    fs::write(dir.join("file"), &good).unwrap();
    let output = backup_in(dir, &server, &["file"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let read = |name| fs::read_to_string(dir.join(name)).unwrap();
    assert_eq!(["file", "file.revision-9"].map(read), [empty, good]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Linux and its tools"]
async fn a_backup_replaces_only_a_backup_or_an_empty_file() {
    let dir = directory();
    let text = file_of(9, 1, &["red"]);
    let dir = dir.path();
    let server = sending(text.clone(), text.len()).await;
    fs::write(dir.join("file"), "the log of a node").unwrap();
    symlink("file", dir.join("link")).unwrap();
    for name in ["file", "link"] {
        let (_, error) = backup(&server, &dir.join(name));
        assert!(error.contains("Name another file"), "{error}");
        assert_eq!(fs::read(dir.join("file")).unwrap(), b"the log of a node");
        assert_eq!(names_in(dir), ["file", "link"]);
    }
    for old in ["", &text[..3], &text[..30]] {
        fs::write(dir.join("file"), old).unwrap();
        backup(&server, &dir.join("file"));
        assert_eq!(fs::read_to_string(dir.join("file")).unwrap(), text);
    }
}
