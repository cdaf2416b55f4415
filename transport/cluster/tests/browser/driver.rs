//! A headless Chromium, controlled by ChromeDriver over HTTP (W3C WebDriver).

use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{env, iter};

use axum::http::Request;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use quorate_test_kit::{PATIENCE, Process, free_address, not_tested, soon};
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

/// The Enter key, as WebDriver writes it.
pub(crate) const ENTER: &str = "\u{e007}";
/// The name under which WebDriver gives the id of an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

/// The browser and its driver. Both end when this is dropped.
pub(crate) struct Browser {
    _driver: Driver,
    session: String,
    _profile: tempfile::TempDir,
}

impl Browser {
    /// Returns `None` if a program is missing, and `CI` is not set.
    pub(crate) async fn start() -> Option<Self> {
        let chromium = find("chromium")?;
        let driver = find("chromedriver")?;
        let profile = tempfile::tempdir().unwrap();
        let port = free_address().port();
        let driver = Driver::start(&driver, port);
        let mut arguments = vec![
            "--headless".to_owned(),
            format!("--user-data-dir={}", profile.path().display()),
        ];
        // Without these, it looks for hosts of Google.
        let quiet = [
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
        ];
        arguments.extend(quiet.map(str::to_owned));
        if std::fs::metadata(profile.path()).unwrap().uid() == 0 {
            // Chromium does not start as root otherwise.
            arguments.push("--no-sandbox".to_owned());
        }
        let capabilities = json!({ "capabilities": { "alwaysMatch": {
            "goog:chromeOptions": { "binary": chromium, "args": arguments },
            // The authorities of the tests are private.
            "acceptInsecureCerts": true,
            "goog:loggingPrefs": { "browser": "ALL" },
        } } });
        let sessions = format!("http://127.0.0.1:{port}/session");
        let session = send("POST", &sessions, Some(&capabilities)).await;
        let id = session["value"]["sessionId"].as_str();
        let id = id.unwrap_or_else(|| panic!("{session}"));
        Some(Self {
            _driver: driver,
            session: format!("{sessions}/{id}"),
            _profile: profile,
        })
    }

    async fn ask(&self, command: &str, body: Value) -> Value {
        let answer = send("POST", &format!("{}/{command}", self.session), Some(&body)).await;
        let value = answer["value"].clone();
        assert!(value["error"].is_null(), "{command} {body}: {value}");
        value
    }

    pub(crate) async fn open(&self, url: &str) {
        self.ask("url", json!({ "url": url })).await;
    }

    /// Runs a script in the page, and returns its result.
    pub(crate) async fn run(&self, script: &str) -> Value {
        self.ask("execute/sync", json!({ "script": script, "args": [] }))
            .await
    }

    /// What a reader of the page sees.
    pub(crate) async fn text(&self) -> String {
        let text = self.run("return document.body.innerText").await;
        text.as_str().unwrap().to_owned()
    }

    pub(crate) async fn wait_for(&self, text: &str) {
        self.wait_until(text, true).await;
    }

    pub(crate) async fn wait_for_not(&self, text: &str) {
        self.wait_until(text, false).await;
    }

    async fn wait_until(&self, text: &str, is_shown: bool) {
        let deadline = tokio::time::Instant::now() + PATIENCE;
        loop {
            let shown = self.text().await;
            if shown.contains(text) == is_shown {
                return;
            }
            assert!(
                tokio::time::Instant::now() < deadline,
                "waits for {text:?}:\n{shown}"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn element(&self, selector: &str) -> String {
        let find = json!({ "using": "css selector", "value": selector });
        let found = self.ask("element", find).await;
        found[ELEMENT].as_str().unwrap().to_owned()
    }

    pub(crate) async fn click(&self, selector: &str) {
        let element = self.element(selector).await;
        self.ask(&format!("element/{element}/click"), json!({}))
            .await;
    }

    pub(crate) async fn press(&self, selector: &str, key: &str) {
        let element = self.element(selector).await;
        self.ask(&format!("element/{element}/value"), json!({ "text": key }))
            .await;
    }

    /// By how many pixels the page is wider than a window of this width.
    pub(crate) async fn overflow_at(&self, width: u32) -> i64 {
        let metrics =
            json!({ "width": width, "height": 800, "deviceScaleFactor": 1, "mobile": true });
        let command = json!({ "cmd": "Emulation.setDeviceMetricsOverride", "params": metrics });
        self.ask("goog/cdp/execute", command).await;
        let overflow = self
            .run("return document.documentElement.scrollWidth - innerWidth")
            .await;
        overflow.as_i64().unwrap()
    }

    /// What the browser has logged as warnings and errors, such as a refused script.
    pub(crate) async fn errors(&self) -> Vec<String> {
        let log = self.ask("se/log", json!({ "type": "browser" })).await;
        let lines = log.as_array().unwrap().iter();
        let lines = lines.filter(|line| line["level"] != "INFO" && line["level"] != "DEBUG");
        lines.map(|line| line["message"].to_string()).collect()
    }

    /// Closes the browser.
    pub(crate) async fn end(self) {
        send("DELETE", &self.session, None).await;
    }
}

/// ChromeDriver, which leads a group of processes.
struct Driver(Process);

impl Driver {
    fn start(program: &Path, port: u16) -> Self {
        let mut command = Command::new(program);
        command.arg(format!("--port={port}")).process_group(0);
        let driver = Self(Process::start(command.stdout(Stdio::piped())));
        let mut lines = iter::from_fn(|| driver.0.line());
        let listens = lines.any(|line| line.contains("successfully on port"));
        assert!(
            listens,
            "ChromeDriver ended before it listened on port {port}"
        );
        driver
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        // If a test has failed, its browser still runs.
        let _ = kill_process_group(Pid::from_child(self.0.child()), Signal::KILL);
    }
}

/// Sends a request, and returns the JSON of the answer.
async fn send(method: &str, url: &str, body: Option<&Value>) -> Value {
    let body = body.map(Value::to_string).unwrap_or_default();
    let request = Request::builder()
        .method(method)
        .uri(url)
        .body(Full::new(Bytes::from(body)))
        .unwrap();
    let client = Client::builder(TokioExecutor::new()).build_http();
    let exchange = async {
        let answer = client.request(request).await.unwrap();
        answer.into_body().collect().await.unwrap().to_bytes()
    };
    serde_json::from_slice(&soon("an answer of ChromeDriver", exchange).await).unwrap()
}

fn find(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut found = env::split_paths(&path).map(|directory| directory.join(name));
    let found = found.find(|program| program.is_file());
    if found.is_none() {
        not_tested(&format!("`{name}` is not installed"));
    }
    found
}
