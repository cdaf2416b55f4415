// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## The client
//!
//! Your program chooses the oldest version of Kubernetes and the TLS stack. `kube` uses rustls by
//! default. For OpenSSL, give it `default-features = false, features = ["client", "openssl-tls"]`.
//!
//! The API server does not tell the time, so deadlines follow the clock of each client: see
//! `CellClock`.
//!
//! ## Errors
//!
//! If a permission is missing, the error names it and is permanent, so a call that has just begun
//! fails at once. That needs `/readyz`, which every account may read by default. A refused token is
//! retried, since tokens rotate. Kubernetes cannot limit `create` to certain objects, so with
//! `resourceNames`, give `create` a rule of its own.
//!
//! Other refusals, such as an exceeded quota, are permanent too, and show the server's message. The
//! cause of an error that the server has answered is a `kube::core::Status`.
//!
//! A missing namespace looks empty. The first write fails, and its error names the namespace.
//!
//! Every write that was sent and has failed is `CellError::Unknown`, because `kube` itself repeats
//! requests after 429, 503 and 504. `Leases` limits the time of each call; do the same if you call
//! `KubeCells` directly. A write with `Swap::keep` is refused with `CellError::Unsupported`.
//!
//! ## The objects
//!
//! - All objects have the label `app.kubernetes.io/managed-by=quorate`. `kubectl delete lease NAME`
//!   removes the object of a name that no program uses any more.
//! - An object's name shows the letters and digits among the first 64 bytes of the lease's name,
//!   and 128 bits of a hash. A value has at most 128 KiB.
//! - `HOLDER` is empty after a release. A holder that died is shown until the next one takes over.
//!   The token is not in `spec`, because it does not fit into `leaseTransitions`; `Leases::holder`
//!   returns it.
//! - Labels and annotations of others are kept. Each such edit changes the version, and restarts
//!   the wait for a dead holder's lease.
//! - An object that has the name of a cell and other content is never overwritten. Calls for that
//!   cell fail, and a listing skips the object with a warning.

mod object;

use std::fmt;

use bytes::Bytes;
use k8s_openapi::api::coordination::v1::Lease;
use kube::api::{GetParams, ListParams, Patch, PatchParams, PostParams};
use kube::core::{Request, Status};
use kube::{Api, Client, Error};
use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Source, Swap, Swapped, Version,
    check_key,
};
use serde_json::{Value, json};
use tracing::warn;

use object::{Cell, LABEL};

/// The most objects in one answer of the server, as with `kubectl`.
const PAGE_SIZE: u32 = 500;

/// The beginnings of the first cells that a key and a job of `quorate-idempotency-tokio` use.
///
/// `Swap::keep` alone would show them too late: a claim may be kept until its work has ended, and a
/// job may wait for days before it writes.
const KEYS_AND_JOBS: [&[u8]; 2] = [b"idempotency/", b"schedule/"];

const NEVER_DELETES: CellError = CellError::Unsupported(
    "Kubernetes cannot keep idempotency keys, scheduled jobs or other cells that expire. It never \
     deletes a Lease object, so each key and each slot would stay in the cluster's etcd. Keep them \
     in an SQL database, in Redis or in an etcd of your own",
);

/// Cells in the `Lease` objects of one namespace. Clones share the connections.
#[derive(Clone)]
pub struct KubeCells {
    api: Api<Lease>,
}

impl KubeCells {
    /// The largest value of a cell. All annotations of an object have at most 256 KiB, and the
    /// value is stored in base64.
    pub const MAX_VALUE_BYTES: usize = 128 << 10;

    /// Cells in `namespace`, which must exist. All programs that use this namespace share the names
    /// of their leases.
    pub fn new(client: Client, namespace: &str) -> Self {
        let api = Api::namespaced(client, namespace);
        Self { api }
    }

    /// Runs `call`, and finds out whether its error is permanent.
    ///
    /// A server that starts refuses calls until it has read the roles. So a refusal only counts if
    /// the server is ready, and then refuses again.
    async fn classified<T, F>(&self, call: impl Fn() -> F) -> Result<T, CellError>
    where
        F: Future<Output = Result<T, Source>>,
    {
        let call = || async { call().await.map_err(status_only) };
        match call().await {
            Err(error) if advice(&error).is_some() && self.check_ready().await.is_ok() => {}
            answer => return answer.map_err(CellError::NotDone),
        }
        call().await.map_err(|error| match advice(&error) {
            Some(advice) => CellError::permanent(error, advice),
            None => CellError::NotDone(error),
        })
    }

    async fn check_ready(&self) -> Result<String, Source> {
        let request = Request::new("").get("readyz", &GetParams::default())?;
        Ok(self.api.clone().into_client().request_text(request).await?)
    }

    /// A `GET` without a `resourceVersion` is linearizable.
    async fn get(&self, key: &[u8]) -> Result<Option<Cell>, Source> {
        let name = object::name(key);
        match self.api.get(&name).await {
            Ok(found) => Ok(Some(object::decode(&found)?)),
            Err(Error::Api(status)) if is_absent(&status, &name) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    async fn write(&self, swap: &Swap) -> Result<Swapped, Source> {
        let name = object::name(&swap.key);
        let new = object::encode(swap);
        let answer = match swap.expected {
            None => self.api.create(&PostParams::default(), &new).await,
            // A `PUT` would create a deleted object again, whatever its version, and remove the
            // labels of others.
            Some(version) if object::is_possible(version) => {
                let patch = merge_patch(&new, version);
                self.api.patch(&name, &PatchParams::default(), &patch).await
            }
            Some(_) => return Ok(refused(swap, self.get(&swap.key).await?)),
        };
        match answer {
            Ok(written) => Ok(done(object::version(&written)?)),
            Err(Error::Api(status)) if status.code == 409 || is_absent(&status, &name) => {
                let found = self.get(&swap.key).await?;
                // The refusal had another reason, or the object was deleted after it. The caller
                // sends the write again.
                if found.as_ref().map(|cell| cell.entry.version) == swap.expected {
                    return Err(Error::Api(status).into());
                }
                Ok(refused(swap, found))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn page(&self, prefix: &[u8], cursor: Option<&[u8]>) -> Result<Page, Source> {
        let mut params = ListParams::default()
            .labels(&format!("{}={}", LABEL.0, LABEL.1))
            .limit(PAGE_SIZE);
        params.continue_token = cursor.map(str::from_utf8).transpose()?.map(Into::into);
        let list = match self.api.list(&params).await {
            Ok(list) => list,
            Err(error) => {
                let next = continuation(&error).ok_or(error)?;
                return Ok(Page::new(Vec::new(), Some(next)));
            }
        };
        let mut cells = Vec::new();
        for found in &list.items {
            match object::decode(found) {
                Ok(cell) if cell.key.starts_with(prefix) => {
                    cells.push((cell.key, Some(cell.entry.value)));
                }
                Ok(_) => {}
                Err(error) => warn!(error, "the listing skips an object"),
            }
        }
        let next = list.metadata.continue_.filter(|token| !token.is_empty());
        Ok(Page::new(cells, next.map(Bytes::from)))
    }
}

impl CellStore for KubeCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async move {
            check_key(key)?;
            check_kind(key)?;
            self.classified(|| self.get(key)).await.map(seen)
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async move {
            swap.check(Self::MAX_VALUE_BYTES)?;
            check_kind(&swap.key)?;
            if swap.keep.is_some() {
                return Err(NEVER_DELETES);
            }
            // kube repeats a request after 429, 503 and 504. So even a refusal can follow a copy
            // that was done.
            let answer = self.classified(|| self.write(swap)).await;
            answer.map_err(CellError::into_unknown)
        })
    }
}

impl ListCells for KubeCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        Box::pin(self.classified(move || self.page(prefix, cursor)))
    }
}

impl fmt::Debug for KubeCells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubeCells")
            .field("url", &self.api.resource_url())
            .finish()
    }
}

fn check_kind(key: &[u8]) -> Result<(), CellError> {
    if KEYS_AND_JOBS.iter().any(|prefix| key.starts_with(prefix)) {
        return Err(NEVER_DELETES);
    }
    Ok(())
}

/// Replaces a refusal by its [`Status`], because kube's error repeats the status in `Debug` form.
fn status_only(error: Source) -> Source {
    match error.downcast::<Error>().map(|error| *error) {
        Ok(Error::Api(status)) => status,
        Ok(error) => error.into(),
        Err(other) => other,
    }
}

/// What to change if no retry can help. 401 may pass, because the client renews its token.
fn advice(error: &Source) -> Option<&'static str> {
    let status: &Status = error.downcast_ref()?;
    // The authorizer says `User "ann" cannot get resource "leases"`. A quota, an admission policy
    // and a terminating namespace also answer 403.
    let lacks_permission = status.message.contains(r#"" cannot "#);
    match status.code {
        403 if lacks_permission => {
            Some("The Role needs `get`, `create`, `patch` and `list` on leases")
        }
        403 => Some("Remove this cause in the cluster, or use another namespace"),
        404 if status.details.as_ref()?.kind == "namespaces" => Some("Create the namespace"),
        _ => None,
    }
}

/// Changes an object to `new` if it has `version`.
fn merge_patch(new: &Lease, version: Version) -> Patch<Value> {
    let holder = new.spec.as_ref().map(|spec| &spec.holder_identity);
    // Only an explicit null removes the last holder.
    let mut patch = json!({ "metadata": new.metadata, "spec": { "holderIdentity": holder } });
    patch["metadata"]["resourceVersion"] = version.0.to_string().into();
    Patch::Merge(patch)
}

/// Whether the API server says that this object does not exist. A proxy or a wrong path also
/// answers 404.
fn is_absent(status: &Status, name: &str) -> bool {
    let details = status.details.as_ref();
    status.is_not_found() && details.is_some_and(|details| details.name == name)
}

/// A cursor expires when etcd compacts its history. The server then offers one that continues in
/// the newest state.
fn continuation(error: &Error) -> Option<Bytes> {
    let Error::Api(status) = error else {
        return None;
    };
    let token = status.metadata.as_ref()?.continue_.clone()?;
    (status.code == 410 && !token.is_empty()).then(|| token.into())
}

/// The answer to a write that found another version than it expected. An earlier copy of the write
/// may have made that version.
fn refused(swap: &Swap, found: Option<Cell>) -> Swapped {
    match found {
        Some(cell) if cell.write == swap.write => done(cell.entry.version),
        other => Swapped::Conflict(Some(seen(other))),
    }
}

fn done(version: Version) -> Swapped {
    let time = None;
    Swapped::Done { version, time }
}

fn seen(cell: Option<Cell>) -> Seen {
    let entry = cell.map(|cell| cell.entry);
    Seen { entry, time: None }
}
