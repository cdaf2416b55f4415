//! The store: shards, each with a lock, and what they share.

use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::Instant;

use super::options::{shards, share};
use super::shard::{Inner, Shard, Ticket, WaitingCount};
use super::{Running, SharedClaim, SharedInDoubt, SharedOptions, SharedStoreError, Waiting};
use crate::store::HashSecret;
use crate::sync::{Arc, AtomicU64, Ordering, unlock_fair};
use crate::{
    AcknowledgeError, Claim, ClaimError, Fingerprint, Forgotten, Key, KeyStore, Limits, Policy,
    PolicyError, Request,
};

/// The first token that is refused. The margin is for threads that take tokens at the same time, so
/// the counter never wraps.
const TOKENS_END: u64 = u64::MAX - (1 << 32);
/// Steps of [`SharedStore::expire_some`] under one lock, so that other threads do not wait long for
/// it.
const STEPS_PER_LOCK: u64 = 256;

/// A [`KeyStore`] that threads share. Clones are the same store.
///
/// It makes the same decisions as a [`KeyStore`]. In addition, each attempt has a [guard](Running),
/// and a duplicate can [wait](Waiting) for the answer of the first request.
///
/// ```
/// use std::thread;
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{
///     Class, Fingerprint, Key, Limits, Policy, Request, SharedClaim, SharedStore,
/// };
///
/// let store = SharedStore::new(Limits::default(), Policy::default(), 8)?;
/// let key = Key::new("tenant-7", "order-4711")?;
/// let now = Instant::from_millis(1_000);
///
/// // Four threads get the same request at once. One of them runs it.
/// let runs: usize = thread::scope(|scope| {
///     let handler = || match store.claim(now, Request::new(&key, Fingerprint(7))) {
///         Ok(SharedClaim::Run(running)) => {
///             let response = Bytes::from_static(b"placed");
///             running.complete(now, Class::Success, response).expect("nobody took over");
///             1
///         }
///         Ok(SharedClaim::InProgress(_)) => 0, // wait, or answer 409 with `Retry-After`
///         Ok(SharedClaim::Replay(response)) => {
///             assert_eq!(response, "placed");
///             0
///         }
///         other => panic!("{other:?}"),
///     };
///     let threads: Vec<_> = (0..4).map(|_| scope.spawn(handler)).collect();
///     threads.into_iter().map(|thread| thread.join().unwrap()).sum()
/// });
/// assert_eq!(runs, 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # It is not durable
///
/// When the process exits, the store forgets everything, and a retry runs again. Choose one of
/// these:
///
/// * If the work changes your own database, store the key there in the same transaction, under a
///   unique index. The database then refuses a second run after a crash. This store spares it all
///   other duplicates.
/// * If the work calls another service, send it [`Key::downstream`] as idempotency key. The service
///   then acts once.
/// * Otherwise use a replicated [`KeyStore`] instead.
///
/// There is no saved time to continue, so start its [`KeyClock`](crate::KeyClock) at
/// [`Instant::ORIGIN`].
///
/// If attempt tokens fence a resource that outlives the process, set [`SharedOptions::first_token`]
/// above all earlier tokens, or the resource refuses every attempt.
///
/// # Limits
///
/// The store consists of [`shards`](Self::shards). Each has its own lock and an equal share of the
/// [`Limits`], rounded up. [`Limits::scopes`], and the limits for one answer and one lease, are not
/// divided.
///
/// The hash of a key decides its shard, so one shard is full a little before the others, and makes
/// room or refuses new keys by itself. With 16 shards this happens when about 80 % of a limit are
/// used if the share is 64, 90 % if it is 1,000, and 97 % if it is 10,000. Each share is at least
/// 64 keys, and 64 responses of the largest size. So a store with small limits has fewer shards
/// than you ask for, or just one and exact limits.
#[derive(Clone)]
pub struct SharedStore {
    whole: Arc<Whole>,
}

struct Whole {
    limits: Limits,
    policy: Policy,
    secret: HashSecret,
    /// The first of `shards`, which is never empty.
    first: Arc<Shard>,
    shards: Vec<Arc<Shard>>,
    waiting: Arc<WaitingCount>,
    tokens: Tokens,
    /// The shard at which the next call of [`SharedStore::expire_some`] begins.
    next_to_expire: AtomicU64,
}

/// The next token. It has its own cache lines, since every claim changes it.
#[repr(align(128))]
struct Tokens(AtomicU64);

impl Tokens {
    fn take(&self) -> Option<u64> {
        let token = self.0.fetch_add(1, Ordering::AcqRel);
        if token >= TOKENS_END {
            self.0.fetch_sub(1, Ordering::AcqRel);
            return None;
        }
        Some(token)
    }
}

/// # Creating a store
impl SharedStore {
    /// Creates an empty store with this number of [shards](SharedOptions::shards).
    ///
    /// # Errors
    ///
    /// Fails if the policy is [invalid](crate::PolicyError).
    pub fn new(limits: Limits, policy: Policy, shards: usize) -> Result<Self, SharedStoreError> {
        let options = SharedOptions {
            shards,
            ..SharedOptions::default()
        };
        Self::with_options(limits, policy, options)
    }

    /// Creates an empty store.
    ///
    /// # Errors
    ///
    /// Fails if the policy is [invalid](crate::PolicyError), or if the first token is too large.
    pub fn with_options(
        limits: Limits,
        policy: Policy,
        options: SharedOptions,
    ) -> Result<Self, SharedStoreError> {
        options.check()?;
        let secret = match options.hash_secret {
            Some(secret) => HashSecret::Given(secret),
            None => HashSecret::random(),
        };
        let waiting = Arc::new(WaitingCount {
            len: AtomicU64::new(0),
            limit: options.waiting,
        });
        let count = shards(&limits, options.shards);
        let share = share(&limits, count);
        let shard = || {
            let part = KeyStore::part(share, policy, secret.clone())?;
            Ok::<_, PolicyError>(Arc::new(Shard::new(part, Arc::clone(&waiting))))
        };
        let first = shard()?;
        let mut shards = alloc::vec![Arc::clone(&first)];
        for _ in 1..count {
            shards.push(shard()?);
        }
        Ok(Self {
            whole: Arc::new(Whole {
                limits,
                policy,
                secret,
                first,
                shards,
                waiting,
                tokens: Tokens(AtomicU64::new(options.first_token.0.max(1))),
                next_to_expire: AtomicU64::new(0),
            }),
        })
    }
}

/// # Running requests
impl SharedStore {
    /// Decides whether a request runs. Call this first for every request, and follow the returned
    /// [`SharedClaim`].
    ///
    /// # Errors
    ///
    /// Fails if the store is full, if the lease is zero or longer than [`Limits::lease`], or if the
    /// key was created in the future. The request must not run then.
    pub fn claim(&self, now: Instant, request: Request<'_>) -> Result<SharedClaim, ClaimError> {
        let (hash, shard) = self.shard_of(request.key);
        let ticket = |token| Ticket {
            key: request.key.clone(),
            hash,
            token,
        };
        let mut inner = shard.lock();
        let tokens = &self.whole.tokens;
        let claim = inner
            .store
            .claim_hashed(now, request, hash as u32, |_| tokens.take())?;
        let (attempt, in_doubt) = match claim {
            Claim::Run(attempt) => (attempt, false),
            Claim::TakeOver(in_doubt) => (in_doubt.attempt, true),
            Claim::Replay(response) => return Ok(SharedClaim::Replay(response)),
            Claim::AlreadyApplied => return Ok(SharedClaim::AlreadyApplied),
            Claim::InProgress {
                token,
                until,
                retry_after,
            } => {
                drop(inner);
                let waiting = Waiting::new(Arc::clone(shard), ticket(token), until, retry_after);
                return Ok(SharedClaim::InProgress(waiting));
            }
            Claim::Mismatch { stored, applied } => {
                return Ok(SharedClaim::Mismatch { stored, applied });
            }
            Claim::TooOld { horizon } => return Ok(SharedClaim::TooOld { horizon }),
        };
        let ticket = ticket(attempt.token);
        let wakes = shard.begin(&mut inner, &ticket);
        drop(inner);
        if let Some(wakes) = wakes {
            wakes.wake();
        }
        let running = Running::new(Arc::clone(shard), ticket, attempt);
        Ok(if in_doubt {
            SharedClaim::TakeOver(SharedInDoubt::new(running.in_doubt()))
        } else {
            SharedClaim::Run(running)
        })
    }

    /// Drops the response of a completed request, because its client has received it. See
    /// [`KeyStore::acknowledge`].
    ///
    /// # Errors
    ///
    /// Fails if the request has not completed, if the key is unknown, or if the key belongs to
    /// another request.
    pub fn acknowledge(
        &self,
        now: Instant,
        key: &Key,
        fingerprint: Fingerprint,
    ) -> Result<(), AcknowledgeError> {
        let (_, shard) = self.shard_of(key);
        shard.lock().store.acknowledge(now, key, fingerprint)
    }
}

/// # Expiry
impl SharedStore {
    /// Frees the memory of all expired keys and tombstones. Returns how many there were. This
    /// changes no answer.
    pub fn expire(&self, now: Instant) -> u64 {
        self.expire_some(now, u64::MAX).forgotten
    }

    /// Like [`expire`](Self::expire), but does at most `most` steps of constant time.
    ///
    /// Call it from a background task until [`Forgotten::is_done`]. It holds a lock for at most 256
    /// steps, and begins with another shard every time.
    pub fn expire_some(&self, now: Instant, most: u64) -> Forgotten {
        let shards = &self.whole.shards;
        let start = self.whole.next_to_expire.fetch_add(1, Ordering::AcqRel);
        let start = start as usize % shards.len().max(1);
        let mut forgotten = 0;
        let mut left = most;
        let mut done_in_a_row = 0;
        for shard in shards.iter().cycle().skip(start) {
            if left == 0 || done_in_a_row == shards.len() {
                break;
            }
            let mut inner = shard.lock();
            let (expired, steps) = inner.store.expire_steps(now, left.min(STEPS_PER_LOCK));
            unlock_fair(inner);
            forgotten += expired.forgotten;
            // A shard with nothing to expire counts as one step.
            left = left.saturating_sub(steps.max(1));
            done_in_a_row = if expired.is_done {
                done_in_a_row + 1
            } else {
                0
            };
        }
        Forgotten {
            forgotten,
            is_done: done_in_a_row == shards.len(),
        }
    }

    /// When to call [`expire`](Self::expire) next. Before this time it has nothing to do. Distant
    /// timers are approximate, so the result may be years early. It does not prove that anything
    /// has expired.
    pub fn next_expiry(&self) -> Option<Instant> {
        let shards = self.whole.shards.iter();
        shards
            .filter_map(|shard| shard.lock().store.next_expiry())
            .min()
    }
}

/// # Usage and settings
impl SharedStore {
    /// The number of keys in memory, without tombstones. Expired keys count until
    /// [`expire`](Self::expire) frees them.
    ///
    /// This and the other counts are sums over the shards, which change while they are read.
    pub fn len(&self) -> usize {
        self.sum(|inner| inner.store.len() as u64) as usize
    }

    /// Whether the store holds nothing: see [`KeyStore::is_empty`].
    pub fn is_empty(&self) -> bool {
        let mut shards = self.whole.shards.iter();
        shards.all(|shard| shard.lock().store.is_empty())
    }

    /// The number of attempts that have neither completed nor failed, those with an expired lease
    /// included.
    pub fn running(&self) -> u64 {
        self.sum(|inner| inner.store.running())
    }

    /// The number of tombstones. Each only records that a request ran.
    pub fn tombstones(&self) -> u64 {
        self.sum(|inner| inner.store.tombstones())
    }

    /// The size of all responses in bytes, including reserved room: see
    /// [`KeyStore::response_bytes`].
    pub fn response_bytes(&self) -> u64 {
        self.sum(|inner| inner.store.response_bytes())
    }

    /// The number of tasks that wait for the answer of another attempt.
    pub fn waiting(&self) -> u64 {
        self.whole.waiting.len.load(Ordering::Acquire)
    }

    #[cfg(all(test, loom))]
    pub(super) fn waited_for(&self) -> u64 {
        self.sum(|inner| inner.waited_for())
    }

    /// The number of shards.
    pub fn shards(&self) -> usize {
        self.whole.shards.len()
    }

    /// The limits of the whole store.
    pub fn limits(&self) -> &Limits {
        &self.whole.limits
    }

    /// The policy.
    pub fn policy(&self) -> &Policy {
        &self.whole.policy
    }

    /// The hash of a key, and its shard. The upper half of the hash selects the shard. The shard
    /// itself uses the lower half.
    fn shard_of(&self, key: &Key) -> (u64, &Arc<Shard>) {
        let whole = &*self.whole;
        let hash = whole.secret.hash_whole(key);
        // The number of shards is a power of two.
        let at = (hash >> 32) as usize & whole.shards.len().wrapping_sub(1);
        (hash, whole.shards.get(at).unwrap_or(&whole.first))
    }

    fn sum(&self, of: impl Fn(&Inner) -> u64) -> u64 {
        let shards = self.whole.shards.iter();
        shards.fold(0, |sum, shard| sum.saturating_add(of(&shard.lock())))
    }
}

impl fmt::Debug for SharedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedStore")
            .field("shards", &self.shards())
            .field("limits", self.limits())
            .finish_non_exhaustive()
    }
}
