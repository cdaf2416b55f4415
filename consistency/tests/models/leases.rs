//! Tests the lease with fencing tokens: against a lease that expires at any time, and on histories
//! with known verdicts.

use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use quorate_clocks::SplitMix64;
use quorate_consistency::{
    Branches, Budget, FencedLease, FencedLeaseInput as In, FencedLeaseOutput as Out, History,
    Nondeterministic, Operation, Verdict, check,
};
use quorate_test_kit::{is_thorough, scaled, seeds};

use super::nondeterministic::{config, has_order, histories};
use super::oracle::{agrees, compare};

/// A lease that chooses its tokens, up to a greatest one, and expires at any time.
struct Choosing {
    greatest: u64,
}

/// The holder, the greatest granted token, the greatest token that the resource has seen, and the
/// value.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
struct Lease {
    holder: Option<u64>,
    granted: u64,
    seen: u64,
    value: Option<u8>,
}

impl Nondeterministic for Choosing {
    type Key = ();
    type State = Lease;
    type Input = In<u8>;
    type Output = Out<u8>;

    fn key(&self, _: &In<u8>) {}

    fn initial(&self) -> Vec<Lease> {
        vec![Lease {
            holder: None,
            granted: 0,
            seen: 0,
            value: None,
        }]
    }

    fn step(
        &self,
        lease: &Lease,
        input: &In<u8>,
        told: Option<&Out<u8>>,
        next: &mut Branches<Lease>,
    ) {
        // The lease continues or expires now.
        let ended = Lease {
            holder: None,
            ..lease.clone()
        };
        for lease in [lease.clone(), ended] {
            let mut add = |answer: Out<u8>, lease: Lease| {
                if told.is_none_or(|told| *told == answer) {
                    next.add(lease);
                }
            };
            match *input {
                In::Acquire if lease.holder.is_some() => add(Out::Refused, lease),
                In::Acquire => {
                    for token in lease.granted + 1..=self.greatest {
                        let granted = Lease {
                            holder: Some(token),
                            granted: token,
                            ..lease.clone()
                        };
                        add(Out::Granted { token }, granted);
                    }
                }
                In::Renew { token } if lease.holder == Some(token) => add(Out::Done, lease),
                In::Release { token } if lease.holder == Some(token) => {
                    add(
                        Out::Done,
                        Lease {
                            holder: None,
                            ..lease
                        },
                    );
                }
                In::Renew { .. } | In::Release { .. } => add(Out::Refused, lease),
                In::Raise { token } | In::Write { token, .. } if token < lease.seen => {
                    add(Out::Refused, lease);
                }
                In::Raise { token } | In::Write { token, .. }
                    if token == 0 || token > lease.granted => {}
                In::Raise { token } => {
                    add(
                        Out::Done,
                        Lease {
                            seen: token,
                            ..lease
                        },
                    );
                }
                In::Write { token, value } => {
                    let written = Lease {
                        seen: token,
                        value: Some(value),
                        ..lease
                    };
                    add(Out::Done, written);
                }
                In::Read => add(Out::Value(lease.value), lease.clone()),
            }
        }
    }
}

fn asked() -> impl Strategy<Value = (In<u8>, Out<u8>)> + Clone {
    let token = || 0..4_u64;
    let done = || prop_oneof![3 => Just(Out::Done), 2 => Just(Out::Refused)];
    prop_oneof![
        4 => token().prop_map(|token| (In::Acquire, Out::Granted { token })),
        1 => Just((In::Acquire, Out::Refused)),
        2 => (token(), done()).prop_map(|(token, done)| (In::Renew { token }, done)),
        2 => (token(), done()).prop_map(|(token, done)| (In::Release { token }, done)),
        2 => (token(), done()).prop_map(|(token, done)| (In::Raise { token }, done)),
        3 => (token(), 0..2_u8, done())
            .prop_map(|(token, value, done)| (In::Write { token, value }, done)),
        2 => prop::option::of(0..2_u8).prop_map(|value| (In::Read, Out::Value(value))),
    ]
}

/// Unknown tokens are chosen from those up to 3, and one more for each grant.
#[test]
fn what_is_known_is_every_choice_that_there_is() {
    let mut verdicts = [0; 2];
    let counted = std::cell::RefCell::new(&mut verdicts);
    TestRunner::new(config(scaled(4_000)))
        .run(&histories(asked()), |history| {
            let holds = has_order(&Choosing { greatest: 8 }, &history);
            let verdict = check(&FencedLease::new(), &history, Budget::default());
            counted.borrow_mut()[usize::from(holds)] += 1;
            prop_assert_eq!(verdict.holds(), holds, "{:#?}", history);
            Ok(())
        })
        .unwrap_or_else(|error| panic!("{error}"));
    if is_thorough() {
        assert!(verdicts.iter().all(|&times| times > 200), "{verdicts:?}");
    }
}

#[test]
fn leases() {
    agrees(1_000, &FencedLease::new(), asked());
}

fn one_after_the_other(
    asked: impl IntoIterator<Item = (In<u8>, Option<Out<u8>>)>,
) -> History<In<u8>, Out<u8>> {
    let operation = |(call, (input, output)): (u64, (_, Option<_>))| match output {
        Some(output) => Operation::ok(1, input, output, 10 * call, 10 * call + 5),
        None => Operation::unknown(1, input, 10 * call),
    };
    (0..).zip(asked).map(operation).collect()
}

#[track_caller]
fn judged(asked: impl IntoIterator<Item = (In<u8>, Option<Out<u8>>)>) -> bool {
    let history = one_after_the_other(asked);
    match check(&FencedLease::new(), &history, Budget::default()) {
        Verdict::Holds(_) => true,
        Verdict::Violated(_) => false,
        Verdict::Unknown(reason) => panic!("{reason}"),
    }
}

fn granted(token: u64) -> (In<u8>, Option<Out<u8>>) {
    (In::Acquire, Some(Out::Granted { token }))
}

fn write(token: u64, value: u8, answer: Out<u8>) -> (In<u8>, Option<Out<u8>>) {
    (In::Write { token, value }, Some(answer))
}

fn read(value: u8) -> (In<u8>, Option<Out<u8>>) {
    (In::Read, Some(Out::Value(Some(value))))
}

/// The well-known pause: the first holder wakes up late and writes.
#[test]
fn a_late_holder_is_fenced_off() {
    let story = |late| {
        let late = write(33, 1, late);
        [granted(33), granted(34), write(34, 2, Out::Done), late]
    };
    assert!(judged(story(Out::Refused)));
    assert!(!judged(story(Out::Done)));
    // Before the second holder writes, the fence does not stop the first one.
    assert!(judged([
        granted(33),
        granted(34),
        write(33, 1, Out::Done),
        write(34, 2, Out::Done),
        read(2)
    ]));
    assert!(!judged([
        granted(33),
        granted(34),
        write(33, 1, Out::Refused)
    ]));
    // A refused value was not written.
    assert!(!judged([
        granted(33),
        granted(34),
        write(34, 2, Out::Done),
        write(33, 1, Out::Refused),
        read(1)
    ]));
}

/// `quorate-leases` requires each holder to raise the fence before it uses the resource.
#[test]
fn a_fence_that_was_raised_refuses_before_the_next_write() {
    let raise = |token, answer| (In::Raise { token }, Some(answer));
    let late = |answer| write(1, 7, answer);
    let raised = [granted(1), granted(2), raise(2, Out::Done)];
    let then = |next| judged(raised.clone().into_iter().chain([next]));
    assert!(then(late(Out::Refused)));
    assert!(!then(late(Out::Done)));
    assert!(then(raise(1, Out::Refused)));
    assert!(!then(raise(1, Out::Done)));
    assert!(then(raise(2, Out::Done)), "the same holder again");
    assert!(!then(raise(2, Out::Refused)));
    assert!(!then(raise(3, Out::Done)), "it was granted to nobody");
    // A raise does not change the value.
    let written = [granted(1), late(Out::Done), granted(2)];
    assert!(judged(written.into_iter().chain([
        raise(2, Out::Done),
        read(7),
        late(Out::Refused),
        read(7)
    ])));
    // The answer was lost. If the fence was raised, it stays raised.
    let lost = || [granted(1), granted(2), (In::Raise { token: 2 }, None)];
    assert!(judged(lost().into_iter().chain([late(Out::Done)])));
    assert!(judged(lost().into_iter().chain([late(Out::Refused)])));
    assert!(!judged(
        lost()
            .into_iter()
            .chain([late(Out::Refused), late(Out::Done)])
    ));
}

#[test]
fn a_refusal_ends_a_grant_whose_answer_was_lost() {
    let renew = |token, answer| (In::Renew { token }, Some(answer));
    let refused = [
        (In::Acquire, None),
        write(1, 1, Out::Done),
        renew(1, Out::Refused),
    ];
    let then = |next: &[_]| judged([&refused[..], next].concat());
    assert!(!then(&[renew(1, Out::Done)]));
    assert!(!judged([
        granted(1),
        renew(1, Out::Refused),
        renew(1, Out::Done)
    ]));
    // The lost grant may have had a greater token.
    assert!(then(&[renew(2, Out::Done)]));
    assert!(!then(&[renew(2, Out::Refused), renew(2, Out::Done)]));
    let is_held = || (In::Acquire, Some(Out::Refused));
    assert!(then(&[granted(2)]));
    assert!(then(&[is_held(), granted(3)]));
    assert!(!then(&[is_held(), granted(2)]));
}

/// Random histories rarely have several answers that depend on one lost grant.
#[test]
fn the_answers_after_a_lost_grant_agree_with_a_lease_that_chooses_its_tokens() {
    let mut verdicts = [0; 2];
    for seed in seeds(0..scaled(3_000).into()) {
        let mut random = SplitMix64::new(seed);
        let later = (0..5).map(|_| {
            let token = 1 + random.below(3);
            match random.below(9) {
                0 => granted(token + 1),
                1 => (In::Acquire, None),
                2 => (In::Acquire, Some(Out::Refused)),
                3 => (In::Raise { token }, Some(Out::Done)),
                4 => (In::Release { token }, Some(Out::Done)),
                5 => (In::Renew { token }, Some(Out::Done)),
                _ => (In::Renew { token }, Some(Out::Refused)),
            }
        });
        let history = one_after_the_other([(In::Acquire, None)].into_iter().chain(later));
        let holds = has_order(&Choosing { greatest: 8 }, &history);
        assert_eq!(compare(&FencedLease::new(), &history), holds, "seed {seed}");
        verdicts[usize::from(holds)] += 1;
    }
    assert!(verdicts.iter().all(|&count| count > 0), "{verdicts:?}");
}

#[test]
fn tokens_grow_and_are_granted_before_they_are_used() {
    assert!(judged([granted(1), granted(5)]));
    assert!(!judged([granted(5), granted(5)]));
    assert!(!judged([granted(5), granted(4)]));
    assert!(!judged([granted(0)]));
    assert!(!judged([write(1, 7, Out::Done)]));
    assert!(!judged([granted(1), write(2, 7, Out::Done)]));
    // The answer was lost, but the token was used.
    assert!(judged([
        (In::Acquire, None),
        write(2, 7, Out::Done),
        granted(3)
    ]));
    assert!(!judged([
        (In::Acquire, None),
        write(2, 7, Out::Done),
        granted(2)
    ]));
    // A lost grant has its own token.
    let concurrent = |first, second| {
        let lost = Operation::unknown(2, In::Acquire, 0);
        let grant =
            |token, call| Operation::ok(1, In::Acquire, Out::Granted { token }, call, call + 5);
        let used = Operation::ok(2, In::Write { token: 2, value: 1 }, Out::Done, 60, 65);
        let history = History::from(vec![lost, grant(first, 10), grant(second, 20), used]);
        check(&FencedLease::new(), &history, Budget::default()).holds()
    };
    assert!(concurrent(1, 3));
}

#[test]
fn who_no_longer_holds_it_can_neither_renew_nor_release() {
    let renew = |token, answer| (In::Renew { token }, Some(answer));
    let release = |token, answer| (In::Release { token }, Some(answer));
    assert!(judged([
        granted(1),
        renew(1, Out::Done),
        release(1, Out::Done)
    ]));
    assert!(
        judged([granted(1), renew(1, Out::Refused)]),
        "it may have ended"
    );
    assert!(!judged([
        granted(1),
        renew(1, Out::Refused),
        renew(1, Out::Done)
    ]));
    assert!(!judged([granted(1), granted(2), renew(1, Out::Done)]));
    assert!(!judged([
        granted(1),
        release(1, Out::Done),
        renew(1, Out::Done)
    ]));
    assert!(!judged([
        granted(1),
        release(1, Out::Done),
        release(1, Out::Done)
    ]));
    // An acquire is refused only if there is a holder.
    let refused = (In::Acquire, Some(Out::Refused));
    assert!(!judged([refused.clone()]));
    assert!(judged([granted(1), refused.clone()]));
    assert!(!judged([
        granted(1),
        release(1, Out::Done),
        refused.clone()
    ]));
    assert!(!judged([granted(1), renew(1, Out::Refused), refused]));
}
