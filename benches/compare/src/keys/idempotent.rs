//! The store in memory of the crate `idempotent`.

use idempotent::memory::MemoryStore;
use idempotent::{
    CachedResponse, Fingerprint, IdempotencyEntry, IdempotencyKey, IdempotencyStore, InsertResult,
    Metadata,
};
use quorate_idempotency::Key;
use tokio::runtime::Runtime;

use super::{DAY, KEYS, Store, at, done};

pub(super) struct Idempotent {
    runtime: Runtime,
    store: MemoryStore,
    /// Validated and allocated beforehand, like the keys of the other stores.
    keys: Vec<IdempotencyKey>,
}

pub(super) fn store(keys: &[Key]) -> Idempotent {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .expect("a runtime starts");
    let store = MemoryStore::builder().sweep_interval(DAY);
    let store = store.runtime(runtime.handle().clone()).try_build();
    let store = store.expect("valid settings");
    let keys = keys.iter().map(idempotency_key).collect();
    Idempotent {
        runtime,
        store,
        keys,
    }
}

impl Store for Idempotent {
    type Replay = InsertResult;

    fn run(&mut self, _: &[Key], number: u64) {
        let key = at(&self.keys, number);
        let oldest = number.checked_sub(KEYS);
        let oldest = oldest.map(|oldest| at(&self.keys, oldest));
        let entry = entry();
        let store = &self.store;
        self.runtime.block_on(async {
            let Ok(InsertResult::Claimed { fencing_token }) =
                store.try_insert(key, entry.clone()).await
            else {
                panic!("the key is new")
            };
            let _ = store
                .complete(key, entry.complete(response(), DAY), fencing_token)
                .await;
            if let Some(oldest) = oldest {
                let _ = store.purge(oldest).await;
            }
        });
    }

    fn replay(&mut self, _: &[Key], number: u64) -> InsertResult {
        let key = at(&self.keys, number);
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

fn idempotency_key(key: &Key) -> IdempotencyKey {
    IdempotencyKey::new(key.name()).expect("a valid key")
}

fn entry() -> IdempotencyEntry<idempotent::entry::Processing> {
    IdempotencyEntry::new(Fingerprint::new(7), DAY)
}

fn response() -> CachedResponse {
    CachedResponse::new(200, Metadata::default(), done())
}
