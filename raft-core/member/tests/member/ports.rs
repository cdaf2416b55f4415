//! Beyond loopback, a member and a host of groups need TLS or a trusted network.

use quorate_raft::{Admin, GroupId, Groups};
use quorate_test_kit::has_own_network;

use super::certificates::issue;
use super::*;

/// The only member, which listens on all addresses.
fn on_all_addresses(cluster: &Cluster) -> Settings {
    let mut settings = cluster.settings(1);
    let (_, port) = settings.listen.rsplit_once(':').unwrap();
    settings.listen = format!("0.0.0.0:{port}");
    settings
}

#[tokio::test]
async fn an_unprotected_port_is_refused_before_the_disk_changes() {
    let name = "member::ports::an_unprotected_port_is_refused_before_the_disk_changes";
    if !has_own_network(name, &[]) {
        return;
    }
    let cluster = Cluster::of(1);
    // The resolver reads the host `0` as 0.0.0.0. The system would refuse the last address.
    for listen in ["0.0.0.0:7000", "[::]:0", "0:7000", "10.1.0.1:7000"] {
        let mut settings = cluster.settings(1);
        listen.clone_into(&mut settings.listen);
        settings.insecure_admin = true;
        let member = Member::<Counter>::start(settings.clone()).await.map(drop);
        let host = Groups::<Counter>::open(settings).await.map(drop);
        for said in [member, host].map(|start| start.unwrap_err().to_string()) {
            for way in ["QUORATE_TLS_", "quorate certs", "TRUSTED_NETWORK=raft"] {
                assert!(said.contains(way), "{listen}: {said}");
            }
        }
    }
    assert_eq!(cluster.directory.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn tls_or_a_trusted_network_opens_the_port() {
    if !has_own_network(
        "member::ports::tls_or_a_trusted_network_opens_the_port",
        &[],
    ) {
        return;
    }
    for has_tls in [false, true] {
        let protected = |cluster: &Cluster| {
            let mut settings = on_all_addresses(cluster);
            let mut of_client = cluster.client_settings();
            if has_tls {
                [settings.tls, of_client.tls] = issue(cluster, ["node-1", "client"], 2100);
            } else {
                settings.trusted_network = true;
            }
            (settings, Client::<Counter>::new(of_client).unwrap())
        };
        let cluster = Cluster::of(1);
        let (settings, client) = protected(&cluster);
        let _member = Member::<Counter>::start(settings).await.unwrap();
        assert_eq!(client.write(Command::Add(1)).await.unwrap(), 1);

        let cluster = Cluster::of(1);
        let (settings, client) = protected(&cluster);
        let host = Groups::open(settings).await.unwrap();
        let group = GroupId(1);
        host.create(group, &[NodeId(1)], Counter(5)).await.unwrap();
        assert_eq!(client.group(group).write(Command::Add(1)).await.unwrap(), 6);
    }
}

#[tokio::test]
async fn a_trusted_network_alone_permits_no_backup() {
    let name = "member::ports::a_trusted_network_alone_permits_no_backup";
    if !has_own_network(name, &[]) {
        return;
    }
    for insecure_admin in [false, true] {
        let cluster = Cluster::of(1);
        let mut settings = on_all_addresses(&cluster);
        settings.trusted_network = true;
        settings.insecure_admin = insecure_admin;
        let member = Member::<Counter>::start(settings).await.unwrap();
        member.write(Command::Add(1)).await.unwrap();
        let admin = Admin::new(cluster.client_settings()).unwrap();
        let backup = admin.backup(cluster.directory.path().join("backup")).await;
        if insecure_admin {
            backup.unwrap();
        } else {
            assert_refused(backup, "insecure_admin");
        }
    }
}

#[tokio::test]
async fn a_name_of_loopback_needs_no_setting() {
    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    "localhost:0".clone_into(&mut settings.listen);
    settings.founders = [(NodeId(1), settings.listen.clone())].into();
    let member = Member::<Counter>::start(settings).await.unwrap();
    assert_eq!(member.write(Command::Add(1)).await.unwrap(), 1);
}
