//! Calls on a `KeyStore` in any order, with any times. A second store that frees expired keys at
//! once, and is restored from its snapshot at every step, gives the same answers. Both keep the
//! limits.

use quorate_idempotency::KeyStore;
use quorate_idempotency_fuzz::{Caller, Input, small_store};

pub fn run(bytes: &[u8]) {
    let mut input = Input(bytes);
    let mut store = small_store(&mut input);
    let mut other = store.clone();
    let mut caller = Caller::default();
    let mut other_caller = Caller::default();
    while !input.is_empty() {
        let call = caller.next(&mut input);
        let answer = caller.make(&mut store, &call);
        assert_eq!(other_caller.make(&mut other, &call), answer, "{call:?}");
        other.expire(other.now());
        other = KeyStore::restore(&other.snapshot()).expect("its own snapshot");
        assert_eq!(store.snapshot(), other.snapshot(), "{call:?}");
        let limits = store.limits();
        assert!(store.len() as u64 <= limits.keys);
        assert!(store.key_bytes() <= limits.key_bytes);
        assert!(store.response_bytes() <= limits.all_response_bytes);
        assert!(store.tombstones() <= limits.tombstones);
    }
}
