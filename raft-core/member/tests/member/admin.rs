//! An operator in another process.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::Bytes;
use quorate_raft::seam::{Boxed, CallError, Calls, Link, cluster_number};
use quorate_raft::{Admin, ClusterId, Groups};
use quorate_raft_node::env::System;
use quorate_tcp::TcpCalls;

use super::certificates::issue;
use super::*;

/// A state of several chunks.
#[derive(Default, Deserialize, Serialize)]
struct Text(String);

impl App for Text {
    type Command = usize;
    type Response = ();

    fn apply(&mut self, times: usize) -> Result<(), StoreError> {
        self.0 += &"seven, ".repeat(times);
        Ok(())
    }
}

/// Changes the answers on their way.
struct Altered<F>(TcpCalls, F);

impl<F: Fn(&str, Bytes) -> Result<Bytes, CallError> + Send + Sync> Calls for Altered<F> {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move { self.1(address, self.0.call(address, request).await?) })
    }
}

impl Cluster {
    pub(super) fn admin_at(&self, id: u64) -> Admin {
        let mut settings = self.client_settings();
        settings.addresses = vec![self.address(id)];
        Admin::new(settings).unwrap()
    }

    fn altered_admin(
        &self,
        alter: impl Fn(&str, Bytes) -> Result<Bytes, CallError> + Send + Sync + 'static,
    ) -> Admin {
        let settings = self.client_settings();
        let calls = TcpCalls::new(cluster_number(&settings.cluster));
        let link = Link {
            env: System::without_runtime(),
            calls: Arc::new(Altered(calls, alter)),
            group: None,
            timeout: PATIENCE,
        };
        Admin::on(link, settings)
    }

    fn insecure(&self, id: u64) -> Settings {
        let mut settings = self.settings(id);
        settings.insecure_admin = true;
        settings
    }
}

#[tokio::test]
async fn an_admin_hands_over_and_removes_the_only_member_that_it_was_told() {
    let cluster = Cluster::of(3);
    let _members = cluster.found::<Counter>().await;
    let admin = cluster.admin_at(1);
    for to in [3, 1].map(NodeId) {
        let moved = eventually("a transfer", async || admin.transfer(Some(to)).await.ok());
        assert_eq!(moved.await, to);
    }
    assert_refused(admin.transfer(Some(NodeId(9))).await, "n9 cannot lead");
    assert_refused(admin.change(None, Some(NodeId(9))).await, "not a member");
    assert_eq!(admin.verify().await.unwrap(), []);

    admin.change(None, Some(NodeId(1))).await.unwrap();
    let report = async || admin.status().await.ok().filter(|it| it.id != NodeId(1));
    let seats = eventually("another member", report).await.members;
    assert_eq!(Vec::from_iter(seats.iter().map(|seat| seat.id.0)), [2, 3]);
}

#[tokio::test]
async fn a_survivor_reports_and_recovers() {
    let cluster = Cluster::of(2);
    let first = Member::<Counter>::start(cluster.insecure(1)).await.unwrap();
    let second = cluster.start::<Counter>(2).await;
    let admin = cluster.admin_at(1);
    first.write(Command::Add(5)).await.unwrap();
    assert_refused(admin.recover(None).await, "quorum");
    stop(&second).await;
    let report = async || admin.status().await.ok().filter(|it| it.leader.is_none());
    let before = eventually("no leader", report).await;

    let both = Admin::new(cluster.client_settings()).unwrap();
    assert_refused(both.recover(None).await, "only one member");
    assert_refused(admin.recover(Some(&[NodeId(3)])).await, "are: n2");
    assert_eq!(admin.recover(None).await.unwrap().lost, [NodeId(2)]);
    assert_ne!(admin.status().await.unwrap().cluster_id, before.cluster_id);
    assert_eq!(sum(&first).await, 5);
}

#[tokio::test]
async fn the_certificate_of_a_client_only_permits_the_status() {
    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    let mut of_admin = cluster.client_settings();
    [settings.tls, of_admin.tls] = issue(&cluster, ["node-1", "client"], 2100);
    let client = Admin::new(of_admin.clone()).unwrap();
    of_admin.tls.clone_from(&settings.tls);
    let node = Admin::new(of_admin).unwrap();
    let file = cluster.directory.path().join("backup");
    for is_insecure in [false, true] {
        settings.insecure_admin = is_insecure;
        let member = Member::<Counter>::start(settings.clone()).await.unwrap();
        node.backup(&file).await.unwrap();
        assert_refused(node.recover(None).await, "quorum");

        assert_eq!(client.status().await.unwrap().id, NodeId(1));
        for result in [
            client
                .change(Some((NodeId(2), &cluster.address(2))), None)
                .await,
            client.change(None, Some(NodeId(1))).await,
            client.transfer(None).await.map(drop),
            client.recover(None).await.map(drop),
            client.verify().await.map(drop),
            client.upgrade_encoding().await,
            client.download().await.map(drop),
            client.download_stale().await.map(drop),
        ] {
            assert_refused(result, "Use the certificate of a node");
        }
        stop(&member).await;
    }
}

#[tokio::test]
async fn without_tls_backup_and_recovery_are_disabled() {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Counter>(1).await;
    let admin = cluster.admin_at(1);
    member.write(Command::Add(1)).await.unwrap();
    assert_refused(admin.download().await, "insecure_admin");
    assert_refused(admin.download_stale().await, "insecure_admin");
    assert_refused(admin.recover(None).await, "insecure_admin");
}

#[tokio::test]
async fn a_backup_survives_lost_chunks_and_notices_damaged_ones() {
    let cluster = Cluster::of(1);
    let member = Member::<Text>::start(cluster.insecure(1)).await.unwrap();
    member.write(2_500_000).await.unwrap();
    let file = cluster.directory.path().join("backup");
    let chunks = AtomicU32::new(0);
    let lossy = cluster.altered_admin(move |_, answer| {
        if answer.len() > 100_000 && chunks.fetch_add(1, Ordering::Relaxed) % 8 == 1 {
            return Err(CallError::Unanswered("lost".to_owned()));
        }
        Ok(answer)
    });
    let path = file.clone();
    let saved = tokio::spawn(async move { lossy.backup(path).await });
    assert!(saved.await.unwrap().unwrap().is_current);
    let damaging = cluster.altered_admin(|_, answer| {
        let mut bytes = answer.to_vec();
        if let Some(byte) = bytes.get_mut(100_000) {
            *byte ^= 1;
        }
        Ok(bytes.into())
    });
    assert_refused(damaging.backup(&file).await, "damaged");

    let new = Cluster::of(1);
    let mut settings = new.settings(1);
    settings.restore = Some(file);
    settings.cluster = "new".to_owned();
    let restored = Member::<Text>::start(settings).await.unwrap();
    let bytes = restored.read(ReadLevel::Linearizable, |text, _| text.0.len());
    assert_eq!(bytes.await.unwrap(), 17_500_000);
}

#[tokio::test]
async fn a_member_limits_its_backups_and_gives_up_those_of_silent_callers() {
    let cluster = Cluster::of(1);
    let mut settings = cluster.insecure(1);
    settings.timeout = Duration::from_secs(5);
    let _member = Member::<Counter>::start(settings).await.unwrap();
    let admin = cluster.admin_at(1);
    let mut first = admin.download().await.unwrap();
    first.chunk().await.unwrap();
    admin.download().await.unwrap();
    // The third one waits for a place.
    admin
        .backup(cluster.directory.path().join("backup"))
        .await
        .unwrap();
    let gone = first.chunk().await.unwrap_err().to_string();
    assert!(gone.contains("silent for too long"), "{gone}");
}

#[tokio::test]
async fn an_admin_names_what_is_wrong_with_an_address() {
    let cluster = Cluster::of(2);
    let members = cluster.found::<Counter>().await;
    for member in &members {
        until("an id", || member.status().raft.cluster.is_some()).await;
    }
    let status = async |change: fn(&mut ClientSettings)| {
        let mut settings = cluster.client_settings();
        change(&mut settings);
        Admin::new(settings).unwrap().status().await
    };
    assert_refused(
        status(|it| it.cluster = "typo".into()).await,
        "not named \"typo\"",
    );
    assert_refused(
        status(|it| it.cluster_id = Some(ClusterId(0))).await,
        "not to 00000000",
    );

    let _host = Groups::<Counter>::open(cluster.settings(3)).await.unwrap();
    assert_refused(cluster.admin_at(3).status().await, "a host of groups");

    let old = cluster.address(1);
    let admin = cluster.altered_admin(move |address, answer| {
        let refusal =
            "\x02cannot read the request (format 1, topic 3). Upgrade quorate-raft on this member";
        Ok(if address == old {
            refusal.into()
        } else {
            answer
        })
    });
    assert_refused(
        admin.status_of(&cluster.address(1)).await,
        "to 0.1.4 first, or stop all nodes",
    );
    assert_eq!(admin.status().await.unwrap().id, NodeId(2));
}
