//! The store in memory of the crate `idempotent`.

use idempotent::memory::MemoryStore;
use idempotent::{
    CachedResponse, Fingerprint, IdempotencyEntry, IdempotencyKey, IdempotencyStore, InsertResult,
    Metadata,
};
use tokio::runtime::Runtime;

use super::{DAY, Deadlines, Store, done, text};

pub(super) struct Idempotent {
    runtime: Runtime,
    store: MemoryStore,
    /// The store's own expiry follows the real clock.
    deadlines: Deadlines<IdempotencyKey>,
}

pub(super) fn store() -> Idempotent {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime starts");
    let store = MemoryStore::builder().sweep_interval(DAY);
    let store = store.runtime(runtime.handle().clone()).try_build();
    let store = store.expect("valid settings");
    Idempotent {
        runtime,
        store,
        deadlines: Deadlines::default(),
    }
}

impl Store for Idempotent {
    type Replay = InsertResult;

    fn run(&mut self, header: &[u8], millis: u64) {
        let key = idempotency_key(header);
        let entry = entry();
        let store = &self.store;
        self.runtime.block_on(async {
            let Ok(InsertResult::Claimed { fencing_token }) =
                store.try_insert(&key, entry.clone()).await
            else {
                panic!("the key is new")
            };
            let _ = store
                .complete(&key, entry.complete(response(), DAY), fencing_token)
                .await;
            let mut expired = Vec::new();
            self.deadlines.add(key, millis, |key| expired.push(key));
            for key in &expired {
                let _ = store.purge(key).await;
            }
        });
    }

    fn replay(&mut self, header: &[u8]) -> InsertResult {
        let key = &idempotency_key(header);
        let store = &self.store;
        let found = self
            .runtime
            .block_on(async { store.try_insert(key, entry()).await });
        match found {
            Ok(found @ InsertResult::Exists(_)) => found,
            _ => panic!("the key has a response"),
        }
    }
}

fn idempotency_key(header: &[u8]) -> IdempotencyKey {
    IdempotencyKey::new(text(header)).expect("a valid key")
}

fn entry() -> IdempotencyEntry<idempotent::entry::Processing> {
    IdempotencyEntry::new(Fingerprint::new(7), DAY)
}

fn response() -> CachedResponse {
    CachedResponse::new(200, Metadata::default(), done())
}
