//! Members, hosts and clients on streams of the program.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};

use quorate_raft::{Admin, Connections, GroupId, Groups, Init, InitMode, Origin};

use super::*;

/// Connects pipes by the names of their ends. No such name is in DNS.
#[derive(Clone, Default)]
struct Pipes(Arc<Mutex<BTreeMap<String, Connections>>>);

fn name(id: u64) -> String {
    format!("pipe-{id}:1")
}

impl Pipes {
    /// Connections whose other ends call them `origin`, or say nothing.
    fn of(&self, origin: Option<Origin>) -> Connections {
        let pipes = self.clone();
        Connections::new(move |address| {
            let other = pipes.0.lock().unwrap().get(&address).cloned();
            async move {
                let other = other.ok_or(ErrorKind::ConnectionRefused)?;
                let (near, far) = tokio::io::duplex(4_096);
                match origin {
                    Some(origin) => other.accept_as(far, origin),
                    None => other.accept(far),
                }
                Ok(near)
            }
        })
    }

    fn settings(&self, cluster: &Cluster, id: u64) -> Settings {
        let mut settings = cluster.settings(id);
        let connections = self.of(Some(Origin::Node));
        self.0.lock().unwrap().insert(name(id), connections.clone());
        settings.listen = name(id);
        settings.connections = Some(connections);
        settings
    }

    fn client_settings(&self, origin: Option<Origin>) -> ClientSettings {
        let mut settings = ClientSettings::new([name(1), name(2)]);
        settings.timeout = PATIENCE;
        settings.connections = Some(self.of(origin));
        settings
    }
}

#[tokio::test]
async fn a_cluster_is_created_and_operated_with_the_permissions_that_the_program_grants() {
    let cluster = Cluster::of(0);
    let pipes = Pipes::default();
    let settings = [1, 2, 3].map(|id| {
        let mut settings = pipes.settings(&cluster, id);
        settings.init = InitMode::Manual;
        settings.join = [1, 2, 3].map(name).into();
        settings
    });
    let waiting = (settings.clone()).map(|it| tokio::spawn(Member::<Counter>::start(it)));
    let [stranger, admin] =
        [None, Some(Origin::Admin)].map(|it| Admin::new(pipes.client_settings(it)).unwrap());
    assert_refused(stranger.init(Init::nodes(3)).await, "`Origin::Admin`");
    admin.init(Init::nodes(3)).await.unwrap();
    let mut members = Vec::new();
    for member in waiting {
        members.push(soon("a start", member).await.unwrap().unwrap());
    }

    let client = Client::<Counter>::new(pipes.client_settings(None)).unwrap();
    assert_eq!(client.write(Command::Add(5)).await.unwrap(), 5);
    assert_eq!(stranger.status().await.unwrap().members.len(), 3);
    let file = cluster.directory.path().join("backup");
    assert_refused(stranger.backup(&file).await, "`Origin::Admin`");
    assert_refused(stranger.demote(NodeId(3)).await, "`Origin::Admin`");
    admin.backup(&file).await.unwrap();

    Member::<Counter>::start(settings[0].clone())
        .await
        .unwrap_err();
    let new = Admin::new(pipes.client_settings(None)).unwrap();
    assert_eq!(new.status_of(&name(1)).await.unwrap().id, NodeId(1));

    // The same connections serve the next start.
    stop(&members[2]).await;
    client.write(Command::Add(1)).await.unwrap();
    let again = Member::<Counter>::start(settings[2].clone()).await.unwrap();
    assert_eq!(sum(&again).await, 6);
}

#[tokio::test]
async fn a_member_joins_only_as_a_node() {
    let cluster = Cluster::of(0);
    let pipes = Pipes::default();
    let mut settings = pipes.settings(&cluster, 1);
    settings.founders = [(NodeId(1), name(1))].into();
    let first = Member::<Counter>::start(settings).await.unwrap();
    first.ready().await.unwrap();
    for (id, origin) in [(2, None), (3, Some(Origin::Admin))] {
        let mut settings = pipes.settings(&cluster, id);
        settings.join = vec![name(1)];
        settings.connections = Some(pipes.of(origin));
        let member = Member::<Counter>::start(settings).await.unwrap();
        let error = member.ready().await.unwrap_err();
        assert!(error.to_string().contains("`Origin::Node`"), "{error}");
    }
    assert_eq!(first.status().raft.membership.members(), [NodeId(1)]);
}

#[tokio::test]
async fn groups_run_on_them() {
    let cluster = Cluster::of(0);
    let pipes = Pipes::default();
    let ids = [1, 2].map(NodeId);
    let mut hosts = Vec::new();
    for id in ids {
        let mut settings = pipes.settings(&cluster, id.0);
        settings.founders = ids.map(|id| (id, name(id.0))).into();
        hosts.push(Groups::open(settings).await.unwrap());
    }
    hosts[0].create(GroupId(7), &ids, Counter(2)).await.unwrap();
    let client = Client::<Counter>::new(pipes.client_settings(None)).unwrap();
    let written = client.group(GroupId(7)).write(Command::Add(3)).await;
    assert_eq!(written.unwrap(), 5);
    assert_eq!(sum(&hosts[1].get(GroupId(7)).unwrap()).await, 5);
}

#[tokio::test]
async fn they_exclude_tls() {
    let cluster = Cluster::of(1);
    let pipes = Pipes::default();
    let mut settings = pipes.settings(&cluster, 1);
    [settings.tls] = super::certificates::issue(&cluster, ["node-1"], 2100);
    let mut of_client = pipes.client_settings(None);
    of_client.tls = settings.tls.clone();
    assert_refused(Client::<Counter>::new(of_client), "`tls` has no effect");
    let error = Member::<Counter>::start(settings).await.unwrap_err();
    assert!(error.to_string().contains("`tls` has no effect"), "{error}");
}

#[tokio::test]
async fn the_admin_port_of_one_host_reaches_all_hosts_and_groups() {
    let cluster = Cluster::of(0);
    let pipes = Pipes::default();
    let ids = [1, 2].map(NodeId);
    let mut hosts = Vec::new();
    for id in ids {
        let mut settings = pipes.settings(&cluster, id.0);
        settings.founders = ids.map(|id| (id, name(id.0))).into();
        hosts.push(Groups::<Counter>::open(settings).await.unwrap());
    }
    hosts[1].create_empty(GroupId(7), &ids[1..]).await.unwrap();

    let client = Admin::new(pipes.client_settings(None)).unwrap();
    assert_eq!(client.summary().await.unwrap().groups.len(), 1);
    let verify = client.group(GroupId(7)).verify().await;
    assert_refused(verify, "`Origin::Admin`");

    let first = pipes.0.lock().unwrap()[&name(1)].clone();
    let port = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut settings = ClientSettings::new([port.local_addr().unwrap()]);
    settings.timeout = PATIENCE;
    tokio::spawn(async move {
        while let Ok((socket, _)) = port.accept().await {
            first.accept_as(socket, Origin::Admin);
        }
    });
    let admin = Admin::new(settings).unwrap();
    assert_eq!(admin.summary().await.unwrap().hosts[1].copies, Some(1));
    // A host that shares no group with the relay may belong to another deployment.
    assert_refused(admin.group(GroupId(7)).verify().await, "not relayed");
    hosts[0].create_empty(GroupId(8), &ids).await.unwrap();
    assert_eq!(admin.group(GroupId(7)).verify().await.unwrap(), []);
}
