//! A cluster that a release has bootstrapped from a list switches to the settings for `init`, one
//! member at a time, and rolls back with them. Either version can execute `init`.

use std::fs;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::Duration;

use new_raft::{Admin, ClientSettings, Init, InitMode};
use quorate_test_kit::{eventually, nowhere};

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Counter(u64);

/// A counter that diverges from the others.
#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Doubling(u64);

struct Cluster {
    dir: tempfile::TempDir,
    addresses: [String; 3],
}

impl Cluster {
    fn data(&self, at: usize) -> PathBuf {
        self.dir.path().join(at.to_string())
    }
}

type Stop = Pin<Box<dyn Future<Output = ()>>>;

/// The same program on either version of the crate.
macro_rules! program {
    ($name:ident, $raft:ident) => {
        mod $name {
            use $raft::{App, Member, NodeId, Settings, StoreError};

            use super::*;

            impl App for Counter {
                type Command = u64;
                type Response = u64;

                fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
                    self.0 += more;
                    Ok(self.0)
                }
            }

            impl App for Doubling {
                type Command = u64;
                type Response = u64;

                fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
                    self.0 += 2 * more;
                    Ok(self.0)
                }
            }

            /// The settings for `init`, without `InitMode::Manual`.
            pub fn joining(cluster: &Cluster, at: usize) -> Settings {
                let id = NodeId(at as u64 + 1);
                let mut settings = Settings::new(id, cluster.data(at), &cluster.addresses[at]);
                settings.founders.clear();
                settings.join = cluster.addresses.to_vec();
                settings.replaces_itself = true;
                // These tests roll back after the last upgrade.
                settings.hold_version = Some(0);
                settings
            }

            /// Returns the sum after adding 1, once the member votes.
            pub async fn start_and_add(settings: Settings) -> (u64, Stop) {
                let member = Member::<Counter>::start(settings).await.unwrap();
                member.ready().await.unwrap();
                let sum = member.write(1).await.unwrap();
                let stop = async move { member.shutdown().await.unwrap() };
                (sum, Box::pin(stop))
            }
        }
    };
}

program!(old, old_raft);
program!(new, new_raft);

fn manual(cluster: &Cluster, at: usize) -> new_raft::Settings {
    let mut settings = new::joining(cluster, at);
    settings.init = InitMode::Manual;
    settings
}

#[tokio::test(flavor = "multi_thread")]
async fn members_switch_to_init_and_a_rollback_bootstraps_nothing() {
    let cluster = Cluster {
        dir: tempfile::tempdir().unwrap(),
        addresses: [(); 3].map(|()| nowhere()),
    };
    let found = async |at| {
        let mut settings = old::joining(&cluster, at);
        let ids = [1, 2, 3].map(old_raft::NodeId).into_iter();
        settings.founders = ids.zip(cluster.addresses.clone()).collect();
        settings.join.clear();
        old::start_and_add(settings).await.1
    };
    let mut stops: [Stop; 3] = tokio::join!(found(0), found(1), found(2)).into();
    let admin = Admin::new(ClientSettings::new(cluster.addresses.clone())).unwrap();
    let mut sums = Vec::new();

    for at in 0..3 {
        stops[at].as_mut().await;
        // An empty member finds its cluster among members of the old version.
        if at == 0 {
            fs::remove_dir_all(cluster.data(at)).unwrap();
        }
        let (sum, stop) = new::start_and_add(manual(&cluster, at)).await;
        sums.push(sum);
        stops[at] = stop;
        eventually("three voters", async || {
            let report = admin.status_of(&cluster.addresses[at]).await.ok()?;
            let voters = report.members.iter().filter(|seat| !seat.is_learner);
            (voters.count() == 3 && report.commit == report.last.index).then_some(())
        })
        .await;
    }
    assert!(!admin.init(Init::nodes(3)).await.unwrap().is_new);

    for at in 0..3 {
        stops[at].as_mut().await;
        let (sum, stop) = old::start_and_add(old::joining(&cluster, at)).await;
        sums.push(sum);
        stops[at] = stop;
    }
    assert_eq!(sums, [4, 5, 6, 7, 8, 9]);

    let mut members = Vec::new();
    for (at, stop) in stops.into_iter().enumerate() {
        stop.await;
        fs::remove_dir_all(cluster.data(at)).unwrap();
    }
    for at in 0..3 {
        let mut settings = old::joining(&cluster, at);
        // Longer than an initial member waits for a silent seed.
        settings.timeout = Duration::from_secs(12);
        members.push(old_raft::Member::<Counter>::start(settings).await.unwrap());
    }
    members[0].write(1).await.unwrap_err();
    for member in members {
        assert_eq!(member.status().raft.cluster, None);
    }
}

/// The version `first` bootstraps a cluster, and marks n3 as diverged. Then the version `second`
/// adds the read replica n4, and replaces all other members. At last, n4 changes to `first`.
macro_rules! keeps_roles_and_marks {
    ($name:ident, $first:ident: $first_raft:ident, $second:ident: $second_raft:ident) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            type First = $first_raft::Member<Counter>;
            type Second = $second_raft::Member<Counter>;
            let cluster = Cluster {
                dir: tempfile::tempdir().unwrap(),
                addresses: [(); 3].map(|()| nowhere()),
            };
            let admin = Admin::new(ClientSettings::new(cluster.addresses.clone())).unwrap();
            let manual = |at| {
                let mut settings = $first::joining(&cluster, at);
                settings.init = $first_raft::InitMode::Manual;
                settings
            };
            let (one, two, three, init) = tokio::join!(
                First::start(manual(0)),
                First::start(manual(1)),
                $first_raft::Member::<Doubling>::start(manual(2)),
                admin.init(Init::nodes(3))
            );
            assert!(init.unwrap().is_new);
            let sound = [one.unwrap(), two.unwrap()];
            let three = three.unwrap();
            sound[0].write(5).await.unwrap();
            assert_eq!(sound[0].verify().await.unwrap(), [three.id()]);

            let address = nowhere();
            let id = $second_raft::NodeId(4);
            let mut settings = $second_raft::Settings::new(id, cluster.data(3), &address);
            settings.join = cluster.addresses.to_vec();
            settings.read_replica = true;
            let replica = Second::start(settings).await.unwrap();
            replica.ready().await.unwrap();

            let mut members = Vec::new();
            for (at, member) in sound.iter().enumerate() {
                member.shutdown().await.unwrap();
                members.push(Second::start($second::joining(&cluster, at)).await.unwrap());
                members[at].ready().await.unwrap();
            }
            let marked_at = three.status().mark().unwrap().0;
            three.shutdown().await.unwrap();
            let three = Second::start($second::joining(&cluster, 2)).await.unwrap();
            assert_eq!(three.status().mark().unwrap().0, marked_at);

            replica.shutdown().await.unwrap();
            let id = $first_raft::NodeId(4);
            let settings = $first_raft::Settings::new(id, cluster.data(3), &address);
            let replica = First::start(settings).await.unwrap();
            assert_eq!(replica.write(1).await.unwrap(), 6);
            assert!(replica.status().raft.membership.is_read_replica(id));
        }
    };
}

keeps_roles_and_marks!(an_upgrade_keeps_roles_and_marks, old: old_raft, new: new_raft);
keeps_roles_and_marks!(a_rollback_keeps_roles_and_marks, new: new_raft, old: old_raft);
