//! The page of a node and the picture of the demo, in a real browser.
//!
//! They need the programs `chromium` and `chromedriver`. Without them, the tests say on stderr that
//! they did not run, or fail if the environment variable `CI` is set.

mod driver;

use std::process::Command;

use serde_json::{Value, json};

use crate::serve::access::{ADMIN, DATA, Secrets};
use crate::serve::processes::{Cluster, Node};
use crate::serve::support::nowhere;
use driver::Browser;

/// A name that would be a script, end an attribute, and reverse the text after it.
const HOSTILE: &str = "<script>alert(1)</script>\"'&\u{202e}";

impl Node {
    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.http.address())
    }

    async fn acquire(&self, lease: &str, owner: &str) -> u64 {
        let name: String = lease.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let lease = json!({ "owner": owner, "ttl_ms": 600_000 }).to_string();
        let granted: Value = self
            .http
            .post(&format!("/v1/leases/{name}"), lease)
            .await
            .json();
        granted["token"].as_u64().unwrap()
    }

    async fn faults(&self) -> Value {
        self.http.get("/v1/faults").await.json()
    }

    async fn member_count(&self) -> usize {
        let members: Value = self.http.get("/v1/members").await.json();
        members["members"].as_array().unwrap().len()
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_cluster_is_watched_and_attacked_from_its_page() {
    let Some(browser) = Browser::start().await else {
        return;
    };
    let cluster = Cluster::steady();
    let mut nodes = cluster.grow_to_three(&["--allow-faults"]).await;
    let long = "x".repeat(512);
    nodes[0].acquire(HOSTILE, HOSTILE).await;
    let token = nodes[0].acquire(&long, &"y".repeat(256)).await;

    other_sites_cannot_change_anything(&browser, &nodes).await;
    browser.open(&nodes[0].url("/")).await;
    browser.wait_for("Leads in term").await;
    browser.wait_for(&format!("token {token}")).await;
    let shown = browser.text().await;
    assert!(
        shown.contains("<script>alert(1)</script>\"'&\u{fffd}"),
        "{shown}"
    );
    assert!(shown.contains(&long), "{shown}");
    assert_eq!(browser.run("return document.scripts.length").await, 1);
    assert_eq!(browser.overflow_at(360).await, 0);

    browser.click("[aria-label='Cut link to node 2']").await;
    browser.wait_for("this node has cut the link").await;
    assert_eq!(nodes[0].faults().await["cut"], json!([2]));
    // The keyboard works, too, and a button keeps its focus while the page changes.
    browser
        .press("[aria-label='Heal link to node 2']", driver::ENTER)
        .await;
    browser.wait_for("The link to node 2 is healed.").await;
    browser.wait_for_not("this node has cut the link").await;
    assert_eq!(nodes[0].faults().await["cut"], json!([]));
    let focused = browser.run("return document.activeElement.ariaLabel").await;
    assert_eq!(focused, "Cut link to node 2");
    browser.press("#isolate", driver::ENTER).await;
    browser.wait_for("no answer from node 2, node 3").await;
    browser.press("#heal", driver::ENTER).await;
    browser.wait_for_not("this node has cut the link").await;
    browser.wait_for_not("no answer from").await;
    let focused = browser.run("return document.activeElement.id").await;
    assert_eq!(focused, "heal");
    assert_eq!(browser.errors().await, Vec::<String>::new());

    // The election after the isolation changes the height of the page, so a click could miss the
    // button.
    browser.press("#freeze", driver::ENTER).await;
    browser.wait_for("Node 1 has not answered since").await;
    browser.wait_for_not("Node 1 has not answered since").await;

    nodes[0].process.kill();
    browser.wait_for("Node 1 has not answered since").await;
    browser.click("#alarm a").await;
    browser.wait_for("Node 2 of quorate").await;
    the_page_asks_for_tokens(&browser).await;
    node_0_can_lead(&browser).await;
    browser.end().await;
}

async fn node_0_can_lead(browser: &Browser) {
    let cluster = Cluster::steady();
    let _leader = cluster.start_first(0, &[]).await;
    let follower = cluster.join(1, 0);
    browser.open(&follower.url("/")).await;
    browser.wait_for("Follows node 0").await;
    browser.wait_for("only the leader, node 0, knows").await;
}

async fn the_page_asks_for_tokens(browser: &Browser) {
    let cluster = Cluster::new();
    let secrets = Secrets::new();
    let mut command = cluster.command(1, &["--allow-faults"]);
    command.args(secrets.options());
    let _node = Node::start(command);
    let url = format!("https://{}/", cluster.http(1));
    let enter = async |token: &str| {
        let keys = format!("{token}{}", driver::ENTER);
        browser.press("#token", &keys).await;
    };
    browser.open(&url).await;
    browser.wait_for("This node needs a token.").await;
    enter("wrong").await;
    browser.wait_for("The token was refused.").await;
    enter(DATA).await;
    browser.wait_for("Leads in term").await;
    browser.press("#heal", driver::ENTER).await;
    browser.wait_for("need the token for administration").await;
    assert_eq!(browser.overflow_at(360).await, 0);
    enter(ADMIN).await;
    browser.press("#heal", driver::ENTER).await;
    browser.wait_for("All links of this node are healed.").await;
    assert_eq!(browser.run("return location.href").await, url);
}

/// Sends requests from the page of another site to the first node.
async fn other_sites_cannot_change_anything(browser: &Browser, nodes: &[Node]) {
    // Text, which has no policy against it.
    browser.open(&nodes[1].url("/healthz")).await;
    let cut = json!({ "cut": [2] });
    let new = json!({ "id": 9, "address": nowhere() });
    let add = json!({ "add": 1 });
    let lease = json!({ "owner": "x", "ttl_ms": 600_000 });
    // Browsers ask the node before they send PUT. They send POST, and do not show the answer.
    for (method, mode, path, body, expected) in [
        ("PUT", "cors", "/v1/faults", &cut, "refused"),
        (
            "PUT",
            "cors",
            "/v1/faults/freeze",
            &json!({ "seconds": 9 }),
            "refused",
        ),
        ("POST", "no-cors", "/v1/members", &new, "opaque"),
        ("POST", "no-cors", "/v1/counters/n", &add, "opaque"),
        ("POST", "no-cors", "/v1/leases/l", &lease, "opaque"),
    ] {
        let url = nodes[0].url(path);
        let request = json!({ "method": method, "mode": mode, "body": body.to_string() });
        let script = format!(
            "return fetch('{url}', {request}).then(answer => answer.type, () => 'refused')"
        );
        assert_eq!(browser.run(&script).await, expected, "{method} {path}");
    }
    assert_eq!(nodes[0].member_count().await, 3);
    let status = nodes[0].http.status().await;
    assert_eq!((status.counters, status.leases), (0, 2));
    assert_eq!(nodes[0].faults().await["cut"], json!([]));
    // This also clears the log.
    let errors = browser.errors().await.join("\n");
    assert!(errors.contains("blocked by CORS policy"), "{errors}");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_demo_draws_a_page_that_fits_a_phone() {
    let Some(browser) = Browser::start().await else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("run.html");
    let demo = Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(["demo", "--seconds", "4", "--html"])
        .arg(&page)
        .env("TMPDIR", directory.path())
        .output()
        .unwrap();
    let shown = String::from_utf8_lossy(&demo.stdout);
    // A promise may be untested in so short a run, but the page must have all phases.
    assert!(page.exists() && !shown.contains("BROKEN"), "{shown}");
    browser.open(&format!("file://{}", page.display())).await;
    browser.wait_for("PACELC").await;
    // The drawing has a size only if the browser accepts it.
    let width = browser
        .run("return document.querySelector('svg').getBBox().width")
        .await;
    assert!(width.as_f64().unwrap() > 900.0, "{width}");
    assert_eq!(browser.overflow_at(360).await, 0);
    assert_eq!(browser.errors().await, Vec::<String>::new());
    browser.end().await;
}
