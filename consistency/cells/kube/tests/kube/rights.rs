//! The README's Role, and a Role that lacks rights.

use std::time::Duration;

use kube::api::PostParams;
use kube::core::Request;
use quorate_cells::{CellError, CellStore, ListCells, Swap};
use quorate_leases_tokio::Leases;
use quorate_test_kit::eventually;
use serde_json::Value;

use crate::{Space, write};

const README: &str = include_str!("../../README.md");
const ACCOUNTS: &str = "/api/v1/namespaces/shop/serviceaccounts";
const VERBS: &str = "verbs: [get, create, patch, list]";

fn manifests() -> &'static str {
    let (_, rest) = README.split_once("```yaml\n").unwrap();
    rest.split_once("```").unwrap().0
}

async fn apply(space: &Space, yaml: &str) {
    let rbac = "/apis/rbac.authorization.k8s.io/v1/namespaces/shop";
    let objects = [
        (ACCOUNTS.into(), "shop"),
        (format!("{rbac}/roles"), "quorate-leases"),
        (format!("{rbac}/rolebindings"), "quorate-leases"),
    ];
    for ((url, name), document) in objects.into_iter().zip(yaml.split("---\n")) {
        space.apply(&url, name, document).await.unwrap();
    }
}

/// A token of the service account, as a pod gets it.
async fn token(space: &Space) -> String {
    let request = Request::new(format!("{ACCOUNTS}/shop/token"));
    let request = request.create(&PostParams::default(), br#"{"spec":{}}"#.into());
    let answer: Value = space.client.request(request.unwrap()).await.unwrap();
    answer["status"]["token"].as_str().unwrap().into()
}

#[tokio::test]
async fn the_role_of_the_readme_suffices_and_errors_name_a_missing_right() {
    let Some(space) = Space::new("shop").await else {
        return;
    };
    apply(&space, manifests()).await;
    let token = token(&space).await;
    let cells = space.cells_with(|config| config.auth_info.token = Some(token.into()));
    eventually("the new rights", async || cells.load(b"").await.ok()).await;

    let leases = Leases::new(cells.clone());
    let first = leases.acquire("billing").await.unwrap();
    assert_eq!(cells.list(b"lease/", None).await.unwrap().cells.len(), 1);
    first.release().await;
    let version = write(&cells, &Swap::new("key", None, "one")).await;
    let version = write(&cells, &Swap::new("key", Some(version), "two")).await;

    // This rule names only the object of the key `new`, and still does not allow creating it.
    let created = Swap::new("new", None, "");
    let limited =
        format!("{VERBS}\n    resourceNames: [quorate-new-11507a0e2f5e69d5dfa40a62a1bd7b6e]");
    apply(&space, &manifests().replace(VERBS, &limited)).await;
    let loaded = eventually("the lost rights", async || cells.load(b"").await.err()).await;
    let listed = cells.list(b"", None).await.unwrap_err();
    cells.load(&created.key).await.unwrap();
    let created = cells.swap(&created).await.unwrap_err();
    let patched = cells
        .swap(&Swap::new("key", Some(version), ""))
        .await
        .unwrap_err();
    // A refusal says nothing about the copies that kube may have sent before.
    assert!(matches!(patched, CellError::Unknown(_)));
    for (verb, error) in [
        ("get", loaded),
        ("list", listed),
        ("create", created),
        ("patch", patched),
    ] {
        assert!(error.is_permanent(), "{error}");
        let expected =
            format!(r#""system:serviceaccount:shop:shop" cannot {verb} resource "leases""#);
        assert!(error.to_string().contains(&expected), "{error}");
        assert!(error.to_string().contains("The Role needs"), "{error}");
    }

    // On a busy machine, the error can be a timeout.
    let leases = leases.with_ttl(Duration::from_secs(1));
    eventually("the right in the error of a lease", async || {
        let error = leases.acquire("billing").await.unwrap_err().to_string();
        error
            .contains(r#"cannot get resource "leases""#)
            .then_some(())
    })
    .await;
}
