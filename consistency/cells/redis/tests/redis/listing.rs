//! Listings on one server, after a restart, and in a cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_cells::{CellStore, ListCells, Swap, contract, settle};
use quorate_cells_redis::RedisCells;
use quorate_test_kit::PATIENCE;
use quorate_test_servers::Redis;

use crate::support::{cells_on, command, connect, done, setup};

#[tokio::test(flavor = "multi_thread")]
async fn a_listing_keeps_the_contract_and_has_only_cells_of_its_own_prefix() {
    let Some((_server, connection, neighbour)) = setup().await else {
        return;
    };
    let cells = RedisCells::new(connection.clone(), "ce[l]l?*").await;
    let cells = cells.expect("it is up");
    done(neighbour.swap(&Swap::new("theirs", None, "")).await);
    done(cells.swap(&Swap::new("ours", None, "value")).await);
    for words in ["SET ce[l]l?*text short", "RPUSH ce[l]l?*list item"] {
        command(&connection, words).await.expect("it is up");
    }
    let page = cells.list(b"", None).await.expect("it is up");
    assert_eq!(page.cells, [("ours".into(), Some("value".into()))]);

    // The permissions that the crate's docs name, without `INFO`.
    let rights = "ACL SETUSER default -@all +evalsha +script|load +get +getex +set +time +scan \
        +getrange resetkeys ~cells:*";
    command(&connection, rights).await.expect("it is up");
    let cells = RedisCells::new(connection, "cells:").accept_lost_writes();
    let cells = cells.await.expect("it needs no check");
    let checked = contract::check_listing(Arc::new(cells)).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

/// Each run of a server orders its keys differently.
#[tokio::test(flavor = "multi_thread")]
async fn a_listing_misses_nothing_after_a_restart_and_replicas_refuse_it() {
    let Some((server, _, cells)) = setup().await else {
        return;
    };
    for number in 0..800 {
        done(cells.swap(&Swap::new(number.to_string(), None, "")).await);
    }
    let mut page = cells.list(b"", None).await.expect("it is up");
    let saved = server.save();
    let server = server.restart_from(&saved);
    let cells = cells_on(server.port()).await;
    let mut keys = BTreeSet::from_iter(page.cells);
    while let Some(cursor) = page.next {
        page = cells.list(b"", Some(&cursor)).await.expect("it is up");
        keys.extend(page.cells);
    }
    assert_eq!(keys.len(), 800);

    let replica = server.replica().expect("the program has run before");
    // Without the check, the script itself must be refused.
    let connection = connect(replica.port()).await;
    let denied = command(&connection, "ACL SETUSER default -info").await;
    denied.expect("it is up");
    let cells = RedisCells::new(connection, "cells:").accept_lost_writes();
    let cells = cells.await.expect("it is up");
    cells.list(b"", None).await.expect_err("it may be behind");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_lists_cells_only_if_they_share_a_slot() {
    let Some(server) = Redis::cluster_of_one() else {
        return;
    };
    let connection = connect(server.port()).await;
    let open = |prefix| RedisCells::new(connection.clone(), prefix);
    let tagged = open("{cells}:").await.expect("it is up");
    let spread = open("cells:").await.expect("it is up");
    for cells in [&tagged, &spread] {
        done(settle(cells, &Swap::new("key", None, "value"), PATIENCE).await);
    }
    let page = tagged.list(b"", None).await.expect("one node has them");
    assert_eq!(page.cells, [("key".into(), Some("value".into()))]);
    let refused = spread
        .list(b"", None)
        .await
        .expect_err("a part is not enough");
    assert!(refused.to_string().contains("hash tag"), "{refused}");
}
