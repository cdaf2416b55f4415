//! "May I act now?", answered for every thread.

use core::time::Duration;

use quorate_clocks::Instant;
use thiserror::Error;

use super::Standing;
use crate::FencingToken;
use crate::sync::{Arc, AtomicU64, Ordering};

/// Tells any thread whether the lease is held, with one atomic load and one comparison.
///
/// The thread that keeps the lease is not the one that works under it. A boolean between them can
/// be wrong: the thread that should clear it may hang (Cilium #42920). So the flag holds a
/// *deadline*, and the caller brings the time. And each piece of work holds a [`Pass`] of one
/// [stretch](crate::Standing::stretch), which stays invalid when the lease comes back after a gap.
///
/// | to | use |
/// |---|---|
/// | check that the lease is held | [`may_act`](Self::may_act) |
/// | start work, and get the token for its writes | [`pass`](Self::pass) |
/// | check whether the work may continue | [`allows`](Self::allows) |
///
/// `now` must come from the clock that the [`LeaseHolder`](crate::LeaseHolder) uses. A thread can
/// be paused between a check and a write, so the resource also needs a [`Fence`](crate::Fence).
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{Incarnation, Instant};
/// use quorate_leases::{FencingToken, HolderConfig, HolderEvent, LeaseFlag, LeaseHolder};
///
/// let (mut publisher, flag) = LeaseFlag::new();
/// let mut holder = LeaseHolder::new(
///     HolderConfig::new(Duration::from_secs(10)), Incarnation(1), 7)?;
/// let start = Instant::from_millis(1_000);
/// holder.acquire(start);
/// let request = holder.poll_transmit(start).expect("a request");
/// holder.handle_granted(request.ticket, FencingToken(33), Duration::from_secs(10), start);
/// assert!(matches!(holder.poll_event(), Some(HolderEvent::Acquired(_))));
/// publisher.publish(holder.standing(start))?;
///
/// // In any thread.
/// let pass = flag.pass(start).expect("the lease is held");
/// assert_eq!(pass.token(), FencingToken(33));
/// assert!(flag.allows(&pass, Instant::from_millis(5_000)));
/// // After the deadline the answer is no, even if the publisher hangs.
/// assert!(!flag.allows(&pass, Instant::from_millis(11_000)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct LeaseFlag {
    cell: Arc<SharedFlag>,
}

/// The state that threads share. It has its own cache line, because the reference count beside it
/// changes more often.
///
/// A new stretch is published in this order: no deadline, the token, the stretch, its number, the
/// deadline. So a reader that loads the deadline first and the number after it knows that the
/// deadline does not belong to a later stretch.
#[derive(Debug)]
#[repr(align(64))]
struct SharedFlag {
    /// In nanoseconds. Zero if nothing is held.
    until: AtomicU64,
    token: AtomicU64,
    stretch: AtomicU64,
    /// Counts the published stretches. `stretch` is not unique, because a new holder starts again
    /// at one.
    number: AtomicU64,
}

/// The permission to do something in one stretch of holding the lease. Check it with
/// [`LeaseFlag::allows`].
///
/// ```
/// use quorate_leases::LeaseFlag;
///
/// let (_publisher, flag) = LeaseFlag::new();
/// assert!(flag.pass(quorate_clocks::Instant::ORIGIN).is_none()); // nothing is held
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Pass {
    token: FencingToken,
    stretch: u64,
    number: u64,
}

impl Pass {
    /// The token of the grant. Send it with every write.
    pub const fn token(&self) -> FencingToken {
        self.token
    }

    /// The number of the stretch, from [`Standing::stretch`].
    pub const fn stretch(&self) -> u64 {
        self.stretch
    }
}

impl LeaseFlag {
    /// A flag for a lease that is not held, and the only publisher that can change it.
    #[allow(clippy::new_ret_no_self)]
    pub fn new() -> (FlagPublisher, Self) {
        let cell = Arc::new(SharedFlag {
            until: AtomicU64::new(0),
            token: AtomicU64::new(FencingToken::NONE.0),
            stretch: AtomicU64::new(0),
            number: AtomicU64::new(0),
        });
        let publisher = FlagPublisher {
            cell: Arc::clone(&cell),
            number: 0,
            last: None,
        };
        (publisher, Self { cell })
    }

    /// Whether the lease is held at `now`. One atomic load.
    ///
    /// For work that may outlast a stretch, use a [`pass`](Self::pass).
    #[inline]
    #[must_use = "the work must stop if this is `false`"]
    pub fn may_act(&self, now: Instant) -> bool {
        now.as_nanos() < self.cell.until.load(Ordering::Acquire)
    }

    /// The permission to start something at `now`, if the lease is held.
    #[inline]
    #[must_use = "the lease may be lost: act only with a `Pass`"]
    pub fn pass(&self, now: Instant) -> Option<Pass> {
        let cell = &*self.cell;
        let number = cell.number.load(Ordering::Acquire);
        let token = FencingToken(cell.token.load(Ordering::Acquire));
        let stretch = cell.stretch.load(Ordering::Acquire);
        let until = cell.until.load(Ordering::Acquire);
        // If the number has changed, the values may belong to different stretches. Between two
        // stretches nothing was held, so `None` is a correct answer.
        let is_consistent = cell.number.load(Ordering::Acquire) == number;
        (is_consistent && now.as_nanos() < until).then_some(Pass {
            token,
            stretch,
            number,
        })
    }

    /// Like [`pass`](Self::pass), for an operation that takes up to `op_margin` longer than the
    /// margin of the lease. See [`SafeUntil::guarded`](crate::SafeUntil::guarded).
    #[must_use = "the work must not start if this is `None`"]
    pub fn guarded(&self, now: Instant, op_margin: Duration) -> Option<Pass> {
        self.pass(now.saturating_add(op_margin))
    }

    /// Whether work that was started with this pass may continue at `now`. Two atomic loads.
    #[inline]
    #[must_use = "the work must stop if this is `false`"]
    pub fn allows(&self, pass: &Pass, now: Instant) -> bool {
        // The order matters: see `SharedFlag`.
        let until = self.cell.until.load(Ordering::Acquire);
        let number = self.cell.number.load(Ordering::Acquire);
        now.as_nanos() < until && number == pass.number
    }

    /// Ends the published stretch for good. After this call every check fails.
    ///
    /// Use it when a thread learns that the lease is lost, for example because a write was refused
    /// as [stale](crate::Stale). The publisher learns of it at the next
    /// [`publish`](FlagPublisher::publish). If the publisher starts a new stretch at the same
    /// moment, that one may stay valid.
    pub fn revoke(&self) {
        self.cell.until.swap(0, Ordering::AcqRel);
    }
}

/// Changes a [`LeaseFlag`]. Dropping it ends the published stretch.
#[derive(Debug)]
pub struct FlagPublisher {
    cell: Arc<SharedFlag>,
    number: u64,
    last: Option<Published>,
}

#[derive(Clone, Copy, Debug)]
struct Published {
    token: FencingToken,
    stretch: u64,
    /// The deadline in the cell. `None` if the stretch was revoked or has ended.
    until: Option<u64>,
}

impl FlagPublisher {
    /// Publishes [`LeaseHolder::standing`](crate::LeaseHolder::standing). Call it after each call
    /// of a `handle_` method, after the events were polled and before a request is sent.
    ///
    /// A new [`LeaseHolder`](crate::LeaseHolder) may continue with the publisher of an earlier one,
    /// for the same lease. Each [`Pass`] of the earlier one stays invalid.
    ///
    /// # Errors
    ///
    /// [`Revoked`] if this stretch was [revoked](LeaseFlag::revoke) or has ended. Tell the holder,
    /// with [`release`](crate::LeaseHolder::release) or
    /// [`handle_disruption`](crate::LeaseHolder::handle_disruption).
    pub fn publish(&mut self, standing: Option<Standing>) -> Result<(), Revoked> {
        let Some(standing) = standing else {
            self.withdraw();
            return Ok(());
        };
        let until = standing.safe.deadline().as_nanos();
        // Tokens only grow, and so do the stretches of one token.
        let order =
            |last: Published| (last.token, last.stretch).cmp(&(standing.token, standing.stretch));
        match self.last {
            Some(last) if order(last).is_eq() => self.extend(last, until),
            Some(last) if order(last).is_gt() => {
                self.withdraw();
                Err(Revoked {
                    stretch: standing.stretch,
                })
            }
            _ => {
                self.begin(standing, until);
                Ok(())
            }
        }
    }

    fn begin(&mut self, standing: Standing, until: u64) {
        let cell = &*self.cell;
        self.number = self.number.saturating_add(1);
        // Clear the deadline first and set it last, so that no reader combines it with the token of
        // another stretch. See `SharedFlag`.
        cell.until.swap(0, Ordering::AcqRel);
        cell.token.store(standing.token.0, Ordering::Release);
        cell.stretch.store(standing.stretch, Ordering::Release);
        cell.number.store(self.number, Ordering::Release);
        cell.until.store(until, Ordering::Release);
        self.last = Some(Published {
            token: standing.token,
            stretch: standing.stretch,
            until: Some(until),
        });
    }

    /// Extends the published deadline, unless another thread has revoked it.
    fn extend(&mut self, last: Published, until: u64) -> Result<(), Revoked> {
        // Compare-and-swap, because any thread may revoke the flag, and a plain store would undo
        // that.
        let is_extended = last.until.is_some_and(|before| {
            self.cell
                .until
                .compare_exchange(before, until, Ordering::AcqRel, Ordering::Acquire)
                .is_ok()
        });
        self.last = Some(Published {
            until: is_extended.then_some(until),
            ..last
        });
        is_extended.then_some(()).ok_or(Revoked {
            stretch: last.stretch,
        })
    }

    fn withdraw(&mut self) {
        self.cell.until.swap(0, Ordering::AcqRel);
        if let Some(last) = &mut self.last {
            last.until = None;
        }
    }
}

impl Drop for FlagPublisher {
    fn drop(&mut self) {
        self.withdraw();
    }
}

/// The stretch was revoked by another thread or has ended, and cannot be published again.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{Incarnation, Instant};
/// use quorate_leases::{FencingToken, HolderConfig, LeaseFlag, LeaseHolder};
///
/// let (mut publisher, flag) = LeaseFlag::new();
/// let ttl = Duration::from_secs(10);
/// let mut holder = LeaseHolder::new(HolderConfig::new(ttl), Incarnation(1), 7)?;
/// let now = Instant::from_millis(1_000);
/// holder.acquire(now);
/// let request = holder.poll_transmit(now).expect("a request");
/// holder.handle_granted(request.ticket, FencingToken(33), ttl, now);
/// assert!(holder.poll_event().is_some());
/// publisher.publish(holder.standing(now))?;
///
/// flag.revoke(); // by a thread whose write was refused
/// assert!(!flag.may_act(now));
/// let revoked = publisher.publish(holder.standing(now)).unwrap_err();
/// assert_eq!(
///     revoked.to_string(),
///     "stretch 1 of the lease was revoked or has ended. Release the lease, or start a new stretch",
/// );
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, Error)]
#[error(
    "stretch {stretch} of the lease was revoked or has ended. Release the lease, or start a new \
     stretch"
)]
#[non_exhaustive]
pub struct Revoked {
    #[allow(missing_docs)]
    pub stretch: u64,
}

#[cfg(test)]
fn standing(stretch: u64, token: u64, until: u64) -> Standing {
    let safe = crate::SafeUntil::new(
        Instant::ORIGIN,
        Duration::from_nanos(until),
        crate::Drift::NONE,
        Duration::ZERO,
    );
    Standing {
        stretch,
        token: FencingToken(token),
        safe,
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    #[test]
    fn a_stretch_is_valid_until_its_deadline_and_may_be_extended() {
        let (mut publisher, flag) = LeaseFlag::new();
        assert!(!flag.may_act(at(0)));
        publisher.publish(Some(standing(1, 33, 10))).unwrap();
        let pass = flag.pass(at(9)).unwrap();
        assert_eq!((pass.token(), pass.stretch()), (FencingToken(33), 1));
        assert!(flag.may_act(at(9)) && flag.allows(&pass, at(9)));
        assert!(!flag.may_act(at(10)) && !flag.allows(&pass, at(10)));
        assert_eq!(flag.pass(at(10)), None);
        publisher.publish(Some(standing(1, 33, 20))).unwrap();
        assert!(flag.allows(&pass, at(19)));
        assert_eq!(flag.guarded(at(15), Duration::from_nanos(4)), Some(pass));
        assert_eq!(flag.guarded(at(15), Duration::from_nanos(5)), None);
        assert_eq!(flag.guarded(at(15), Duration::MAX), None);
    }

    #[test]
    fn a_pass_from_before_a_gap_is_invalid_after_it() {
        let (mut publisher, flag) = LeaseFlag::new();
        publisher.publish(Some(standing(1, 33, 10))).unwrap();
        let old = flag.pass(at(5)).unwrap();
        // The same grant was resumed.
        publisher.publish(Some(standing(2, 33, 30))).unwrap();
        assert!(flag.may_act(at(5)) && !flag.allows(&old, at(5)));
        // A stretch that has ended is not published again.
        assert_eq!(
            publisher.publish(Some(standing(1, 33, 40))),
            Err(Revoked { stretch: 1 })
        );
        assert!(!flag.may_act(at(5)));
    }

    /// A new holder counts its stretches from one again.
    #[test]
    fn a_pass_of_an_earlier_holder_stays_over() {
        let (mut publisher, flag) = LeaseFlag::new();
        publisher.publish(Some(standing(1, 33, 10))).unwrap();
        let old = flag.pass(at(5)).unwrap();
        publisher.publish(Some(standing(1, 35, 30))).unwrap();
        let new = flag.pass(at(15)).unwrap();
        assert_eq!(new.token(), FencingToken(35));
        assert!(flag.allows(&new, at(15)) && !flag.allows(&old, at(15)));
        assert!(!flag.allows(&old, at(5)));
        // The earlier holder cannot publish any more, whatever its stretch.
        assert!(publisher.publish(Some(standing(9, 33, 40))).is_err());
        assert!(!flag.may_act(at(5)));
    }

    /// After a revocation the next holder can publish its stretch.
    #[test]
    fn the_next_holder_may_begin_after_a_revocation() {
        let (mut publisher, flag) = LeaseFlag::new();
        publisher.publish(Some(standing(1, 33, 10))).unwrap();
        flag.revoke();
        publisher.publish(Some(standing(1, 34, 20))).unwrap();
        assert_eq!(flag.pass(at(5)).unwrap().token(), FencingToken(34));
    }

    #[test]
    fn a_stretch_that_was_withdrawn_or_revoked_does_not_come_back() {
        let (mut publisher, flag) = LeaseFlag::new();
        publisher.publish(Some(standing(1, 33, 10))).unwrap();
        publisher.publish(None).unwrap();
        assert!(!flag.may_act(at(5)));
        assert!(publisher.publish(Some(standing(1, 33, 10))).is_err());
        publisher.publish(Some(standing(2, 34, 10))).unwrap();
        flag.revoke();
        assert!(publisher.publish(Some(standing(2, 34, 20))).is_err());
        assert!(publisher.publish(Some(standing(2, 34, 20))).is_err());
        assert!(!flag.may_act(at(5)));
        publisher.publish(Some(standing(3, 35, 10))).unwrap();
        assert!(flag.may_act(at(5)));
        drop(publisher);
        assert!(!flag.may_act(at(5)));
    }
}

#[cfg(all(test, loom))]
mod loom_tests {
    use super::*;
    use loom::thread::spawn;

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    /// A renewal races with a revocation. After the revocation every check fails, whichever was
    /// first, and the publisher learns of it at the next renewal.
    #[test]
    fn no_stale_true_after_revoke_returned() {
        loom::model(|| {
            let (mut publisher, flag) = LeaseFlag::new();
            publisher.publish(Some(standing(1, 33, 10))).unwrap();
            let pass = flag.pass(at(5)).unwrap();
            let renewing = spawn(move || {
                // This fails if the revocation was first.
                let _ = publisher.publish(Some(standing(1, 33, 20)));
                publisher
            });
            let revoking = {
                let flag = flag.clone();
                spawn(move || {
                    flag.revoke();
                    assert!(!flag.may_act(at(5)) && !flag.allows(&pass, at(5)));
                    assert_eq!(flag.pass(at(5)), None);
                })
            };
            // After one check has failed, all fail.
            if !flag.may_act(at(5)) {
                assert!(!flag.allows(&pass, at(5)));
            }
            revoking.join().unwrap();
            assert!(!flag.may_act(at(5)) && flag.pass(at(5)).is_none());
            let mut publisher = renewing.join().unwrap();
            assert!(!flag.may_act(at(5)));
            assert!(publisher.publish(Some(standing(1, 33, 30))).is_err());
            assert!(!flag.may_act(at(5)));
        });
    }

    /// A pass never has the token of one stretch and the deadline of another.
    #[test]
    fn no_pass_is_torn() {
        loom::model(|| {
            let (mut publisher, flag) = LeaseFlag::new();
            publisher.publish(Some(standing(1, 33, 10))).unwrap();
            let next = spawn(move || {
                // A new holder, which counts from one again.
                publisher.publish(Some(standing(1, 34, 20))).unwrap();
                publisher
            });
            if let Some(pass) = flag.pass(at(15)) {
                assert_eq!((pass.number, pass.token()), (2, FencingToken(34)));
            }
            if let Some(pass) = flag.pass(at(5)) {
                assert_eq!(pass.token().0, 32 + pass.number);
            }
            let _publisher = next.join().unwrap();
            assert_eq!(flag.pass(at(15)).unwrap().token(), FencingToken(34));
        });
    }

    /// When a thread has seen the next stretch, work of the old one is refused.
    #[test]
    fn an_old_pass_is_not_revived_by_the_next_stretch() {
        loom::model(|| {
            let (mut publisher, flag) = LeaseFlag::new();
            publisher.publish(Some(standing(1, 33, 10))).unwrap();
            let old = flag.pass(at(5)).unwrap();
            let next = spawn(move || {
                publisher.publish(Some(standing(2, 33, 20))).unwrap();
                publisher
            });
            // The deadline of the first stretch has passed, and that of the second does not count
            // for this pass.
            assert!(!flag.allows(&old, at(15)));
            let seen = flag.pass(at(5));
            if seen.is_none_or(|pass| pass.stretch() == 2) {
                assert!(!flag.allows(&old, at(5)));
            }
            let _publisher = next.join().unwrap();
            assert!(!flag.allows(&old, at(5)));
        });
    }

    /// Two threads check while the publisher is dropped. After one check has failed, all fail.
    #[test]
    fn nothing_is_held_once_the_publisher_is_gone() {
        loom::model(|| {
            let (mut publisher, flag) = LeaseFlag::new();
            publisher.publish(Some(standing(1, 33, 10))).unwrap();
            let gone = spawn(move || drop(publisher));
            let other = {
                let flag = flag.clone();
                spawn(move || (flag.may_act(at(5)), flag.may_act(at(5))))
            };
            let first = flag.may_act(at(5));
            assert!(first || !flag.may_act(at(5)));
            let (first, second) = other.join().unwrap();
            assert!(first || !second);
            gone.join().unwrap();
            assert!(!flag.may_act(at(5)));
        });
    }
}
