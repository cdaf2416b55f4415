//! `KeyClock`.

use std::time::Duration;

use quorate_clocks::ManualClock;
use quorate_idempotency::{
    Claim, ClaimError, Fingerprint, Instant, Key, KeyClock, KeyStore, Limits, Request, WallTime,
};

const HOUR: Duration = Duration::from_secs(3_600);

/// A machine that was started a minute ago, in 2023.
fn machine() -> ManualClock {
    ManualClock::new(Instant::from_millis(60_000))
        .with_wall(WallTime::from_millis(1_700_000_000_000))
}

fn clock_from_1970(machine: &ManualClock) -> KeyClock {
    KeyClock::resume(
        Instant::from_nanos(machine.wall().as_nanos()),
        machine.now(),
    )
}

fn key(made: WallTime) -> Key {
    let millis = made.as_millis();
    let name = format!(
        "{:08x}-{:04x}-7cc3-98c4-dc0c0c07398f",
        millis >> 16,
        millis & 0xffff
    );
    Key::new("tenant", &name).unwrap()
}

fn claim(store: &mut KeyStore, now: Instant, made: WallTime) -> Result<Claim, ClaimError> {
    let key = key(made);
    let born_at = Instant::from_nanos(key.born_at().unwrap().as_nanos());
    store.claim(now, Request::new(&key, Fingerprint(1)).born_at(born_at))
}

#[test]
fn a_key_that_was_just_made_runs_and_an_old_one_does_not() {
    let mut machine = machine();
    let clock = clock_from_1970(&machine);
    let mut store = KeyStore::new(Limits::default());
    let first = machine.wall();
    for _ in 0..48 {
        let fresh = claim(&mut store, clock.at(machine.now()), machine.wall());
        assert!(matches!(fresh, Ok(Claim::Run(_))), "{fresh:?}");
        machine.advance(HOUR);
    }
    let made = first.saturating_sub(HOUR);
    let old = claim(&mut store, clock.at(machine.now()), made);
    assert!(matches!(old, Ok(Claim::TooOld { .. })), "{old:?}");
    let made = machine.wall().saturating_add(HOUR);
    let early = claim(&mut store, clock.at(machine.now()), made);
    assert!(matches!(early, Err(ClaimError::BornInTheFuture { .. })));
}

#[test]
fn setting_the_wall_clock_moves_no_deadline() {
    let mut machine = machine();
    let clock = clock_from_1970(&machine);
    let before = clock.at(machine.now());
    machine.set_wall(WallTime::from_millis(0));
    machine.advance(HOUR);
    assert_eq!(clock.at(machine.now()).since(before), HOUR);
}

#[test]
fn a_key_without_a_creation_time_has_no_age() {
    let mut store = KeyStore::new(Limits::default());
    let key = Key::new("tenant", "order-4711").unwrap();
    let request = Request::new(&key, Fingerprint(1)).aged_at(machine().wall());
    assert!(matches!(
        store.claim(Instant::MAX, request),
        Ok(Claim::Run(_))
    ));
}
