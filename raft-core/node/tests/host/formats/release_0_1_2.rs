//! The release 0.1.2 (commit cb5bbe81) wrote `format-0.1.2/reused`, which never changes.
//!
//! The only voter had segments of 4 KiB, and applied [`IN_A_FILE`] and the numbers from 1 to
//! [`LAST`]. Its segment is a reused file, so old records follow the end of the log. It also has
//! spare segments, and a spare snapshot. Only large snapshots are reused, so its state machine
//! padded them to 1 MiB with zeros. The repository has them without these zeros.

use std::fs;

use quorate_raft_log::{Log, LogOptions};
use quorate_raft_node::{Config, Node, NodeOptions, ReadLevel};
use quorate_test_kit::{soon, until};

use super::{ID, IN_A_FILE, Text, copy_of, elect, short_timeouts};
use crate::common::alone;

const LAST: u64 = 962;

#[tokio::test]
async fn a_node_on_reused_files_keeps_everything_and_overwrites_its_spares() {
    let directory = copy_of("format-0.1.2/reused");
    let mut snapshots = Vec::new();
    for folder in fs::read_dir(directory.path().join("snapshots")).unwrap() {
        let path = folder.unwrap().path().join("state");
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.set_len(1 << 20).unwrap();
        snapshots.push(path);
    }
    assert_eq!(snapshots.len(), 2);
    let next_spare = directory.path().join("spare-00000000000000000020.log");
    assert!(next_spare.exists());

    // The second start reads what the first has written into the spares.
    for last in [LAST, LAST + 80] {
        let small = LogOptions {
            segment_bytes: 4 << 10,
            ..LogOptions::default()
        };
        let (log, opened) = Log::open(directory.path(), small).unwrap();
        let mut options = NodeOptions::new(Config::new(ID, [ID]));
        short_timeouts(&mut options.raft);
        options.snapshot_every = 60;
        let node = Node::start(options, log, opened, alone(ID), Text::default()).unwrap();
        elect(&node).await;
        let text = node.read(ReadLevel::Linearizable, |state, _| {
            state.text.replace('\0', "")
        });
        let numbers = String::from_iter((1..=last).map(|number| format!("{number}\n")));
        assert_eq!(
            soon("a read", text).await.unwrap(),
            format!("{IN_A_FILE}\n{numbers}")
        );

        for number in last + 1..=last + 80 {
            let proposed = node.propose(number.to_string().into());
            soon("a write", proposed).await.unwrap();
        }
        until("a new snapshot", || {
            snapshots.iter().any(|path| !path.exists())
        })
        .await;
        node.shutdown().await.unwrap();
        assert!(!next_spare.exists());
    }
}
