//! Connections that are cut before a request, after it, and within its answer.

use quorate_cells::{CellStore, Swap, SwapIn, Swapped, settle};
use quorate_cells_sqlx::PgCells;
use quorate_test_kit::{Cut, PATIENCE, Proxy};

use crate::server::{SERVER, cells, create, done, execute, number, pool};

const CUTS: [Cut; 3] = [Cut::BeforeRequest, Cut::BeforeAnswer, Cut::WithinAnswer];

/// One writer alone never meets a conflict with itself.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_whose_answer_was_lost_is_done_once() {
    let Some(_) = cells().await else { return };
    let proxy = Proxy::start(SERVER.as_ref().expect("it runs").port());
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", proxy.port());
    let cells = PgCells::new(pool(&url, &[]).await);
    let key = create("").key;
    let mut version = None;
    for number in 1..=12_u64 {
        let swap = Swap::new(key.clone(), version, number.to_le_bytes().to_vec());
        // Its repetition is cut, too.
        for cut in 0..2 {
            proxy.cut(
                "select public.quorate_cell_2(",
                CUTS[(number as usize + cut) % CUTS.len()],
            );
        }
        version = Some(done(settle(&cells, &swap, PATIENCE).await));
        assert_eq!(proxy.planned(), 0);
        let seen = cells.load(&key).await.expect("the server is up");
        assert_eq!(seen.entry.expect("it was written").value, swap.value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_whose_commit_was_cut_happens_once() {
    let Some(_) = cells().await else { return };
    let server = SERVER.as_ref().expect("it runs");
    let direct = pool(&server.url(), &[]).await;
    execute(&direct, "create table transfer (number bigint)").await;
    let proxy = Proxy::start(server.port());
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", proxy.port());
    let pool = pool(&url, &[]).await;
    let cells = PgCells::new(pool.clone());

    // Returns whether the answer was conclusive.
    let pay = async |number: i64, record: &Swap| -> sqlx::Result<()> {
        let mut tx = pool.begin().await?;
        sqlx::query("insert into transfer values ($1)")
            .bind(number)
            .execute(&mut *tx)
            .await?;
        match cells.swap_in(&mut *tx, record).await {
            Ok(Swapped::Done { .. }) => tx.commit().await,
            Ok(Swapped::Conflict(_)) => tx.rollback().await,
            Err(error) => Err(sqlx::Error::Protocol(error.to_string())),
        }
    };
    for number in 0..9 {
        let record = create("paid");
        proxy.cut("COMMIT", CUTS[number as usize % CUTS.len()]);
        while pay(number, &record).await.is_err() {}
        assert_eq!(proxy.planned(), 0);
    }
    let paid = "select count(distinct number) * 1000 + count(*) from transfer";
    assert_eq!(number(&direct, paid).await, 9_009);
}
