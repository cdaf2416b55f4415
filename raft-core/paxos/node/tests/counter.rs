//! Runs `examples/counter.rs` in three processes, and kills them in turn.

#[allow(dead_code, reason = "the test does not call `main`")]
#[path = "../examples/counter.rs"]
mod example;

use std::collections::BTreeSet;
use std::iter::from_fn;

use quorate_test_kit::Process;

use crate::processes::{Places, says};

const COUNTED: &str = "has counted to ";

/// Runs in processes of their own, which the next test kills.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "waits to be killed"]
async fn member() {
    let (id, places) = Places::of_this_process();
    let ended = example::run(id, places.addresses, &places.directory).await;
    panic!("{ended:?}");
}

#[test]
fn counting_goes_on_with_two_processes_and_after_all_were_killed() {
    let directory = tempfile::tempdir().unwrap();
    let places = Places::new(directory.path());
    let start = |at: usize| places.start("counter::member", at as u64 + 1);
    let mut members = [0, 1, 2].map(start);
    let mut counts = BTreeSet::new();
    let mut count = |member: &mut Process| {
        let count: u64 = says(member, COUNTED).parse().unwrap();
        assert!(
            counts.insert(count),
            "two processes have counted to {count}"
        );
        count
    };
    // A founder counts for quorums once it has answered a caller.
    for member in &mut members {
        count(member);
    }
    for killed in 0..3 {
        members[killed].kill();
        // Whatever this process counts, it counts after the other one was killed.
        let restarted = (killed + 1) % 3;
        members[restarted].kill();
        members[restarted] = start(restarted);
        let alone = count(&mut members[restarted]);
        members[killed] = start(killed);
        assert!(count(&mut members[killed]) > alone);
    }

    // All die at once. What they have said before is on their disks.
    members.iter_mut().for_each(Process::kill);
    let last_words = members.iter().flat_map(|member| from_fn(|| member.line()));
    let newest = last_words
        .filter_map(|line| Some(line.split_once(COUNTED)?.1.parse().unwrap()))
        .max()
        .unwrap_or(0);
    members = [0, 1, 2].map(start);
    assert!(count(&mut members[0]) > newest);
}
