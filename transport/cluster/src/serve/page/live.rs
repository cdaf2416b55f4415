//! The data of the page.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use bytes::Bytes;
use quorate_clocks::Instant;
use serde::Serialize;
use tokio::sync::Mutex;

use crate::api::{Faults, LeaseState, Members, Status};
use crate::serve::answer::{Answered, typed};
use crate::serve::app::App;
use crate::serve::metrics::Durations;
use crate::serve::read::{lease_state, log_time_now};
use crate::serve::{Failure, FaultSwitch, admin, members};

/// All pages that are open share an answer for this time, so that they cost a node no more than one
/// page.
const MAX_AGE: Duration = Duration::from_millis(500);
/// Maximum number of leases shown, in the order of their names.
const SHOWN_LEASES: usize = 50;

#[derive(Default)]
pub(in crate::serve) struct Cache(Mutex<Option<Cached>>);

struct Cached {
    made: Instant,
    /// The faults in the cached answer. A change of them invalidates the cache, so that the page
    /// shows it at once.
    faults: Option<Faults>,
    body: Bytes,
}

/// The answer to `GET /v1/live`. Only the page of the same version reads it.
#[derive(Serialize)]
struct Live {
    version: &'static str,
    status: Status,
    ailment: Option<String>,
    members: Members,
    /// What the next commit waits for, in a line for each fact.
    explanation: Vec<String>,
    leases: Vec<LeaseState>,
    /// `None` without `--allow-faults`.
    faults: Option<Faults>,
    requests: Durations,
}

pub(in crate::serve) async fn live(State(app): State<Arc<App>>) -> Answered {
    app.page.answer(&app).await
}

impl Cache {
    async fn answer(&self, app: &App) -> Answered {
        // Requests that come meanwhile wait for the same answer.
        let mut cached = self.0.lock().await;
        let now = app.env.now();
        let faults = app.faults.as_ref().map(FaultSwitch::get);
        let is_new = |one: &&Cached| now.since(one.made) < MAX_AGE && one.faults == faults;
        let body = match cached.as_ref().filter(is_new) {
            Some(cached) => cached.body.clone(),
            None => {
                // Cannot fail: it has only text and numbers.
                let body =
                    serde_json::to_vec(&gather(app, faults.clone()).await?).unwrap_or_default();
                let body = Bytes::from(body);
                *cached = Some(Cached {
                    made: now,
                    faults,
                    body: body.clone(),
                });
                body
            }
        };
        Ok(typed("application/json", body))
    }
}

async fn gather(app: &App, faults: Option<Faults>) -> Result<Live, Failure> {
    let (node, usage) = admin::inspect(app).await?;
    let explanation = admin::explanation(app).await?;
    let members = members::members(app, &node);
    Ok(Live {
        version: env!("CARGO_PKG_VERSION"),
        status: admin::status_of(app, &node, &usage.sizes),
        ailment: members.ailment(),
        members,
        explanation: explanation.lines().map(str::to_owned).collect(),
        leases: leases(app).await.unwrap_or_default(),
        faults,
        requests: app.metrics.durations(),
    })
}

async fn leases(app: &App) -> Result<Vec<LeaseState>, Failure> {
    let asked_at = log_time_now(app, Instant::ORIGIN);
    let read = app.look(move |service, _| {
        let now = service.now().max(asked_at);
        let leases = service.leases("", "").take(SHOWN_LEASES);
        leases
            .map(|(name, found)| lease_state(name.to_owned(), found, now))
            .collect()
    });
    read.await
}
