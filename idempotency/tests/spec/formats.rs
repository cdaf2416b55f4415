//! The release 0.1.4 (commit 9e6d4f55) wrote the snapshots in `format-0.1.4`, which never change.
//!
//! They have version 5, and come from `snapshot` and `snapshot_without_settings` of one store with
//! the default settings. At its time [`SAVED`], it completed two requests with `aged_at` of
//! [`DATE`]. The key `dated` was born at that date, and `undated` has no creation time.

use quorate_idempotency::{
    Bytes, Claim, Fingerprint, Instant, Key, KeyStore, Limits, Policy, Request, WallTime,
};

// All times are in seconds.
const DAY: u64 = 86_400;
const SAVED: u64 = 30 * DAY;
const DATE: u64 = 1_700_000_000;

fn at(seconds: u64) -> Instant {
    Instant::from_millis(seconds * 1_000)
}

/// A request whose client and server agree on the date `born`.
fn claim(store: &mut KeyStore, now: u64, name: &str, born: Option<u64>) -> Claim {
    let key = Key::new("shop", name).unwrap();
    let request = Request::new(&key, Fingerprint(1));
    let request = born.map_or(request, |born| request.born_at(at(born)));
    let wall = WallTime::from_millis(born.unwrap_or(DATE) * 1_000);
    store.claim(at(now), request.aged_at(wall)).unwrap()
}

#[test]
fn a_store_of_0_1_4_keeps_its_answers_and_its_date() {
    let whole = Bytes::from_static(include_bytes!("../format-0.1.4/aged.snapshot"));
    let bare = include_bytes!("../format-0.1.4/aged-without-settings.snapshot");
    let bare = Bytes::from_static(bare);
    for store in [
        KeyStore::restore(&whole),
        KeyStore::restore_with(&bare, Limits::default(), Policy::default()),
    ] {
        let store = &mut store.unwrap();
        assert_eq!((store.now(), store.len()), (at(SAVED), 2));
        for (name, born) in [("dated", Some(DATE)), ("undated", None)] {
            let retry = claim(store, SAVED + DAY - 1, name, born);
            assert_eq!(retry, Claim::Replay("paid".into()));
        }

        // Only a store that knows the date can forget `dated`, and still refuse its retry.
        let later = SAVED + 2 * DAY;
        store.expire(at(later));
        assert!(store.is_empty());
        let retry = claim(store, later, "dated", Some(DATE));
        assert!(matches!(retry, Claim::TooOld { .. }), "{retry:?}");
        let new = claim(store, later, "new", Some(DATE + 2 * DAY));
        assert!(matches!(new, Claim::Run(_)), "{new:?}");
    }
}
