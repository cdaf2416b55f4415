//! Leases, as programs and operators see them.

use std::time::Duration;

use kube::api::ListParams;
use kube::core::Request;
use quorate_leases_tokio::{Lease, Leases};
use quorate_test_kit::{Proxy, eventually, free_address, soon};
use serde_json::Value;

use crate::Space;

const NAME: &str = "quorate-billing-e4a8953bb5c32179b890647dc501ba2b";

/// A short lease can fail on a busy machine.
async fn acquire(leases: &Leases) -> Lease {
    eventually("the lease", async || leases.acquire("billing").await.ok()).await
}

/// The columns NAME and HOLDER of the only object, in the table that `kubectl get lease` asks for
/// and prints.
async fn shown(space: &Space) -> [Value; 2] {
    let list = Request::new(space.objects.resource_url()).list(&ListParams::default());
    let mut list = list.unwrap();
    let table = "application/json;as=Table;v=v1;g=meta.k8s.io";
    list.headers_mut().insert("accept", table.parse().unwrap());
    let table: Value = space.client.request(list).await.unwrap();
    assert_eq!(table["columnDefinitions"][1]["name"], "Holder");
    assert_eq!(table["rows"].as_array().unwrap().len(), 1);
    [0, 1].map(|column| table["rows"][0]["cells"][column].clone())
}

#[tokio::test(flavor = "multi_thread")]
async fn kubectl_shows_the_holder_until_the_release() {
    let Some(space) = Space::new("shown").await else {
        return;
    };
    let leases = Leases::new(space.cells.clone()).with_ttl(Duration::from_secs(600));
    let lease = acquire(&leases.clone().with_owner("pod-a")).await;
    assert_eq!(shown(&space).await, [NAME, "pod-a"]);
    assert!(include_str!("../../README.md").contains(NAME));
    assert!(leases.try_acquire("billing").await.unwrap().is_none());
    lease.release().await;
    assert_eq!(shown(&space).await, [NAME, ""]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_without_an_api_server_is_replaced_and_leads_again_later() {
    let Some(space) = Space::new("cut").await else {
        return;
    };
    let proxy = Proxy::start(space.server.port());
    let a = Leases::new(space.cells_behind(proxy.port())).with_ttl(Duration::from_secs(2));
    let b = Leases::new(space.cells.clone()).with_owner("pod-b");
    let first = acquire(&a).await;

    // Open connections become silent, and new ones are closed.
    proxy.move_to(free_address().port());
    proxy.silence();
    let second = acquire(&b).await;
    assert!(!first.is_held());
    assert!(second.token() > first.token());
    assert_eq!(shown(&space).await, [NAME, "pod-b"]);

    proxy.move_to(space.server.port());
    let token = second.token();
    second.release().await;
    assert!(acquire(&a).await.token() > token);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_loses_a_deleted_lease_and_tokens_still_grow() {
    let Some(space) = Space::new("removed").await else {
        return;
    };
    let leases = Leases::new(space.cells.clone()).with_ttl(Duration::from_secs(2));
    let first = acquire(&leases).await;
    space
        .objects
        .delete(NAME, &Default::default())
        .await
        .unwrap();
    soon("the loss", first.lost()).await;
    assert!(acquire(&leases).await.token() > first.token());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_lists_and_revokes_a_lease() {
    let Some(space) = Space::new("revoked").await else {
        return;
    };
    let leases = Leases::new(space.cells.clone()).with_ttl(Duration::from_secs(600));
    let lease = acquire(&leases).await;
    let mut held = leases.list(&space.cells);
    let (name, holder) = held.next().await.unwrap().unwrap();
    assert_eq!((&*name, holder.token), ("billing", lease.token()));
    assert!(held.next().await.unwrap().is_none());
    leases.revoke(&name, holder.token).await.unwrap();
    assert_eq!(shown(&space).await, [NAME, "(revoked)"]);
}
