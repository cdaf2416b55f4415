//! The data of the page.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use quorate_clocks::Instant;
use serde::Serialize;

use crate::api::{Faults, LeaseState, Members, Status};
use crate::serve::answer::{Answered, typed};
use crate::serve::app::{App, CachedPage};
use crate::serve::latencies::Durations;
use crate::serve::read::{lease_state, log_time_now};
use crate::serve::{Failure, FaultSwitch, admin, members};

/// All pages that are open share an answer for this time, so that they cost a node no more than one
/// page.
const MAX_AGE: Duration = Duration::from_millis(500);
/// Maximum number of leases shown, in the order of their names.
const SHOWN_LEASES: usize = 50;

/// The answer to `GET /v1/live`. Only the page of the same version reads it.
#[derive(Serialize)]
struct Live {
    version: &'static str,
    status: Status,
    members: Members,
    /// What the next commit waits for, in a line for each fact.
    explanation: Vec<String>,
    leases: Vec<LeaseState>,
    /// `None` without `--allow-faults`.
    faults: Option<Faults>,
    requests: Durations,
}

pub(in crate::serve) async fn live(State(app): State<Arc<App>>) -> Answered {
    // Requests that come meanwhile wait for the same answer.
    let mut cached = app.page.lock().await;
    let made = app.env.now();
    let faults = app.faults.as_ref().map(FaultSwitch::get);
    let page = match cached.take() {
        Some(page) if made.since(page.made) < MAX_AGE && page.faults == faults => page,
        _ => {
            let live = gather(&app, faults.clone()).await?;
            // Cannot fail: it has only text and numbers.
            let body = serde_json::to_vec(&live).unwrap_or_default().into();
            CachedPage { made, faults, body }
        }
    };
    Ok(typed("application/json", cached.insert(page).body.clone()))
}

async fn gather(app: &App, faults: Option<Faults>) -> Result<Live, Failure> {
    let (node, usage) = admin::inspect(app).await?;
    let (explanation, _) = admin::explanation(app).await?;
    let members = members::members(app, &node);
    Ok(Live {
        version: env!("CARGO_PKG_VERSION"),
        status: admin::status_of(app, &node, &usage),
        members,
        explanation: explanation.lines().map(str::to_owned).collect(),
        leases: leases(app).await.unwrap_or_default(),
        faults,
        requests: app.latencies.durations(),
    })
}

async fn leases(app: &App) -> Result<Vec<LeaseState>, Failure> {
    let asked_at = log_time_now(app, Instant::ORIGIN);
    let read = app.read_local(move |service, _| {
        let now = service.now().max(asked_at);
        let leases = service.leases("", "").take(SHOWN_LEASES);
        leases
            .map(|(name, found)| lease_state(name.to_owned(), found, now))
            .collect()
    });
    let leases = read.await?;
    Ok(if app.node.may_answer() {
        leases
    } else {
        Vec::new()
    })
}
