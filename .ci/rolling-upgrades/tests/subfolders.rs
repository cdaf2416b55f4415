//! A state with subfolders travels only once all members run 0.1.3 or later.
#![cfg(feature = "since-0-1-2")]

use std::fs;
use std::path::{Path, PathBuf};

use quorate_test_kit::{eventually, nowhere, soon};

struct Sum {
    file: PathBuf,
    content: (u64, Vec<Vec<u8>>),
}

/// The same program on either version of the crate.
macro_rules! program {
    ($name:ident, $raft:ident) => {
        mod $name {
            use $raft::{App, Member, NodeId, Note, Rest, Settings, StoreError, Stored};

            use super::*;

            impl App for Sum {
                type Command = u64;
                type Response = u64;

                fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
                    self.content.0 += more;
                    Ok(self.content.0)
                }
            }

            impl Stored for Sum {
                fn open(directory: &Path) -> Result<Self, StoreError> {
                    fs::create_dir_all(directory.join("tables"))?;
                    let file = directory.join("tables/sum");
                    let saved = fs::read(&file).map(|bytes| serde_json::from_slice(&bytes));
                    let content = saved.ok().transpose()?.unwrap_or_default();
                    Ok(Self { file, content })
                }

                fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
                    Ok(self.content.1.clone())
                }

                fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
                    self.content.1.truncate(note.number as usize);
                    self.content.1.push(note.bytes.to_vec());
                    Ok(fs::write(&self.file, serde_json::to_vec(&self.content)?)?)
                }

                fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
                    fs::create_dir(directory.join("tables"))?;
                    fs::copy(&self.file, directory.join("tables/sum"))?;
                    Ok(Rest::none())
                }
            }

            pub async fn start(data: &Path, addresses: &[String; 3], at: usize) -> Member<Sum> {
                let ids = [1, 2, 3].map(NodeId);
                let mut settings =
                    Settings::new(ids[at], data.join(at.to_string()), &addresses[at]);
                settings.founders = ids.into_iter().zip(addresses.clone()).collect();
                settings.tune(|node| (node.snapshot_every, node.keep_entries) = (20, 5));
                Member::start(settings).await.unwrap()
            }
        }
    };
}

program!(old, old_raft);
program!(new, new_raft);

/// Makes `leader` lead, and adds 100, after which the member `stopped` needs a copy of the state.
macro_rules! leave_behind {
    ($leader:ident, $stopped:ident) => {
        let lead = async || $leader.transfer(Some($leader.id())).await.ok();
        eventually("the leadership", lead).await;
        for _ in 0..100 {
            $leader.write(1).await.unwrap();
        }
        let missed = $stopped.status().raft.last.index.0;
        let is_shortened = $leader.wait_for(|status| status.raft.start.index.0 > missed);
        soon("a shorter log", is_shortened).await.unwrap();
    };
}

/// The version `receiver` gets a copy from the version `sender`, and then changes to that version.
macro_rules! sends_subfolders {
    ($name:ident, $sender:ident, $receiver:ident) => {
        #[cfg(feature = "since-0-1-3")]
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            let directory = tempfile::tempdir().unwrap();
            let data = directory.path();
            let addresses = [(); 3].map(|()| nowhere());
            let first = $sender::start(data, &addresses, 0).await;
            let _second = $sender::start(data, &addresses, 1).await;
            let third = $receiver::start(data, &addresses, 2).await;
            third.ready().await.unwrap();
            third.shutdown().await.unwrap();
            leave_behind!(first, third);

            let third = $receiver::start(data, &addresses, 2).await;
            let has_copy = third.wait_for(|status| status.counters.snapshots_restored > 0);
            soon("a copy", has_copy).await.unwrap();
            assert_eq!(third.write(1).await.unwrap(), 101);
            third.shutdown().await.unwrap();

            let third = $sender::start(data, &addresses, 2).await;
            assert_eq!(third.write(1).await.unwrap(), 102);
        }
    };
}

sends_subfolders!(an_old_member_receives_subfolders_and_is_upgraded, new, old);
sends_subfolders!(a_new_member_receives_subfolders_and_rolls_back, old, new);

#[cfg(not(feature = "since-0-1-3"))]
#[tokio::test(flavor = "multi_thread")]
async fn the_leader_names_the_member_that_is_too_old_for_subfolders() {
    use quorate_test_kit::until;

    let directory = tempfile::tempdir().unwrap();
    let data = directory.path();
    let log = data.join("log");
    let writer = fs::File::create(&log).unwrap();
    tracing_subscriber::fmt().with_writer(writer).init();
    let addresses = [(); 3].map(|()| nowhere());
    let first = new::start(data, &addresses, 0).await;
    let second = old::start(data, &addresses, 1).await;
    let third = new::start(data, &addresses, 2).await;
    third.ready().await.unwrap();
    third.shutdown().await.unwrap();
    leave_behind!(first, third);
    let is_logged = |text: &str| fs::read_to_string(&log).unwrap().contains(text);

    // The receiver is too old.
    let third = old::start(data, &addresses, 2).await;
    until("the error", || is_logged("and n3 has not confirmed it")).await;
    third.shutdown().await.unwrap();

    // Another member is too old, so the receiver must stay able to roll back.
    let third = new::start(data, &addresses, 2).await;
    fs::write(&log, "").unwrap();
    until("the error", || is_logged("and n2 has not confirmed it")).await;
    assert_eq!(third.status().counters.snapshots_restored, 0);

    second.shutdown().await.unwrap();
    let _second = new::start(data, &addresses, 1).await;
    assert_eq!(third.write(1).await.unwrap(), 101);
}
