//! A cluster without TLS listens beyond loopback. Both versions get the same variables.

use std::path::Path;

use quorate_test_kit::{PATIENCE, has_own_network};

const VARIABLES: [(&str, &str); 3] = [
    ("QUORATE_ID", "1"),
    (
        "QUORATE_FOUNDERS",
        "1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003",
    ),
    ("QUORATE_TRUSTED_NETWORK", "raft,http"),
];

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Counter(u64);

/// The same program on either version of the crate.
macro_rules! program {
    ($name:ident, $raft:ident) => {
        mod $name {
            use $raft::{App, NodeId, Settings, StoreError};

            use super::*;

            pub type Member = $raft::Member<Counter>;

            impl App for Counter {
                type Command = u64;
                type Response = u64;

                fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
                    self.0 += more;
                    Ok(self.0)
                }
            }

            pub fn settings(directory: &Path, id: u64) -> Settings {
                let mut settings = Settings::from_env().unwrap();
                settings.id = NodeId(id);
                settings.data = directory.join(id.to_string());
                settings.listen = format!("0.0.0.0:700{id}");
                settings.timeout = PATIENCE;
                settings
            }

            pub async fn start(directory: &Path, id: u64) -> Member {
                Member::start(settings(directory, id)).await.unwrap()
            }
        }
    };
}

program!(old, old_raft);
program!(new, new_raft);

#[tokio::test(flavor = "multi_thread")]
async fn a_trusted_cluster_upgrades_and_rolls_back() {
    if !has_own_network("a_trusted_cluster_upgrades_and_rolls_back", &VARIABLES) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let first = old::start(directory, 1).await;
    let second = old::start(directory, 2).await;
    let third = old::start(directory, 3).await;
    for (member, sum) in [(&first, 1), (&second, 2), (&third, 3)] {
        assert_eq!(member.write(1).await.unwrap(), sum);
    }

    // An operator who has forgotten the variable gets a refusal, and can roll back.
    first.shutdown().await.unwrap();
    let mut forgotten = new::settings(directory, 1);
    forgotten.trusted_network = false;
    let why = new::Member::start(forgotten).await.err().unwrap();
    let why = why.to_string();
    assert!(why.contains("QUORATE_TRUSTED_NETWORK=raft"), "{why}");
    let first = old::start(directory, 1).await;
    assert_eq!(first.write(1).await.unwrap(), 4);

    // Two members upgrade, and one of them rolls back.
    first.shutdown().await.unwrap();
    let first = new::start(directory, 1).await;
    assert_eq!(first.write(1).await.unwrap(), 5);
    second.shutdown().await.unwrap();
    let second = new::start(directory, 2).await;
    assert_eq!(second.write(1).await.unwrap(), 6);
    second.shutdown().await.unwrap();
    let second = old::start(directory, 2).await;
    assert_eq!(second.write(1).await.unwrap(), 7);

    second.shutdown().await.unwrap();
    let second = new::start(directory, 2).await;
    assert_eq!(second.write(1).await.unwrap(), 8);
    third.shutdown().await.unwrap();
    let third = new::start(directory, 3).await;
    assert_eq!(third.write(1).await.unwrap(), 9);
}
