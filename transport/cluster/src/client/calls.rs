//! The requests of the client.

use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use quorate_consistency::Level;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::answer::Answer;
use super::connection::{Client, Route};
use super::options::{WriteOptions, percent_encoded};
use super::outcome::Outcome;
use crate::api::{
    AcquireLease, Add, AddMember, CounterValue, Deleted, Faults, Join, KeyEntry, LeaseGranted,
    LeaseReleased, LeaseState, List, Members, PromoteMember, RecoverWithout, ReleaseLease,
    RenewLease, Status, Written, header as names,
};

/// The result of a read, and how fresh it is.
///
/// ```
/// use quorate::client::{Found, Read};
/// use quorate_consistency::Level;
///
/// let read = Read { found: None, served: Some(Level::Eventual), staleness: None, node: Some(2) };
/// assert!(read.found.map(|found: Found| found.value).is_none());
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Read<T = Found> {
    /// `None` if nothing exists.
    pub found: Option<T>,
    /// The consistency level that was served. It may be stronger than the requested one.
    pub served: Option<Level>,
    /// The result includes every write that was acknowledged longer ago than this. `None` if
    /// unknown.
    pub staleness: Option<Duration>,
    /// The id of the node that answered.
    pub node: Option<u64>,
}

/// The value of a key.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Found {
    #[allow(missing_docs)]
    pub value: Bytes,
    /// The index of the write in the log.
    pub revision: u64,
}

/// A page of a list.
///
/// ```
/// use quorate::client::Page;
///
/// let mut page = Page { prefix: "users/".to_owned(), ..Page::default() };
/// page.after = "users/bob".to_owned(); // `next` of the answer
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Page {
    /// Only names that begin with this text. Default: all.
    pub prefix: String,
    /// Only names after this one. Default: the first page.
    pub after: String,
    /// Without the values of keys. Default: with them.
    pub names_only: bool,
}

impl Client {
    /// Reads a key.
    pub async fn get(&mut self, key: &str, level: Level, route: Route) -> Outcome<Read> {
        let path = format!("/v1/kv/{}?consistency={level}", percent_encoded(key));
        self.found(&path, route, |answer| {
            let Some(revision) = number(&answer.headers, names::REVISION) else {
                return Outcome::Unknown(answer.unintelligible("the Revision header is missing"));
            };
            let value = answer.body.clone();
            Outcome::Ok(Found { value, revision })
        })
        .await
    }

    /// Reads a counter.
    pub async fn counter(
        &mut self,
        name: &str,
        level: Level,
        route: Route,
    ) -> Outcome<Read<CounterValue>> {
        let path = format!("/v1/counters/{}?consistency={level}", percent_encoded(name));
        self.found(&path, route, json).await
    }

    /// Reads who holds a lease.
    pub async fn lease(
        &mut self,
        name: &str,
        level: Level,
        route: Route,
    ) -> Outcome<Read<LeaseState>> {
        let path = format!("/v1/leases/{}?consistency={level}", percent_encoded(name));
        self.found(&path, route, json).await
    }

    /// Lists keys, sorted by their bytes.
    pub async fn keys(&mut self, page: &Page, level: Level) -> Outcome<List<KeyEntry>> {
        self.list("kv", page, level).await
    }

    /// Lists leases that somebody holds, sorted by the bytes of their names.
    pub async fn leases(&mut self, page: &Page, level: Level) -> Outcome<List<LeaseState>> {
        self.list("leases", page, level).await
    }

    async fn list<T: DeserializeOwned>(
        &mut self,
        of: &str,
        page: &Page,
        level: Level,
    ) -> Outcome<List<T>> {
        let prefix = percent_encoded(&page.prefix);
        let after = percent_encoded(&page.after);
        let mut path = format!("/v1/{of}?consistency={level}&prefix={prefix}&after={after}");
        if page.names_only {
            path.push_str("&values=false");
        }
        self.read(&path, Route::Leader).await
    }

    /// Writes a key.
    pub async fn put(
        &mut self,
        key: &str,
        value: impl Into<Bytes>,
        options: &WriteOptions,
    ) -> Outcome<Written> {
        let path = format!("/v1/kv/{}", percent_encoded(key));
        self.write(Method::PUT, &path, value.into(), None, options)
            .await
    }

    /// Deletes a key.
    pub async fn delete(&mut self, key: &str, options: &WriteOptions) -> Outcome<Deleted> {
        let path = format!("/v1/kv/{}", percent_encoded(key));
        self.write(Method::DELETE, &path, Bytes::new(), None, options)
            .await
    }

    /// Adds to a counter.
    pub async fn add(
        &mut self,
        name: &str,
        amount: i64,
        options: &WriteOptions,
    ) -> Outcome<CounterValue> {
        let path = format!("/v1/counters/{}", percent_encoded(name));
        let body = Add { add: amount };
        self.write_json(Method::POST, &path, &body, options).await
    }

    /// Acquires a lease.
    pub async fn acquire(
        &mut self,
        name: &str,
        asked: &AcquireLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseGranted> {
        let path = format!("/v1/leases/{}", percent_encoded(name));
        self.write_json(Method::POST, &path, asked, options).await
    }

    /// Like [`acquire`](Self::acquire), but joins the queue of a lease that is held. Repeat the
    /// call with the same idempotency key within [`PLACE_TTL`](crate::service::PLACE_TTL) until it
    /// succeeds. `acquire` with this key leaves the queue.
    pub async fn queue(
        &mut self,
        name: &str,
        asked: &AcquireLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseGranted> {
        let path = format!("/v1/leases/{}?queue=true", percent_encoded(name));
        self.write_json(Method::POST, &path, asked, options).await
    }

    /// Extends a lease.
    pub async fn renew(
        &mut self,
        name: &str,
        asked: &RenewLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseGranted> {
        let path = format!("/v1/leases/{}", percent_encoded(name));
        self.write_json(Method::PUT, &path, asked, options).await
    }

    /// Ends a lease early.
    pub async fn release(
        &mut self,
        name: &str,
        asked: &ReleaseLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseReleased> {
        let path = format!("/v1/leases/{}", percent_encoded(name));
        self.write_json(Method::DELETE, &path, asked, options).await
    }

    /// The status of a node. `node` is its position in the list of [`Client::new`].
    pub async fn status(&mut self, node: usize) -> Outcome<Status> {
        self.read("/v1/status", Route::Only(node)).await
    }

    /// Why a node makes no progress, as text for people. `node` is its position in the list of
    /// [`Client::new`].
    pub async fn explain(&mut self, node: usize) -> Outcome<String> {
        self.text("/v1/explain", node).await
    }

    pub(crate) async fn text(&mut self, path: &str, node: usize) -> Outcome<String> {
        let answer = self.ask(path, Route::Only(node)).await;
        answer.map(|answer| String::from_utf8_lossy(&answer.body).into_owned())
    }

    /// The members of the cluster, as a node knows them. Only the leader knows their progress.
    pub async fn members(&mut self, route: Route) -> Outcome<Members> {
        self.read("/v1/members", route).await
    }

    /// Adds a learner. The leader makes it a voter when it has caught up.
    pub async fn add_member(&mut self, member: &AddMember) -> Outcome<Members> {
        self.write_json(
            Method::POST,
            "/v1/members",
            member,
            &WriteOptions::default(),
        )
        .await
    }

    pub(crate) async fn join(&mut self, request: &Join) -> Outcome<Members> {
        let options = WriteOptions::default();
        self.write_json(Method::POST, "/v1/members", request, &options)
            .await
    }

    /// Waits until a learner has caught up and votes. `replaces` is the id of a member to remove in
    /// the same step.
    pub async fn promote_member(&mut self, id: u64, replaces: Option<u64>) -> Outcome<Members> {
        let path = format!("/v1/members/{id}");
        let body = PromoteMember { replaces };
        self.write_json(Method::POST, &path, &body, &WriteOptions::default())
            .await
    }

    /// Removes a member.
    pub async fn remove_member(&mut self, id: u64) -> Outcome<Members> {
        let path = format!("/v1/members/{id}");
        let options = WriteOptions::default();
        self.write(Method::DELETE, &path, Bytes::new(), None, &options)
            .await
    }

    /// Lets a node go on with the members that answer, when a majority is lost for good. **Writes
    /// that only the lost members had are lost.** `node` is its position in the list of
    /// [`Client::new`].
    pub async fn recover(&mut self, node: usize, accept_data_loss: bool) -> Outcome<Members> {
        let lost = None;
        self.recover_without(
            node,
            &RecoverWithout {
                accept_data_loss,
                lost,
            },
        )
        .await
    }

    pub(crate) async fn recover_without(
        &mut self,
        node: usize,
        request: &RecoverWithout,
    ) -> Outcome<Members> {
        let body = serde_json::to_vec(request).unwrap_or_default();
        self.exchange(
            Method::POST,
            "/v1/recover",
            body.into(),
            Route::Only(node),
            |request| request.header(CONTENT_TYPE, "application/json"),
        )
        .await
        .and_then(|answer| json(&answer))
    }

    /// Replaces the network faults of a node. `node` is its position in the list of
    /// [`Client::new`].
    pub async fn set_faults(&mut self, node: usize, faults: &Faults) -> Outcome<Faults> {
        let body = serde_json::to_vec(faults).unwrap_or_default();
        self.exchange(
            Method::PUT,
            "/v1/faults",
            body.into(),
            Route::Only(node),
            |request| request.header(CONTENT_TYPE, "application/json"),
        )
        .await
        .and_then(|answer| json(&answer))
    }

    async fn ask(&mut self, path: &str, route: Route) -> Outcome<Answer> {
        self.exchange(Method::GET, path, Bytes::new(), route, |request| request)
            .await
    }

    async fn read<T: DeserializeOwned>(&mut self, path: &str, route: Route) -> Outcome<T> {
        let answer = self.ask(path, route).await;
        answer.and_then(|answer| json(&answer))
    }

    /// Reads something that may not exist.
    async fn found<T>(
        &mut self,
        path: &str,
        route: Route,
        read: impl FnOnce(&Answer) -> Outcome<T>,
    ) -> Outcome<Read<T>> {
        let answer = self.ask(path, route).await;
        answer.and_then(|answer| {
            if answer.is_absent() {
                return Outcome::Ok(seen(&answer.headers, None));
            }
            read(&answer).map(|found| seen(&answer.headers, Some(found)))
        })
    }

    async fn write_json<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: &impl Serialize,
        options: &WriteOptions,
    ) -> Outcome<T> {
        // Cannot fail: the bodies have only numbers and text.
        let body = serde_json::to_vec(body).unwrap_or_default();
        let json = HeaderValue::from_static("application/json");
        self.write(method, path, body.into(), Some(json), options)
            .await
    }

    async fn write<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        content_type: Option<HeaderValue>,
        options: &WriteOptions,
    ) -> Outcome<T> {
        self.exchange(method, path, body, Route::Leader, |request| {
            let request = options.apply(request);
            match &content_type {
                Some(content_type) => request.header(CONTENT_TYPE, content_type),
                None => request,
            }
        })
        .await
        .and_then(|answer| json(&answer))
    }
}

fn json<T: DeserializeOwned>(answer: &Answer) -> Outcome<T> {
    match serde_json::from_slice(&answer.body) {
        Ok(value) => Outcome::Ok(value),
        // The request has run, but the caller cannot learn its result.
        Err(error) => Outcome::Unknown(answer.unintelligible(error)),
    }
}

fn seen<T>(headers: &HeaderMap, found: Option<T>) -> Read<T> {
    let served = headers.get(names::CONSISTENCY_SERVED);
    Read {
        found,
        served: served.and_then(|level| level.to_str().ok()?.parse().ok()),
        staleness: number(headers, names::STALENESS_MS).map(Duration::from_millis),
        node: number(headers, names::NODE),
    }
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
