//! Certificates decide who may call, and who may answer.

use std::sync::Arc;

use quorate_tcp::{BindError, CallError, TcpCalls, TlsError, TlsOptions};
use quorate_test_kit::soon;
use rcgen::ExtendedKeyUsagePurpose::ClientAuth;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use super::authority::{Authority, DOMAIN, Files};
use crate::calls::call;
use crate::common::*;

pub(super) const CLIENT: &str = "client.test.example";

/// Starts node 7, which answers each call with its origin.
pub(super) async fn server(tls: TlsOptions) -> Node {
    let mut options = Ports::new(7).options(7);
    options.peers.clear();
    options.tls = Some(tls);
    let node = bind(options).await;
    let origin = |origin, _| async move { format!("{origin:?}").into() };
    tokio::spawn(node.calls().serve(origin));
    node
}

pub(super) fn caller(files: &Files, authority: &Authority, name: &str) -> TlsOptions {
    files.write(0, &authority.certify(name), &authority.pem())
}

#[tokio::test]
async fn the_certificate_decides_the_origin() {
    let files = Files::new();
    let authority = Authority::new("one");
    let node = server(files.node(7, &authority)).await;
    assert_eq!(call(&node.calls(), &node, "").await.unwrap(), "Node");
    for (name, origin) in [
        (CLIENT, "Client"),
        ("NODE-12.test.example", "Node"),
        ("*.test.example", "Node"),
    ] {
        let certified = authority.certify_for(name, 4_000, vec![ClientAuth]);
        let tls = files.write(0, &certified, &authority.pem());
        let client = TcpCalls::with_tls(CLUSTER, tls).unwrap();
        let large = vec![0; 200_000];
        assert_eq!(call(&client, &node, large).await.unwrap(), origin, "{name}");
    }
}

#[tokio::test]
async fn other_names_and_authorities_are_refused() {
    let files = Files::new();
    let authority = Authority::new("one");
    let node = server(files.node(7, &authority)).await;
    for name in ["web.test.example", "node-1.x.test.example", "client.other"] {
        let tls = caller(&files, &authority, name);
        let refused = TcpCalls::with_tls(CLUSTER, tls);
        assert!(matches!(refused, Err(TlsError::Certificate { name, .. }) if name == CLIENT));
    }
    let other = Authority::new("other");
    let tls = files.write(0, &other.certify(CLIENT), &(other.pem() + &authority.pem()));
    let client = TcpCalls::with_tls(CLUSTER, tls).unwrap();
    let refused = call(&client, &node, "").await;
    assert!(matches!(refused, Err(CallError::Refused(_))), "{refused:?}");
    let refused = call(&TcpCalls::new(CLUSTER), &node, "").await;
    assert!(matches!(refused, Err(CallError::Refused(why)) if why.contains("uses TLS")));
}

#[tokio::test]
async fn a_node_refuses_the_callers_of_another_domain_of_its_authority() {
    let files = Files::new();
    let authority = Authority::new("one");
    // This node passes in both domains, so the callers get as far as its check.
    let names = [format!("node-7.{DOMAIN}"), "node-7.other".to_owned()];
    let certified = authority.certify(&names.join(" "));
    let node = server(files.write(7, &certified, &authority.pem())).await;
    for name in ["client.other", "node-1.other"] {
        let mut tls = caller(&files, &authority, name);
        tls.domain = "other".to_owned();
        let client = TcpCalls::with_tls(CLUSTER, tls).unwrap();
        let refused = call(&client, &node, "").await;
        assert!(matches!(refused, Err(CallError::Refused(why)) if why.contains("this caller")));
    }
}

#[tokio::test]
async fn a_client_never_passes_as_a_node() {
    let files = Files::new();
    let authority = Authority::new("one");
    let mut ports = Ports::new(2);
    let mut options = ports.options(2);
    options.tls = Some(caller(&files, &authority, CLIENT));
    assert!(matches!(Node::bind(options).await, Err(BindError::Tls(_))));

    let mut options = ports.options(1);
    options.tls = Some(files.node(1, &authority));
    let node = bind(options).await;
    let stream = TcpStream::connect(node.local_addr()).await.unwrap();
    let connector = authority.connector(Some(&authority.certify(CLIENT)));
    let connected = connector.connect("node-1.test.example".try_into().unwrap(), stream);
    let mut stream = connected.await.unwrap();
    stream.write_all(&hello(2, 1, 0).encode()).await.unwrap();
    assert!(soon("the end", stream.read_u8()).await.is_err());
}

#[tokio::test]
async fn only_a_node_of_the_domain_passes_as_a_server() {
    let files = Files::new();
    let authority = Authority::new("one");
    let client = TcpCalls::with_tls(CLUSTER, caller(&files, &authority, CLIENT)).unwrap();
    for shown in [
        authority.certify(CLIENT),
        authority.certify("node-1.other"),
        authority.certify_until("node-2.test.example", 2_001),
        Authority::new("other").certify("node-2.test.example"),
    ] {
        #[allow(deprecated)] // why: it is the one that the nodes use
        let provider = tokio_rustls::rustls::crypto::ring::default_provider();
        let key = shown.key.serialize_der().try_into().unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![shown.certificate], key);
        let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let accept = async { acceptor.accept(listener.accept().await.unwrap().0).await };
        let (refused, accepted) = tokio::join!(client.call(&address, "".into()), accept);
        assert!(matches!(refused, Err(CallError::Refused(_))), "{refused:?}");
        assert!(accepted.is_err());
    }
}

#[tokio::test]
async fn new_connections_use_renewed_certificates() {
    let files = Files::new();
    let old = Authority::new("old");
    let new = Authority::new("new");
    let node = server(files.node(7, &old)).await;
    let client = TcpCalls::with_tls(CLUSTER, caller(&files, &old, CLIENT)).unwrap();
    files.node(7, &new);
    node.certificates().unwrap().reload().unwrap();
    assert_eq!(call(&node.calls(), &node, "").await.unwrap(), "Node");
    let refused = call(&client, &node, "").await;
    assert!(matches!(refused, Err(CallError::Refused(_))), "{refused:?}");
    caller(&files, &new, CLIENT);
    assert_eq!(call(&client, &node, "").await.unwrap(), "Client");
}
