//! Lists of keys, counters and leases, in pages.

use std::sync::Arc;

use axum::extract::State;
use bytes::Bytes;
use quorate_clocks::Instant;
use serde::Serialize;

use super::answer::{Answered, typed};
use super::app::App;
use super::read::{lease_state, log_time_now, read};
use super::request::{Head, ListQuery};
use crate::api::{CounterEntry, KeyEntry, List, MAX_PAGE_BYTES};
use crate::service::Service;

/// The entries of a page, and the last name if there are more.
type Page<T> = (Vec<T>, Option<String>);

pub(super) async fn list_keys(State(app): State<Arc<App>>, head: Head) -> Answered {
    list(&app, head, |service, query| {
        let keys = service.keys(&query.prefix, &query.after);
        let keys = keys.map(|(key, revision, value)| {
            let value = query.values.then(|| value.clone());
            let bytes = value.as_ref().map_or(0, Bytes::len);
            let entry = KeyEntry {
                key: key.to_owned(),
                revision,
                value,
            };
            (key, bytes, entry)
        });
        page(keys, query.limit)
    })
    .await
}

pub(super) async fn list_counters(State(app): State<Arc<App>>, head: Head) -> Answered {
    list(&app, head, |service, query| {
        let counters = service.counters(&query.prefix, &query.after);
        let counters = counters.map(|(name, revision, value)| {
            let entry = CounterEntry {
                name: name.to_owned(),
                value,
                revision,
            };
            (name, 0, entry)
        });
        page(counters, query.limit)
    })
    .await
}

pub(super) async fn list_leases(State(app): State<Arc<App>>, head: Head) -> Answered {
    let asked_at = log_time_now(&app, Instant::ORIGIN);
    list(&app, head, move |service, query| {
        let now = service.now().max(asked_at);
        let leases = service.leases(&query.prefix, &query.after);
        let leases =
            leases.map(|(name, found)| (name, 0, lease_state(name.to_owned(), found, now)));
        page(leases, query.limit)
    })
    .await
}

/// Each entry comes with its name and the size of its value.
fn page<'a, T>(found: impl Iterator<Item = (&'a str, usize, T)>, limit: usize) -> Page<T> {
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut last = "";
    for (name, value_bytes, entry) in found {
        bytes += name.len() + value_bytes;
        if entries.len() == limit || (bytes > MAX_PAGE_BYTES && !entries.is_empty()) {
            return (entries, Some(last.to_owned()));
        }
        entries.push(entry);
        last = name;
    }
    (entries, None)
}

async fn list<T: Serialize + Send + 'static>(
    app: &App,
    head: Head,
    view: impl Fn(&Service, &ListQuery) -> Page<T> + Clone + Send + 'static,
) -> Answered {
    let (query, level) = head.list()?;
    let view = move |service: &Service| view(service, &query);
    let ((entries, next), freshness) = read(app, head, level, view).await?;
    let list = List {
        revision: freshness.applied.0,
        entries,
        next,
    };
    // Cannot fail: the entries have only text and numbers.
    let json = serde_json::to_vec(&list).unwrap_or_default();
    let mut response = typed("application/json", app.unsent.count(json)?);
    freshness.set(response.headers_mut());
    Ok(response)
}
