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

/// A leader that has run for a week finishes a key. Each leader applies `ticks` ticks, and crashes
/// just before the next one. Returns for how long the key has lasted.
fn lifetime_under_crashes(mut ticks: impl FnMut() -> u64) -> Duration {
    let mut store = KeyStore::new(Limits::default());
    let mut clock = LogClock::resume(&[&store], EVERY, OWN);
    let mut start = OWN + DAY * 7;
    finish_key(&mut store, clock.at(start));
    let mut lifetime = Duration::ZERO;
    while !store.is_empty() {
        let mut end = start;
        for _ in 0..ticks() {
            end = clock.next_tick(&[&store]).unwrap_or(end);
            LogClock::apply(&mut [&mut store], clock.at(end));
        }
        lifetime += clock.next_tick(&[&store]).unwrap_or(end).since(start);
        start = OWN;
        clock = LogClock::resume(&[&store], EVERY, start);
    }
    lifetime
}

#[test]
fn changes_of_leader_make_a_finished_key_last_up_to_three_times_as_long() {
    // The first leader loses a long interval, and each later one half of its time.
    let lifetimes = (0..25).map(|first| {
        let mut first = Some(first);
        lifetime_under_crashes(|| first.take().unwrap_or(1))
    });
    let longest = lifetimes.max().unwrap();
    assert!((DAY * 5 / 2..=DAY * 3).contains(&longest), "{longest:?}");
    for seed in 0..200 {
        let mut random = SplitMix64::new(seed);
        let lifetime = lifetime_under_crashes(|| 1 + random.below(16));
        assert!(lifetime <= DAY * 3, "seed {seed}: {lifetime:?}");
    }
}

#[test]
fn a_new_attempt_moves_a_distant_tick_forward() {
    let mut store = KeyStore::new(Limits::default());
    let clock = KeyClock::resume(store.now(), OWN);
    let mut own = OWN + DAY * 7;
    finish_key(&mut store, clock.at(own));
    while let due = clock
        .next_tick(&store, EVERY)
        .expect("one interval is long")
        && due < own + HOUR
    {
        own = due;
        store.expire(clock.at(own));
    }
    let key = Key::new("bob", "lunch").unwrap();
    let claim = store.claim(clock.at(own), Request::new(&key, Fingerprint(1)));
    assert!(matches!(claim, Ok(Claim::Run(_))));
    assert_eq!(clock.next_tick(&store, EVERY), Some(own + EVERY));
}

/// Each replica adds the sessions to a snapshot of another time, and applies the rest of the log.
#[test]
fn a_new_table_gets_the_same_time_on_all_replicas() {
    let log = [1, 2, 3].map(|hours| Instant::ORIGIN + HOUR * hours);
    for in_snapshot in 0..log.len() {
        let mut keys = KeyStore::new(Limits::default());
        for time in &log[..in_snapshot] {
            LogClock::apply(&mut [&mut keys], *time);
        }
        let mut sessions = ClientSessions::new(SessionLimits::default());
        for time in &log[in_snapshot..] {
            LogClock::apply(&mut [&mut keys, &mut sessions], *time);
            assert_eq!(sessions.now(), *time, "{in_snapshot} in the snapshot");
        }
    }
}

#[test]
fn a_table_with_entries_at_time_zero_keeps_its_offset() {
    let mut keys = KeyStore::new(Limits::default());
    keys.expire(Instant::ORIGIN + DAY);
    let mut sessions = ClientSessions::new(SessionLimits::default());
    sessions.open(Instant::ORIGIN).unwrap();
    let time = keys.now() + EVERY;
    LogClock::apply(&mut [&mut keys, &mut sessions], time);
    assert_eq!(sessions.now(), Instant::ORIGIN + EVERY);
}
