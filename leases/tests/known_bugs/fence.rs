//! Bugs at the resource.

use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_clocks::{Incarnation, SplitMix64};
use quorate_leases::{
    DurableFence, DurableFenceError, Fence, FenceBytesError, FenceSet, FenceSetError,
    FenceSetLimits, Fenced, FencingToken, Mode, Operation, Raised, ResourceId, StrictError,
    StrictFence, UseError,
};
use quorate_test_kit::seeds;

const ANN: FencingToken = FencingToken(33);
const BOB: FencingToken = FencingToken(34);
const DISK: ResourceId = ResourceId(7);

/// Ann is paused, and Bob writes. Then Ann wakes up after her check.
#[test]
fn a_write_with_the_old_token_after_a_new_one_is_refused() {
    let mut fence = Fence::new();
    fence.check_and_raise(ANN).unwrap();
    fence.check_and_raise(BOB).unwrap();
    let stale = fence.check_and_raise(ANN).unwrap_err();
    assert_eq!((stale.presented, stale.newest), (ANN, BOB));
}

/// Bob has the lease, but has not written yet. Without a raise, the fence would let Ann in.
#[test]
fn an_old_write_before_the_first_new_one_is_refused() {
    let mut hole = Fence::restore(ANN);
    assert!(hole.check_and_raise(ANN).is_ok());
    let mut raised = Fence::restore(ANN);
    assert_eq!(raised.raise(BOB), Ok(ANN));
    assert!(raised.check_and_raise(ANN).is_err());
    assert!(raised.check_and_raise(BOB).is_ok());
}

/// Ann reads, is paused, and tries to write what she computed from the old data.
#[test]
fn a_write_based_on_old_data_is_refused() {
    let mut account = Fenced::new(DISK, 70);
    let ann = account
        .raise(ANN, Mode::Exclusive)
        .unwrap()
        .arm(ANN)
        .unwrap();
    let read = *account.read(&ann).unwrap();
    let bob = account
        .raise(BOB, Mode::Exclusive)
        .unwrap()
        .arm(BOB)
        .unwrap();
    // Bob has not read or written yet.
    let refused = account.write(&ann).map(|balance| *balance = read - 70);
    assert!(matches!(refused, Err(UseError::Stale(_))));
    assert!(matches!(account.read(&ann), Err(UseError::Stale(_))));
    *account.write(&bob).unwrap() += 5;
    assert_eq!(account.read(&bob), Ok(&75));
}

/// Bob has raised the fence of one disk. Ann is still writing to the other.
#[test]
fn a_raise_at_one_resource_does_not_count_at_another() {
    let mut one = Fenced::new(ResourceId(1), 0);
    let mut two = Fenced::new(ResourceId(2), 0);
    let bob = one.raise(BOB, Mode::Exclusive).unwrap().arm(BOB).unwrap();
    assert!(one.read(&bob).is_ok());
    assert!(matches!(two.read(&bob), Err(UseError::WrongResource(_))));
    assert!(matches!(two.write(&bob), Err(UseError::WrongResource(_))));
    assert!(bob.at(ResourceId(2)).is_err());
    // The refused token did not raise the fence.
    let ann = two.raise(ANN, Mode::Exclusive).unwrap().arm(ANN).unwrap();
    assert!(two.write(&ann).is_ok());
}

/// The receipt for an earlier lease arrives late.
#[test]
fn a_receipt_arms_the_token_that_was_raised() {
    let mut fence = Fence::new();
    let late = fence.raise_at(DISK, ANN, Mode::Exclusive).unwrap();
    let late = Raised::from_bytes(&late.to_bytes()).unwrap();
    let refused = late.arm(BOB).unwrap_err();
    assert_eq!((refused.token, refused.raised), (BOB, ANN));
    let receipt = fence.raise_at(DISK, BOB, Mode::Exclusive).unwrap();
    assert_eq!(receipt.newest_before(), ANN);
    assert_eq!(receipt.arm(BOB).unwrap().at(DISK), Ok(BOB));
}

/// Bob's raise was answered, so it is durable.
#[test]
fn an_old_holder_is_refused_after_a_crash_between_raise_and_write() {
    let mut disk = Fence::restore(ANN).to_bytes();
    let mut fence = DurableFence::restart(&disk).unwrap();
    let mut receipt = fence.raise_at(DISK, BOB, Mode::Exclusive);
    if receipt.is_err() {
        let mark = fence.poll_write().expect("a mark to store");
        disk = mark.to_bytes();
        fence.handle_written(&mark);
        receipt = fence.raise_at(DISK, BOB, Mode::Exclusive);
    }
    let armed = receipt.unwrap().arm(BOB).unwrap();
    let mut fence = DurableFence::restart(&disk).unwrap();
    let refused = fence.check_and_raise(ANN);
    assert!(matches!(refused, Err(DurableFenceError::Stale(_))));
    assert_eq!(fence.check_and_raise(armed.at(DISK).unwrap()), Ok(()));
}

/// An owner that lost its lease and got it again is a new holder.
#[test]
fn the_same_owner_with_a_new_token_shuts_out_its_old_one() {
    let mut page = Fenced::new(DISK, "");
    let before = page.raise(ANN, Mode::Exclusive).unwrap().arm(ANN).unwrap();
    let again = page.raise(BOB, Mode::Exclusive).unwrap().arm(BOB).unwrap();
    assert!(page.write(&before).is_err());
    assert!(page.write(&again).is_ok());
}

/// The crate dlock deletes the row on release, and starts again at zero.
#[test]
fn tokens_that_start_again_at_zero_are_refused() {
    let mut fence = Fence::restore(BOB);
    let mut fences = FenceSet::with_floor(FenceSetLimits::default(), fence.clone());
    let mut strict = StrictFence::new();
    let operation = |number| Operation {
        incarnation: Incarnation(1),
        number,
    };
    strict.check_and_raise(BOB, operation(1)).unwrap();
    for token in (0..BOB.0).map(FencingToken) {
        assert!(fence.check_and_raise(token).is_err());
        assert!(fences.check_and_raise("disk", token).is_err());
        let refused = strict.check_and_raise(token, operation(token.0 + 2));
        assert!(matches!(refused, Err(StrictError::Stale(_))));
    }
}

#[test]
fn no_token_is_smaller_than_every_token() {
    for mode in [Mode::Exclusive, Mode::Shared] {
        let mut fence = Fence::new();
        assert!(fence.raise_as(FencingToken::NONE, mode).is_err());
        assert!(fence.check_and_raise_as(FencingToken::NONE, mode).is_err());
        assert!(fence.raise_as(FencingToken(1), mode).is_ok());
    }
}

#[test]
fn the_last_token_passes_and_shuts_out_all_others() {
    let last = FencingToken(u64::MAX);
    let mut fence = Fence::new();
    fence.raise(last).unwrap();
    assert!(fence.check_and_raise(last).is_ok());
    for token in [0, 1, u64::MAX - 1] {
        assert!(fence.check_and_raise(FencingToken(token)).is_err());
    }
    assert_eq!(Fence::from_bytes(&fence.to_bytes()), Ok(fence));
}

#[test]
fn a_restarted_resource_refuses_the_same_tokens() {
    let mut fence = Fence::new();
    fence.raise(BOB).unwrap();
    let mut restarted = Fence::from_bytes(&fence.to_bytes()).unwrap();
    assert!(restarted.check_and_raise(ANN).is_err());
    assert!(restarted.check_and_raise(BOB).is_ok());
    // Readers are refused by newer writers, and refuse older ones.
    restarted
        .raise_as(FencingToken(35), Mode::Shared)
        .expect("it is newer");
    let mut again = Fence::from_bytes(&restarted.to_bytes()).unwrap();
    assert!(again.check_and_raise(BOB).is_err());
}

/// A file that was cut off is not an empty fence.
#[test]
fn a_damaged_fence_is_an_error() {
    let stored = Fence::restore(BOB).to_bytes();
    for length in 0..stored.len() {
        let cut = DurableFence::restart(&stored[..length]);
        assert!(matches!(cut, Err(FenceBytesError::Truncated { .. })));
    }
    // After a restore with the newest granted token, the next holder gets in.
    let mut fence = Fence::restore(FencingToken(40));
    assert!(fence.check_and_raise(BOB).is_err());
    assert!(fence.check_and_raise(FencingToken(41)).is_ok());
}

#[test]
fn no_token_passes_before_the_fence_is_durable() {
    for mode in [Mode::Exclusive, Mode::Shared] {
        let mut fence = DurableFence::restart(&Fence::restore(ANN).to_bytes()).unwrap();
        let wait = Err(DurableFenceError::PersistFirst { token: BOB });
        assert_eq!(fence.check_and_raise_as(BOB, mode), wait);
        assert!(fence.raise_at(DISK, BOB, mode).is_err());
        let mark = fence.poll_write().unwrap();
        // The write is running.
        assert_eq!(fence.check_and_raise_as(BOB, mode), wait);
        fence.handle_write_failed(&mark);
        assert_eq!(fence.check_and_raise_as(BOB, mode), wait);
        assert_eq!(fence.poll_write(), Some(mark.clone()));
        fence.handle_written(&mark);
        assert_eq!(fence.check_and_raise_as(BOB, mode), Ok(()));
        assert_eq!(fence.poll_write(), None);
        let mut restarted = DurableFence::restart(&mark.to_bytes()).unwrap();
        assert!(restarted.check_and_raise(ANN).is_err());
    }
}

#[test]
fn no_report_of_another_write_makes_a_mark_durable() {
    let mut fence = DurableFence::new();
    assert!(fence.check_and_raise(ANN).is_err());
    let first = fence.poll_write().unwrap();
    assert!(fence.check_and_raise(BOB).is_err());
    // Two writes at a time could overtake each other.
    assert_eq!(fence.poll_write(), None);
    fence.handle_written(&first);
    let second = fence.poll_write().unwrap();
    assert_eq!(second.newest(), BOB);
    fence.handle_written(&first); // again
    fence.handle_write_failed(&first);
    let wait = DurableFenceError::PersistFirst { token: BOB };
    assert_eq!(fence.check_and_raise(BOB), Err(wait));
    fence.handle_written(&second);
    assert_eq!(fence.check_and_raise(BOB), Ok(()));
}

/// `Stale` is final. A token that a crash may forget must not cause it.
#[test]
fn a_refusal_is_final_only_when_the_fence_is_durable() {
    let disk = Fence::restore(ANN).to_bytes();
    let mut fence = DurableFence::restart(&disk).unwrap();
    assert!(fence.check_and_raise(BOB).is_err());
    let wait = DurableFenceError::Superseding {
        token: ANN,
        newer: BOB,
    };
    assert_eq!(fence.check_and_raise(ANN), Err(wait));
    let mut fence = DurableFence::restart(&disk).unwrap();
    assert_eq!(fence.check_and_raise(ANN), Ok(()));
}

/// One resource that crashes and restarts.
#[test]
fn random_crashes_and_lost_writes() {
    for seed in seeds(0..300) {
        let mut random = SplitMix64::new(seed);
        let mut disk = Fence::new().to_bytes();
        let mut fence = DurableFence::restart(&disk).unwrap();
        let mut writing: Option<Fence> = None;
        let mut passed = Vec::new();
        let mut refused = Vec::new();
        for _ in 0..60 {
            match random.below(8) {
                0 => {
                    // The write may reach the disk although it was never reported.
                    if let Some(mark) = writing.take().filter(|_| random.below(2) == 0) {
                        disk = mark.to_bytes();
                    }
                    fence = DurableFence::restart(&disk).unwrap();
                }
                1 => writing = fence.poll_write().or(writing),
                2 => {
                    if let Some(mark) = writing.take() {
                        match random.below(3) {
                            0 => fence.handle_write_failed(&mark),
                            1 => {
                                disk = mark.to_bytes();
                                fence.handle_write_failed(&mark);
                            }
                            _ => {
                                disk = mark.to_bytes();
                                fence.handle_written(&mark);
                            }
                        }
                    }
                }
                _ => {
                    let token = FencingToken(1 + random.below(9));
                    let mode = mode_of(token);
                    match fence.check_and_raise_as(token, mode) {
                        Ok(()) => {
                            assert!(!refused.contains(&token), "seed {seed}");
                            assert!(may_follow(token, mode, &passed), "seed {seed}");
                            passed.push((token, mode));
                        }
                        Err(DurableFenceError::Stale(_)) => refused.push(token),
                        Err(_) => {}
                    }
                }
            }
        }
    }
}

/// Each grant has one mode: every third token is shared, together with the next one.
fn mode_of(token: FencingToken) -> Mode {
    match token.0 % 4 {
        2 | 3 => Mode::Shared,
        _ => Mode::Exclusive,
    }
}

/// Whether no newer token has passed that excludes this one.
fn may_follow(token: FencingToken, mode: Mode, passed: &[(FencingToken, Mode)]) -> bool {
    passed
        .iter()
        .all(|&(other, its)| other <= token || mode.goes_with(its))
}

#[test]
fn writes_out_of_order_and_twice_pass_exactly_as_granted() {
    let mut fence = Fence::new();
    let passes =
        [34, 33, 34, 33, 35, 34].map(|token| fence.check_and_raise(FencingToken(token)).is_ok());
    assert_eq!(passes, [true, false, true, false, true, false]);
}

/// A machine was cloned from a snapshot, and the network repeats what both send.
#[test]
fn an_equal_token_passes_for_one_holder_and_in_its_order() {
    let operation = |incarnation, number| Operation {
        incarnation: Incarnation(incarnation),
        number,
    };
    let mut fence = StrictFence::new();
    let mut passes = |token, incarnation, number| {
        let passes = fence.check_and_raise(FencingToken(token), operation(incarnation, number));
        // A restart between two operations makes no difference.
        fence = StrictFence::from_bytes(&fence.to_bytes()).unwrap();
        passes.is_ok()
    };
    assert!(passes(34, 1, 1));
    assert!(passes(34, 1, 3));
    assert!(!passes(34, 1, 3)); // twice
    assert!(!passes(34, 1, 2)); // late
    assert!(!passes(34, 2, 4)); // of the copy
    assert!(passes(34, 1, 4));
    assert!(passes(35, 2, 1)); // a lease of its own
    assert!(!passes(34, 1, 5));
}

#[test]
fn readers_and_writers_pass_in_the_order_of_their_grants() {
    let writer = Mode::Exclusive;
    let reader = Mode::Shared;
    let mut fence = Fence::new();
    let mut passes = |token, mode| fence.check_and_raise_as(FencingToken(token), mode).is_ok();
    assert!(passes(4, writer));
    // Readers pass together, in any order and repeatedly.
    for token in [7, 6, 7, 5, 6] {
        assert!(passes(token, reader));
    }
    // They have read, so the older writer is refused.
    assert!(!passes(4, writer));
    // The next writer shuts them out.
    assert!(passes(8, writer));
    for token in [5, 6, 7] {
        assert!(!passes(token, reader));
    }
    assert!(passes(8, writer) && passes(9, reader) && !passes(8, writer));
}

#[test]
fn a_reader_cannot_write() {
    let mut page = Fenced::new(DISK, "draft");
    let [one, two] = [ANN, BOB].map(|token| {
        let receipt = page.raise(token, Mode::Shared).unwrap();
        receipt.arm(token).unwrap()
    });
    assert_eq!(page.read(&one), Ok(&"draft"));
    assert_eq!(page.read(&two), Ok(&"draft"));
    assert_eq!(page.write(&two), Err(UseError::SharedWrites { token: BOB }));
}

#[test]
fn a_grant_has_only_one_mode() {
    let mut fence = Fence::restore(BOB);
    assert!(fence.raise_as(BOB, Mode::Shared).is_err());
    fence.raise_as(FencingToken(35), Mode::Shared).unwrap();
    assert!(fence.raise_as(FencingToken(35), Mode::Exclusive).is_err());
}

const SMALL: FenceSetLimits = FenceSetLimits {
    max_fences: 2,
    max_name_bytes: 8,
};

/// The paused holder comes back after a million other names.
#[test]
fn a_forgotten_fence_still_refuses_old_tokens() {
    let mut fences = FenceSet::new(SMALL);
    fences.check_and_raise("disk", BOB).unwrap();
    for other in 0..10 {
        let token = FencingToken(100 + other);
        fences.check_and_raise(&format!("n{other}"), token).unwrap();
    }
    assert_eq!(fences.len(), 2);
    let restored = FenceSet::restore(&fences.snapshot()).unwrap();
    for mut fences in [fences, restored] {
        let refused = fences.check_and_raise("disk", ANN);
        assert!(matches!(refused, Err(FenceSetError::BelowFloor { .. })));
        // A new lease is above the floor.
        assert!(fences.check_and_raise("disk", FencingToken(200)).is_ok());
    }
    // A resource is deleted, and created again under the same name.
    let mut fences = FenceSet::new(SMALL);
    fences.check_and_raise("disk", BOB).unwrap();
    assert!(fences.forget("disk"));
    assert!(fences.check_and_raise("disk", ANN).is_err());
}

/// Otherwise one young lease would lock out all names without a fence.
#[test]
fn the_oldest_marks_are_forgotten_first() {
    let mut fences = FenceSet::new(SMALL);
    for (name, token) in [("a", 31), ("b", 90), ("c", 32), ("a", 91), ("d", 92)] {
        fences.check_and_raise(name, FencingToken(token)).unwrap();
    }
    let kept: Vec<_> = fences.iter().map(|(name, _)| name).collect();
    assert_eq!(kept, ["a", "d"]);
    assert_eq!(fences.floor().newest(), FencingToken(90));
}

/// Three resources, five holders, any order, and crashes of the resource. For each resource the
/// tokens of accepted writes never decrease, and a refused holder never gets in later.
#[test]
fn random_interleavings_against_all_that_passed() {
    for seed in seeds(0..200) {
        let run = AssertUnwindSafe(|| random_interleaving(seed));
        assert!(catch_unwind(run).is_ok(), "seed {seed}");
    }
}

fn random_interleaving(seed: u64) {
    let mut random = SplitMix64::new(seed);
    let mut resources = [1, 2, 3].map(|id| Fenced::new(ResourceId(id), Vec::new()));
    let mut armed = Vec::new();
    let mut passed = [(); 3].map(|()| Vec::new());
    let mut refused = [(); 3].map(|()| Vec::new());
    for _ in 0..80 {
        let at = random.below(3) as usize;
        let resource = &mut resources[at];
        let token = FencingToken(1 + random.below(12));
        let mode = mode_of(token);
        match random.below(4) {
            0 => match resource.raise(token, mode) {
                Ok(receipt) => {
                    assert!(may_follow(token, mode, &passed[at]) && !refused[at].contains(&token));
                    passed[at].push((token, mode));
                    armed.push(receipt.arm(token).unwrap());
                }
                Err(_) => refused[at].push(token),
            },
            1 => {
                let (fence, data) = resource.parts();
                let fence = Fence::from_bytes(&fence.to_bytes()).unwrap();
                *resource = Fenced::restore(resource.resource(), fence, data.clone());
            }
            _ if armed.is_empty() => {}
            _ => {
                let armed = &armed[random.below(armed.len() as u64) as usize];
                let token = *armed.get();
                let mode = armed.mode();
                let done = match mode {
                    Mode::Shared => resource.read(armed).map(|_| ()),
                    Mode::Exclusive => resource.write(armed).map(|data| data.push(token)),
                };
                match done {
                    Ok(()) => {
                        assert_eq!(armed.resource(), resource.resource());
                        assert!(may_follow(token, mode, &passed[at]));
                        assert!(!refused[at].contains(&token));
                    }
                    Err(UseError::Stale(_)) => refused[at].push(token),
                    Err(_) => assert_ne!(armed.resource(), resource.resource()),
                }
            }
        }
    }
    for resource in resources {
        assert!(resource.parts().1.is_sorted());
    }
}
