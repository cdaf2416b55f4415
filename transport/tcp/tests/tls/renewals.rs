//! A node follows its files, and keeps its certificates while the files are unusable.

use std::fs;
use std::time::{Duration, SystemTime};

use quorate_clocks::NodeId;
use quorate_tcp::TcpCalls;
use quorate_test_kit::{eventually, until};
use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use rcgen::{BasicConstraints, CertificateParams, IsCa, date_time_ymd};

use super::authority::{Authority, Certified, Files};
use super::calls::{CLIENT, caller, server};
use crate::calls::call;
use crate::common::log::Log;
use crate::common::*;

const NODE: &str = "node-7.test.example";
const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;

/// The times are seconds from now.
fn valid(authority: &Authority, from: i64, to: i64) -> Certified {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let date =
        |offset| date_time_ymd(1970, 1, 1) + Duration::from_secs(now.saturating_add_signed(offset));
    let mut params = CertificateParams::new([NODE.to_owned()]).unwrap();
    (params.not_before, params.not_after) = (date(from), date(to));
    authority.sign(&params)
}

#[cfg(unix)]
#[tokio::test]
async fn a_node_follows_the_links_of_a_kubernetes_secret() {
    use std::os::unix::fs::symlink;
    let old = Authority::new("old");
    let new = Authority::new("new");
    let [mount, first, second] = [(); 3].map(|()| Files::new());
    let mut tls = first.node(7, &old);
    second.node(7, &new);
    let data = mount.path().join("..data");
    let next = mount.path().join("..data_tmp");
    symlink(first.path(), &data).unwrap();
    for path in [&mut tls.certificate, &mut tls.key, &mut tls.authorities] {
        let name = path.file_name().unwrap().to_owned();
        *path = mount.path().join(&name);
        symlink(data.join(name), path).unwrap();
    }
    let node = server(tls).await;
    let client = TcpCalls::with_tls(CLUSTER, caller(&mount, &new, CLIENT)).unwrap();
    call(&client, &node, "").await.unwrap_err();

    symlink(second.path(), &next).unwrap();
    fs::rename(next, data).unwrap();
    eventually("an answer", async || call(&client, &node, "").await.ok()).await;
}

#[tokio::test]
async fn unusable_files_change_nothing_and_the_error_names_the_cure() {
    let files = Files::new();
    let authority = Authority::new("one");
    let tls = files.node(7, &authority);
    let node = server(tls.clone()).await;
    let refuses = async |cure: &str| {
        let error = node
            .certificates()
            .unwrap()
            .reload()
            .unwrap_err()
            .to_string();
        assert!(error.contains(cure), "{cure}: {error}");
        let client = TcpCalls::with_tls(CLUSTER, caller(&files, &authority, CLIENT)).unwrap();
        call(&client, &node, "").await.unwrap();
    };
    let mut of_authority = CertificateParams::new([NODE.to_owned()]).unwrap();
    of_authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    for (certified, cure) in [
        (valid(&authority, -DAY, -HOUR), "ago; renew it"),
        (valid(&authority, HOUR, DAY), "check the clocks"),
        (authority.certify(CLIENT), "with that subjectAltName"),
        (
            authority.certify_for(NODE, 4_000, vec![ServerAuth]),
            "serverAuth,clientAuth",
        ),
        (Authority::new("two").certify(NODE), "file of authorities"),
        (Authority::new("one").certify(NODE), "file of authorities"),
        (authority.sign(&of_authority), "CA:FALSE"),
    ] {
        files.write(7, &certified, &authority.pem());
        refuses(cure).await;
    }

    let other = authority.certify(NODE);
    let key = other.key.serialize_pem();
    let half = &other.pem[..200];
    let unknown = "-----BEGIN PRIVATE KEY-----\nMAA=\n-----END PRIVATE KEY-----\n";
    for (path, text, cure) in [
        (&tls.certificate, half, "write the whole file"),
        (&tls.authorities, &(authority.pem() + half), "whole file"),
        (
            &tls.certificate,
            include_str!("version-1.pem"),
            "-copy_extensions",
        ),
        (&tls.key, &key, "replace both files"),
        (
            &tls.key,
            &key.replace("PRIVATE", "ENCRYPTED PRIVATE"),
            "openssl pkey",
        ),
        (&tls.key, unknown, "use ECDSA with P-256"),
    ] {
        files.node(7, &authority);
        fs::write(path, text).unwrap();
        refuses(cure).await;
    }

    for path in [&tls.certificate, &tls.key, &tls.authorities] {
        fs::write(path, include_str!("sha-1.pem")).unwrap();
    }
    refuses("sign with SHA-256").await;
}

#[test]
fn files_may_have_a_byte_order_mark() {
    let files = Files::new();
    let tls = files.node(7, &Authority::new("one"));
    for path in [&tls.certificate, &tls.key, &tls.authorities] {
        let text = fs::read_to_string(path).unwrap();
        fs::write(path, format!("\u{feff}{text}")).unwrap();
    }
    tls.check(NodeId(7)).unwrap();
}

#[tokio::test]
async fn a_certificate_is_used_when_it_becomes_valid() {
    let files = Files::new();
    let old = Authority::new("old");
    let new = Authority::new("new");
    let node = server(files.node(7, &old)).await;
    files.write(7, &valid(&new, 2, DAY), &new.pem());
    let client = TcpCalls::with_tls(CLUSTER, caller(&files, &new, CLIENT)).unwrap();
    eventually("an answer", async || call(&client, &node, "").await.ok()).await;
}

#[tokio::test]
async fn a_node_warns_once_about_unusable_files_and_about_a_near_expiry() {
    let log = Log::capture();
    let authority = Authority::new("one");
    let mut nodes = Vec::new();
    for (from, to) in [
        (-300 * DAY, 13 * DAY + HOUR),
        (-300 * DAY, 15 * DAY),
        (-16 * HOUR, 8 * HOUR),
    ] {
        let files = Files::new();
        let tls = files.write(7, &valid(&authority, from, to), &authority.pem());
        let node = server(tls.clone()).await;
        fs::remove_file(tls.key).unwrap();
        nodes.push((node, files));
    }
    for (node, _) in &nodes {
        let failed = || node.certificates().unwrap().health().failed_reloads;
        until("three checks", || failed() >= 3).await;
    }
    log.warns(&["node-7.pem expires in 13 days"]).await;
    assert_eq!(log.text().matches("expires in").count(), 1);
    assert_eq!(log.text().matches("the old ones stay in use").count(), 3);
}

/// A second read would find nothing, or wait for a writer.
#[cfg(unix)]
#[tokio::test]
async fn a_key_from_a_pipe_is_read_once() {
    use quorate_tcp::loader::{self, Loader};
    use std::os::fd::AsRawFd;

    let files = Files::new();
    let tls = files.node(7, &Authority::new("one"));
    let (pipe, mut input) = std::io::pipe().unwrap();
    std::io::copy(&mut fs::File::open(tls.key).unwrap(), &mut input).unwrap();
    drop(input);
    let paths = loader::Files {
        certificate: tls.certificate,
        key: format!("/dev/fd/{}", pipe.as_raw_fd()).into(),
        authorities: None,
    };
    let loader = Loader::new(paths, Box::new(|_, _, _| Ok(()))).unwrap();
    let (sender, mut checks) = tokio::sync::mpsc::unbounded_channel();
    let report = move |health| sender.send(health).unwrap();
    tokio::spawn(Loader::follow(std::sync::Arc::downgrade(&loader), report));
    assert_eq!(checks.recv().await.unwrap().failed_reloads, 0);
}
