//! `GET /metrics` follows the text format of Prometheus.

use std::collections::{BTreeMap, BTreeSet};

use quorate::api::ProblemKind;

use super::processes::quorate;
use super::support::{directory, single};

#[tokio::test]
async fn requests_and_the_state_are_counted() {
    let dir = directory();
    let node = single(dir.path()).await;
    node.http.put("/v1/kv/a", "1").await.ok();
    node.http
        .get("/v1/kv/b")
        .await
        .problem(ProblemKind::NotFound);
    let metrics = node.http.get("/metrics").await.ok();
    assert!(metrics.header("content-type").starts_with("text/plain"));
    let text = metrics.text();
    for line in [
        "# TYPE quorate_http_requests_total counter",
        "quorate_http_requests_total{route=\"/v1/kv/{key}\",method=\"PUT\",status=\"200\"} 1",
        "quorate_http_requests_total{route=\"/v1/kv/{key}\",method=\"GET\",status=\"404\"} 1",
        "quorate_is_leader 1",
        "quorate_keys 1",
        "quorate_proposals_refused_total 0",
        "quorate_max_state_bytes 536870912",
        "quorate_max_leases 100000",
        "quorate_max_lease_waiters 10000",
        "quorate_max_idempotency_keys 1000000",
        "quorate_open_requests 0",
        "quorate_elections_won_total 1",
        concat!(
            "quorate_build_info{version=\"",
            env!("CARGO_PKG_VERSION"),
            "\",build=\"",
            env!("QUORATE_BUILD"),
            "\"} 1"
        ),
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\n{text}");
    }
    let samples = check_format(text);
    assert!(samples.contains_key("quorate_log_time_seconds"), "{text}");
    for (name, max) in &samples {
        if let Some(used) = name.strip_prefix("quorate_max_") {
            assert!(samples[&*format!("quorate_{used}")] < *max, "{name}");
        }
    }
    for name in [
        "quorate_http_connections",
        "process_open_fds",
        "process_max_fds",
        "quorate_log_sync_duration_seconds_count",
        "quorate_commit_duration_seconds_sum",
    ] {
        assert!(samples[name] > 0.0, "{name}\n{text}");
    }
}

/// Checks the rules of <https://prometheus.io/docs/instrumenting/exposition_formats/>, and that
/// counters end in `_total`. Returns each sample with its labels.
fn check_format(text: &str) -> BTreeMap<&str, f64> {
    assert!(text.ends_with('\n'));
    let mut samples = BTreeMap::new();
    let mut metrics = BTreeSet::new();
    let mut metric = "";
    let mut kind = "";
    for line in text.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            metric = help.split_once(' ').unwrap().0;
            assert!(metrics.insert(metric), "two of {metric}");
            continue;
        }
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            let (name, declared) = declared.split_once(' ').unwrap();
            assert_eq!(name, metric);
            kind = declared;
            assert_eq!(kind == "counter", metric.ends_with("_total"), "{line}");
            continue;
        }
        let (sample, value) = line.rsplit_once(' ').unwrap();
        let value: f64 = value.parse().unwrap();
        let name = sample.split('{').next().unwrap();
        let part = name
            .strip_prefix(metric)
            .unwrap_or_else(|| panic!("{line} is not of {metric}"));
        match kind {
            "histogram" => assert!(["_bucket", "_sum", "_count"].contains(&part), "{line}"),
            _ => assert!(part.is_empty(), "{line}"),
        }
        assert!(samples.insert(sample, value).is_none(), "two of {line}");
    }
    check_buckets(text, &samples);
    samples
}

/// Each bucket has those before it, and the last one has all.
fn check_buckets(text: &str, samples: &BTreeMap<&str, f64>) {
    let mut bound = 0.0;
    let mut count = 0.0;
    let mut histograms = 0;
    for line in text.lines().filter(|line| line.contains("_bucket{")) {
        let (sample, value) = line.rsplit_once(' ').unwrap();
        let (series, le) = sample.split_once("le=\"").unwrap();
        let le: f64 = le.trim_end_matches("\"}").parse().unwrap();
        let value: f64 = value.parse().unwrap();
        assert!(le > bound && value >= count, "{line}");
        (bound, count) = (le, value);
        if le.is_infinite() {
            let (name, labels) = series.split_once("_bucket{").unwrap();
            let all = match labels.trim_end_matches(',') {
                "" => format!("{name}_count"),
                labels => format!("{name}_count{{{labels}}}"),
            };
            assert_eq!(samples[&*all], count, "{line}");
            (bound, count) = (0.0, 0.0);
            histograms += 1;
        }
    }
    assert!(histograms >= 5, "{text}");
}

#[test]
fn the_version_names_the_build() {
    let output = quorate(&["--version"]).output().unwrap();
    let version = env!("CARGO_PKG_VERSION");
    let build = env!("QUORATE_BUILD");
    let expected = format!("quorate {version} (build {build})\n");
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
}
