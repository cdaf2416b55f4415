//! Keys, sessions and windows.

use std::hint::black_box;

use bytes::Bytes;
use quorate_benches::inputs::key;
use quorate_clocks::Instant;
use quorate_idempotency::{
    Claim, Class, ClientSessions, Fingerprint, Key, KeyStore, Limits, Policy, Request,
    SequenceWindow, SessionId, SessionLimits, SessionRequest, SharedClaim, SharedStore,
};

use super::Paths;

const KEYS: u64 = 10_000;

pub(crate) fn count(paths: &mut Paths) {
    keys(paths);
    sessions(paths);
    let mut window = SequenceWindow::<2>::new();
    let mut number = 0;
    paths.count("idempotency: SequenceWindow::observe", 1_000, || {
        number += 1;
        black_box(&mut window).observe(number)
    });
}

fn run(store: &mut KeyStore, now: Instant, key: &Key) {
    let Ok(Claim::Run(attempt)) = store.claim(now, Request::new(key, Fingerprint(7))) else {
        panic!("{key:?} is new");
    };
    store
        .complete(
            now,
            key,
            attempt.token,
            Class::Success,
            Bytes::from_static(b"done"),
        )
        .expect("nobody took over");
}

fn keys(paths: &mut Paths) {
    let keys: Vec<_> = (0..2 * KEYS).map(key).collect();
    let (old, new) = keys.split_at(KEYS as usize);
    let mut store = KeyStore::with_hash_secret(Limits::default(), [1, 2]);
    for key in old {
        run(&mut store, Instant::ORIGIN, key);
    }
    let mut new = new.iter();
    paths.count("idempotency: KeyStore, claim and complete", 1_000, || {
        let key = new.next().expect("one for each call");
        run(&mut store, Instant::from_millis(1), key);
    });
    paths.count("idempotency: KeyStore, replay", 1_000, || {
        let request = Request::new(&old[5_000], Fingerprint(7));
        store.claim(Instant::from_millis(2), black_box(request))
    });
    paths.count("idempotency: KeyStore::snapshot, 13,000 keys", 2, || {
        store.snapshot()
    });
    let snapshot = store.snapshot();
    paths.count("idempotency: KeyStore::restore, 13,000 keys", 2, || {
        KeyStore::restore(black_box(&snapshot))
    });
    let mut stores = vec![store; 3 * 2].into_iter();
    paths.count("idempotency: KeyStore::expire, 13,000 keys", 2, || {
        let mut store = stores.next().expect("one for each call");
        store.expire(Instant::MAX);
        store
    });

    let shared =
        SharedStore::new(Limits::default(), Policy::default(), 16).expect("sound settings");
    let mut keys = keys.iter();
    paths.count(
        "idempotency: SharedStore, claim and complete",
        1_000,
        || {
            let key = keys.next().expect("one for each call");
            let request = Request::new(key, Fingerprint(7));
            let Ok(SharedClaim::Run(attempt)) = shared.claim(Instant::ORIGIN, request) else {
                panic!("{key:?} is new");
            };
            let response = Bytes::from_static(b"done");
            attempt.complete(Instant::ORIGIN, Class::Success, response)
        },
    );
}

fn sessions(paths: &mut Paths) {
    let mut sessions = ClientSessions::new(SessionLimits::default());
    for _ in 0..1_000 {
        sessions.open(Instant::ORIGIN).expect("there is room");
    }
    let mut step = 0;
    paths.count("idempotency: ClientSessions, a request", 1_000, || {
        step += 1;
        let session = SessionId(1 + step * 617 % 1_000);
        let now = Instant::from_nanos(step);
        let request = SessionRequest {
            session,
            sequence: step,
            first_unacknowledged: step,
            fingerprint: None,
        };
        let _ = sessions.begin(now, &request).expect("an open session");
        sessions.complete(now, session, step, Bytes::from_static(b"done"))
    });
}
