//! How to fence a resource: which fence to use, and recipes for SQL, object stores and logs.
//!
//! # Why a lock service cannot protect a resource
//!
//! A lock service grants a lease, but takes no part in the writes under it. Between the last check
//! of a holder and the arrival of its write there is always a gap, in which the holder may be
//! paused or the write delayed. Only the resource is there when the write arrives, so only the
//! resource can refuse it (M. Kleppmann, "How to do distributed locking", 2016).
//!
//! | | a running holder | a paused holder | needs |
//! |---|---|---|---|
//! | a lease | is almost always alone | may be a second one | a lock service |
//! | and a deadline from sending | is alone | may be a second one | a bound on clock drift |
//! | and a fence | is alone | is refused | a check at the resource |
//!
//! Leases and deadlines avoid wasted work. The fence prevents damage.
//!
//! # What a fence needs
//!
//! 1. **Tokens must always grow**: across releases, restarts, changes of the leader, and a new
//!    installation of the lock service
//!    ([`LeaseTable::with_tokens_after`](crate::LeaseTable::with_tokens_after)). If they start
//!    again, fences refuse everybody.
//! 2. **Every write must pass the fence**, also those of scripts and operators.
//! 3. **The check and the write must be one step**: one lock, one transaction or one
//!    compare-and-set.
//! 4. **The fence must be as durable as the data**, and stored no later.
//! 5. **A new holder must raise the fence before it reads.** [`Armed`](crate::Armed) lets the
//!    compiler check this.
//! 6. **Clients must be honest.** A token is not a secret. A client that presents `u64::MAX` locks
//!    out everybody.
//!
//! A fence protects *one* resource. The holder of a lease for several resources raises all their
//! fences before it uses any.
//!
//! # Which fence to use
//!
//! | the data is | use |
//! |---|---|
//! | in a database or file, saved in one transaction with the fence | [`Fence`](crate::Fence) and its [bytes](crate::Fence::to_bytes) |
//! | stored where the fence cannot be in the same transaction | [`DurableFence`](crate::DurableFence) |
//! | in memory, behind a lock | [`Fenced`](crate::Fenced) |
//! | in memory, shared by threads without a lock | [`AtomicFence`](crate::AtomicFence) |
//! | many things with names | [`FenceSet`](crate::FenceSet) |
//! | harmed by a repeated write | [`StrictFence`](crate::StrictFence) |
//!
//! # Recipe: SQL
//!
//! Add a column `fence` to the protected table: a `BIGINT` that starts at 0. A new holder raises it
//! in a transaction of its own. If no row was changed, the lease is lost:
//!
//! ```sql
//! UPDATE account SET fence = :token WHERE id = :id AND fence <= :token;
//! ```
//!
//! Then it reads. Every write carries the token. If no row was changed, the lease is lost:
//!
//! ```sql
//! UPDATE account SET balance = :balance, fence = :token
//!  WHERE id = :id AND fence <= :token;
//! ```
//!
//! The isolation level `READ COMMITTED` is enough, because an `UPDATE` that has waited for another
//! checks the row again. A `SELECT` followed by an `UPDATE` without the condition is not safe.
//!
//! If the lease protects more than one row, keep the fence in a table of its own, and start each
//! transaction with
//!
//! ```sql
//! UPDATE fence SET token = :token WHERE lease = :lease AND token <= :token;
//! ```
//!
//! If no row was changed, roll back. The row stays locked until the commit, so the check and the
//! following writes are one step. Insert the row when you introduce the lease, and never delete it.
//!
//! # Recipe: an object store
//!
//! Object stores have one compare-and-set: a conditional put (`If-Match` with the `ETag`, or
//! `x-goog-if-generation-match` on Google Cloud Storage). Store the fence **in the object**, not in
//! its metadata: an `ETag` often depends on the content alone, so raising a fence in the metadata
//! would not stop a put that is on its way.
//!
//! To write, read the object, check the fence, and put the object with the raised fence if it has
//! not changed. If the condition fails, start again. To raise the fence, do the same without
//! changing the data.
//!
//! ```
//! use quorate_leases::{Fence, FencingToken};
//!
//! /// An object in the store. `If-Match` compares the `etag`.
//! struct Object {
//!     body: Vec<u8>,
//!     etag: u64,
//! }
//!
//! impl Object {
//!     fn put_if_match(&mut self, etag: u64, body: Vec<u8>) -> bool {
//!         let matches = self.etag == etag;
//!         if matches {
//!             (self.body, self.etag) = (body, etag + 1);
//!         }
//!         matches
//!     }
//! }
//!
//! /// The new body of the object. Fails if the token is stale.
//! fn fenced(object: &Object, token: FencingToken, text: &[u8]) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
//!     let (fence, _) = object.body.split_at(Fence::BYTES);
//!     let mut fence = Fence::from_bytes(fence)?;
//!     fence.check_and_raise(token)?;
//!     Ok([&fence.to_bytes(), text].concat())
//! }
//!
//! let mut object = Object { body: Fence::new().to_bytes().to_vec(), etag: 1 };
//! let (old, new) = (FencingToken(33), FencingToken(34));
//! // The old holder has read the object, and its put is on its way.
//! let late_body = fenced(&object, old, b"old")?;
//! let late_etag = object.etag;
//! // The new holder raises the fence.
//! let raised = fenced(&object, new, b"")?;
//! assert!(object.put_if_match(object.etag, raised));
//! // The late put fails its condition. When the old holder tries again, the fence refuses it.
//! assert!(!object.put_if_match(late_etag, late_body));
//! assert!(fenced(&object, old, b"old").is_err());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Recipe: a log
//!
//! Each entry carries the token of its writer. Every reader skips an entry whose token is older
//! than that of an entry before it. The decision must be made **when the log is read**, because
//! only there the order is final. Refusing old tokens at the append as well saves space, but is not
//! enough: the node that appends may be an old leader. To raise the fence, append an empty entry;
//! when it is committed, everything before it is final. (Kafka's producer epochs and BookKeeper's
//! fencing work like this.)
//!
//! ```
//! use quorate_leases::{Fence, FencingToken};
//!
//! let log = [(33, "a"), (33, "b"), (34, ""), (33, "c"), (34, "d")];
//! let mut fence = Fence::new();
//! let read: String = log
//!     .iter()
//!     .filter(|(token, _)| fence.check_and_raise(FencingToken(*token)).is_ok())
//!     .map(|(_, text)| *text)
//!     .collect();
//! assert_eq!(read, "abd");
//! ```
//!
//! A replicated state machine is such a reader. Its fences belong to its state: add the
//! [snapshot](crate::FenceSet::snapshot) of a [`FenceSet`](crate::FenceSet) to its own. If the same
//! log grants the leases, the index of the granting entry can be the token.
