//! Bugs of lease holders.

use std::time::Duration;

use quorate_clocks::{Incarnation, Instant, LyingClock};
use quorate_leases::{
    Ask, Drift, EndReason, Fence, FencingToken, HolderConfig, HolderEvent, HolderRequest,
    LeaseHolder, Observer, Progress, Refusal, Standing,
};
use quorate_test_kit::{is_thorough, seeds};

use super::world::{MILLI, Network, SECOND, Truth, World, clock, read};

const TTL: Duration = Duration::from_secs(10);
const TOKEN: FencingToken = FencingToken(33);

pub(crate) fn at(millis: u64) -> Instant {
    Instant::from_millis(millis)
}

pub(crate) fn config() -> HolderConfig {
    HolderConfig {
        drift: Drift::NONE,
        margin: Duration::ZERO,
        ..HolderConfig::new(TTL)
    }
}

pub(crate) fn new_holder(config: HolderConfig, incarnation: Incarnation, seed: u64) -> LeaseHolder {
    LeaseHolder::new(config, incarnation, seed).expect("a sound configuration")
}

pub(crate) fn quick() -> Network {
    Network {
        slowest: 5 * MILLI,
        loses: 0,
    }
}

fn ask(holder: &mut LeaseHolder, now: Instant) -> HolderRequest {
    holder.poll_transmit(now).expect("it is time to ask")
}

fn begun(holder: &mut LeaseHolder) -> Standing {
    match holder.poll_event() {
        Some(HolderEvent::Acquired(standing) | HolderEvent::Resumed(standing)) => standing,
        other => panic!("nothing has begun: {other:?}"),
    }
}

fn ended(holder: &mut LeaseHolder) -> EndReason {
    match holder.poll_event() {
        Some(HolderEvent::Ended { why, .. }) => why,
        other => panic!("nothing has ended: {other:?}"),
    }
}

/// A holder whose request was granted immediately.
fn granted(config: HolderConfig, now: Instant) -> LeaseHolder {
    let mut holder = new_holder(config, Incarnation(1), 7);
    holder.acquire(now);
    let ticket = ask(&mut holder, now).ticket;
    assert!(holder.handle_granted(ticket, TOKEN, TTL, now));
    holder
}

/// Oban #1488, River #197: a holder continued although it was told that another one has the lease.
#[test]
fn a_renewal_after_a_takeover_ends_the_stretch_immediately() {
    for refusal in [Refusal::Held { remaining: TTL }, Refusal::Ended] {
        let mut holder = granted(config(), at(0));
        begun(&mut holder);
        let renewal = ask(&mut holder, at(4_000));
        assert!(matches!(renewal.ask, Ask::Renew { token: TOKEN, .. }));
        assert!(holder.handle_refused(renewal.ticket, refusal, at(4_001)));
        assert_eq!(holder.standing(at(4_001)), None);
        assert_eq!(ended(&mut holder), EndReason::Lost);
        // `Unavailable` does not mean that the lease is lost.
        let mut holder = granted(config(), at(0));
        let renewal = ask(&mut holder, at(4_000));
        holder.handle_refused(renewal.ticket, Refusal::Unavailable, at(4_001));
        assert!(holder.standing(at(4_001)).is_some());
    }
}

/// The first true time after `after` from which on `is_so` holds. It must hold a minute later.
fn first(after: Truth, is_so: impl Fn(Truth) -> bool) -> Truth {
    let mut not_yet = after;
    let mut so = after + 60 * SECOND;
    assert!(!is_so(not_yet) && is_so(so));
    while so - not_yet > 1 {
        let middle = not_yet + (so - not_yet) / 2;
        if is_so(middle) {
            so = middle;
        } else {
            not_yet = middle;
        }
    }
    so
}

/// The last true time at which the holder believes that it may act.
fn last_belief(holder: &LeaseHolder, clock: &LyingClock) -> Truth {
    first(0, |truth| holder.standing(read(clock, truth)).is_none()) - 1
}

/// Whether a holder with a slow clock still believes in its lease when a lock service with a fast
/// clock has freed it. The request takes no time, which is the worst case.
fn overlaps(bound: Drift, holders: u64, grantors: u64) -> bool {
    let config = HolderConfig {
        drift: bound,
        // A clock shows whole nanoseconds.
        margin: Duration::from_nanos(3),
        ..HolderConfig::new(TTL)
    };
    let slow = clock(900 * SECOND, -(holders as i32));
    let fast = clock(7 * SECOND, grantors as i32);
    let holder = granted(config, read(&slow, 0));
    let last = last_belief(&holder, &slow);
    let counted = read(&fast, last).since(read(&fast, 0));
    counted >= TTL
}

/// The holder stops first whatever the clocks do within the bound, and the bound is tight.
#[test]
fn drift_within_the_bound_keeps_two_holders_apart_and_a_percent_more_does_not() {
    for ppm in [1, 50, 100, 200, 600, 5_000, 100_000, 300_000] {
        let bound = Drift::from_ppm(ppm).unwrap();
        let ppb = u64::from(ppm) * 1_000;
        for holders in [0, ppb / 4, ppb / 2, ppb] {
            for grantors in [0, ppb / 3, ppb] {
                assert!(!overlaps(bound, holders, grantors), "{bound}");
            }
        }
        let worse = ppb * 101 / 100;
        assert!(overlaps(bound, worse, worse), "{bound} is not tight");
    }
}

/// `chronyd` slews a clock by up to 8.3 %.
#[test]
fn the_default_drift_keeps_two_holders_apart_while_ntp_slews_both_clocks() {
    let slewed = 83_333_000;
    assert!(!overlaps(HolderConfig::new(TTL).drift, slewed, slewed));
    assert!(overlaps(Drift::SLEWED, slewed, slewed));
}

/// `kube-leader-election` compares the time in the record with its own clock, and takes leases that
/// are held. client-go and DynamoDB's client count from when they saw the record.
#[test]
fn an_observer_counts_from_the_last_change_and_adds_the_drift() {
    for ppm in [0, 1, 100, 600, 100_000] {
        let drift = Drift::from_ppm(ppm).unwrap();
        let ppb = ppm as i32 * 1_000;
        // The holder counts the whole time to live on a slow clock, from when it sends its write.
        // The observer's clock is fast, and is an hour ahead.
        let holders = clock(0, -ppb);
        let observers = clock(3_600 * SECOND, ppb);
        let written = read(&holders, SECOND);
        let mut observer = Observer::new(drift);
        assert!(!observer.is_over(read(&observers, SECOND)));
        observer.handle_record(1, TTL, read(&observers, SECOND / 2));
        observer.handle_record(2, TTL, read(&observers, SECOND));
        // Seeing the same version again changes nothing.
        observer.handle_record(2, TTL, read(&observers, 3 * SECOND));
        let truth = first(SECOND, |truth| observer.is_over(read(&observers, truth)));
        let counted = read(&holders, truth).since(written);
        assert!(counted >= TTL, "{drift}: over after {counted:?}");
        // The observer does not wait longer than necessary.
        assert!(
            counted <= TTL + Duration::from_nanos(3),
            "{drift}: {counted:?}"
        );
    }
}

/// etcd's client counted from the answer. Here the answer takes longer than the lease lasts.
#[test]
fn a_grant_that_took_too_long_is_never_held() {
    let mut holder = new_holder(config(), Incarnation(1), 7);
    holder.acquire(at(0));
    let late = ask(&mut holder, at(0)).ticket;
    assert!(holder.handle_granted(late, TOKEN, TTL, at(10_000)));
    assert_eq!(holder.standing(at(10_000)), None);
    // There is not even an event.
    assert_eq!(holder.poll_event(), None);
    // The holder renews the grant, and holds it if that answer is in time.
    let renewal = ask(&mut holder, at(10_100));
    assert!(matches!(renewal.ask, Ask::Renew { token: TOKEN, .. }));
    assert!(holder.handle_renewed(renewal.ticket, TTL, at(12_000)));
    let standing = begun(&mut holder);
    assert_eq!(standing.safe.deadline(), at(20_100));
    assert_eq!(holder.standing(at(20_100)), None);

    // An answer that is in time by one nanosecond.
    let mut holder = new_holder(config(), Incarnation(1), 7);
    holder.acquire(at(0));
    let ticket = ask(&mut holder, at(0)).ticket;
    let last = Instant::from_nanos(at(10_000).as_nanos() - 1);
    holder.handle_granted(ticket, TOKEN, TTL, last);
    assert!(holder.standing(last).is_some() && holder.standing(at(10_000)).is_none());
}

/// The work was aborted in the gap, so a new stretch must begin.
#[test]
fn a_slow_renewal_leaves_a_gap_and_reports_it() {
    let mut holder = granted(config(), at(0));
    let before = begun(&mut holder);
    let renewal = ask(&mut holder, at(4_000));
    // The holder may act until the deadline, not in the gap, and again after the answer, until 4
    // s + 10 s.
    assert!(holder.standing(at(9_999)).is_some());
    assert_eq!(holder.standing(at(10_000)), None);
    assert!(holder.handle_renewed(renewal.ticket, TTL, at(10_500)));
    let after = holder.standing(at(10_500)).expect("it is held again");
    assert_eq!(after.token, before.token);
    assert!(after.stretch > before.stretch, "it went on in silence");
    // Both events come in order, even if nobody polled in between.
    assert_eq!(ended(&mut holder), EndReason::Lapsed);
    assert_eq!(holder.poll_event(), Some(HolderEvent::Resumed(after)));
    assert_eq!(holder.poll_event(), None);
    assert_eq!(holder.standing(at(14_000)), None);
}

/// M. Kleppmann, 2016: the pause comes between the check and the write. The margin covers the known
/// duration of a write. Only a fence helps against a pause.
#[test]
fn a_check_is_good_for_the_margin_and_no_longer() {
    let margin = Duration::from_millis(250);
    let config = HolderConfig { margin, ..config() };
    let holder = granted(config, at(0));
    let clock = clock(0, 0);
    let checked = last_belief(&holder, &clock);
    let effect = read(&clock, checked).saturating_add(margin);
    assert!(effect < at(10_000), "the margin is spent at {effect}");

    // An operation of two seconds has to start two seconds earlier.
    let safe = holder.standing(at(0)).unwrap().safe;
    let guarded = safe.guarded(Duration::from_secs(2));
    assert!(guarded.is_safe(at(7_700)) && !guarded.is_safe(at(7_800)));
    assert!(safe.is_safe(at(7_800)));

    // A pause is longer than any margin: the write comes after that of the successor.
    assert!(safe.is_safe(at(9_000)));
    let mut fence = Fence::new();
    let successor = FencingToken(34);
    fence.raise(successor).unwrap();
    assert!(fence.check_and_raise(TOKEN).is_err());
}

/// A laptop sleeps. One clock counts that time, the other does not (Firezone #14143).
#[test]
fn a_suspension_that_one_clock_did_not_count_ends_the_stretch() {
    let mut holder = new_holder(config(), Incarnation(1), 7);
    holder.handle_clocks(at(0), at(500_000));
    holder.acquire(at(0));
    let first = ask(&mut holder, at(0));
    holder.handle_clocks(at(10), at(500_010));
    assert!(holder.handle_granted(first.ticket, TOKEN, TTL, at(10)));
    begun(&mut holder);
    let renewal = ask(&mut holder, at(4_000));
    // An hour passes, but the clock shows only one millisecond more.
    holder.handle_clocks(at(4_001), at(4_104_001));
    assert_eq!(holder.standing(at(4_001)), None);
    assert_eq!(ended(&mut holder), EndReason::ClocksDisagree);
    // The renewal was sent before the jump, so its answer is ignored.
    assert!(!holder.handle_renewed(renewal.ticket, TTL, at(4_002)));
    assert_eq!(holder.standing(at(4_002)), None);
    // Only a new grant starts a new stretch.
    let again = ask(&mut holder, at(4_200));
    let (Ask::Acquire { request: old, .. }, Ask::Acquire { request: new, .. }) =
        (first.ask, again.ask)
    else {
        panic!("{:?}", again.ask);
    };
    assert_ne!(old, new);
    assert!(holder.handle_granted(again.ticket, FencingToken(34), TTL, at(4_201)));
    assert_eq!(begun(&mut holder).token, FencingToken(34));
    // A difference within the bounds is not a suspension.
    holder.handle_clocks(at(5_000), at(4_105_050));
    assert!(holder.standing(at(5_000)).is_some());

    // The same in a simulated world, where another holder takes over meanwhile.
    let mut world = World::new(1, quick());
    for _ in 0..2 {
        let player = world.add(config(), 0);
        world.players[player].other = Some(clock(SECOND, 0));
    }
    world.run(2 * SECOND, MILLI);
    let sleeper = usize::from(!world.believes(0));
    assert!(world.believes(sleeper));
    world.sleep_uncounted(sleeper, 15 * SECOND);
    world.run(20 * SECOND, MILLI);
    assert!(world.believes(1 - sleeper));
}

/// Each suspension is shorter than the tolerance, but together they are longer.
#[test]
fn many_short_suspensions_also_end_the_stretch() {
    let config = config();
    let tolerance = config.clock_tolerance.as_millis() as u64;
    let mut holder = new_holder(config, Incarnation(1), 7);
    holder.handle_clocks(at(0), at(0));
    holder.acquire(at(0));
    let ticket = ask(&mut holder, at(0)).ticket;
    holder.handle_granted(ticket, TOKEN, TTL, at(0));
    let short = tolerance * 2 / 3;
    holder.handle_clocks(at(1_000), at(1_000 + short));
    assert!(holder.standing(at(1_000)).is_some());
    holder.handle_clocks(at(2_000), at(2_000 + 2 * short));
    assert_eq!(holder.standing(at(2_000)), None);
}

/// A suspension of a tenth of a second is tolerated, but shortens the lease.
#[test]
fn a_tolerated_suspension_shortens_the_lease() {
    let mut holder = new_holder(config(), Incarnation(1), 7);
    holder.handle_clocks(at(0), at(70_000));
    holder.acquire(at(0));
    let ticket = ask(&mut holder, at(0)).ticket;
    // The suspension comes before the answer, or after it.
    holder.handle_clocks(at(100), at(70_200));
    holder.handle_granted(ticket, TOKEN, TTL, at(100));
    let deadline = |holder: &LeaseHolder| holder.standing(at(100)).map(|it| it.safe.deadline());
    assert_eq!(deadline(&holder), Some(at(9_900)));
    holder.handle_clocks(at(1_000), at(71_150));
    assert_eq!(deadline(&holder), Some(at(9_850)));
    // If the other clock counts less, nothing changes.
    holder.handle_clocks(at(2_000), at(71_950));
    assert_eq!(deadline(&holder), Some(at(10_000)));
    // The lease can end immediately.
    holder.handle_clocks(at(9_800), at(80_000));
    assert_eq!(holder.standing(at(9_800)), None);
    assert_eq!(deadline(&holder), None);
}

/// Two machines were restored from one snapshot, and both believe to be the holder (Firecracker
/// #5575).
#[test]
fn after_a_restore_the_holder_neither_acts_nor_releases() {
    let mut original = granted(config(), at(0));
    begun(&mut original);
    let renewal = ask(&mut original, at(4_000));
    let mut clone = original.clone();
    clone.handle_disruption(Incarnation(99), at(4_100));
    assert_eq!(clone.standing(at(4_100)), None);
    assert_eq!(ended(&mut clone), EndReason::Disrupted);
    clone.handle_stopped(u64::MAX, at(4_100));
    assert!(!clone.handle_renewed(renewal.ticket, TTL, at(4_101)));
    // Requests of the clone do not touch the lease of the original, and are not retries of it.
    let mut now = at(4_101);
    for _ in 0..20 {
        now = now + Duration::from_millis(500);
        if let Some(request) = clone.poll_transmit(now) {
            let Ask::Acquire { request: id, .. } = request.ask else {
                panic!("a clone sent {:?}", request.ask);
            };
            assert_eq!(id.incarnation, Incarnation(99));
        }
    }
    assert!(original.handle_renewed(renewal.ticket, TTL, at(4_200)));
    assert!(original.standing(at(13_999)).is_some());

    // The snapshot was taken while a request was running, and both machines get the answer.
    let mut original = new_holder(config(), Incarnation(1), 7);
    original.acquire(at(0));
    let asked = ask(&mut original, at(0)).ticket;
    let mut clone = original.clone();
    clone.handle_disruption(Incarnation(99), at(5));
    assert!(original.handle_granted(asked, TOKEN, TTL, at(10)));
    assert!(!clone.handle_granted(asked, TOKEN, TTL, at(10)));
    let request = ask(&mut clone, at(200));
    assert!(matches!(request.ask, Ask::Acquire { .. }), "{request:?}");
}

/// After that the clock can be wrong by any amount.
#[test]
fn a_clock_that_goes_back_ends_the_stretch() {
    let mut holder = granted(config(), at(60_000));
    begun(&mut holder);
    // A small step back is tolerated: two threads may have read the clock at the same time. But the
    // clock may also have counted ten milliseconds twice, so the lease gets shorter.
    holder.handle_timeout(at(59_990));
    let deadline =
        |holder: &LeaseHolder, now| holder.standing(at(now)).map(|it| it.safe.deadline());
    assert_eq!(deadline(&holder, 60_000), Some(at(69_990)));
    // The step shortens the lease only if the request was sent before it.
    let before = ask(&mut holder, at(65_000)).ticket;
    holder.handle_timeout(at(64_970));
    holder.handle_timeout(at(64_960));
    assert!(holder.handle_renewed(before, TTL, at(65_010)));
    assert_eq!(deadline(&holder, 65_010), Some(at(74_960)));
    holder.handle_timeout(at(70_000));
    let after = ask(&mut holder, at(69_980)).ticket;
    assert!(holder.handle_renewed(after, TTL, at(70_010)));
    assert_eq!(deadline(&holder, 70_010), Some(at(79_980)));
    holder.handle_timeout(at(1_000));
    assert_eq!(holder.standing(at(60_000)), None);
    assert_eq!(ended(&mut holder), EndReason::ClockWentBack);
    // The holder continues with the new time, and does not wait for a minute.
    let again = ask(&mut holder, at(1_500));
    assert!(matches!(again.ask, Ask::Acquire { .. }));
    assert!(holder.handle_granted(again.ticket, FencingToken(34), TTL, at(1_600)));
    assert_eq!(begun(&mut holder).safe.deadline(), at(11_500));
}

/// Ongaro's dissertation, figure 6.2: a client is locked out by its own request, because the answer
/// was lost.
#[test]
fn a_retry_is_the_same_request_with_a_new_ticket() {
    let mut holder = new_holder(config(), Incarnation(1), 7);
    holder.acquire(at(0));
    let first = ask(&mut holder, at(0));
    let second = ask(&mut holder, at(3_000));
    assert_eq!(first.ask, second.ask);
    assert_ne!(first.ticket, second.ticket);
    // The late answer to the first attempt counts from the first attempt.
    assert!(holder.handle_granted(first.ticket, TOKEN, TTL, at(3_500)));
    assert_eq!(
        holder.standing(at(3_500)).unwrap().safe.deadline(),
        at(10_000)
    );
    // A repeated answer is ignored.
    assert!(!holder.handle_granted(first.ticket, TOKEN, TTL, at(3_600)));
    // The answer to the second attempt says how much time is left.
    let left = Duration::from_millis(6_900);
    assert!(holder.handle_granted(second.ticket, TOKEN, left, at(3_700)));
    let deadline = holder.standing(at(3_700)).unwrap().safe.deadline();
    assert_eq!(deadline, at(10_000));
    // Answers to renewals come in the wrong order. The latest deadline counts.
    let third = ask(&mut holder, at(6_000));
    let fourth = ask(&mut holder, at(7_000));
    assert!(holder.handle_renewed(fourth.ticket, TTL, at(7_100)));
    assert!(holder.handle_renewed(third.ticket, TTL, at(7_200)));
    let deadline = holder.standing(at(7_200)).unwrap().safe.deadline();
    assert_eq!(deadline, at(17_000));
    // An answer without a request is ignored.
    assert!(!holder.handle_renewed(quorate_leases::Ticket(1_000), TTL, at(7_300)));

    // With a lock service: the first answer is lost, and the retry gets the same grant.
    let mut world = World::new(2, quick());
    let player = world.add(config(), 0);
    world.network.slowest = 3_600 * SECOND;
    world.network.loses = 1;
    world.run(5 * MILLI, MILLI);
    world.network = quick();
    world.run(2 * SECOND, MILLI);
    assert!(world.believes(player));
}

/// CURATOR-62: a client gave up while it waited, was granted the lease, and blocked it for
/// everybody.
#[test]
fn a_late_grant_is_released() {
    let mut holder = new_holder(config(), Incarnation(1), 7);
    holder.acquire(at(0));
    let ticket = ask(&mut holder, at(0)).ticket;
    holder.release(at(100));
    assert!(holder.handle_granted(ticket, TOKEN, TTL, at(200)));
    assert_eq!(holder.standing(at(200)), None);
    assert_eq!(holder.poll_event(), None);
    let given_back = ask(&mut holder, at(200));
    assert_eq!(given_back.ask, Ask::Release { token: TOKEN });
    assert!(holder.handle_released(given_back.ticket, at(201)));
    assert_eq!(holder.poll_transmit(at(60_000)), None);
    assert_eq!(holder.poll_timeout(), None);
}

/// LavinMQ #2151: the heartbeat was healthy while the disk hung.
#[test]
fn a_holder_without_progress_releases_the_lease() {
    let config = HolderConfig {
        progress_within: Some(Duration::from_secs(3)),
        ..config()
    };
    let mut world = World::new(3, quick());
    let worker = world.add(config, 0);
    for mark in 1..=20 {
        world.run(SECOND, 5 * MILLI);
        let now = world.now(worker);
        let holder = &mut world.players[worker].holder;
        holder.handle_progress(Progress(mark), now);
        assert!(holder.standing(now).is_some(), "it works");
    }
    // From here on it reports the same progress again and again.
    world.players[worker].stops = false;
    for _ in 0..10 {
        world.run(SECOND / 2, 5 * MILLI);
        let now = world.now(worker);
        let holder = &mut world.players[worker].holder;
        holder.handle_progress(Progress(20), now);
    }
    assert!(!world.believes(worker));
    let stalled = world.players[worker].events.last();
    assert!(matches!(
        stalled,
        Some(HolderEvent::Ended {
            why: EndReason::Stalled,
            ..
        })
    ));
    // The work has not stopped, so the lease is not released. But it is not renewed, and another
    // holder gets it.
    let other = world.add(HolderConfig::new(TTL), 0);
    world.run(4 * SECOND, 5 * MILLI);
    assert!(!world.believes(other), "it was given back while work ran");
    world.run(10 * SECOND, 5 * MILLI);
    assert!(world.believes(other));
    // It does not acquire the lease again by itself.
    assert!(!world.players[worker].holder.is_wanted());
}

/// Kubernetes' client, PR #139991: the lease was released before the work had stopped.
#[test]
fn the_lease_is_released_after_the_work_has_stopped() {
    let mut holder = granted(config(), at(0));
    let standing = begun(&mut holder);
    holder.release(at(1_000));
    assert_eq!(holder.standing(at(1_000)), None);
    assert_eq!(holder.poll_transmit(at(1_000)), None, "work may still run");
    assert_eq!(ended(&mut holder), EndReason::Released);
    assert_eq!(holder.poll_transmit(at(1_500)), None, "work may still run");
    holder.handle_stopped(standing.stretch, at(2_000));
    let lost = ask(&mut holder, at(2_000));
    assert_eq!(lost.ask, Ask::Release { token: TOKEN });
    // The answer is lost, so the release is repeated, until the lease must have expired.
    let retry = ask(&mut holder, at(2_500));
    assert_eq!(lost.ask, retry.ask);
    assert!(holder.handle_released(retry.ticket, at(2_600)));
    assert_eq!(holder.poll_timeout(), None);

    // If nobody reports that the work has stopped, the lease expires.
    let mut holder = granted(config(), at(0));
    begun(&mut holder);
    holder.release(at(1_000));
    holder.handle_timeout(at(11_000));
    assert_eq!(holder.poll_transmit(at(11_000)), None);
    assert_eq!(holder.poll_timeout(), None);
}

/// Holders and a lock service whose clocks drift as far as allowed, a bad network that is sometimes
/// cut, pauses, suspensions, and holders that give up. A holder never believes that it may act when
/// the lock service has freed the lease.
#[test]
fn random_schedules_keep_holders_apart() {
    let mut held = 0;
    for seed in seeds(0..24) {
        held += random_schedule(seed, 30);
    }
    if is_thorough() {
        assert!(held > 1_000, "the lease was hardly ever held: {held}");
    }
}

/// Runs one schedule. Returns in how many tenths of a second somebody held the lease.
pub(crate) fn random_schedule(seed: u64, seconds: u64) -> usize {
    let loses = [0, 3, 8, 30][seed as usize % 4];
    let slowest = [5, 100, 400, 2_000][seed as usize / 4 % 4] * MILLI;
    let mut world = World::new(seed, Network { slowest, loses });
    let ppb = 50_000_000;
    world.grantor = clock(77 * SECOND, [0, ppb, -ppb][seed as usize % 3]);
    let config = HolderConfig {
        drift: Drift::from_ppm(50_000).unwrap(),
        // The time between two looks at the world, on a slow clock.
        margin: Duration::from_millis(11),
        clock_tolerance: Duration::from_millis(30),
        ..HolderConfig::new(Duration::from_secs(3))
    };
    for player in 0..2 {
        let number = world.add(config, [-ppb, 0, ppb][(seed as usize + player) % 3]);
        let other = world.random.next_u64() % 5 * SECOND;
        let ppb = [ppb, -ppb, 0][(seed as usize + player) % 3];
        world.players[number].other = Some(clock(other, ppb));
    }
    let mut held = 0;
    let mut cut = 0_u32;
    for _ in 0..seconds * 10 {
        cut = cut.saturating_sub(1);
        world.network.loses = if cut > 0 { 1 } else { loses };
        world.run(100 * MILLI, 10 * MILLI);
        held += usize::from(world.believes(0) || world.believes(1));
        let player = world.random.index(2);
        match world.random.below(60) {
            0 => world.pause(player, SECOND),
            1 => {
                let long = world.random.below(5 * SECOND);
                world.pause(player, long);
            }
            2 => {
                let long = 100 * MILLI + world.random.below(5 * SECOND);
                world.sleep_uncounted(player, long);
            }
            3 => {
                let now = world.now(player);
                world.players[player].holder.release(now);
            }
            4 => {
                let incarnation = Incarnation(world.random.next_u64());
                let now = world.now(player);
                let holder = &mut world.players[player].holder;
                holder.handle_disruption(incarnation, now);
            }
            // The network is cut for longer than a lease lasts.
            5 => cut = 50,
            _ => {
                let now = world.now(player);
                world.players[player].holder.acquire(now);
            }
        }
    }
    held
}

/// rslock 0.10 renews half a second before the end: without a pause, if the lease is no longer than
/// that.
#[test]
fn tiny_leases_and_refusals_do_not_make_a_hot_loop() {
    let tiny = HolderConfig {
        min_pause: Duration::from_millis(5),
        ..HolderConfig::new(Duration::from_millis(40))
    };
    let pauses = |asked: &[Truth], min: Truth| {
        for pair in asked.windows(2) {
            let pause = pair[1] - pair[0];
            assert!(pause >= min, "{pause} ns between two requests");
        }
        asked.len()
    };
    // The lease is tiny, or somebody else holds it, or each answer comes too late, or there are no
    // answers.
    for slowest in [0, 2 * MILLI, 60 * MILLI] {
        for loses in [0, 1] {
            let mut world = World::new(5, Network { slowest, loses });
            world.add(tiny, 0);
            world.add(tiny, 0);
            for _ in 0..2_000 {
                world.step(MILLI);
            }
            for player in &world.players {
                let asked = pauses(&player.asked, 5 * MILLI);
                assert!((20..=400).contains(&asked), "{asked}");
            }
        }
    }
    // A lock service that answers immediately that the grant has ended.
    for refusal in [
        Refusal::Ended,
        Refusal::Unavailable,
        Refusal::Held {
            remaining: Duration::ZERO,
        },
    ] {
        let mut holder = new_holder(config(), Incarnation(1), 7);
        holder.acquire(at(0));
        let mut asked = Vec::new();
        for millis in 0..3_000 {
            for _ in 0..3 {
                let Some(request) = holder.poll_transmit(at(millis)) else {
                    break;
                };
                asked.push(millis * MILLI);
                holder.handle_refused(request.ticket, refusal, at(millis));
            }
        }
        assert!(pauses(&asked, 100 * MILLI) > 2);
    }
}

/// Nobody answers. The attempts get rarer, and then more frequent towards the end of the lease.
#[test]
fn retries_fit_into_the_rest_of_the_lease() {
    for seed in seeds(0..20) {
        let config = HolderConfig {
            max_pause: Duration::from_secs(60),
            ..config()
        };
        let mut holder = new_holder(config, Incarnation(1), seed);
        holder.acquire(at(0));
        let ticket = ask(&mut holder, at(0)).ticket;
        holder.handle_granted(ticket, TOKEN, TTL, at(0));
        let mut asked = Vec::new();
        for millis in 0..10_000 {
            asked.extend(holder.poll_transmit(at(millis)).map(|_| millis));
        }
        assert!((2_400..=3_300).contains(&asked[0]), "{asked:?}");
        assert!((6..40).contains(&asked.len()), "{asked:?}");
        assert!(*asked.last().unwrap() > 9_500, "{asked:?}");
        // When the lease is lost, the attempts get rare, but never stop.
        let mut after = Vec::new();
        for millis in (10_000..300_000).step_by(10) {
            after.extend(holder.poll_transmit(at(millis)).map(|_| millis));
        }
        assert!((5..40).contains(&after.len()), "{after:?}");
    }
}

/// A thousand holders that got their leases at the same moment do not all renew at the same moment.
#[test]
fn renewals_are_spread() {
    let mut tenths = [0; 100];
    for seed in 0..1_000 {
        let mut holder = new_holder(config(), Incarnation(1), seed);
        holder.acquire(at(0));
        let ticket = ask(&mut holder, at(0)).ticket;
        holder.handle_granted(ticket, TOKEN, TTL, at(0));
        let due = holder.poll_timeout().unwrap().as_nanos();
        tenths[(due / (SECOND / 10)) as usize] += 1;
    }
    let fullest = tenths.iter().max().unwrap();
    assert!(*fullest < 250, "{fullest} of 1,000 in a tenth of a second");
}
