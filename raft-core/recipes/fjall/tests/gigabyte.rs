//! A member joins a large state under writes. The peak memory comes from `/proc`, so this needs
//! Linux.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_raft_fjall::Command;
use quorate_test_kit::block_until;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, append, letters};

const VALUE_BYTES: usize = 100_000;

fn peak_megabytes(cluster: &mut Cluster, id: usize) -> usize {
    let process = cluster.running.get_mut(&id).unwrap().child().id();
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let mut words = status.split_whitespace().skip_while(|it| *it != "VmHWM:");
    words.nth(1).unwrap().parse::<usize>().unwrap() * 1024 / 1_000_000
}

/// Returns the peak memory of the leader and of the new member, in MB.
fn join(megabytes: usize) -> [usize; 2] {
    let runtime = Runtime::new().unwrap();
    let mut cluster = Cluster::new(1);
    cluster.variables.insert("SNAPSHOT_EVERY", "500".into());
    cluster.start(&[1]);
    let client = cluster.client();
    let value = letters(VALUE_BYTES);
    let bytes = Bytes::from(value.clone());
    let count = megabytes * 1_000_000 / VALUE_BYTES;
    for number in 0..count {
        let command = Command::Append(format!("large/{number:05}"), bytes.clone());
        runtime.block_on(client.write(command)).unwrap();
    }
    // The peak of the new process does not include the filling.
    cluster.kill(1);
    // No Raft snapshot falls due during the copy, as with the default of 65,521 entries.
    cluster.variables.insert("SNAPSHOT_EVERY", "0".into());
    // The only member takes a second one only if it cannot bootstrap another cluster.
    cluster.variables.insert("QUORATE_FOUND", "never".into());
    cluster.start(&[1]);
    runtime.block_on(append(&client, "first", 0));

    let must_stop = Arc::new(AtomicBool::new(false));
    let stop = Arc::clone(&must_stop);
    let writer = runtime.spawn(async move {
        let mut times = Vec::new();
        while !stop.load(Relaxed) {
            let index = times.len();
            let begin = Instant::now();
            append(&client, &format!("small/{}", index / 100), index % 100).await;
            times.push(begin.elapsed());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        times
    });
    let begin = Instant::now();
    cluster.spawn(2);
    block_until("the copy", || cluster.number(1, "copies") > 0);
    assert_eq!(cluster.answer(2), "started");
    let goal = cluster.number(1, "applied");
    block_until("the new member", || cluster.number(2, "applied") >= goal);
    let joined = begin.elapsed();
    must_stop.store(true, Relaxed);
    let mut times = runtime.block_on(writer).unwrap();
    let peaks = [1, 2].map(|id| peak_megabytes(&mut cluster, id));

    for number in (0..count).step_by(100).chain([count - 1]) {
        let found = cluster.ask(2, &format!("get large/{number:05}"));
        assert!(found == value, "value {number} differs");
    }
    for (number, writes) in times.chunks(100).enumerate() {
        let found = cluster.ask(2, &format!("get small/{number}"));
        assert_eq!(found, letters(writes.len()));
    }
    times.sort_unstable();
    println!(
        "{megabytes} MB: joined after {joined:.1?}; {} writes, median {:.1?}, longest {:.1?}; \
         peak memory {} MB on the leader, {} MB on the new member",
        times.len(),
        times[times.len() / 2],
        times[times.len() - 1],
        peaks[0],
        peaks[1],
    );
    peaks
}

#[test]
#[ignore = "writes gigabytes: `.ci/long large_state` runs it"]
fn a_member_joins_a_gigabyte() {
    // The smaller state already fills fjall's cache and its memtable.
    let small = join(250);
    let large = join(1_000);
    // The memtable alone varies by 67 MB, with the time of its last flush.
    for (small, large) in small.into_iter().zip(large) {
        assert!(
            large <= small + 100,
            "the peak memory grew from {small} MB to {large} MB"
        );
    }
}
