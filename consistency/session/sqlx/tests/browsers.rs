//! Caches, cookies and concurrent requests, with a standby that lags.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::routing::{get, put};
use http::HeaderMap;
use http::header::{CACHE_CONTROL, COOKIE, SET_COOKIE, VARY};
use quorate_session_sqlx::{Guarantees, PgSession, Reader, SessionLayer, Writer};
use quorate_test_kit::free_address;
use tokio::sync::Barrier;

use crate::*;

const HEADER: &str = "session-token";

struct Site {
    primary: Postgres,
    standby: Postgres,
    /// `/slow` and `/mixed` wait here twice, after their first connection has told its position.
    pause: Arc<Barrier>,
}

struct Answer {
    text: String,
    headers: HeaderMap,
}

async fn read(mut db: Reader) -> Result<String, SessionError> {
    Ok(db.fetch_one(READ).await?.get(0))
}

async fn rename(db: &mut PgConnection, name: &str) {
    let statement = format!("update person set name = '{name}'");
    db.execute(AssertSqlSafe(statement)).await.unwrap();
}

async fn write(mut db: Writer, name: String) {
    rename(&mut db, &name).await;
}

impl Site {
    fn replicas(&self) -> PgReplicas {
        replicas(self.primary.port(), &[self.standby.port()])
    }

    /// Lets the standby catch up, so that it lacks only later writes.
    async fn replay_once(&self) {
        let source = format!("primary_conninfo = '{}'", self.primary.url());
        set(&self.standby, &source).await;
        catch_up(&self.standby, &self.primary).await;
        disconnect(&self.standby).await;
    }

    fn app(&self, layer: SessionLayer) -> Router {
        let pause = Arc::clone(&self.pause);
        let slow = move |session: PgSession, lent: String| async move {
            match &*lent {
                "writer" => drop(session.writer().await.unwrap()),
                _ => drop(session.reader().await.unwrap()),
            }
            session.token().await;
            pause.wait().await;
            pause.wait().await;
        };
        let pause = Arc::clone(&self.pause);
        let own_pool = pool(&self.primary.url());
        let mixed = move |session: PgSession, name: String| async move {
            drop(session.writer().await.unwrap());
            session.token().await;
            pause.wait().await;
            pause.wait().await;
            rename(&mut own_pool.acquire().await.unwrap(), &name).await;
        };
        let cached = async |_: Reader, control: String| [(CACHE_CONTROL, control)];
        let for_cdn = async |_: Reader| [("cdn-cache-control", "max-age=600")];
        Router::new()
            .route("/", get(read).put(write))
            .route("/mixed", put(mixed))
            .route("/slow", get(slow))
            .route("/cached", get(cached))
            .route("/cdn", get(for_cdn))
            .layer(layer)
    }
}

/// `line` has the method and the path.
async fn send(app: &Router, line: &str, header: (&str, &str), body: &str) -> Answer {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path);
    let request = request.header(header.0, header.1);
    let request = request.body(Body::from(body.to_owned())).unwrap();
    let (head, body) = app.clone().call(request).await.unwrap().into_parts();
    Answer {
        text: String::from_utf8(to_bytes(body, 1_000).await.unwrap().into()).unwrap(),
        headers: head.headers,
    }
}

impl Answer {
    fn header(&self, name: impl http::header::AsHeaderName) -> String {
        let lines = self.headers.get_all(name).iter();
        Vec::from_iter(lines.map(|line| line.to_str().unwrap())).join(", ")
    }
}

#[derive(Clone, Default)]
struct Jar(BTreeMap<String, String>);

impl Jar {
    fn with(token: &str) -> Self {
        Self([("seen".to_owned(), token.to_owned())].into())
    }

    fn store(&mut self, answer: &Answer) {
        for line in answer.headers.get_all(SET_COOKIE) {
            assert_eq!(answer.header(CACHE_CONTROL), "no-store");
            let (cookie, _) = line.to_str().unwrap().split_once(';').unwrap();
            let (name, value) = cookie.split_once('=').unwrap();
            self.0.insert(name.to_owned(), value.to_owned());
        }
    }

    async fn send(&mut self, app: &Router, line: &str, body: &str) -> Answer {
        let cookies = self.0.iter().map(|(name, value)| format!("{name}={value}"));
        let cookies = Vec::from_iter(cookies).join("; ");
        let answer = send(app, line, (COOKIE.as_str(), &cookies), body).await;
        self.store(&answer);
        answer
    }
}

/// The cases share their servers, because a start takes longer than a case.
#[tokio::test(flavor = "multi_thread")]
async fn no_cache_and_no_slow_request_hides_a_write() {
    let Some(primary) = start().await else { return };
    let standby = primary.standby().unwrap();
    catch_up(&standby, &primary).await;
    disconnect(&standby).await;
    let site = Site {
        primary,
        standby,
        pause: Arc::new(Barrier::new(2)),
    };
    slow_reads_with_the_header(&site).await;
    caches(&site).await;
    slow_requests(&site).await;
    write_on_the_pool_after_a_writer(&site).await;
    one_cookie_is_enough(&site).await;
    refused_writer(&site).await;
}

async fn caches(site: &Site) {
    let app = site.app(site.replicas().layer());
    let written = send(&app, "PUT /", (HEADER, ""), "Ann").await;
    let token = written.header(HEADER);
    for sent in ["", &token] {
        // A browser may reuse this answer, but only for the same token.
        let answer = send(&app, "GET /cached", (HEADER, sent), "max-age=600").await;
        assert_eq!(answer.header(VARY), HEADER);
        assert_eq!(answer.header(CACHE_CONTROL), "max-age=600, private");
        assert_eq!(answer.headers.get(HEADER), None);

        for control in ["Public, max-age=600", "s-maxage=600"] {
            let answer = send(&app, "GET /cached", (HEADER, sent), control).await;
            assert_eq!(answer.header(CACHE_CONTROL), control);
            assert_eq!(answer.headers.get(HEADER), None);
        }
        let answer = send(&app, "GET /cdn", (HEADER, sent), "").await;
        assert_eq!(answer.headers.get(HEADER), None);
    }
    assert_eq!(written.header(CACHE_CONTROL), "no-store");

    // A monotonic read changes the token.
    let layer = site.replicas().with_guarantees(Guarantees::READS).layer();
    for (layer, carrier) in [(layer.clone(), HEADER), (layer.cookie("a"), "set-cookie")] {
        let app = site.app(layer);
        let answer = send(&app, "GET /cached", (HEADER, ""), "public, no-transform").await;
        assert!(answer.headers.contains_key(carrier));
        assert_eq!(answer.header(CACHE_CONTROL), "no-store, no-transform");
        let answer = send(&app, "GET /cdn", (HEADER, ""), "").await;
        assert_eq!(answer.headers.get("cdn-cache-control"), None);
    }
}

/// Each slow request changes its token, and is answered after a later write.
async fn slow_requests(site: &Site) {
    let default = Guarantees::READ_YOUR_WRITES;
    let session = site.replicas().session("");
    let writer = session.writer().await.unwrap();
    let unrecorded = session.token().await;
    drop(writer);
    for (name, guarantees, token, lent) in [
        ("Bob", Guarantees::READS, "", "reader"),
        ("Cy", default, &unrecorded, "reader"),
        ("Di", default, "", "writer"),
    ] {
        let replicas = site.replicas().with_guarantees(guarantees);
        let app = site.app(replicas.layer().cookie("seen"));
        let mut jar = Jar::with(token);
        let mut earlier = jar.clone();
        let (slow, ()) = tokio::join!(earlier.send(&app, "GET /slow", lent), async {
            site.pause.wait().await;
            site.replay_once().await;
            jar.send(&app, "PUT /", name).await;
            site.pause.wait().await;
        });
        assert!(slow.headers.contains_key(SET_COOKIE));
        jar.store(&slow);
        let found = jar.send(&app, "GET /", "").await.text;
        assert_eq!(found, format!("{name}@primary"));
    }
}

/// The client stores each token that it gets, and the slow read is answered after a later write.
async fn slow_reads_with_the_header(site: &Site) {
    let recorded = User::named(&site.replicas(), "Al").await.0;
    // A read replaces this token, as it replaces one from before a failover.
    let session = site.replicas().session("");
    let writer = session.writer().await.unwrap();
    let outdated = session.token().await;
    drop(writer);
    let app = site.app(site.replicas().layer());
    for (name, token, loses_primary) in [
        ("Ivy", &recorded, false),
        ("Jo", &outdated, false),
        ("Kim", &outdated, true),
    ] {
        let primary = pool(&url(site.primary.port()));
        let slow = PgReplicas::new(primary.clone(), []).with_timeout(PATIENCE);
        let slow = site.app(slow.layer());
        let reading = send(&slow, "GET /slow", (HEADER, token), "reader");
        let (read, written) = tokio::join!(reading, async {
            site.pause.wait().await;
            site.replay_once().await;
            let written = send(&app, "PUT /", (HEADER, token), name).await;
            if loses_primary {
                primary.close().await;
            }
            site.pause.wait().await;
            written
        });
        let has_token = read.headers.contains_key(HEADER);
        let last = if has_token { read } else { written };
        let found = send(&app, "GET /", (HEADER, &last.header(HEADER)), "").await;
        assert_eq!(found.text, format!("{name}@primary"));
    }
}

async fn write_on_the_pool_after_a_writer(site: &Site) {
    let app = site.app(site.replicas().layer());
    let (answer, ()) = tokio::join!(send(&app, "PUT /mixed", (HEADER, ""), "Ed"), async {
        site.pause.wait().await;
        site.replay_once().await;
        site.pause.wait().await;
    });
    let found = send(&app, "GET /", (HEADER, &answer.header(HEADER)), "").await;
    assert_eq!(found.text, "Ed@primary");
}

/// A browser that got its cookie from 0.1.1 has only the one with the plain name.
async fn one_cookie_is_enough(site: &Site) {
    let replicas = site.replicas().with_guarantees(Guarantees::READS);
    let app = site.app(replicas.layer().cookie("seen"));
    let mut jar = Jar::default();
    jar.send(&app, "PUT /", "Flo").await;
    let mut user = User(jar.0["seen"].clone());
    assert_eq!(user.read(&replicas).await, "Flo@primary");

    // The second cookie stays behind, and holds nothing back.
    jar.0
        .extend(Jar::with(&User::named(&replicas, "Gil").await.0).0);
    assert_eq!(jar.send(&app, "GET /", "").await.text, "Gil@primary");

    // A loss in either cookie is reported once.
    for name in jar.0.keys() {
        let mut jar = jar.clone();
        jar.0.insert(name.clone(), "invalid".to_owned());
        let reported = jar.send(&app, "GET /", "").await.text;
        assert_eq!(reported, SessionError::PossiblyLost.to_string());
        assert_eq!(jar.send(&app, "GET /", "").await.text, "Gil@primary");
    }
}

/// A request that got no `Writer` has written nothing, so its user still reads from standbys.
async fn refused_writer(site: &Site) {
    let closed = pool(&url(free_address().port()));
    closed.close().await;
    let standby = pool(&url(site.standby.port()));
    let replicas = PgReplicas::new(closed, [standby]).with_timeout(PATIENCE);
    let app = site.app(replicas.layer().cookie("seen"));
    let mut jar = Jar::default();
    jar.send(&app, "PUT /", "Hal").await;
    let found = jar.send(&app, "GET /", "").await.text;
    assert!(found.ends_with("@standby"), "{found}");
}
