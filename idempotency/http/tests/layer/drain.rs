//! A layer and its `Once` have one `drain`.

use std::time::Duration;

use quorate_idempotency_tokio::Key;
use tokio::time::{Instant, sleep, timeout};

use crate::work::Work;
use crate::world::{Store, layer, post, send};

const TIME: Duration = Duration::from_secs(5);

#[tokio::test(start_paused = true)]
async fn the_layer_waits_for_work_that_its_once_has_spawned() {
    let layer = layer(Store::default());
    let key = Key::new("#payments", "a").unwrap();
    let began = Instant::now();
    drop(layer.once().spawn(key, (), async |_, ()| {
        sleep(TIME).await;
        std::io::Result::Ok(())
    }));
    layer.drain().await;
    assert!(began.elapsed() >= TIME);
}

#[tokio::test(start_paused = true)]
async fn its_once_waits_for_a_request_whose_client_has_hung_up() {
    let work = Work::default();
    let layer = layer(Store::default());
    let app = work.app().layer(layer.clone().required());
    let pay = || send(&app, post("/pay", "a", ""));
    assert!(timeout(TIME, pay()).await.is_err());
    assert!(timeout(TIME, layer.once().drain()).await.is_err());
    work.may_end.notify_one();
    layer.once().drain().await;
    assert!(pay().await.is_replayed());
}
