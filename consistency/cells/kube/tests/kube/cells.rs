//! The contract, and objects that others touch.

use std::collections::BTreeSet;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use kube::ResourceExt;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams, PostParams};
use quorate_cells::{CellError, CellStore, ListCells, Swap, Swapped, Version, WriteId, contract};
use quorate_cells_kube::KubeCells;
use quorate_test_kit::{Cut, Proxy, eventually};
use serde_json::{Value, from_value, json};

use crate::{Space, write};

const KEY: &str = "lease/Nightly Report/2";
const NAME: &str = "quorate-nightly-report-2-0b1b6c3767e9b8e64baee979cdd2659c";

/// The annotations of format 1, for the value `hello` and the write id 0xab.
fn annotations() -> Value {
    json!({
        "quorate/format": "1",
        "quorate/key": "bGVhc2UvTmlnaHRseSBSZXBvcnQvMg==",
        "quorate/write": "000000000000000000000000000000ab",
        "quorate/value": "aGVsbG8=",
    })
}

async fn edit(space: &Space, metadata: Value) {
    let patch = Patch::Merge(json!({ "metadata": metadata }));
    let params = PatchParams::default();
    space.objects.patch(NAME, &params, &patch).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn keeps_the_contract() {
    let Some(space) = Space::new("contract").await else {
        return;
    };
    let checked = contract::check_permanent(Arc::new(space.cells), KubeCells::MAX_VALUE_BYTES);
    checked.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn lists_all_cells_also_with_an_expired_cursor() {
    let Some(space) = Space::new("listing").await else {
        return;
    };
    let cells = &space.cells;
    contract::check_listing(Arc::new(cells.clone()))
        .await
        .unwrap();

    // The server's cache serves a cursor for a while after a compaction. So this one is dated back
    // before the cache began.
    let first = cells.list(b"", None).await.unwrap();
    let cursor = first.next.unwrap();
    let mut token: Value =
        serde_json::from_slice(&URL_SAFE_NO_PAD.decode(&cursor).unwrap()).unwrap();
    token["rv"] = 1.into();
    let expired = URL_SAFE_NO_PAD.encode(token.to_string());
    let params = ListParams::default().limit(1).continue_token(&expired);
    eventually("a compaction", async || {
        let error = space.objects.list(&params).await.err()?;
        matches!(error, kube::Error::Api(status) if status.code == 410).then_some(())
    })
    .await;

    let mut rests = Vec::new();
    for cursor in [cursor, expired.into()] {
        let mut next = Some(cursor);
        let mut keys = BTreeSet::new();
        while let Some(cursor) = next {
            let page = cells.list(b"", Some(&cursor)).await.unwrap();
            keys.extend(page.cells.into_iter().map(|(key, _)| key));
            next = page.next;
        }
        rests.push(keys);
    }
    assert!(!rests[0].is_empty());
    assert_eq!(rests[0], rests[1]);
}

#[tokio::test]
async fn the_name_and_the_annotations_of_format_1_stay() {
    let Some(space) = Space::new("format").await else {
        return;
    };
    let mut swap = Swap::new(KEY, None, "hello");
    swap.write = WriteId(0xab);
    write(&space.cells, &swap).await;
    let object = space.objects.get(NAME).await.unwrap();
    assert_eq!(json!(object.annotations()), annotations());
}

#[tokio::test]
async fn a_deleted_object_is_not_brought_back_by_an_old_version() {
    let Some(space) = Space::new("deleted").await else {
        return;
    };
    let cells = &space.cells;
    let old = write(cells, &Swap::new(KEY, None, "one")).await;
    space
        .objects
        .delete(NAME, &DeleteParams::default())
        .await
        .unwrap();
    let late = Swap::new(KEY, Some(old), "late");
    let answer = cells.swap(&late).await.unwrap();
    assert!(matches!(answer, Swapped::Conflict(Some(seen)) if seen.entry.is_none()));

    assert_ne!(write(cells, &Swap::new(KEY, None, "one")).await, old);
    assert!(matches!(cells.swap(&late).await, Ok(Swapped::Conflict(_))));
}

#[tokio::test]
async fn versions_that_no_object_has_are_conflicts() {
    let Some(space) = Space::new("versions").await else {
        return;
    };
    write(&space.cells, &Swap::new(KEY, None, "one")).await;
    for number in [0, u64::MAX.into(), u128::MAX] {
        let swap = Swap::new(KEY, Some(Version(number)), "two");
        let answer = space.cells.swap(&swap).await;
        assert!(matches!(answer, Ok(Swapped::Conflict(_))), "{answer:?}");
    }
}

#[tokio::test]
async fn a_foreign_label_changes_the_version_and_is_kept() {
    let Some(space) = Space::new("labels").await else {
        return;
    };
    let cells = &space.cells;
    let old = write(cells, &Swap::new(KEY, None, "one")).await;
    edit(&space, json!({ "labels": { "team": "billing" } })).await;
    let answer = cells.swap(&Swap::new(KEY, Some(old), "two")).await.unwrap();
    let Swapped::Conflict(Some(seen)) = answer else {
        panic!("{answer:?}")
    };
    write(
        cells,
        &Swap::new(KEY, Some(seen.entry.unwrap().version), "two"),
    )
    .await;
    let object = space.objects.get(NAME).await.unwrap();
    assert_eq!(object.labels()["team"], "billing");
}

#[tokio::test]
async fn a_foreign_or_damaged_object_is_refused_and_not_listed() {
    let Some(space) = Space::new("damaged").await else {
        return;
    };
    let cells = &space.cells;
    write(cells, &Swap::new("other", None, "value")).await;
    let labels = json!({ "app.kubernetes.io/managed-by": "quorate" });
    let foreign = from_value(json!({ "metadata": { "name": NAME, "labels": labels } })).unwrap();
    space
        .objects
        .create(&PostParams::default(), &foreign)
        .await
        .unwrap();
    let is_refused = async |reason: &str| {
        let loaded = cells.load(KEY.as_bytes()).await.unwrap_err();
        let created = cells.swap(&Swap::new(KEY, None, "new")).await.unwrap_err();
        for error in [loaded.to_string(), created.to_string()] {
            assert!(error.contains(NAME) && error.contains(reason), "{error}");
        }
        let page = cells.list(b"", None).await.unwrap();
        assert_eq!(page.cells, [("other".into(), Some("value".into()))]);
    };
    is_refused("is not a cell").await;
    for (annotation, text, reason) in [
        ("quorate/format", "2", "has format 2"),
        // The key `other`, as in a copy of its object.
        ("quorate/key", "b3RoZXI=", "quorate/key"),
        ("quorate/write", "?", "quorate/write"),
        ("quorate/value", "?", "quorate/value"),
    ] {
        let mut damaged = annotations();
        damaged[annotation] = text.into();
        edit(&space, json!({ "annotations": damaged })).await;
        is_refused(reason).await;
    }
    edit(&space, json!({ "annotations": annotations() })).await;
    let seen = cells.load(KEY.as_bytes()).await.unwrap();
    assert_eq!(seen.entry.unwrap().value, "hello");
}

#[tokio::test]
async fn a_missing_namespace_fails_the_first_write() {
    let Some(space) = Space::new("present").await else {
        return;
    };
    let cells = KubeCells::new(space.client, "missing");
    assert_eq!(cells.load(b"key").await.unwrap().entry, None);
    let error = cells.swap(&Swap::new("key", None, "")).await.unwrap_err();
    assert!(error.is_permanent(), "{error}");
    let expected = r#"namespaces "missing" not found"#;
    assert!(error.to_string().contains(expected), "{error}");
}

#[tokio::test]
async fn a_404_for_a_wrong_path_is_not_an_absent_cell() {
    let Some(space) = Space::new("path").await else {
        return;
    };
    let url = format!("https://127.0.0.1:{}/apis/wrong", space.server.port());
    let cells = space.cells_with(|config| config.cluster_url = url.parse().unwrap());
    let answer = cells.load(b"key").await;
    assert!(matches!(answer, Err(CellError::NotDone(_))), "{answer:?}");
}

#[tokio::test]
async fn a_write_whose_answer_was_lost_is_unknown_and_then_done() {
    /// The header of each TLS record with a request.
    const ANY_REQUEST: &str = "\x17\x03\x03";
    let Some(space) = Space::new("lost").await else {
        return;
    };
    let proxy = Proxy::start(space.server.port());
    let cells = space.cells_behind(proxy.port());
    let mut version = None;
    for value in ["created", "replaced"] {
        // Opens the connection, so that the cut hits the write and not the handshake.
        cells.load(KEY.as_bytes()).await.unwrap();
        proxy.cut(ANY_REQUEST, Cut::BeforeAnswer);
        let swap = Swap::new(KEY, version, value);
        let answer = cells.swap(&swap).await;
        assert!(matches!(answer, Err(CellError::Unknown(_))), "{answer:?}");
        version = Some(write(&cells, &swap).await);
    }
}
