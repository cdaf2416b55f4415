//! The images of the guide's program.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusBuilder;
use quorate_raft::{App, Member, Settings, StoreError, Stored};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Default, Deserialize, Serialize)]
pub(super) struct Bank<const VERSION: u32, const IS_MENDED: bool>(u64);

impl<const VERSION: u32, const IS_MENDED: bool> App for Bank<VERSION, IS_MENDED> {
    /// An amount to add.
    type Command = String;
    type Response = u64;
    const VERSION: u32 = VERSION;

    fn since(_: &String) -> u32 {
        1
    }

    fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
        self.0 += 100 * u64::from(to == 2);
        Ok(())
    }

    fn apply(&mut self, amount: String) -> Result<u64, StoreError> {
        self.0 += match amount.parse::<u64>() {
            Err(_) if IS_MENDED => 0,
            parsed => parsed?,
        };
        Ok(self.0)
    }
}

#[tokio::test]
#[ignore = "the program of a pod"]
async fn main() {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let ended = match &*std::env::var("IMAGE").unwrap() {
        "registry.example/bank:1" => run::<Bank<1, false>>().await,
        "registry.example/bank:2" => run::<Bank<2, false>>().await,
        "registry.example/bank:2.1" => run::<Bank<2, true>>().await,
        image => panic!("there is no image {image}"),
    };
    if let Err(error) = ended {
        println!("ended: {error}");
        std::process::exit(1);
    }
}

async fn run<A: Stored>() -> Result<(), Box<dyn std::error::Error>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let started = Arc::new(OnceLock::<Member<A>>::new());
    let probed = Arc::clone(&started);
    let ready = move || async move {
        let ready = match probed.get() {
            Some(member) => member.ready().await.map_err(|why| why.to_string()),
            None => Err("the member starts, or waits for a cluster".to_owned()),
        };
        ready.map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))
    };
    let recorder = PrometheusBuilder::new().install_recorder()?;
    let drained = recorder.clone();
    // Otherwise the samples of histograms pile up while nothing scrapes them.
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(Duration::from_secs(5)).await;
            drained.run_upkeep();
        }
    });
    let metrics = move || async move { recorder.render() };
    let routes = Router::new()
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics));
    let listener = TcpListener::bind(std::env::var("HTTP_LISTEN")?).await?;
    tokio::spawn(axum::serve(listener, routes).into_future());

    let settings = Settings::from_env()?;
    let member = tokio::select! {
        member = Member::<A>::start(settings) => member?,
        _ = terminate.recv() => return Ok(()),
    };
    started.get_or_init(|| member.with_timeout(Duration::from_secs(2)));
    Ok(member.run_until(terminate.recv()).await?)
}
