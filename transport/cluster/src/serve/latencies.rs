//! The number and duration of HTTP requests.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::prometheus::{BOUNDS_MICROS, Text};
use crate::sync::{Lock, lock};

/// One series for each route, method and status. There are few of each, so memory is bounded.
#[derive(Debug, Default)]
pub(super) struct Latencies {
    series: Lock<BTreeMap<Labels, Series>>,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Labels {
    route: &'static str,
    method: &'static str,
    status: u16,
}

/// The number of requests in each bucket. The last bucket has no upper bound.
type Buckets = [u64; BOUNDS_MICROS.len() + 1];

/// How many reads and writes took how long since the node was started.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Durations {
    bounds_micros: [u64; BOUNDS_MICROS.len()],
    reads: Buckets,
    writes: Buckets,
}

#[derive(Clone, Debug, Default)]
struct Series {
    sum: Duration,
    buckets: Buckets,
}

impl Latencies {
    pub(super) fn record(
        &self,
        route: &'static str,
        method: &'static str,
        status: u16,
        took: Duration,
    ) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS.partition_point(|bound| *bound < micros);
        let mut all = lock(&self.series);
        let series = all
            .entry(Labels {
                route,
                method,
                status,
            })
            .or_default();
        series.sum += took;
        series.buckets[bucket] += 1;
    }

    /// The durations of reads and writes, for the plots of the page.
    pub(super) fn durations(&self) -> Durations {
        let mut durations = Durations {
            bounds_micros: BOUNDS_MICROS,
            reads: Buckets::default(),
            writes: Buckets::default(),
        };
        for (Labels { route, method, .. }, series) in &*lock(&self.series) {
            let of_data = ["/v1/kv", "/v1/counters", "/v1/leases"];
            let sum = match *method {
                _ if !of_data.iter().any(|start| route.starts_with(start)) => continue,
                "GET" | "HEAD" => &mut durations.reads,
                _ => &mut durations.writes,
            };
            for (sum, count) in sum.iter_mut().zip(series.buckets) {
                *sum += count;
            }
        }
        durations
    }

    pub(super) fn render(&self, text: &mut Text) {
        let all = lock(&self.series).clone();
        let all: Vec<_> = all
            .into_iter()
            .map(
                |(
                    Labels {
                        route,
                        method,
                        status,
                    },
                    series,
                )| {
                    let labels =
                        format!("route=\"{route}\",method=\"{method}\",status=\"{status}\"");
                    (labels, series)
                },
            )
            .collect();
        let name = "quorate_http_requests_total";
        text.head(name, "counter", "Requests answered.");
        for (labels, series) in &all {
            text.sample(name, labels, series.buckets.iter().sum::<u64>());
        }
        let name = "quorate_http_request_duration_seconds";
        text.head(name, "histogram", "Time to answer a request.");
        for (labels, series) in &all {
            text.histogram(name, labels, series.buckets, series.sum);
        }
    }
}
