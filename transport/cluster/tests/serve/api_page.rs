//! `docs/http-api.md` and the docs of the module `api` have the routes of the router, with their
//! tokens and queries, and their examples are true.

use std::collections::BTreeSet;
use std::fs;
use std::sync::LazyLock;

use axum::http::{Method, Request};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use quorate::api::ProblemKind;
use quorate_test_kit::soon;

use super::access::{ADMIN, DATA, METRICS, bearer};
use super::processes::Cluster;
use super::support::{Http, directory, nowhere, options, single};

/// The guide, followed by the docs of the modules that it refers to.
static PAGE: LazyLock<String> = LazyLock::new(|| {
    let guide = include_str!("../../../../docs/http-api.md");
    let modules = concat!(
        include_str!("../../client/src/api/mod.rs"),
        include_str!("../../client/src/api/header.rs"),
    );
    let docs = modules.lines().filter_map(|line| line.strip_prefix("//!"));
    Vec::from_iter(guide.lines().chain(docs.map(str::trim))).join("\n")
});

/// A row of the table of routes.
struct Route {
    method: Method,
    pattern: &'static str,
    token: &'static str,
    parameters: Vec<&'static str>,
}

impl Route {
    /// The start of all its paths if the pattern has a name, otherwise its path.
    fn prefix(&self) -> &str {
        self.pattern.split('{').next().unwrap()
    }

    fn path(&self) -> String {
        let name = if self.pattern.ends_with('}') { "9" } else { "" };
        format!("{}{name}", self.prefix())
    }

    fn ignores_queries(&self) -> bool {
        self.method == Method::GET && self.parameters.is_empty()
    }
}

/// Does not wait for the body, which may be a stream.
async fn status_of(http: &Http, path: &str, headers: &[(&str, &str)]) -> u16 {
    let mut request = Request::get(format!("http://{}{path}", http.address()));
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let client = Client::builder(TokioExecutor::new()).build_http();
    let answer = client.request(request.body(Full::<Bytes>::default()).unwrap());
    soon(path, answer).await.unwrap().status().as_u16()
}

fn routes() -> Vec<Route> {
    let tables = PAGE.split("|---|---|---|---|\n").skip(1);
    let rows = tables.flat_map(|table| table.lines().take_while(|line| !line.is_empty()));
    let route = |row: &'static str| {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let (method, pattern) = cells[1].trim_matches('`').split_once(' ').unwrap();
        Route {
            method: method.parse().unwrap(),
            pattern,
            token: cells[2],
            parameters: cells[3].split('`').skip(1).step_by(2).collect(),
        }
    };
    rows.map(route).collect()
}

#[tokio::test]
async fn the_page_and_the_router_have_the_same_routes() {
    let dir = directory();
    let node = single(dir.path()).await;
    let listed = node.http.get("/").await.ok();
    let listed: BTreeSet<_> = listed.text().lines().map(str::to_owned).collect();
    let line = |route: &Route| format!("{} {}", route.method, route.pattern);
    assert_eq!(listed, routes().iter().map(line).collect());
    for route in routes() {
        let refused = node.http.send(Method::PATCH, &route.path(), &[], "").await;
        refused.problem(ProblemKind::MethodNotAllowed);
        for method in refused.header("allow").replace("HEAD", "GET").split(',') {
            let allowed = format!("{method} {}", route.pattern);
            assert!(listed.contains(&allowed), "{allowed}");
        }
    }
}

#[tokio::test]
async fn each_route_refuses_unknown_queries_and_writes_of_other_sites() {
    let dir = directory();
    let node = single(dir.path()).await;
    let ask = async |route: &Route, query: &str, headers: &[(&str, &str)]| {
        let path = format!("{}?{query}", route.path());
        node.http
            .send(route.method.clone(), &path, headers, "")
            .await
    };
    for route in routes() {
        if route.ignores_queries() {
            let path = route.path();
            let plain = status_of(&node.http, &path, &[]).await;
            let probed = status_of(&node.http, &format!("{path}?probe=1"), &[]).await;
            assert_eq!(probed, plain, "{path}");
            continue;
        }
        for query in ["cas=0", "recurse"] {
            let problem = ask(&route, query, &[]).await;
            let detail = problem.problem(ProblemKind::MalformedRequest).detail;
            assert!(detail.contains("query"), "{}: {detail}", route.pattern);
            let names = |name| detail.contains(&format!("{name}="));
            assert!(route.parameters.iter().all(names), "{detail}");
            assert_eq!(route.parameters.is_empty(), detail.contains("If-Match"));
        }
        if !route.method.is_safe() {
            let problem = ask(&route, "", &[("origin", "http://other.example")]).await;
            let detail = problem.problem(ProblemKind::MalformedRequest).detail;
            assert!(detail.contains("another site"), "{detail}");
        }
    }
    assert_eq!(node.http.status().await.keys, 0);
    node.http.put("/v1/kv/a%3Fb?", "1").await.ok();
    let unknown = node.http.put("/v2/kv/a?cas=0", "1").await;
    unknown.problem(ProblemKind::NotFound);
}

#[tokio::test]
#[ignore = "slow"]
async fn each_route_needs_the_token_that_the_page_names() {
    // The refusal without a token, with a wrong one, and with those for data, admins and metrics.
    let tokens = ["", "wrong", DATA, ADMIN, METRICS];
    let open = [0; 5];
    let data_only = [401, 401, 0, 401, 401];
    let either = [401, 401, 0, 0, 401];
    for (has, of_metrics, of_data, of_admin) in [
        (
            &[DATA, ADMIN, METRICS][..],
            [401, 401, 0, 0, 0],
            [401, 401, 0, 0, 403],
            [401, 401, 403, 0, 403],
        ),
        (&[DATA, ADMIN], either, either, [401, 401, 403, 0, 401]),
        (&[DATA], data_only, data_only, data_only),
        (&[ADMIN], open, open, [401, 401, 401, 0, 401]),
    ] {
        let dir = directory();
        let file = |token: &str| {
            fs::write(dir.path().join(token), token).unwrap();
            has.contains(&token).then(|| dir.path().join(token))
        };
        let mut options = options(1, dir.path().join("data"));
        options.data_token_file = file(DATA);
        options.admin_token_file = file(ADMIN);
        options.metrics_token_file = file(METRICS);
        options.trusted_network.http = !has.contains(&DATA);
        let server = quorate::serve::Server::start(options).await.unwrap();
        let http = Http::new(server.http_address());
        for route in routes() {
            let expected = match route.token {
                "none" => open,
                "metrics" => of_metrics,
                "data" => of_data,
                "admin" => of_admin,
                other => panic!("{other}"),
            };
            for (token, expected) in tokens.into_iter().zip(expected) {
                let value = bearer(token);
                let headers = [("authorization", &*value)];
                let headers = if token.is_empty() { &[][..] } else { &headers };
                // The query keeps a request that gets in from having an effect.
                let path = format!("{}?unknown", route.path());
                if route.ignores_queries() && expected == 0 {
                    let status = status_of(&http, &path, headers).await;
                    assert!(![400, 401].contains(&status), "{path}: {status}");
                    continue;
                }
                let answer = http.send(route.method.clone(), &path, headers, "").await;
                answer.problem(match expected {
                    401 => ProblemKind::Unauthorized,
                    403 => ProblemKind::Forbidden,
                    _ => ProblemKind::MalformedRequest,
                });
                let challenge = answer.header("www-authenticate");
                assert_eq!(challenge.starts_with("Bearer"), expected == 401);
            }
        }
    }
}

/// A request or an answer in an example.
struct Part<'a> {
    first_line: &'a str,
    headers: Vec<(&'a str, &'a str)>,
    body: &'a str,
}

impl<'a> Part<'a> {
    fn parse(text: &'a str) -> Self {
        let (head, body) = text
            .trim()
            .split_once("\n\n")
            .unwrap_or_else(|| (text.trim(), ""));
        let mut lines = head.lines();
        Self {
            first_line: lines.next().unwrap(),
            headers: lines.map(|line| line.split_once(": ").unwrap()).collect(),
            body,
        }
    }
}

/// Whether a text is like the example, except for white space, the values of numbers, and `…` for
/// any text.
fn is_like(text: &str, example: &str) -> bool {
    let shape = |text: &str| -> String {
        let chars = text.chars().filter(|char| !char.is_whitespace());
        let chars = chars.map(|char| if char.is_ascii_digit() { '0' } else { char });
        let mut chars: Vec<_> = chars.collect();
        chars.dedup_by(|a, b| (*a, *b) == ('0', '0'));
        // The marks tie the first and the last piece to the ends.
        format!("⟨{}⟩", String::from_iter(chars))
    };
    let text = shape(text);
    let example = shape(example);
    let mut pieces = example.split('…');
    let rest = pieces.try_fold(&*text, |rest, piece| Some(rest.split_once(piece)?.1));
    rest.is_some()
}

#[tokio::test]
async fn the_examples_are_true() {
    let cluster = Cluster::new();
    let mut node = cluster.start(1, &["--allow-faults"]);
    node.http.ready().await;
    let client = Client::builder(TokioExecutor::new()).build_http();
    // The leader connects to the new member of the example.
    let page = PAGE.replace("127.0.0.1:7102", &nowhere());
    let mut without_example = routes();
    let page_and_health = ["/", "/page.css", "/page.js", "/v1/live", "/healthz"];
    without_example.retain(|route| !page_and_health.contains(&route.pattern));
    let shown_token = "1800000000000001";
    for block in page.split("```http\n").skip(1) {
        let mut example = block.split("```").next().unwrap().to_owned();
        if example.starts_with("POST /v1/members\n") {
            // A node that could bootstrap alone takes no second member.
            node.stop();
            node = cluster.resume(1, &["--allow-faults"]);
            node.http.ready().await;
        }
        let lease = node.http.get("/v1/leases/disk").await;
        if lease.status.is_success() {
            let token = lease.json::<quorate::api::LeaseState>().token;
            example = example.replace(shown_token, &token.to_string());
        }
        let example = &example[..];
        let is_status = |line: &&str| line.parse::<u16>().is_ok();
        let status = example.lines().find(is_status).unwrap();
        let (asked, expected) = example.split_at(example.find(&format!("\n{status}\n")).unwrap());
        let asked = Part::parse(asked);
        let expected = Part::parse(expected);
        let (method, target) = asked.first_line.split_once(' ').unwrap();
        let path = target.split('?').next().unwrap();
        without_example.retain(|route| {
            let has_name = route.pattern.ends_with('}') && path.starts_with(route.prefix());
            route.method != method || !(has_name || path == route.pattern)
        });

        let url = format!("http://{}{target}", node.http.address());
        let mut request = Request::builder().method(method).uri(url);
        for (name, value) in asked.headers {
            request = request.header(name, value);
        }
        let request = request.body(Full::new(Bytes::from(asked.body.to_owned())));
        let answer = soon(example, client.request(request.unwrap())).await;
        let (head, mut body) = answer.unwrap().into_parts();
        assert_eq!(head.status.as_str(), expected.first_line, "{example}");
        for (name, value) in expected.headers {
            let found = head.headers[name].to_str().unwrap();
            assert!(is_like(found, value), "{name}: {found}\n{example}");
        }
        for name in head.headers.keys().map(|name| name.as_str()) {
            let of_http = [
                "content-type",
                "content-length",
                "transfer-encoding",
                "date",
            ];
            let is_named = page.to_lowercase().contains(&format!("`{name}`"));
            assert!(is_named || of_http.contains(&name), "{name}\n{example}");
        }
        // A watch does not end, so this reads only until the body fits.
        let mut text = String::new();
        while !is_like(&text, expected.body) {
            let frame = soon(&format!("more than {text}\n{example}"), body.frame()).await;
            let frame = frame.unwrap_or_else(|| panic!("{text}\n{example}"));
            text += &String::from_utf8_lossy(frame.unwrap().data_ref().unwrap());
        }
    }
    let missing: Vec<_> = without_example.iter().map(|route| route.pattern).collect();
    assert!(missing.is_empty(), "no examples for {missing:?}");
}
