//! A member, a client or an operator of one version meets members of the other, in both directions.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_test_kit::{PATIENCE, eventually, nowhere, soon, until};

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Counter {
    sum: u64,
    /// What a faulty program adds to each command.
    #[serde(skip)]
    error: u64,
}

/// A state on disk, in a subfolder.
struct InFolder {
    file: PathBuf,
    /// The sum and the notes.
    content: (u64, Vec<Vec<u8>>),
}

struct Cluster {
    dir: tempfile::TempDir,
    addresses: [String; 3],
}

impl Cluster {
    fn new() -> Self {
        Self {
            dir: tempfile::tempdir().unwrap(),
            addresses: [(); 3].map(|()| nowhere()),
        }
    }

    fn data(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

/// The same program on either version of the crate.
macro_rules! program {
    ($name:ident, $raft:ident, $node:ident) => {
        mod $name {
            pub use $node::health::Condition;
            pub use $raft::{Admin, Client, ClientSettings, Handles, NodeId};
            use $raft::{App, Member, Note, Rest, Settings, StoreError, Stored};

            use super::*;

            impl App for Counter {
                type Command = u64;
                type Response = u64;

                fn attach(&mut self, handles: &Handles) -> Result<(), StoreError> {
                    self.error = handles.get().copied().unwrap_or(0);
                    Ok(())
                }

                fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
                    self.sum += more + self.error;
                    Ok(self.sum)
                }

                fn query(&self, _: &u64) -> Result<Option<u64>, StoreError> {
                    Ok(Some(self.sum))
                }
            }

            impl App for InFolder {
                type Command = u64;
                type Response = u64;

                fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
                    self.content.0 += more;
                    Ok(self.content.0)
                }
            }

            impl Stored for InFolder {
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

            /// The settings in a cluster of `founders` initial members. A higher id joins it.
            pub fn settings(cluster: &Cluster, founders: u64, id: u64) -> Settings {
                let address = &cluster.addresses[id as usize - 1];
                let mut settings = Settings::new(NodeId(id), cluster.data(id), address);
                let ids = (1..=founders).map(NodeId);
                settings.founders = ids.zip(cluster.addresses.clone()).collect();
                if id > founders {
                    settings.join = std::mem::take(&mut settings.founders)
                        .into_values()
                        .collect();
                }
                settings.insecure_admin = true;
                settings.timeout = PATIENCE;
                settings.tune(|node| (node.snapshot_every, node.keep_entries) = (20, 5));
                settings
            }

            pub async fn start(settings: Settings) -> Member<Counter> {
                Member::start(settings).await.unwrap()
            }

            pub async fn start_on_disk(cluster: &Cluster, id: u64) -> Member<InFolder> {
                Member::start(settings(cluster, 3, id)).await.unwrap()
            }

            pub async fn lead(member: &Member<impl Stored>) {
                let transfer = async || member.transfer(Some(member.id())).await.ok();
                eventually("the leadership", transfer).await;
            }

            /// An empty node asks for the place of the running member `id`, and keeps the refusal.
            pub async fn assert_duplicate_is_refused(cluster: &Cluster, id: u64) {
                let data = tempfile::tempdir().unwrap();
                let mut settings = Settings::new(NodeId(id), data.path(), nowhere());
                settings.founders.clear();
                settings.join = cluster.addresses.to_vec();
                settings.replaces_itself = true;
                let attempt = async { Member::<Counter>::start(settings).await?.ready().await };
                let why = soon("a refusal", attempt).await.unwrap_err().to_string();
                assert!(why.contains(&format!("node {id} still answers")), "{why}");
                assert!(data.path().join(format!("duplicate-{id}")).exists());
            }
        }
    };
}

program!(old, old_raft, old_node);
program!(new, new_raft, new_node);

/// The tests in which a `guest` meets members of the version `home`.
macro_rules! tests {
    ($name:ident, $guest:ident, $home:ident) => {
        mod $name {
            use super::*;

            #[tokio::test(flavor = "multi_thread")]
            async fn a_member_receives_subfolders_and_changes_its_version() {
                let cluster = Cluster::new();
                let first = $home::start_on_disk(&cluster, 1).await;
                let _second = $home::start_on_disk(&cluster, 2).await;
                let third = $guest::start_on_disk(&cluster, 3).await;
                third.ready().await.unwrap();
                third.shutdown().await.unwrap();
                $home::lead(&first).await;
                for _ in 0..100 {
                    first.write(1).await.unwrap();
                }
                let missed = third.status().raft.last.index.0;
                let is_shortened = first.wait_for(|status| status.raft.start.index.0 > missed);
                soon("a shorter log", is_shortened).await.unwrap();

                let third = $guest::start_on_disk(&cluster, 3).await;
                let has_copy = third.wait_for(|status| status.counters.snapshots_restored > 0);
                soon("a copy", has_copy).await.unwrap();
                assert_eq!(third.write(1).await.unwrap(), 101);
                third.shutdown().await.unwrap();

                let third = $home::start_on_disk(&cluster, 3).await;
                assert_eq!(third.write(1).await.unwrap(), 102);
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn a_member_joins_and_duplicates_are_refused() {
                let cluster = Cluster::new();
                // Without the hold, two new members would switch to bundles.
                let mut held = $home::settings(&cluster, 2, 1);
                held.hold_version = Some(0);
                let first = $home::start(held).await;
                let _second = $home::start($home::settings(&cluster, 2, 2)).await;
                first.write(1).await.unwrap();
                let third = $guest::start($guest::settings(&cluster, 2, 3)).await;
                let votes =
                    third.wait_for(|it| it.raft.membership.to_string() == "voters n1 n2 n3");
                soon("a vote", votes).await.unwrap();
                assert_eq!(third.write(1).await.unwrap(), 2);

                // The leader passes on the refusal of a follower.
                $home::lead(&first).await;
                for id in 1..=3 {
                    $guest::assert_duplicate_is_refused(&cluster, id).await;
                }
                $home::assert_duplicate_is_refused(&cluster, 3).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn a_member_learns_of_a_tie() {
                let cluster = Cluster::new();
                let first = $home::start($home::settings(&cluster, 2, 1)).await;
                let mut faulty = $guest::settings(&cluster, 2, 2);
                faulty.handles = $guest::Handles::default().with(7_u64);
                let second = $guest::start(faulty).await;
                first.write(1).await.unwrap();
                $home::lead(&first).await;
                assert_eq!(first.verify().await.unwrap().len(), 1);
                let have_files = || (1..=2).all(|id| cluster.data(id).join("tie").exists());
                until("the files of the tie", have_files).await;
                let is_reported = first.wait_for(|status| {
                    let conditions = status.conditions($home::NodeId(2));
                    conditions.contains($home::Condition::Tied)
                });
                soon("a report of the tie", is_reported).await.unwrap();
                assert_eq!(second.status().mark(), None);
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn an_older_copy_of_a_member_is_recognised() {
                let cluster = Cluster::new();
                let first = $home::start($home::settings(&cluster, 3, 1)).await;
                let second = $home::start($home::settings(&cluster, 3, 2)).await;
                let start_third = || $guest::start($guest::settings(&cluster, 3, 3));
                let third = start_third().await;
                third.write(1).await.unwrap();
                third.shutdown().await.unwrap();
                let mut older = $guest::settings(&cluster, 3, 3);
                older.data.set_file_name("older");
                copy(&cluster.data(3), &older.data);
                // Each write now needs the other two.
                second.shutdown().await.unwrap();
                for _ in 0..2 {
                    let third = start_third().await;
                    third.write(1).await.unwrap();
                    third.shutdown().await.unwrap();
                }

                // A leader would repair the copy at once.
                first.shutdown().await.unwrap();
                let _first = $home::start($home::settings(&cluster, 3, 1)).await;
                let older = $guest::start(older).await;
                let is_recognised = older.wait_for(|status| {
                    let conditions = status.conditions($guest::NodeId(3));
                    conditions.contains($guest::Condition::OlderCopy)
                });
                soon("a recognised copy", is_recognised).await.unwrap();
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn a_client_reads_and_follows_changes() {
                let cluster = Cluster::new();
                let _member = $home::start($home::settings(&cluster, 1, 1)).await;
                let settings = $guest::ClientSettings::new(&cluster.addresses[..1]);
                let client = $guest::Client::<Counter>::new(settings).unwrap();
                assert_eq!(client.write(5).await.unwrap(), 5);
                assert_eq!(client.read(0).await.unwrap(), 5);
                let (sum, mut changes) = client.changes(0).await.unwrap();
                assert_eq!(sum, 5);
                client.write(2).await.unwrap();
                let change = soon("a change", changes.next()).await.unwrap();
                assert_eq!((change.command, change.response), (2, 7));
                client.close().await.unwrap();
            }

            /// The operator reaches only n1, which asks the other version in turn.
            #[tokio::test(flavor = "multi_thread")]
            async fn an_operator_changes_the_members_and_restores_a_backup() {
                let cluster = Cluster::new();
                let first = $home::start($home::settings(&cluster, 3, 1)).await;
                let _second = $home::start($home::settings(&cluster, 3, 2)).await;
                let third = $guest::start($guest::settings(&cluster, 3, 3)).await;
                third.write(5).await.unwrap();
                $home::lead(&first).await;
                let settings = $guest::ClientSettings::new(&cluster.addresses[..1]);
                let admin = $guest::Admin::new(settings).unwrap();
                assert_eq!(admin.verify().await.unwrap(), []);
                admin.upgrade_encoding().await.unwrap();
                let backup = cluster.dir.path().join("backup");
                admin.backup(&backup).await.unwrap();

                let members = || first.status().raft.membership.to_string();
                let have = |expected| until(expected, move || members() == expected);
                admin.demote($guest::NodeId(2)).await.unwrap();
                have("voters n1 n3, learners n2").await;
                admin.promote($guest::NodeId(2)).await.unwrap();
                have("voters n1 n2 n3").await;
                admin.change(None, Some(third.id())).await.unwrap();
                have("voters n1 n2").await;

                let restored = Cluster::new();
                let mut settings = $guest::settings(&restored, 1, 1);
                settings.restore = Some(backup);
                let member = $guest::start(settings).await;
                assert_eq!(member.write(1).await.unwrap(), 6);
            }
        }
    };
}

tests!(new_among_old, new, old);
tests!(old_among_new, old, new);
