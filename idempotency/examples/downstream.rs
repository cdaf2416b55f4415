//! A payment that is charged by a bank. The server crashes after the charge, and the retry does not
//! charge again.
//!
//! The bank takes idempotency keys too. Every attempt at the payment sends it the same key,
//! [`Key::downstream`].

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_idempotency::{
    Attempt, Bytes, Claim, Class, Fingerprint, Instant, Key, KeyClock, KeyStore, Limits, Request,
};

/// Charges each key once.
#[derive(Default)]
struct Bank {
    charges: BTreeMap<String, u32>,
}

impl Bank {
    fn charge(&mut self, idempotency_key: String, euros: u32) {
        self.charges.entry(idempotency_key).or_insert(euros);
    }
}

/// The steps of the payment, for [`KeyStore::step`].
const CHARGED: u64 = 1;

fn charge(bank: &mut Bank, key: &Key, attempt: Attempt) {
    // An earlier attempt may have recorded the charge.
    if attempt.reached < CHARGED {
        bank.charge(key.downstream(CHARGED).to_string(), 900);
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // A simulated monotonic clock, which starts at zero in each process.
    let own = |seconds: u64| Instant::from_millis(1_000 * seconds);
    let mut store = KeyStore::new(Limits::default());
    let clock = KeyClock::resume(store.now(), own(0));
    let mut bank = Bank::default();
    let key = Key::new("tenant-7", "order-4711")?;
    let request = Request::new(&key, Fingerprint::of([("body", &b"900 EUR"[..])]))
        .lease(Duration::from_secs(10));

    let Claim::Run(first) = store.claim(clock.at(own(0)), request)? else {
        panic!("the key is new")
    };
    let saved = store.snapshot(); // before the work
    charge(&mut bank, &key, first);
    // The process crashes here, before it could record the step.
    let mut store = KeyStore::restore(&saved)?;
    let clock = KeyClock::resume(store.now(), own(0));

    // The client retries after the lease has expired. Whether the customer was charged is in doubt.
    let Claim::TakeOver(in_doubt) = store.claim(clock.at(own(10)), request)? else {
        panic!("the first attempt did not complete")
    };
    // Charging again is harmless, since the bank gets the same key.
    let second = in_doubt.accept();
    charge(&mut bank, &key, second);
    store.step(clock.at(own(11)), &key, second.token, CHARGED)?;

    let response = Bytes::from("paid");
    store.complete(
        clock.at(own(12)),
        &key,
        second.token,
        Class::Success,
        response.clone(),
    )?;
    assert_eq!(
        store.claim(clock.at(own(13)), request)?,
        Claim::Replay(response)
    );
    assert_eq!(bank.charges.values().sum::<u32>(), 900);
    println!("two attempts, one charge");
    Ok(())
}

#[test]
fn runs() {
    main().unwrap();
}
