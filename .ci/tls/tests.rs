//! A program that uses both rustls and `quorate-raft`. `check` runs each test in a process of its
//! own, with the features that the test needs.
#![allow(deprecated, reason = "programs call `ClientConfig::builder`")]

use std::net::TcpListener;

use quorate_raft::{
    App, Client, ClientSettings, Error, Member, NodeId, Settings, StoreError, TlsOptions,
};
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;
use serde::{Deserialize, Serialize};

#[derive(Default, Deserialize, Serialize)]
struct Sum(u64);

impl App for Sum {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.0 += more;
        Ok(self.0)
    }
}

fn certificates(name: &str) -> TlsOptions {
    TlsOptions {
        domain: "prod.example".to_owned(),
        certificate: format!("secrets/{name}.pem").into(),
        key: format!("secrets/{name}.key").into(),
        authorities: "secrets/ca.pem".into(),
    }
}

/// Returns a member with TLS, and its address.
async fn start() -> Result<(Member<Sum>, String), Error> {
    let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr();
    let address = free.unwrap().to_string();
    let data = format!("data-{}", std::process::id());
    let mut settings = Settings::new(NodeId(1), data, &address);
    settings.founders.insert(NodeId(1), address.clone());
    settings.tls = Some(certificates("node-1"));
    Ok((Member::start(settings).await?, address))
}

async fn assert_serves(address: String) {
    let mut settings = ClientSettings::new([address]);
    settings.tls = Some(certificates("client"));
    let client = Client::<Sum>::new(settings).unwrap();
    assert_eq!(client.write(5).await.unwrap(), 5);
}

#[tokio::test]
async fn one_provider_serves_both() {
    let (_member, address) = start().await.unwrap();
    assert_serves(address).await;
    assert!(CryptoProvider::get_default().is_none());
    // Panics unless exactly one provider is enabled.
    ClientConfig::builder();
}

#[tokio::test]
async fn without_a_provider_the_installed_one_is_needed() {
    let error = start().await.err().unwrap().to_string();
    assert!(error.contains("CryptoProvider::install_default"), "{error}");
    // Installs the provider of the program's own features.
    ClientConfig::builder();
    let (_member, address) = start().await.unwrap();
    assert_serves(address).await;
}

#[cfg(feature = "two-providers")]
#[tokio::test]
async fn a_member_with_ring_serves_a_client_with_aws_lc_rs() {
    let (_member, address) = start().await.unwrap();
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    provider.install_default().unwrap();
    ClientConfig::builder();
    assert_serves(address).await;
}
