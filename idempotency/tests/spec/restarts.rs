//! The recipe of `KeyClock`, with restarts, new leaders and wrong wall clocks.

use std::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_idempotency::{
    Claim, ClaimError, Class, ClientSessions, Fingerprint, Instant, Key, KeyClock, KeyStore,
    Limits, Policy, Request, SessionLimits, WallTime,
};

// All times are in seconds.
const HOUR: u64 = 3_600;
const DAY: u64 = 24 * HOUR;
const DECADES: u64 = 10_000 * DAY;
const START: u64 = 1_700_000_000;

fn at(seconds: u64) -> Instant {
    Instant::from_millis(seconds * 1_000)
}

/// Two replicas that apply the same calls.
struct Service {
    leader: KeyStore,
    follower: KeyStore,
    clock: KeyClock,
    own: Instant,
    true_time: u64,
    /// The true time, without the outages.
    uptime: u64,
}

impl Service {
    fn start(store: KeyStore) -> Self {
        Self {
            clock: KeyClock::resume(store.now(), at(0)),
            follower: store.clone(),
            leader: store,
            own: at(0),
            true_time: START,
            uptime: 0,
        }
    }

    /// The leader restarts from its snapshot, and the follower takes over.
    fn fail_over(&mut self, outage: u64, own: u64) {
        let restarted = KeyStore::restore(&self.leader.snapshot()).unwrap();
        assert_eq!(restarted, self.follower);
        self.leader = std::mem::replace(&mut self.follower, restarted);
        self.true_time += outage;
        self.own = at(own);
        self.clock = KeyClock::resume(self.leader.now(), self.own);
    }

    fn idle(&mut self, seconds: u64) {
        self.true_time += seconds;
        self.uptime += seconds;
        self.own = self.own + Duration::from_secs(seconds);
        while let Some(tick) = self
            .clock
            .next_tick(&self.leader, Duration::from_secs(HOUR))
            && tick <= self.own
        {
            self.leader.expire(self.clock.at(tick));
            // When a replica frees its memory must not matter.
            self.follower.expire_some(self.clock.at(tick), 0);
        }
    }

    fn pay(&mut self, name: &str, born: Option<u64>, wall: u64) -> Result<Claim, ClaimError> {
        let key = Key::new("shop", name).unwrap();
        let request = Request::new(&key, Fingerprint(1));
        let request = born.map_or(request, |born| request.born_at(at(born)));
        let request = request.aged_at(WallTime::from_millis(wall * 1_000));
        let now = self.clock.at(self.own);
        let [claim, other] = [&mut self.leader, &mut self.follower].map(|store| {
            let claim = store.claim(now, request);
            if let Ok(Claim::Run(attempt)) = claim {
                store
                    .complete(now, &key, attempt.token, Class::Success, "paid".into())
                    .unwrap();
            }
            claim
        });
        assert_eq!(claim, other);
        claim
    }

    /// Whether a new key runs, if the client's and the server's clock are both this far ahead.
    fn runs_new_key(&mut self, ahead: u64) -> bool {
        let time = self.true_time + ahead;
        let name = format!("{time}-{ahead}");
        matches!(self.pay(&name, Some(time), time), Ok(Claim::Run(_)))
    }
}

fn new_service() -> Service {
    Service::start(KeyStore::new(Limits::default()))
}

fn pick<T: Copy>(random: &mut SplitMix64, among: &[T]) -> T {
    among[random.index(among.len())]
}

fn story(seed: u64, limits: Limits, clients_lie: bool) {
    let random = &mut SplitMix64::new(seed);
    let has_room = limits == Limits::default();
    let mut store = KeyStore::new(limits);
    // A new store, one from `SystemClock`, and one that counts from 1970.
    store.expire(at(pick(random, &[0, 30 * DAY, START])));
    let mut service = Service::start(store);
    let mut paid = Vec::new();
    for term in 0..12 {
        let error =
            pick(random, &[0, 0, HOUR, DAY - 1, DAY, DECADES]) as i64 * pick(random, &[-1, 1]);
        for step in 0..4 {
            service.idle(pick(random, &[1, HOUR, 7 * HOUR, DAY - 1]));
            let wall = service.true_time.saturating_add_signed(error);
            let client = if clients_lie { wall } else { service.true_time };
            let born = pick(random, &[None, Some(client), Some(client - HOUR)]);
            let name = format!("{term}-{step}");
            match service.pay(&name, born, wall) {
                Ok(Claim::Run(_)) => paid.push((name, born, service.uptime)),
                refused => {
                    let is_misjudged = born.is_some() && (error != 0 || clients_lie);
                    assert!(is_misjudged || !has_room, "seed {seed}: {refused:?}");
                }
            }
            for (name, born, paid_at) in &paid {
                let is_retained = service.uptime < paid_at + DAY;
                if is_retained || born.is_some() {
                    let retry = service.pay(name, *born, wall);
                    assert!(
                        !matches!(retry, Ok(Claim::Run(_))),
                        "seed {seed}: {name} ran twice"
                    );
                    if is_retained && has_room {
                        assert_eq!(retry, Ok(Claim::Replay("paid".into())), "seed {seed}");
                    }
                }
            }
        }
        service.fail_over(
            pick(random, &[0, HOUR, 3 * DAY, 400 * DAY]),
            random.below(90 * DAY),
        );
    }
    if !clients_lie {
        service.idle(DAY + HOUR);
        assert!(service.runs_new_key(0), "seed {seed}");
        service.idle(DAY + 2 * HOUR);
        assert!(service.leader.is_empty(), "seed {seed}: keys do not expire");
    }
    let end = service.leader.keep_until();
    service.leader.expire(end);
    assert!(service.leader.is_empty(), "seed {seed}");
}

#[test]
fn no_wall_clock_loses_a_key_or_stops_expiry() {
    let small = Limits {
        keys: 2,
        tombstones: 2,
        ..Limits::default()
    };
    for seed in 0..quorate_test_kit::bound(12, 2_000) {
        for limits in [Limits::default(), small] {
            story(seed, limits, false);
            story(seed, limits, true);
        }
    }
}

#[test]
fn an_idle_store_that_restarts_often_forgets_its_keys() {
    let mut service = new_service();
    assert!(service.runs_new_key(0));
    for _ in 0..25 {
        assert_eq!(service.leader.len(), 1);
        service.idle(HOUR);
        service.fail_over(0, 0);
    }
    assert!(service.follower.is_empty());
}

#[test]
fn keys_expire_on_a_server_that_is_off_every_night() {
    let mut service = new_service();
    for _ in 0..30 {
        assert!(service.runs_new_key(0));
        service.idle(12 * HOUR);
        assert!(service.leader.len() <= 4);
        service.fail_over(12 * HOUR, 0);
    }
}

#[test]
fn a_date_that_client_and_server_both_got_wrong_can_be_corrected() {
    let mut service = new_service();
    for _ in 0..23 {
        assert!(service.runs_new_key(DECADES));
        service.idle(HOUR);
    }
    for _ in 0..5 {
        assert!(service.runs_new_key(0));
        service.idle(DAY + HOUR);
        assert_eq!(service.leader.len(), 23);
    }
}

#[test]
fn a_horizon_that_moved_ahead_waits_for_the_true_time() {
    let mut service = new_service();
    assert!(service.runs_new_key(3 * DAY));
    service.idle(DAY);
    assert!(!service.runs_new_key(0));
    service.idle(2 * DAY);
    assert!(service.runs_new_key(0));
}

#[test]
fn a_store_from_another_clock_keeps_its_keys() {
    for saved_at in [1, 30 * DAY, START, START + DECADES] {
        let mut store = KeyStore::new(Limits::default());
        let key = Key::new("shop", "order").unwrap();
        let Ok(Claim::Run(attempt)) = store.claim(at(saved_at), Request::new(&key, Fingerprint(1)))
        else {
            panic!("the key is new")
        };
        store
            .complete(
                at(saved_at),
                &key,
                attempt.token,
                Class::Success,
                "first".into(),
            )
            .unwrap();
        let mut service = Service::start(KeyStore::restore(&store.snapshot()).unwrap());
        service.idle(DAY - 1);
        assert_eq!(
            service.pay("order", None, START),
            Ok(Claim::Replay("first".into()))
        );
        service.idle(HOUR);
        assert!(service.leader.is_empty());
        assert_eq!(
            service.leader.snapshot()[0],
            3,
            "a store without a date keeps the version of its snapshots"
        );
    }
}

#[test]
fn a_restored_session_lasts_for_the_rest_of_its_time() {
    let mut sessions = ClientSessions::new(SessionLimits::default());
    let session = sessions.open(at(30 * DAY)).unwrap();
    for (own, is_open) in [(HOUR - 1, true), (HOUR, false)] {
        let mut sessions = ClientSessions::restore(&sessions.snapshot()).unwrap();
        let clock = KeyClock::resume(sessions.now(), at(0));
        assert_eq!(
            sessions.keep_alive(clock.at(at(own)), session, 0).is_ok(),
            is_open
        );
    }
}

#[test]
fn idle_sessions_end_on_a_server_that_restarts_often() {
    let every = Duration::from_secs(HOUR / 4);
    let mut sessions = ClientSessions::new(SessionLimits::default());
    sessions.open(at(30 * DAY)).unwrap();
    for own in [0, DAY, 5, 90 * DAY] {
        sessions = ClientSessions::restore(&sessions.snapshot()).unwrap();
        let clock = KeyClock::resume(sessions.now(), at(own));
        let tick = clock.next_session_tick(&sessions, every).unwrap();
        assert_eq!(tick, at(own) + every);
        sessions.expire(clock.at(tick), 1);
        let next = (!sessions.is_empty()).then_some(tick + every);
        assert_eq!(clock.next_session_tick(&sessions, every), next);
    }
    assert!(sessions.is_empty());
}

#[test]
fn the_offset_has_golden_bytes() {
    let mut service = new_service();
    assert!(service.runs_new_key(0));
    let offset = b"\x05\x00\x00\x2a\x36\xfe\x9c\x97\x17\x00\x00\x4f\x91\x94\x4e\x00\x00";
    let store = service.leader;
    for (bytes, version) in [
        (store.snapshot(), 3),
        (store.snapshot_without_settings(), 4),
    ] {
        assert_eq!(&bytes[..17], offset);
        assert_eq!(bytes[17], version);
        let restore = |bytes| KeyStore::restore_with(&bytes, Limits::default(), Policy::default());
        assert!((0..bytes.len()).all(|len| restore(bytes.slice(..len)).is_err()));
        assert!(restore([offset, &bytes[..]].concat().into()).is_err());
        assert_eq!(restore(bytes).as_ref(), Ok(&store));
    }
}

#[test]
fn the_order_of_born_at_and_aged_at_does_not_matter() {
    let wall = WallTime::from_millis(START * 1_000);
    for name in ["order", "017f22e2-79b0-7cc3-98c4-dc0c0c07398f"] {
        let key = Key::new("shop", name).unwrap();
        let plain = Request::new(&key, Fingerprint(1));
        let request = plain.aged_at(wall).born_at(at(START));
        let claim = KeyStore::new(Limits::default()).claim(at(0), request);
        assert!(matches!(claim, Ok(Claim::Run(_))), "{claim:?}");
        assert_eq!(request, plain.born_at(at(START)).aged_at(wall));
        if let Some(made) = key.born_at() {
            let explicit = plain.born_at(Instant::from_nanos(made.as_nanos()));
            assert_eq!(plain.aged_at(wall), explicit.aged_at(wall));
        }
    }
}
