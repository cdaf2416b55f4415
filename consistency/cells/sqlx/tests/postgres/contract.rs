use std::sync::Arc;

use quorate_cells::contract;
use quorate_cells::{CellStore, Swap};
use quorate_cells_sqlx::PgCells;
use quorate_test_servers::PgBouncer;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::server::{SERVER, cells, cells_at, done};

async fn check(store: impl CellStore + 'static, largest_value: usize, cells: &PgCells) {
    // The tests share a table, and each check writes the cell with the empty key.
    static TURN: Mutex<()> = Mutex::const_new(());
    let _turn = TURN.lock().await;
    let clean_up = async || {
        cells.delete_expired().await.expect("the server is up");
    };
    let checked = contract::check(Arc::new(store), largest_value, clean_up).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract() {
    let Some(cells) = cells().await else { return };
    check(cells.clone(), PgCells::MAX_VALUE_BYTES, &cells).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_keep_the_contract() {
    let Some(cells) = cells().await else { return };
    let checked = contract::check_listing(Arc::new(cells)).await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

/// With prepared statements, most of these reads return the cell of another client, without an
/// error.
#[tokio::test(flavor = "multi_thread")]
async fn every_client_of_a_pooler_gets_its_own_answer() {
    let Some(server) = SERVER.as_ref() else {
        return;
    };
    let Some(pooler) = PgBouncer::start(server) else {
        return;
    };
    let mut clients = JoinSet::new();
    let url = Arc::new(pooler.url());
    for client in 0..48_u32 {
        let url = url.clone();
        clients.spawn(async move {
            let cells = cells_at(&url).await;
            let key = crate::server::create("").key;
            let mut version = None;
            for number in 0..20_u32 {
                let value = [client.to_le_bytes(), number.to_le_bytes()].concat();
                let swap = Swap::new(key.clone(), version, value);
                version = Some(done(cells.swap(&swap).await));
                let seen = cells.load(&key).await.expect("the server is up");
                assert_eq!(seen.entry.expect("it was written").value, swap.value);
            }
        });
    }
    clients.join_all().await;
}
