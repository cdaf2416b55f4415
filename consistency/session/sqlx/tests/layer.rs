//! The layer and the extractors in a router of axum.

use axum::extract::State;
use axum::routing::get;
use http::{HeaderMap, HeaderName};
use quorate_session_sqlx::{Reader, Writer};

use crate::*;

async fn read(mut db: Reader) -> Result<String, SessionError> {
    Ok(db.fetch_one(READ).await?.get(0))
}

async fn fail_after_commit(mut db: Writer) -> Result<(), SessionError> {
    db.execute("update person set name = 'Cy'").await?;
    db.begin().await?.execute("select 1 / 0").await?;
    Ok(())
}

async fn write_on_own_pool(State(pool): State<PgPool>) {
    pool.execute("update person set name = 'Di'").await.unwrap();
}

pub(crate) async fn send(
    app: &Router,
    method: &str,
    name: &str,
    value: &str,
) -> (u16, String, HeaderMap) {
    let request = Request::builder()
        .method(method)
        .header(name, value.as_bytes());
    let response = app.clone().call(request.body(Body::empty()).unwrap()).await;
    let (head, body) = response.unwrap().into_parts();
    let text = String::from_utf8(to_bytes(body, 1_000).await.unwrap().into()).unwrap();
    (head.status.as_u16(), text, head.headers)
}

/// The standby must replay nothing.
pub(crate) async fn carries_the_token(primary: &Postgres, standby: &Postgres) {
    let replicas = replicas(primary.port(), &[standby.port()]);
    let methods = get(read).put(fail_after_commit).post(write_on_own_pool);
    let bare = Router::new()
        .route("/", methods)
        .with_state(pool(&primary.url()));
    assert_eq!(send(&bare, "GET", "seen", "").await.0, 500);

    let app = bare
        .clone()
        .layer(replicas.layer().header(HeaderName::from_static("seen")));
    for (method, expected, name) in [("PUT", 500, "Cy@primary"), ("POST", 200, "Di@primary")] {
        let (status, _, headers) = send(&app, method, "seen", "").await;
        assert_eq!(status, expected);
        let token = headers["seen"].to_str().unwrap();
        assert_eq!(send(&app, "GET", "seen", token).await.1, name);
    }

    let app = bare.layer(replicas.layer().cookie("__Host-seen"));
    let (status, _, headers) = send(&app, "GET", "cookie", "__Host-seen=é").await;
    let (cookie, attributes) = headers["set-cookie"]
        .to_str()
        .unwrap()
        .split_once("; ")
        .unwrap();
    assert_eq!(
        (status, attributes),
        (409, "Path=/; HttpOnly; SameSite=Lax; Secure")
    );
    for (cookie, expected) in [(cookie, "Di@primary"), ("a=b", "nobody@standby")] {
        let cookies = format!("__Host-seen2=é; {cookie}; c=d");
        let (_, name, headers) = send(&app, "GET", "cookie", &cookies).await;
        assert_eq!((&*name, headers.get("set-cookie")), (expected, None));
    }
}
