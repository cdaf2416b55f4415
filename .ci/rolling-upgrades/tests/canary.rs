//! A member with a new program asks members of the last release whether they read its commands.
//! They take the question for a client's bundle, and propose the commands without a session.

use std::time::Duration;

use new_raft::Error;
use quorate_test_kit::{PATIENCE, eventually, nowhere};
use serde::{Deserialize, Serialize};

#[derive(Deserialize, Serialize)]
enum Before {
    Deposit,
    Pay { amount: u8 },
}

#[derive(Deserialize, Serialize)]
enum After {
    Deposit,
    Pay {
        amount: u8,
        #[serde(default)]
        tip: u8,
    },
}

const TIP: After = After::Pay { amount: 1, tip: 0 };

/// Both programs count their commands.
#[derive(Default, Deserialize, Serialize)]
struct First(u64);

#[derive(Default, Deserialize, Serialize)]
struct Second(u64);

macro_rules! program {
    ($raft:ident, $state:ty, $command:ty, $version:literal) => {
        impl $raft::App for $state {
            type Command = $command;
            type Response = u64;
            const VERSION: u32 = $version;

            fn apply(&mut self, _: $command) -> Result<u64, $raft::StoreError> {
                self.0 += 1;
                Ok(self.0)
            }

            fn since(_: &$command) -> u32 {
                1
            }
        }
    };
}

program!(old_raft, First, Before, 1);
program!(old_raft, Second, After, 2);
program!(new_raft, Second, After, 2);

struct Cluster {
    directory: tempfile::TempDir,
    addresses: [String; 3],
}

/// Starts a member that holds version 1, and returns when it is ready.
macro_rules! start {
    ($name:ident, $raft:ident) => {
        async fn $name<A: $raft::Stored>(cluster: &Cluster, at: usize) -> $raft::Member<A> {
            let ids = [1, 2, 3].map($raft::NodeId);
            let data = cluster.directory.path().join(at.to_string());
            let mut settings = $raft::Settings::new(ids[at], data, &cluster.addresses[at]);
            settings.founders = ids.into_iter().zip(cluster.addresses.clone()).collect();
            settings.hold_version = Some(1);
            settings.timeout = PATIENCE;
            let member = $raft::Member::<A>::start(settings).await.unwrap();
            member.ready().await.unwrap();
            member
        }
    };
}

start!(on_old, old_raft);
start!(on_new, new_raft);

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_the_last_release_checks_the_commands_of_a_newer_program() {
    let cluster = Cluster {
        directory: tempfile::tempdir().unwrap(),
        addresses: [(); 3].map(|()| nowhere()),
    };
    let start = |at| on_old::<First>(&cluster, at);
    let (first, second, third) = tokio::join!(start(0), start(1), start(2));
    assert_eq!(third.write(Before::Deposit).await.unwrap(), 1);
    first.shutdown().await.unwrap();
    let first = on_new::<Second>(&cluster, 0).await;
    // This member reads a tip, so its word must not count.
    second.shutdown().await.unwrap();
    let second = on_old::<Second>(&cluster, 1).await;

    let results = first
        .write_many([After::Deposit, TIP, After::Deposit])
        .await;
    let [Ok(2), Err(Error::Refused(why)), Ok(3)] = &results[..] else {
        panic!("{results:?}");
    };
    assert!(why.contains("`Pay.tip`"), "{why}");
    // The commands that it has proposed for the question have not run.
    assert_eq!(third.write(Before::Deposit).await.unwrap(), 4);

    third.shutdown().await.unwrap();
    assert_eq!(first.write(After::Deposit).await.unwrap(), 5);
    let hasty = first.with_timeout(Duration::from_secs(1));
    let silent = eventually("a refusal", async || match hasty.write(TIP).await {
        Ok(count) => panic!("the tip is command {count}"),
        Err(Error::NeedsUpgrade(silent)) => Some(silent),
        Err(_) => None,
    });
    assert_eq!(silent.await, [new_raft::NodeId(3)]);

    let third = on_old::<Second>(&cluster, 2).await;
    assert_eq!(first.write(TIP).await.unwrap(), 6);
    first.shutdown().await.unwrap();
    second.shutdown().await.unwrap();
    third.shutdown().await.unwrap();
}
