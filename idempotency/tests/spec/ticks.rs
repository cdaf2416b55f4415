//! How many ticks a store asks for, and one logged time for several tables.

use std::time::Duration;

use quorate_clocks::{Expiring, SplitMix64};
use quorate_idempotency::{
    Claim, Class, ClientSessions, Fingerprint, Instant, Key, KeyClock, KeyStore, Limits, LogClock,
    Request, SessionLimits,
};

const EVERY: Duration = Duration::from_secs(10);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(24 * 3_600);
const OWN: Instant = Instant::from_millis(500);

fn key() -> Key {
    Key::new("ann", "rent").unwrap()
}

fn finish_key(store: &mut KeyStore, now: Instant) {
    let key = key();
    let Ok(Claim::Run(attempt)) = store.claim(now, Request::new(&key, Fingerprint(1))) else {
        panic!("the key is new")
    };
    let completed = store.complete(now, &key, attempt.token, Class::Success, "paid".into());
    completed.unwrap();
}

/// Ticks until the store is empty. Returns the seconds before each tick.
fn intervals(store: &mut KeyStore, clock: KeyClock) -> Vec<u64> {
    let mut intervals = Vec::new();
    while let Some(due) = clock.next_tick(store, EVERY) {
        intervals.push(clock.at(due).since(store.now()).as_secs());
        store.expire(clock.at(due));
    }
    assert!(store.is_empty());
    intervals
}

#[test]
fn a_finished_key_needs_few_ticks_and_is_freed_in_time() {
    for seed in 0..200 {
        let mut random = SplitMix64::new(seed);
        let mut store = KeyStore::new(Limits::default());
        store.expire(Instant::from_nanos(random.below(1 << 61)));
        let clock = KeyClock::resume(store.now(), OWN);
        let uptime = Duration::from_secs(random.below(1 << (seed % 26)));
        let finished = clock.at(OWN + uptime);
        finish_key(&mut store, finished);
        let intervals = intervals(&mut store, clock);
        assert!(intervals.len() <= 25, "seed {seed}: {intervals:?}");
        let kept = store.now().since(finished);
        assert!((DAY..DAY + EVERY).contains(&kept), "seed {seed}: {kept:?}");
    }
}

#[test]
fn the_intervals_start_again_after_each_resume() {
    let mut store = KeyStore::new(Limits::default());
    finish_key(&mut store, Instant::ORIGIN);
    for now in [Instant::ORIGIN, Instant::ORIGIN + HOUR] {
        store.expire(now);
        let intervals = intervals(&mut store.clone(), KeyClock::resume(now, OWN));
        assert_eq!(intervals[..6], [10, 10, 20, 40, 80, 160]);
    }
}

#[test]
fn the_intervals_stay_short_while_an_attempt_runs_and_no_longer() {
    let mut store = KeyStore::new(Limits::default());
    let clock = KeyClock::resume(store.now(), OWN);
    let key = key();
    let request = Request::new(&key, Fingerprint(1)).lease(HOUR);
    let claim = store.claim(clock.at(OWN + DAY), request);
    assert!(matches!(claim, Ok(Claim::Run(_))));
    let intervals = intervals(&mut store, clock);
    let (running, abandoned) = intervals.split_at(360);
    assert_eq!(running, [10; 360]);
    assert!(abandoned.len() <= 25, "{abandoned:?}");
}

#[test]
fn an_idle_session_needs_few_ticks() {
    let mut sessions = ClientSessions::new(SessionLimits::default());
    let clock = KeyClock::resume(sessions.now(), OWN);
    sessions.open(clock.at(OWN)).unwrap();
    let mut ticks = 0;
    while let Some(due) = clock.next_session_tick(&sessions, EVERY) {
        sessions.expire(clock.at(due), 1);
        ticks += 1;
    }
    assert_eq!((ticks, sessions.now()), (10, Instant::ORIGIN + HOUR));
}

#[test]
fn a_tick_is_returned_once_and_again_if_it_was_lost() {
    let mut store = KeyStore::new(Limits::default());
    let mut clock = LogClock::resume(&[&store], EVERY, OWN);
    assert_eq!(clock.poll_tick(&[&store], OWN + DAY), None);
    finish_key(&mut store, clock.at(OWN));
    assert_eq!(clock.poll_tick(&[&store], OWN + EVERY / 2), None);
    for due in [OWN + EVERY, OWN + EVERY * 2] {
        assert_eq!(clock.next_tick(&[&store]), Some(due));
        assert_eq!(clock.poll_tick(&[&store], due), Some(clock.at(due)));
        assert_eq!(clock.poll_tick(&[&store], due + EVERY / 2), None);
    }
}

/// Each leader restores both tables, has a clock of its own, and crashes at a random time.
#[test]
fn one_logged_time_shortens_nothing_and_expires_everything_under_changing_leaders() {
    for seed in 0..quorate_test_kit::bound(40, 2_000) {
        let mut random = SplitMix64::new(seed);
        let [key_start, session_start] =
            [(); 2].map(|()| Instant::from_millis(random.below(1 << 40)));
        let mut keys = KeyStore::new(Limits::default());
        finish_key(&mut keys, key_start);
        let mut sessions = ClientSessions::new(SessionLimits::default());
        sessions.open(session_start).unwrap();
        let longest_life = 1_000 << random.below(7);
        let mut uptime = Duration::ZERO;
        while !keys.is_empty() {
            keys = KeyStore::restore(&keys.snapshot()).unwrap();
            sessions = ClientSessions::restore(&sessions.snapshot()).unwrap();
            let start = Instant::from_millis(random.below(1 << 40));
            let life = EVERY + Duration::from_secs(random.below(longest_life));
            let mut clock = LogClock::resume(&[&keys, &sessions], EVERY, start);
            loop {
                let tables: [&dyn Expiring; 2] = [&keys, &sessions];
                let Some(own) = clock.next_tick(&tables).filter(|due| *due <= start + life) else {
                    break;
                };
                let time = clock.poll_tick(&tables, own).unwrap();
                LogClock::apply(&mut [&mut sessions, &mut keys], time);
                let passed = keys.now().since(key_start);
                assert_eq!(sessions.now().since(session_start), passed, "seed {seed}");
                let truly_passed = uptime + own.since(start);
                assert!(passed <= truly_passed, "seed {seed}: shortened");
                assert!(passed * 2 >= truly_passed, "seed {seed}: too slow");
                assert_eq!(sessions.is_empty(), passed >= HOUR, "seed {seed}");
                assert_eq!(keys.is_empty(), passed >= DAY, "seed {seed}");
            }
            uptime += life;
            assert!(
                keys.is_empty() || uptime < DAY * 2,
                "seed {seed}: no expiry"
            );
        }
    }
}
