//! Members, hosts and clients use renewed certificates without a restart.

use std::fs;

use quorate_raft::{GroupId, Groups, TlsOptions};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, date_time_ymd};

use super::*;

/// Replaces the files of `names` with those of a new authority. The certificates expire when `year`
/// begins.
pub(super) fn issue<const N: usize>(
    cluster: &Cluster,
    names: [&str; N],
    year: i32,
) -> [Option<TlsOptions>; N] {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    names.map(|name| {
        let mut params = CertificateParams::new([format!("{name}.test")]).unwrap();
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        let file = |kind: &str, text: String| {
            let path = cluster.directory.path().join(format!("{name}.{kind}"));
            fs::write(&path, text).unwrap();
            path
        };
        Some(TlsOptions {
            domain: "test".to_owned(),
            certificate: file("pem", params.signed_by(&key, &authority).unwrap().pem()),
            key: file("key", key.serialize_pem()),
            authorities: file("ca", authority.pem()),
        })
    })
}

/// Under a new authority, the old certificates are as useless as expired ones.
#[tokio::test]
async fn a_restarted_member_and_a_client_reach_a_member_whose_certificate_was_renewed() {
    let cluster = Cluster::of(2);
    let names = ["node-1", "node-2", "client"];
    let mut one = cluster.settings(1);
    let mut two = cluster.settings(2);
    let mut of_client = cluster.client_settings();
    [one.tls, two.tls, of_client.tls] = issue(&cluster, names, 2100);
    let client = Client::<Counter>::new(of_client).unwrap();
    let first = Member::<Counter>::start(one).await.unwrap();
    let second = Member::<Counter>::start(two.clone()).await.unwrap();
    assert_eq!(first.write(Command::Add(1)).await.unwrap(), 1);

    issue(&cluster, names, 2101);
    stop(&second).await;
    let second = Member::<Counter>::start(two).await.unwrap();
    assert_eq!(sum(&second).await, 1);
    assert_eq!(client.write(Command::Add(5)).await.unwrap(), 6);
    assert_eq!(client.read(Command::Get).await.unwrap(), 6);
}

#[tokio::test]
async fn a_host_of_groups_renews_its_certificate() {
    let cluster = Cluster::of(1);
    let mut of_host = cluster.settings(1);
    let mut of_client = cluster.client_settings();
    [of_host.tls] = issue(&cluster, ["node-1"], 2100);
    let host = Groups::open(of_host).await.unwrap();
    host.create(GroupId(1), &[NodeId(1)], Counter(7))
        .await
        .unwrap();

    [_, of_client.tls] = issue(&cluster, ["node-1", "client"], 2101);
    let client = Client::<Counter>::new(of_client).unwrap().group(GroupId(1));
    let read = eventually("an answer", async || client.read(Command::Get).await.ok());
    assert_eq!(read.await, 7);
}
