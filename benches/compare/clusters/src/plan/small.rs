//! Rates of commands that are so small that the cost of each call decides.

use std::time::Duration;

use super::show_processor_time;
use crate::cluster::{Cluster, Origin};
use crate::load::{Call, ENDLESS, Outcome, Pace};
use crate::systems::System;
use crate::table::{RATE, Table, median};

const RUN: Duration = Duration::from_millis(1_500);

/// The loads on the leader, with their titles.
fn paces(span: Duration) -> [(&'static str, Pace); 5] {
    let batches = Pace::Batches {
        callers: 16,
        size: 256,
        span,
    };
    [
        ("1 caller", Pace::Callers(1, span)),
        ("64 callers", Pace::Callers(64, span)),
        ("1,024 callers", Pace::Callers(1_024, span)),
        ("4,096 callers", Pace::Callers(4_096, span)),
        ("16 batches of 256", batches),
    ]
}

pub async fn on_disk(table: &mut Table<'_>) {
    for (title, pace) in paces(RUN) {
        tiny_writes(table, title, Origin::Leader, pace).await;
    }
    for (title, origin, callers) in [
        ("1,024 callers on a follower", Origin::Follower, 1_024),
        ("1,024 callers of one `Client`", Origin::Clients(1), 1_024),
        ("256 `Client`s", Origin::Clients(256), 256),
    ] {
        tiny_writes(table, title, origin, Pace::Callers(callers, RUN)).await;
    }
}

async fn tiny_writes(table: &mut Table<'_>, title: &str, origin: Origin, pace: Pace) {
    // openraft leaves forwarding and clients to its users.
    let is_wanted = |system| origin == Origin::Leader || system != System::Openraft;
    let run = async |cluster: &mut Cluster| {
        cluster
            .run_from(origin, Call::TinyWrite, ENDLESS, pace)
            .await
    };
    let runs = table.measure(table.arguments.runs, is_wanted, run).await;
    let title = format!("writes of 16 bytes, {title}");
    table.show(&title, RATE, None, &runs, |runs| {
        median(runs.iter().map(Outcome::rate))
    });
    show_processor_time(table, &title, &runs);
}

/// Each run tries three numbers of threads. A system's figure is the best of its three medians.
pub async fn in_memory(table: &mut Table<'_>) {
    for (title, pace) in paces(RUN / 3) {
        let run = async |cluster: &mut Cluster| cluster.run_in_memory(pace).await;
        let runs = table.measure(table.arguments.runs, |_| true, run).await;
        let title = format!("`Node` in memory: empty writes, {title}");
        table.show(&title, RATE, None, &runs, |runs| {
            let medians = (0..runs[0].len()).map(|at| median(runs.iter().map(|rates| rates[at])));
            medians.fold(0.0, f64::max)
        });
    }
}
