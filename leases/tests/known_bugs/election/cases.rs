//! Bugs of elections.

use std::time::Duration;

use quorate_clocks::{Incarnation, Instant};
use quorate_leases::{
    Ask, Candidate, CandidateConfig, DeposedReason, Drift, ElectionEvent, EndReason, FencingToken,
    HolderConfig, LeaderEvent, LeaderView, Progress, Refusal, Ticket,
};
use quorate_test_kit::{bound, is_thorough, seeds};

use super::world;

const TTL: Duration = Duration::from_secs(10);

pub(crate) fn at(millis: u64) -> Instant {
    Instant::from_millis(millis)
}

/// A lease of ten seconds, and clocks without drift.
pub(crate) fn config(name: &str) -> CandidateConfig {
    CandidateConfig {
        holder: HolderConfig {
            drift: Drift::NONE,
            margin: Duration::ZERO,
            ..HolderConfig::new(TTL)
        },
        hold_back: Duration::from_secs(2),
        ..CandidateConfig::new(name, TTL)
    }
}

fn candidate(name: &str) -> Candidate {
    Candidate::new(config(name), Incarnation(1), 7).expect("a sound configuration")
}

fn asks(candidate: &mut Candidate, millis: u64) -> Option<(Ticket, Ask)> {
    let request = candidate.poll_transmit(at(millis))?;
    Some((request.ticket, request.ask))
}

/// The ticket of the next request, which must be for the lease.
fn acquires(candidate: &mut Candidate, millis: u64) -> Ticket {
    match asks(candidate, millis) {
        Some((ticket, Ask::Acquire { .. })) => ticket,
        other => panic!("{other:?}"),
    }
}

/// A leader that was elected by a request at this time, and has polled that event.
fn leader(name: &str, term: u64, millis: u64) -> Candidate {
    let mut leader = candidate(name);
    elect(&mut leader, term, millis);
    leader
}

fn elect(candidate: &mut Candidate, term: u64, millis: u64) {
    candidate.campaign(at(millis));
    let ticket = acquires(candidate, millis);
    assert!(candidate.handle_granted(ticket, FencingToken(term), TTL, at(millis)));
    let event = candidate.poll_event();
    let elected = matches!(event, Some(ElectionEvent::Elected { term: it, .. }) if it.0 == term);
    assert!(elected, "{event:?}");
    while candidate.poll_event().is_some() {}
}

fn deposed(candidate: &mut Candidate) -> Option<DeposedReason> {
    match candidate.poll_event() {
        Some(ElectionEvent::Deposed { why, .. }) => Some(why),
        _ => None,
    }
}

/// A lease lapses and comes back. Nobody else has led, but the work was told to stop.
#[test]
fn no_term_is_led_twice() {
    let mut ann = leader("ann", 33, 0);
    let (renewal, ask) = asks(&mut ann, 5_000).unwrap();
    assert!(matches!(ask, Ask::Renew { .. }));
    ann.handle_timeout(at(10_000));
    let why = DeposedReason::Lease(EndReason::Lapsed);
    assert_eq!(deposed(&mut ann), Some(why));
    ann.handle_stopped(FencingToken(33), at(10_000));
    ann.handle_renewed(renewal, TTL, at(10_100));
    // The old grant is released, and a new term is requested.
    assert!(ann.standing(at(10_100)).is_none());
    let (release, ask) = asks(&mut ann, 10_100).unwrap();
    let token = FencingToken(33);
    assert_eq!(ask, Ask::Release { token });
    ann.handle_released(release, at(10_101));
    let again = acquires(&mut ann, 10_200);
    // The same token does not elect it again.
    ann.handle_granted(again, FencingToken(33), TTL, at(10_201));
    assert!(ann.standing(at(10_201)).is_none());
    let told: Vec<_> = core::iter::from_fn(|| ann.poll_event()).collect();
    let elected = |event: &ElectionEvent| matches!(event, ElectionEvent::Elected { .. });
    assert!(!told.iter().any(elected), "{told:?}");
}

/// By its clock the old leader still has time.
#[test]
fn a_leader_steps_down_when_it_learns_of_a_newer_term() {
    let mut ann = leader("ann", 33, 0);
    ann.handle_leader(FencingToken(32), "bob", at(100)).unwrap(); // from a replica that is behind
    assert!(ann.standing(at(100)).is_some());
    ann.handle_leader(FencingToken(34), "bob", at(200)).unwrap();
    assert!(ann.standing(at(200)).is_none());
    let newest = FencingToken(34);
    assert_eq!(
        deposed(&mut ann),
        Some(DeposedReason::Superseded { newest })
    );
    // The record says that the term has ended.
    let mut ann = leader("ann", 33, 0);
    ann.handle_vacant(FencingToken(33), at(200));
    assert!(ann.standing(at(200)).is_none());
}

/// The grant was on its way for so long that there is a newer leader.
#[test]
fn a_grant_of_an_old_term_elects_nobody() {
    let mut ann = candidate("ann");
    ann.campaign(at(0));
    let ticket = acquires(&mut ann, 0);
    ann.handle_leader(FencingToken(34), "bob", at(100)).unwrap();
    ann.handle_granted(ticket, FencingToken(33), TTL, at(200));
    assert!(ann.standing(at(200)).is_none());
    let leader = FencingToken(34);
    let changed = ann.poll_event();
    assert!(
        matches!(changed, Some(ElectionEvent::LeaderChanged { term, .. }) if term == leader),
        "{changed:?}"
    );
    assert_eq!(ann.poll_event(), None);
    assert_eq!(ann.standing(at(200)), None);
}

/// The candidate was elected and deposed before anybody polled its events.
#[test]
fn an_election_that_was_lost_before_the_poll_is_not_reported() {
    let mut ann = candidate("ann");
    ann.campaign(at(0));
    let ticket = acquires(&mut ann, 0);
    ann.handle_granted(ticket, FencingToken(33), TTL, at(200));
    assert_eq!(ann.standing(at(200)), None); // nobody has been told
    ann.handle_timeout(at(10_000));
    let told: Vec<_> = core::iter::from_fn(|| ann.poll_event()).collect();
    assert!(
        !told
            .iter()
            .any(|event| matches!(event, ElectionEvent::Elected { .. })),
        "{told:?}"
    );
    // There is no work in that term, so nobody has to report that it has stopped.
    let (release, ask) = asks(&mut ann, 10_000).unwrap();
    let token = FencingToken(33);
    assert_eq!(ask, Ask::Release { token });
    ann.handle_released(release, at(10_050));
    acquires(&mut ann, 10_100);
}

#[test]
fn a_leader_that_resigned_does_not_campaign() {
    let mut ann = candidate("ann");
    ann.campaign(at(0));
    let ticket = acquires(&mut ann, 0);
    ann.resign(at(50));
    // The grant was on its way. Nobody uses it, so it is released.
    ann.handle_granted(ticket, FencingToken(33), TTL, at(100));
    let (release, ask) = asks(&mut ann, 100).unwrap();
    let token = FencingToken(33);
    assert_eq!(ask, Ask::Release { token });
    ann.handle_released(release, at(150));
    assert!(!ann.is_running());
    assert_eq!((ann.poll_timeout(), ann.poll_event()), (None, None));
    for millis in [200, 5_000, 60_000] {
        assert_eq!(asks(&mut ann, millis), None);
    }
}

/// A candidate finds its own name in the record.
#[test]
fn a_restarted_leader_does_not_take_the_old_record_for_its_own() {
    let mut before = leader("ann", 33, 0);
    let mut after = Candidate::new(config("ann"), Incarnation(2), 7).unwrap();
    after.campaign(at(1_000));
    let ticket = acquires(&mut after, 1_000);
    after
        .handle_leader(FencingToken(33), "ann", at(1_001))
        .unwrap();
    let event = after.poll_event();
    let names = |event: &ElectionEvent| {
        matches!(event, ElectionEvent::LeaderChanged { leader, term }
            if &**leader == "ann" && *term == FencingToken(33))
    };
    assert!(event.as_ref().is_some_and(names), "{event:?}");
    assert_eq!(after.poll_event(), None);
    assert_eq!(after.standing(at(1_001)), None);
    // It waits for its former self like everybody else.
    let remaining = Duration::from_secs(9);
    after.handle_refused(ticket, Refusal::Held { remaining }, at(1_002));
    assert_eq!(asks(&mut after, 5_000), None);
    // The former self does not learn of the restart by name either.
    before
        .handle_leader(FencingToken(40), "ann", at(2_000))
        .unwrap();
    assert!(before.standing(at(2_000)).is_none());
}

/// News arrive out of order.
#[test]
fn observers_never_go_back() {
    let mut view = LeaderView::new(255);
    let changed = |leader: &str, term| {
        Some(LeaderEvent::Changed {
            leader: leader.into(),
            term: FencingToken(term),
        })
    };
    assert_eq!(view.handle_leader(FencingToken::NONE, "eve"), Ok(false));
    assert_eq!(view.handle_leader(FencingToken(7), "ann"), Ok(true));
    assert_eq!(view.poll_event(), changed("ann", 7));
    // Older and repeated news, and the same term with another name, are ignored.
    for (term, name) in [(5, "bob"), (7, "ann"), (7, "bob")] {
        assert_eq!(view.handle_leader(FencingToken(term), name), Ok(false));
        assert_eq!(view.poll_event(), None);
    }
    // The same name with a newer term is a new leader.
    assert_eq!(view.handle_leader(FencingToken(8), "ann"), Ok(true));
    assert_eq!(view.poll_event(), changed("ann", 8));
    // A term that has ended does not come back.
    assert!(!view.handle_vacant(FencingToken(7)));
    assert!(view.handle_vacant(FencingToken(8)));
    let after = FencingToken(8);
    assert_eq!(view.poll_event(), Some(LeaderEvent::Vacant { after }));
    assert!(!view.handle_vacant(FencingToken(8)));
    assert_eq!(view.handle_leader(FencingToken(8), "ann"), Ok(false));
    assert_eq!((view.poll_event(), view.leader()), (None, None));
    // If the name is too long, the term is noted without a leader.
    let mut short = LeaderView::new(3);
    assert!(short.handle_leader(FencingToken(9), "carol").is_err());
    assert_eq!(
        (short.newest_term(), short.leader()),
        (FencingToken(9), None)
    );
    assert_eq!(short.handle_leader(FencingToken(8), "ann"), Ok(false));
}

/// Kubernetes' client, PR #139991: the lease was released while the callback was still running.
#[test]
fn a_leader_releases_the_lease_after_the_work_has_stopped() {
    let mut ann = leader("ann", 33, 0);
    ann.resign(at(1_000));
    assert!(ann.standing(at(1_000)).is_none());
    assert_eq!(deposed(&mut ann), Some(DeposedReason::Resigned));
    // The work is still running.
    for millis in [1_000, 2_000, 4_000] {
        assert_eq!(asks(&mut ann, millis), None);
        assert_eq!(ann.poll_event(), None);
    }
    ann.handle_stopped(FencingToken(33), at(4_500));
    assert_eq!(ann.poll_event(), None);
    let (release, ask) = asks(&mut ann, 4_500).unwrap();
    let token = FencingToken(33);
    assert_eq!(ask, Ask::Release { token });
    assert_eq!(ann.poll_event(), None);
    ann.handle_released(release, at(4_600));
    let resigned = ElectionEvent::Resigned {
        term: token,
        preferred: None,
    };
    assert_eq!(ann.poll_event(), Some(resigned));
    assert_eq!(asks(&mut ann, 60_000), None);
}

/// Otherwise it could be elected while it still works in the term before.
#[test]
fn a_candidate_waits_until_its_old_work_has_stopped() {
    let mut ann = leader("ann", 33, 0);
    let (renewal, _) = asks(&mut ann, 5_000).unwrap();
    ann.handle_refused(renewal, Refusal::Ended, at(5_001));
    let why = DeposedReason::Lease(EndReason::Lost);
    assert_eq!(deposed(&mut ann), Some(why));
    for millis in [5_100, 9_000, 60_000] {
        assert_eq!(asks(&mut ann, millis), None);
    }
    // A report about an older term.
    ann.handle_stopped(FencingToken(32), at(60_000));
    assert_eq!(asks(&mut ann, 60_000), None);
    ann.handle_stopped(FencingToken(33), at(60_000));
    acquires(&mut ann, 60_100);
}

/// LavinMQ #2151: the heartbeat was healthy while the disk hung.
#[test]
fn a_leader_without_progress_resigns() {
    let mut config = config("ann");
    config.holder.progress_within = Some(Duration::from_secs(4));
    let mut ann = Candidate::new(config, Incarnation(1), 7).unwrap();
    elect(&mut ann, 33, 0);
    ann.handle_progress(Progress(1), at(1_000));
    ann.handle_timeout(at(4_999));
    assert!(ann.standing(at(4_999)).is_some());
    ann.handle_timeout(at(5_000));
    let why = DeposedReason::Lease(EndReason::Stalled);
    assert_eq!(deposed(&mut ann), Some(why));
    ann.handle_stopped(FencingToken(33), at(5_000));
    let (release, ask) = asks(&mut ann, 5_000).unwrap();
    assert!(matches!(ask, Ask::Release { .. }));
    ann.handle_released(release, at(5_100));
    // It does not campaign again, so that healthy candidates can be elected.
    assert_eq!(asks(&mut ann, 60_000), None);
    ann.campaign(at(60_000));
    acquires(&mut ann, 60_000);
}

#[test]
fn a_release_that_is_never_answered_ends_with_the_lease() {
    let mut ann = leader("ann", 33, 0);
    ann.resign(at(1_000));
    assert!(deposed(&mut ann).is_some());
    ann.handle_stopped(FencingToken(33), at(1_000));
    assert!(asks(&mut ann, 1_000).is_some());
    ann.handle_timeout(at(10_999));
    assert_eq!(ann.poll_event(), None);
    ann.handle_timeout(at(11_000));
    assert!(matches!(
        ann.poll_event(),
        Some(ElectionEvent::Resigned { .. })
    ));
    assert_eq!(ann.poll_timeout(), None);
}

/// Ann leads. Bob and Cid were refused, and wait.
fn three() -> [Candidate; 3] {
    let ann = leader("ann", 33, 0);
    let [bob, cid] = ["bob", "cid"].map(|name| {
        let mut waiting = candidate(name);
        waiting.campaign(at(0));
        let ticket = acquires(&mut waiting, 0);
        let remaining = TTL;
        waiting.handle_refused(ticket, Refusal::Held { remaining }, at(10));
        assert_eq!(asks(&mut waiting, 1_000), None);
        waiting
    });
    [ann, bob, cid]
}

/// Ann yields to Bob. The event comes at four seconds.
fn yields(ann: &mut Candidate) {
    assert!(ann.yield_to("bob", at(3_000)));
    assert_eq!(deposed(ann), Some(DeposedReason::Yielded));
    ann.handle_stopped(FencingToken(33), at(3_500));
    let (release, _) = asks(ann, 3_500).unwrap();
    ann.handle_released(release, at(4_000));
    let preferred = Some("bob".into());
    let term = FencingToken(33);
    assert_eq!(
        ann.poll_event(),
        Some(ElectionEvent::Resigned { term, preferred })
    );
}

#[test]
fn a_leader_hands_over_and_the_others_hold_back() {
    let [mut ann, mut bob, mut cid] = three();
    assert!(!bob.yield_to("cid", at(2_000))); // it does not lead
    assert!(!ann.yield_to("ann", at(2_000)));
    yields(&mut ann);
    for waiting in [&mut bob, &mut cid] {
        waiting.handle_hand_over(FencingToken(33), "bob", at(4_000));
    }
    assert_eq!(asks(&mut ann, 4_000), None);
    assert_eq!(asks(&mut cid, 4_000), None);
    let ticket = acquires(&mut bob, 4_000);
    bob.handle_granted(ticket, FencingToken(34), TTL, at(4_100));
    bob.poll_event().unwrap();
    assert!(bob.standing(at(4_100)).is_some());
    // The wish arrives after the change of leader, and deposes nobody.
    bob.handle_hand_over(FencingToken(33), "cid", at(4_200));
    assert!(bob.standing(at(4_200)).is_some());
}

#[test]
fn candidates_do_not_wait_forever_for_a_preferred_one() {
    let [mut ann, _, mut cid] = three();
    yields(&mut ann);
    cid.handle_hand_over(FencingToken(33), "bob", at(4_000));
    for waiting in [&mut ann, &mut cid] {
        assert_eq!(waiting.poll_timeout(), Some(at(6_000)));
        assert_eq!(asks(waiting, 5_999), None);
        acquires(waiting, 6_000);
    }
    // A clock that goes back does not extend the wait.
    let [_, _, mut cid] = three();
    cid.handle_hand_over(FencingToken(33), "bob", at(4_000));
    cid.handle_disruption(Incarnation(2), at(1_000));
    acquires(&mut cid, 1_200);
}

#[test]
fn old_and_repeated_preferences_are_ignored() {
    let [_, _, mut cid] = three();
    cid.handle_hand_over(FencingToken(33), "bob", at(4_000));
    // Copies of the same message.
    cid.handle_hand_over(FencingToken(33), "bob", at(5_500));
    acquires(&mut cid, 6_000);
    cid.handle_hand_over(FencingToken(33), "bob", at(6_000));
    assert_eq!(asks(&mut cid, 6_050), None);
    acquires(&mut cid, 7_000);
    // There was a newer leader since.
    let [_, _, mut cid] = three();
    cid.handle_leader(FencingToken(34), "dan", at(100)).unwrap();
    cid.handle_vacant(FencingToken(34), at(3_900));
    cid.handle_hand_over(FencingToken(33), "bob", at(4_000));
    acquires(&mut cid, 4_000);
}

#[test]
fn a_waiting_candidate_campaigns_when_it_learns_that_there_is_no_leader() {
    let [_, mut bob, _] = three();
    bob.handle_vacant(FencingToken(33), at(3_000));
    let ticket = acquires(&mut bob, 3_000);
    // Repeated news do not cause another request.
    bob.handle_vacant(FencingToken(33), at(3_001));
    bob.handle_vacant(FencingToken(31), at(3_002));
    assert_eq!(asks(&mut bob, 3_050), None);
    assert!(bob.handle_granted(ticket, FencingToken(34), TTL, at(3_100)));
}

/// Candidates that drift, pause, restart, resign and hand over, a bad network, a fence, and
/// observers.
#[test]
fn random_elections() {
    let mut terms = 0;
    let mut refused = 0;
    for seed in seeds(0..bound(3, 30)) {
        let (these, late) = world::run(seed);
        terms += these;
        refused += late;
    }
    if is_thorough() {
        // There were many terms, and the fence has refused late writes.
        assert!(
            terms > 300 && refused > 10,
            "{terms} terms, {refused} refused"
        );
    }
}
