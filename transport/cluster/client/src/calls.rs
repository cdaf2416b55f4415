//! The requests of the client.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::HeaderMap;
use hyper::{Method, Response};
use quorate_session::Level;
use serde::de::DeserializeOwned;

use crate::answer::Answer;
use crate::api::{
    AcquireLease, Add, AddMember, CounterValue, Deleted, Faults, KeyEntry, KeyFence, LeaseGranted,
    LeaseReleased, LeaseState, List, MAX_PAGE, Members, PromoteMember, Recover, ReleaseLease,
    RenewLease, Status, Transfer, Written, header as names,
};
use crate::client::{Client, Route};
use crate::env::Body;
use crate::exchange::Call;
use crate::options::{WriteOptions, percent_encoded};
use crate::outcome::Outcome;

/// The result of a read, and how fresh it is.
///
/// ```
/// use quorate_client::{Found, Read};
/// use quorate_client::Level;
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

/// A page of a list. The client asks for the largest pages, of [`MAX_PAGE`] entries.
///
/// ```
/// use quorate_client::Page;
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
            let Some(revision) = header(&answer.headers, names::REVISION) else {
                return Outcome::Unknown(answer.unintelligible("the Revision header is missing"));
            };
            let value = answer.body;
            Outcome::Ok(Found { value, revision })
        })
        .await
    }

    #[doc(hidden)]
    pub async fn fence(&mut self, key: &str) -> Outcome<KeyFence> {
        let path = format!("/v1/fences/{}", percent_encoded(key));
        self.read(&path, Route::Leader).await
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
        let mut path =
            format!("/v1/{of}?consistency={level}&prefix={prefix}&after={after}&limit={MAX_PAGE}");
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
        let mut call = Call::once(Method::PUT, &path, options);
        call.body = value.into();
        self.call(call, json).await
    }

    /// Deletes a key.
    pub async fn delete(&mut self, key: &str, options: &WriteOptions) -> Outcome<Deleted> {
        let path = format!("/v1/kv/{}", percent_encoded(key));
        let call = Call::once(Method::DELETE, &path, options);
        self.call(call, json).await
    }

    /// Adds to a counter.
    pub async fn add(
        &mut self,
        name: &str,
        amount: i64,
        options: &WriteOptions,
    ) -> Outcome<CounterValue> {
        let path = format!("/v1/counters/{}", percent_encoded(name));
        let call = Call::once(Method::POST, &path, options).json(&Add { add: amount });
        self.call(call, json).await
    }

    /// Acquires a lease.
    pub async fn acquire(
        &mut self,
        name: &str,
        asked: &AcquireLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseGranted> {
        let path = format!("/v1/leases/{}", percent_encoded(name));
        let call = Call::once(Method::POST, &path, options).json(asked);
        self.call(call, json).await
    }

    /// Like [`acquire`](Self::acquire), but joins the queue of a lease that is held. Repeat the
    /// call with the same idempotency key within 5 s until it
    /// succeeds. `acquire` with this key leaves the queue.
    pub async fn queue(
        &mut self,
        name: &str,
        asked: &AcquireLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseGranted> {
        let path = format!("/v1/leases/{}?queue=true", percent_encoded(name));
        let call = Call::harmless(Method::POST, &path, Some(options)).json(asked);
        self.call(call, json).await
    }

    /// Extends a lease.
    pub async fn renew(
        &mut self,
        name: &str,
        asked: &RenewLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseGranted> {
        let path = format!("/v1/leases/{}", percent_encoded(name));
        let call = Call::harmless(Method::PUT, &path, Some(options)).json(asked);
        self.call(call, json).await
    }

    /// Ends a lease early. Without an idempotency key, the retry of a release that has run is
    /// refused with `lease-lost`.
    pub async fn release(
        &mut self,
        name: &str,
        asked: &ReleaseLease,
        options: &WriteOptions,
    ) -> Outcome<LeaseReleased> {
        let path = format!("/v1/leases/{}", percent_encoded(name));
        let call = Call::harmless(Method::DELETE, &path, Some(options)).json(asked);
        self.call(call, json).await
    }

    /// The status of a node. `node` is its position in the list of [`Client::new`].
    pub async fn status(&mut self, node: usize) -> Outcome<Status> {
        self.read("/v1/status", Route::Only(node)).await
    }

    /// Why a node makes no progress, as text for people. `node` is its position in the list of
    /// [`Client::new`].
    pub async fn explain(&mut self, node: usize) -> Outcome<String> {
        self.text("/v1/explain", node).await.map(|(_, text)| text)
    }

    /// Sends a `GET`, and returns the headers and the text of its successful answer.
    #[doc(hidden)]
    pub async fn text(&mut self, path: &str, node: usize) -> Outcome<(HeaderMap, String)> {
        let text = |answer: Answer| {
            let text = String::from_utf8_lossy(&answer.body).into_owned();
            Outcome::Ok((answer.headers, text))
        };
        self.call(Call::get(path, Route::Only(node)), text).await
    }

    /// The members of the cluster, as a node knows them. Only the leader knows their progress.
    pub async fn members(&mut self, route: Route) -> Outcome<Members> {
        self.read("/v1/members", route).await
    }

    /// Adds a learner. The leader makes it a voter when it has caught up.
    pub async fn add_member(&mut self, member: &AddMember) -> Outcome<Members> {
        let mut call = Call::harmless(Method::POST, "/v1/members", None).json(member);
        call.seen = member.seen;
        self.call(call, json).await
    }

    /// Waits until a learner has caught up and votes. `replaces` is the id of a member to remove in
    /// the same step.
    pub async fn promote_member(&mut self, id: u64, replaces: Option<u64>) -> Outcome<Members> {
        let path = format!("/v1/members/{id}");
        let call = Call::harmless(Method::POST, &path, None).json(&PromoteMember { replaces });
        self.call(call, json).await
    }

    /// Makes a member a read replica. [`promote_member`](Self::promote_member) undoes that.
    pub async fn demote_member(&mut self, id: u64) -> Outcome<Members> {
        let path = format!("/v1/voters/{id}");
        let call = Call::harmless(Method::DELETE, &path, None);
        self.call(call, json).await
    }

    /// Removes a member.
    pub async fn remove_member(&mut self, id: u64) -> Outcome<Members> {
        let path = format!("/v1/members/{id}");
        let call = Call::harmless(Method::DELETE, &path, None);
        self.call(call, json).await
    }

    #[doc(hidden)]
    pub async fn transfer(&mut self, request: &Transfer) -> Outcome<Members> {
        let call = Call::harmless(Method::POST, "/v1/leader", None).json(request);
        self.call(call, json).await
    }

    /// The first node must be the member `id`.
    #[doc(hidden)]
    pub async fn clear_diverged(&mut self, id: u64) -> Outcome<Members> {
        let path = format!("/v1/diverged/{id}");
        let mut call = Call::harmless(Method::DELETE, &path, None);
        call.route = Route::Only(0);
        self.call(call, json).await
    }

    /// Lets a node go on with the members that answer, when a majority is lost for good. **Writes
    /// that only the lost members had are lost.** `node` is its position in the list of
    /// [`Client::new`].
    pub async fn recover(&mut self, node: usize, request: &Recover) -> Outcome<Members> {
        let options = WriteOptions::default();
        let mut call = Call::once(Method::POST, "/v1/recover", &options).json(request);
        call.route = Route::Only(node);
        self.call(call, json).await
    }

    /// Replaces the network faults of a node. `node` is its position in the list of
    /// [`Client::new`].
    pub async fn set_faults(&mut self, node: usize, faults: &Faults) -> Outcome<Faults> {
        let mut call = Call::harmless(Method::PUT, "/v1/faults", None).json(faults);
        call.route = Route::Only(node);
        self.call(call, json).await
    }

    /// Sends JSON to the first node. A repetition of the request must be harmless.
    #[doc(hidden)]
    pub async fn post<T: DeserializeOwned>(
        &mut self,
        path: &str,
        body: &(impl serde::Serialize + Sync),
    ) -> Outcome<T> {
        let mut call = Call::harmless(Method::POST, path, None).json(body);
        call.route = Route::Only(0);
        self.call(call, json).await
    }

    /// Sends a `GET`, and returns the address of the node with its successful answer. The timeout
    /// ends before the body.
    #[doc(hidden)]
    pub async fn open(&mut self, path: &str, route: Route) -> Outcome<(String, Response<Body>)> {
        let mut call = Call::get(path, route);
        call.streams = true;
        let opened = |answer: Answer| {
            let mut response = Response::new(answer.stream);
            *response.headers_mut() = answer.headers;
            Outcome::Ok((answer.node, response))
        };
        self.call(call, opened).await
    }

    /// Sends a `GET`. Returns the address and the id of the node, and its successful answer.
    #[doc(hidden)]
    pub async fn read_with_sender<T: DeserializeOwned>(
        &mut self,
        path: &str,
        route: Route,
    ) -> Outcome<(String, u64, T)> {
        let read = |answer: Answer| {
            let Some(id) = header(&answer.headers, names::NODE) else {
                return Outcome::Unknown(answer.unintelligible("the answer names no node"));
            };
            match serde_json::from_slice(&answer.body) {
                Ok(value) => Outcome::Ok((answer.node, id, value)),
                Err(error) => Outcome::Unknown(answer.unintelligible(error)),
            }
        };
        self.call(Call::get(path, route), read).await
    }

    async fn read<T: DeserializeOwned>(&mut self, path: &str, route: Route) -> Outcome<T> {
        self.call(Call::get(path, route), json).await
    }

    /// Reads something that may not exist.
    async fn found<T>(
        &mut self,
        path: &str,
        route: Route,
        parse: fn(Answer) -> Outcome<T>,
    ) -> Outcome<Read<T>> {
        let found = |answer: Answer| {
            let read = Read {
                found: None,
                served: header(&answer.headers, names::CONSISTENCY_SERVED),
                staleness: header(&answer.headers, names::STALENESS_MS).map(Duration::from_millis),
                node: header(&answer.headers, names::NODE),
            };
            if answer.is_absent() {
                return Outcome::Ok(read);
            }
            parse(answer).map(Some).map(|found| Read { found, ..read })
        };
        self.call(Call::get(path, route), found).await
    }
}

fn json<T: DeserializeOwned>(answer: Answer) -> Outcome<T> {
    match serde_json::from_slice(&answer.body) {
        Ok(value) => Outcome::Ok(value),
        // The request has run, but the caller cannot learn its result.
        Err(error) => Outcome::Unknown(answer.unintelligible(error)),
    }
}

fn header<T: std::str::FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}
