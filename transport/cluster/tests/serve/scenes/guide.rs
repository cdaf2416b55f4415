use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, put};
use quorate_raft::{Error, GroupId, Groups, Settings, Stored};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

async fn run<A: Stored>() -> Result<(), Box<dyn std::error::Error>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let settings = Settings::from_env()?;
    let hosts = Vec::from_iter(settings.founders.keys().copied());
    let groups = Groups::<A>::open(settings).await?;

    // The body is empty, or has the path of a backup.
    let create = move |State(groups): State<Groups<A>>, Path(id), backup: String| async move {
        answer(match &*backup {
            "" => groups.create_empty(GroupId(id), &hosts).await,
            file => groups.restore(GroupId(id), &hosts, file).await,
        })
    };
    let delete = async |State(it): State<Groups<A>>, Path(id)| answer(it.delete(GroupId(id)).await);
    let ready = async |State(groups): State<Groups<A>>| answer(groups.ready().await);
    let drain = async |State(groups): State<Groups<A>>| format!("{:?}\n", groups.drain().await);
    let undrain = async |State(groups): State<Groups<A>>| groups.undrain();
    let routes = Router::new()
        .route("/groups/{id}", put(create).delete(delete))
        .route("/drain", put(drain).delete(undrain))
        .route("/readyz", get(ready))
        .with_state(groups.clone());
    let listener = TcpListener::bind(std::env::var("HTTP_LISTEN")?).await?;
    tokio::spawn(axum::serve(listener, routes).into_future());

    Ok(groups.try_run_until(terminate.recv()).await?)
}

fn answer<T>(result: Result<T, Error>) -> (StatusCode, String) {
    match result {
        Ok(_) => (StatusCode::OK, String::new()),
        Err(error) => (StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}
