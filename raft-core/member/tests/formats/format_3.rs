//! The directories and backups in `format-3`, which have bundles. They never change.
//!
//! Each has a sole member n1. Before a snapshot, one bundle has added 1, 10 for writer 1, and 100.
//! After it, one has added 1,000 for writer 2, and three times 0.

use quorate_test_kit::eventually;

use super::*;

/// The writes of both bundles, without the first one of each.
const EXTRA_COMMANDS: u64 = 5;

async fn check<A: Stored<Command = Add, Response = u64>>(settings: Settings) {
    let member = Member::<A>::start(settings).await.unwrap();
    for (more, writer, sum) in [(1_000, Some(2), 1_111), (10, Some(1), 11), (0, None, 1_111)] {
        assert_eq!(member.write(Add { more, writer }).await.unwrap(), sum);
    }
    eventually("the count of the extra commands", async || {
        let before = member.status().applied;
        let applied = member.read(ReadLevel::Local, |_, at| at.applied.0);
        let extra = applied.await.unwrap() - before.0;
        (extra == EXTRA_COMMANDS && member.status().applied == before).then_some(())
    })
    .await;
    soon("a shutdown", member.shutdown()).await.unwrap();
}

async fn check_directory_and_backup<A: Stored<Command = Add, Response = u64>>(name: &str) {
    let directory = copy_of(name);
    // The second start reads what the first has written.
    for _ in 0..2 {
        check::<A>(settings(directory.path())).await;
    }
    let mut settings = settings(&directory.path().join("new"));
    settings.restore = Some(directory.path().join("backup"));
    settings.restore_after = Some(1 << 60);
    check::<A>(settings).await;
}

#[tokio::test]
async fn a_state_in_memory_keeps_its_bundles_and_their_count() {
    check_directory_and_backup::<InMemory>("format-3/memory").await;
}

#[tokio::test]
async fn a_state_on_disk_keeps_its_bundles_and_their_count() {
    check_directory_and_backup::<OnDisk>("format-3/stored").await;
}
