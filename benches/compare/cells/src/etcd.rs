//! etcd: beside its own locks, and beside a transaction by hand.

use std::rc::Rc;
use std::sync::Arc;

use etcd_client::{Client, Compare, CompareOp, LockOptions, Txn, TxnOp};
use quorate_cells_etcd::EtcdCells;
use quorate_test_servers::Etcd;
use tokio::sync::Mutex;

use crate::Result;
use crate::measure::Table;
use crate::ours::{Held, layer, pay};

pub(crate) async fn tables(server: &Etcd) -> Result<[Table; 3]> {
    let client = Client::connect([server.url()], None).await?;
    let store = Arc::new(EtcdCells::new(client.clone(), "cells/"));
    let layer = layer(store.clone());
    pay(&layer, "known").await;
    let held = Rc::new(Mutex::new(Held::acquire(store).await));
    let lease = client.lease_client().grant(3_600, None).await?.id();
    let kept = Rc::new(Mutex::new(client.lease_client().keep_alive(lease).await?));

    let once = layer.clone();
    let mut key = 0;
    let locks = client.lock_client();
    let new = Table::new("etcd, a new key")
        .system("quorate", move || {
            key += 1;
            let once = once.clone();
            let key = key.to_string();
            async move { assert!(!pay(&once, &key).await) }
        })
        .system("etcd itself", move || {
            let mut locks = locks.clone();
            async move {
                let options = LockOptions::new().with_lease(lease);
                let locked = locks.lock("payment", Some(options)).await;
                let key = locked.expect("the lock is free").key().to_vec();
                locks.unlock(key).await.expect("the server is up");
            }
        });

    let replay = Table::new("etcd, a replay").system("quorate", move || {
        let once = layer.clone();
        async move { assert!(pay(&once, "known").await) }
    });

    let values = client.kv_client();
    values.clone().put("report", "ann", None).await?;
    let renewal = Table::new("etcd, a renewal of a lock")
        .system("quorate", move || {
            let held = held.clone();
            async move { held.lock().await.renew().await }
        })
        .system("by hand", move || {
            let mut values = values.clone();
            async move {
                let renew = Txn::new()
                    .when([Compare::value("report", CompareOp::Equal, "ann")])
                    .and_then([TxnOp::put("report", "ann", None)]);
                let renewed = values.txn(renew).await;
                assert!(renewed.expect("the server is up").succeeded());
            }
        })
        // The leader answers this from its memory, without Raft or the disk.
        .system("floor: a keep-alive", move || {
            let kept = kept.clone();
            async move {
                let (keeper, answers) = &mut *kept.lock().await;
                keeper.keep_alive().await.expect("the server is up");
                let answer = answers.message().await;
                assert!(answer.expect("the server is up").is_some());
            }
        });
    Ok([new, replay, renewal])
}
