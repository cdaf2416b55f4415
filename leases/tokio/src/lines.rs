//! Hands a released lease to the request of this process that has waited longest.
//!
//! A line only says when to ask the store, which alone grants leases. Nobody knows whether two
//! `Leases` have the same store, so all requests for a name share a line.
//!
//! The requests of one [`Group`] would get the same answer, so only the first one asks for them. If
//! it is woken and refused, it wakes the first request of the next group. The others poll rarely,
//! so a request that hangs delays them only briefly.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use quorate_cells::driver::Known;
use quorate_clocks::internal::lock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::leases::random;

/// How long other requests leave a released lease to the one whose turn it is.
const HEAD_START: Duration = Duration::from_secs(1);

/// How long a release can delay new requests in all. Its store may hang, while theirs works.
const LONGEST_RELEASE: Duration = Duration::from_secs(3);

/// After handing a lease on for this many poll times, a process leaves it free for two. Other
/// processes only poll, and would hardly ever find it free otherwise.
const STREAK_POLLS: u32 = 10;

/// A request pauses this long between polls for each request of its group that is ahead of it.
const PAUSE_PER_REQUEST: Duration = Duration::from_secs(1);

/// The most requests that count for [`PAUSE_PER_REQUEST`].
const MAX_AHEAD: usize = 10;

/// The requests of a `Leases` and its clones that have the same poll time.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) struct Group {
    /// A random number that the clones share.
    pub(crate) store: u64,
    pub(crate) poll: Duration,
}

/// The lines by the names of their leases. A line exists while it has a request.
#[derive(Clone, Default)]
pub(crate) struct Lines(Arc<Mutex<BTreeMap<Arc<str>, Line>>>);

pub(crate) static OF_THIS_PROCESS: LazyLock<Lines> = LazyLock::new(Lines::default);

#[derive(Default)]
struct Line {
    /// By their numbers, in the order of arrival. Holders are included.
    requests: BTreeMap<u64, Request>,
    arrivals: u64,
    turn: Option<Turn>,
    /// Since when this process has handed the lease on.
    streak: Option<Instant>,
    /// The cell as the latest release has written it, and the group that released it.
    released: Option<(Group, Known)>,
}

struct Request {
    group: Group,
    /// Whether it gets turns, and polls for its group. After a missed turn or a failed call, it
    /// does neither until its store answers.
    waits: bool,
    holds: bool,
    wake: Arc<Notify>,
    /// Closed when nobody wants or uses the lease any more.
    guard: watch::Sender<()>,
    /// Its receivers see when the request leaves the line.
    present: watch::Sender<()>,
    /// Until when new requests wait for its release.
    awaited_until: Option<Instant>,
}

/// Which request may ask for a released lease, and from when.
#[derive(Clone, Copy, Eq, PartialEq)]
struct Turn {
    number: u64,
    released: Instant,
    /// How long the lease is left to other processes. No request waits over two of its poll times.
    free_for: Duration,
}

/// The place of a request in its line. Drop it after the release.
pub(crate) struct Place {
    lines: Lines,
    name: Arc<str>,
    number: u64,
    group: Group,
    wake: Arc<Notify>,
    /// The turn in which the store was asked last.
    asked_in: Option<Turn>,
    was_granted: bool,
}

impl Lines {
    pub(crate) fn join(
        &self,
        name: Arc<str>,
        waits: bool,
        group: Group,
        guard: watch::Sender<()>,
    ) -> Place {
        let wake = Arc::new(Notify::new());
        let request = Request {
            group,
            waits,
            holds: false,
            wake: Arc::clone(&wake),
            guard,
            present: watch::Sender::new(()),
            awaited_until: None,
        };
        let mut lines = lock(&self.0);
        let line = lines.entry(Arc::clone(&name)).or_default();
        line.arrivals += 1;
        line.requests.insert(line.arrivals, request);
        Place {
            lines: self.clone(),
            name,
            number: line.arrivals,
            group,
            wake,
            asked_in: None,
            was_granted: false,
        }
    }
}

impl Place {
    /// Waits for the releases of earlier requests that were dropped.
    pub(crate) async fn await_releases(&self) {
        let latest = Instant::now() + LONGEST_RELEASE;
        let watch = |it: &mut Request| {
            (
                *it.awaited_until.get_or_insert(latest),
                it.present.subscribe(),
            )
        };
        let dropped: Vec<_> = self.in_line(|line| {
            let earlier = line.requests.range_mut(..self.number).map(|(_, it)| it);
            earlier
                .filter(|it| it.guard.is_closed())
                .map(watch)
                .collect()
        });
        for (until, mut present) in dropped {
            let _ = timeout_at(until, present.changed()).await;
        }
    }

    /// Waits for the turn of this request, or until `pause` has passed and no other has its turn.
    /// The pause is longer while another request of the group holds the lease or polls for it.
    pub(crate) async fn await_turn(&mut self, pause: Duration) {
        let earliest = Instant::now() + pause;
        let mut rare_poll = Instant::now() + PAUSE_PER_REQUEST * MAX_AHEAD as u32;
        let start = |turn: Turn| turn.released + turn.free_for.min(self.group.poll * 2);
        loop {
            self.in_line(|line| line.set_waits(self.number, true));
            let turn = self.in_line(|line| line.turn);
            // A new request has no pause. It asks at once, so that it reports a wrong setting.
            let ahead = if pause.is_zero() {
                0
            } else {
                self.in_line(|line| line.count_ahead(self.number, self.group))
            };
            // Counts from now, so that a request does not poll just because it has moved up.
            rare_poll = rare_poll.min(Instant::now() + PAUSE_PER_REQUEST * ahead);
            let next_poll = earliest.max(rare_poll);
            let due = match turn {
                Some(turn) if turn.number == self.number => start(turn),
                Some(turn) => next_poll.max(start(turn) + HEAD_START),
                None => next_poll,
            };
            if due <= Instant::now() {
                if let Some(missed) = turn.filter(|turn| turn.number != self.number) {
                    self.in_line(|line| line.set_waits(missed.number, false));
                }
                self.asked_in = turn;
                return;
            }
            tokio::select! {
                () = sleep_until(due) => {}
                () = self.wake.notified() => {}
            }
        }
    }

    /// One to two poll times, at random, which spreads out the waiting processes.
    pub(crate) fn until_next_poll(&self) -> Duration {
        let poll = self.group.poll;
        poll + poll * (random() % 1_000) as u32 / 1_000
    }

    pub(crate) fn handle_granted(&mut self) {
        self.was_granted = true;
        self.in_line(|line| {
            line.turn = None;
            line.set_waits(self.number, false);
            let request = line.requests.entry(self.number);
            request.and_modify(|request| request.holds = true);
        });
    }

    /// The number of a request of this process that has got the lease.
    pub(crate) fn holder(&self) -> Option<u64> {
        self.in_line(|line| Some(*line.requests.iter().find(|(_, it)| it.holds)?.0))
    }

    /// Passes the turn on, unless it came after the store was asked: that refusal is outdated.
    pub(crate) fn handle_refused(&self) {
        self.in_line(|line| {
            if line.turn == self.asked_in {
                line.pass_turn_of(self.number);
            }
        });
    }

    /// Lets the next request of the group ask in place of this one, whose call has failed.
    pub(crate) fn handle_failed(&self) {
        self.in_line(|line| {
            line.set_waits(self.number, false);
            line.pass_turn_of(self.number);
        });
    }

    /// Leaves the released cell to the next request of the group, which saves it a load.
    pub(crate) fn handle_released(&self, cell: Option<Known>) {
        self.in_line(|line| line.released = cell.map(|cell| (self.group, cell)));
    }

    /// The cell that this group has released last, unless another request has taken it.
    pub(crate) fn take_released(&self) -> Option<Known> {
        let released = self.in_line(|line| line.released.take_if(|it| it.0 == self.group));
        released.map(|(_, cell)| cell)
    }

    fn in_line<T>(&self, act: impl FnOnce(&mut Line) -> T) -> T {
        let mut lines = lock(&self.lines.0);
        let line = lines.get_mut(&self.name).expect("a place has a line");
        debug_assert!(line.requests.contains_key(&self.number));
        let result = act(line);
        if line.requests.is_empty() {
            lines.remove(&self.name);
        }
        result
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.in_line(|line| {
            line.requests.remove(&self.number);
            if self.was_granted {
                line.hand_on(self.group.poll);
            } else {
                line.pass_turn_of(self.number);
            }
            line.wake_front(self.group);
        });
    }
}

impl Line {
    fn set_waits(&mut self, number: u64, waits: bool) {
        let Some(request) = self.requests.get_mut(&number) else {
            return;
        };
        let group = request.group;
        let stops = request.waits && !waits;
        request.waits = waits;
        if stops {
            self.wake_front(group);
        }
    }

    /// The number of requests in `group` that hold the lease or wait before request `number`.
    fn count_ahead(&self, number: u64, group: Group) -> u32 {
        let ahead = self.requests.iter().filter(|&(&other, request)| {
            request.group == group && (request.holds || request.waits && other < number)
        });
        ahead.take(MAX_AHEAD).count() as u32
    }

    /// Lets the first two waiting requests of `group` shorten their pauses. The first one polls for
    /// the group, and the second one replaces it if it hangs.
    fn wake_front(&self, group: Group) {
        let requests = self.requests.values();
        for request in requests.filter(|it| it.waits && it.group == group).take(2) {
            request.wake.notify_one();
        }
    }

    fn hand_on(&mut self, poll: Duration) {
        let released = Instant::now();
        let mut turn = Turn {
            number: 0,
            released,
            free_for: Duration::ZERO,
        };
        if released >= *self.streak.get_or_insert(released) + poll * STREAK_POLLS {
            self.streak = None;
            turn.free_for = poll * 2;
            // Another process needs a load and a write. The next request must not be faster.
            self.released = None;
        }
        self.wake_after(turn);
    }

    fn pass_turn_of(&mut self, number: u64) {
        if let Some(turn) = self.turn.filter(|turn| turn.number == number) {
            self.wake_after(turn);
        }
    }

    /// Passes `turn` to the next request that is the first one to wait in its group.
    fn wake_after(&mut self, turn: Turn) {
        debug_assert!(turn.number <= self.arrivals);
        let waiting = || self.requests.iter().filter(|(_, it)| it.waits);
        let is_first = |number, group| {
            let first = waiting().find(|(_, it)| it.group == group);
            first.is_some_and(|(&first, _)| first == number)
        };
        let next =
            waiting().find(|&(&number, it)| number > turn.number && is_first(number, it.group));
        self.turn = next.map(|(&number, _)| Turn { number, ..turn });
        match next {
            Some((_, request)) => request.wake.notify_one(),
            None => self.streak = None,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_cells::MemoryCells;
    use tokio::time::timeout;

    use super::*;
    use crate::Leases;

    #[tokio::test(start_paused = true)]
    async fn a_name_is_forgotten_with_its_last_request() {
        let leases = Leases::on_this_runtime(MemoryCells::new());
        let lease = leases.acquire("job").await.unwrap();
        assert!(leases.try_acquire("job").await.unwrap().is_none());
        timeout(HEAD_START, leases.acquire("job"))
            .await
            .unwrap_err();
        leases.acquire("").await.unwrap_err();
        assert_eq!(lock(&leases.lines.0).len(), 1);
        lease.release().await;
        assert!(lock(&leases.lines.0).is_empty());
    }
}
