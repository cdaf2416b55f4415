//! An HTTP handler for payments. A payment request that is retried runs once and gets the same
//! answer.

use quorate_idempotency::{
    Bytes, Claim, ClaimError, Class, Fingerprint, Instant, Key, KeyClock, KeyStore, Limits,
    Request, SystemClock,
};

struct Server {
    clock: SystemClock,
    key_clock: KeyClock,
    store: KeyStore,
    charged: u32,
}

impl Server {
    fn start(store: KeyStore) -> Self {
        let clock = SystemClock::new();
        Self {
            key_clock: KeyClock::resume(store.now(), clock.now()),
            clock,
            store,
            charged: 0,
        }
    }

    /// Answers `POST /payments` with a status and a body. `tenant` comes from the authentication,
    /// never from a header.
    fn post_payment(&mut self, tenant: &str, idempotency_key: &[u8], body: &[u8]) -> (u16, Bytes) {
        let key = match Key::parse_header(tenant, idempotency_key) {
            Ok(key) => key,
            Err(error) => return (400, error.to_string().into()),
        };
        let request =
            Request::new(&key, Fingerprint::of([("body", body)])).aged_at(SystemClock::wall());
        let attempt = match self.store.claim(self.now(), request) {
            Ok(Claim::Run(attempt)) => attempt,
            // The first attempt may have charged the customer before it crashed.
            // `examples/downstream.rs` shows what to do.
            Ok(Claim::TakeOver(_)) => return (500, "ask support whether you were charged".into()),
            Ok(Claim::Replay(response)) => return (201, response),
            Ok(Claim::AlreadyApplied) => return (204, Bytes::new()),
            Ok(Claim::InProgress { .. }) => return (409, "retry later".into()),
            Ok(Claim::Mismatch { .. }) => {
                return (422, "this key belongs to another payment".into());
            }
            Ok(Claim::TooOld { .. }) => return (410, "this key is too old".into()),
            Err(error @ ClaimError::Full { .. }) => return (503, error.to_string().into()),
            Err(error) => return (400, error.to_string().into()),
        };

        self.charged += 1;
        let response = Bytes::from(format!("receipt {}", self.charged));

        let now = self.now();
        match (self.store).complete(now, &key, attempt.token, Class::Success, response.clone()) {
            Ok(_) => (201, response),
            // The charge took longer than the lease, and another attempt took over.
            Err(error) => (500, error.to_string().into()),
        }
    }

    fn now(&self) -> Instant {
        self.key_clock.at(self.clock.now())
    }
}

fn main() {
    let mut server = Server::start(KeyStore::new(Limits::default()));
    let first = server.post_payment("tenant-7", b"\"order-4711\"", b"900 EUR");
    assert_eq!(first, (201, "receipt 1".into()));

    // The client did not get the answer, and sends the same request again.
    let retry = server.post_payment("tenant-7", b"\"order-4711\"", b"900 EUR");
    assert_eq!(retry, first);
    assert_eq!(server.charged, 1);

    // A bug in the client: the key of one payment is used for another.
    let (status, _) = server.post_payment("tenant-7", b"\"order-4711\"", b"5 EUR");
    assert_eq!(status, 422);

    // Other tenants may use the same key.
    let (status, _) = server.post_payment("tenant-8", b"\"order-4711\"", b"5 EUR");
    assert_eq!((status, server.charged), (201, 2));

    // The server restarts. A real one saves the snapshot together with each charge.
    let saved = server.store.snapshot();
    let mut server = Server::start(KeyStore::restore(&saved).expect("the snapshot is intact"));
    let retry = server.post_payment("tenant-7", b"\"order-4711\"", b"900 EUR");
    assert_eq!((retry, server.charged), (first, 0));
    println!("the payment ran once, and its retry got the same answer");
}

#[test]
fn runs() {
    main();
}
