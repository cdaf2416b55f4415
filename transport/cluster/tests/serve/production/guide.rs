use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use metrics_exporter_prometheus::PrometheusBuilder;
use quorate_raft::{Member, Settings, Stored};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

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
    let address = std::env::var("HTTP_LISTEN")?;
    let listener = match TcpListener::bind(&address).await {
        Ok(listener) => listener,
        // The kernel may lack IPv6.
        Err(_) => TcpListener::bind(address.replace("[::]", "0.0.0.0")).await?,
    };
    tokio::spawn(axum::serve(listener, routes).into_future());

    let settings = Settings::from_env()?;
    let member = tokio::select! {
        member = Member::<A>::start(settings) => member?,
        _ = terminate.recv() => return Ok(()),
    };
    started.get_or_init(|| member.with_timeout(Duration::from_secs(2)));
    Ok(member.run_until(terminate.recv()).await?)
}
