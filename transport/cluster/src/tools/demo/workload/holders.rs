//! Lease holders that are paused until their lease ends, and then continue as if no time had
//! passed.
//!
//! In each turn, a process acquires a lease, writes a key under it, and is stopped with SIGSTOP.
//! Another process gets a lease for the same key and writes. Then the first process continues and
//! sends its next write. Fencing tokens exist to refuse this write. There are two reasons to refuse
//! it, and each [`Lane`] tests one.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_clocks::{Instant, SplitMix64};
use quorate_leases::{Drift, SafeUntil};
use tokio::time::sleep;

use super::Context;
use crate::tools::demo::holder::{Holder, HolderOptions};
use crate::tools::demo::plan::Phase;
use crate::tools::demo::random;
use crate::tools::demo::record::{Pause, StaleWrite, Succession};

const TTL: Duration = Duration::from_millis(600);
/// Maximum drift of the clocks.
const DRIFT: Drift = Drift::SLEWED;
/// The time that a holder reserves for a write at the end of its lease.
const MARGIN: Duration = Duration::from_millis(20);
/// A holder is paused after this many writes.
const WRITES: u64 = 3;
/// After these writes, the pause starts with a random delay of at most this many microseconds,
/// perhaps during a write.
const EXTRA_MICROS: u64 = 20_000;
/// Time to wait after a turn that failed.
const AFTER_FAILURE: Duration = Duration::from_millis(200);

/// How the second holder gets the right to write.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Lane {
    /// It acquires the lease of the first holder. In every second turn, it releases this lease
    /// before the first holder continues.
    SameLease,
    /// It acquires a lease with another name for the same key, as after an upgrade that renamed the
    /// lock. Nobody else gets the first lease, so only the newest token seen by the key shows that
    /// the first holder is late.
    OtherLease,
}

impl Lane {
    pub(super) const ALL: [Self; 2] = [Self::SameLease, Self::OtherLease];

    /// The leases of the first and of the second holder.
    fn leases(self) -> (&'static str, &'static str) {
        match self {
            Self::SameLease => ("lock", "lock"),
            Self::OtherLease => ("lock-before-upgrade", "lock-after-upgrade"),
        }
    }

    fn succession(self, turn: u64) -> Succession {
        match (self, turn.is_multiple_of(2)) {
            (Self::SameLease, true) => Succession::Holding,
            (Self::SameLease, false) => Succession::Released,
            (Self::OtherLease, _) => Succession::OtherLease,
        }
    }
}

/// The key that the holders of a lane write.
fn key(lane: Lane, phase: Phase) -> Arc<str> {
    format!("guarded-{}-{}", phase as usize, lane as usize).into()
}

/// All keys that holders write in a phase.
pub(super) fn keys(phase: Phase) -> impl Iterator<Item = Arc<str>> {
    Lane::ALL.into_iter().map(move |lane| key(lane, phase))
}

/// The next free client number.
pub(super) type Numbers = Arc<AtomicU64>;

pub(super) async fn run(context: Context, lane: Lane, numbers: Numbers) {
    let stream = numbers.fetch_add(1, Ordering::Relaxed);
    let mut turns = Turns {
        random: random::stream(context.seed, stream),
        context,
        lane,
        numbers,
    };
    let mut turn = turns.random.below(2);
    while !turns.context.end.has_come() {
        match turns.turn(lane.succession(turn)).await {
            Some(()) => turn += 1,
            None => sleep(AFTER_FAILURE).await,
        }
    }
}

struct Turns {
    context: Context,
    lane: Lane,
    random: SplitMix64,
    numbers: Numbers,
}

impl Turns {
    /// Runs one turn, and ends both processes.
    async fn turn(&mut self, succession: Succession) -> Option<()> {
        let phase = self.context.recorder.phase();
        let (first, _) = self.lane.leases();
        let mut sleeper = self.start(first, phase)?;
        let mut successor = None;
        let done = self
            .oversleep(succession, phase, &mut sleeper, &mut successor)
            .await;
        sleeper.end().await;
        if let Some(mut successor) = successor {
            if done.is_some() {
                // Without an answer, the lease ends by itself.
                successor.release().await;
                let end = &self.context.end;
                let _ = successor.until(|it| it.released, || end.has_come()).await;
            }
            successor.end().await;
        }
        done
    }

    async fn oversleep(
        &mut self,
        succession: Succession,
        phase: Phase,
        sleeper: &mut Holder,
        successor: &mut Option<Holder>,
    ) -> Option<()> {
        let end = self.context.end.clone();
        let clock = self.context.recorder.clock();
        let at_end = || end.has_come();
        let over = || end.is_over(clock);

        sleeper.until(|it| it.written >= WRITES, at_end).await?;
        sleep(Duration::from_micros(self.random.below(EXTRA_MICROS))).await;
        logged(sleeper.stop())?;
        if succession == Succession::OtherLease {
            // Nobody else asks for this lease, so wait until it has ended. The time need not be
            // exact, because the key refuses the older token in any case.
            sleep(TTL).await;
        }

        let (_, second) = self.lane.leases();
        let successor = successor.insert(self.start(second, phase)?);
        let new = successor.until(|it| it.written > 0, at_end).await?;
        if succession == Succession::Released {
            successor.release().await;
            successor.until(|it| it.released, at_end).await?;
        }

        // What the first holder knows when it continues.
        let old = sleeper.progress();
        logged(sleeper.resume())?;
        // A write from before the pause may succeed. Only a write after the first one of the second
        // holder is a violation.
        let late = |revision: u64| revision > new.first_revision;
        let woken = sleeper
            .until(|it| it.refused || late(it.last_revision), over)
            .await;
        let safe = SafeUntil::new(Instant::from_nanos(old.lease_from), TTL, DRIFT, MARGIN);
        self.context.recorder.pause(Pause {
            phase,
            succession,
            old_token: old.token.unwrap_or_default(),
            new_token: new.token.unwrap_or_default(),
            stale_write: match woken {
                Some(it) if late(it.last_revision) => StaleWrite::Accepted,
                Some(_) => StaleWrite::Refused,
                None => StaleWrite::Unanswered,
            },
            overlapped: succession != Succession::OtherLease
                && safe.is_safe(Instant::from_nanos(new.granted)),
        });
        Some(())
    }

    fn start(&self, lease: &str, phase: Phase) -> Option<Holder> {
        let options = HolderOptions {
            addresses: &self.context.addresses,
            lease,
            ttl: TTL,
            key: key(self.lane, phase),
            number: self.numbers.fetch_add(1, Ordering::Relaxed),
            run: self.context.seed,
        };
        logged(Holder::start(&options, &self.context.recorder))
    }
}

/// Logs the error of an action on a process.
fn logged<T>(done: io::Result<T>) -> Option<T> {
    done.inspect_err(|error| tracing::error!(%error, "a lease holder cannot be started or stopped"))
        .ok()
}
