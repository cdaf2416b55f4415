//! Hands a released lease to the request of this process that has waited longest.
//!
//! A line only says when to ask the store, which alone grants leases. Nobody knows whether two
//! `Leases` have the same store, so all requests for a name share a line.
//!
//! The requests of one [`Group`] would get the same answer, so the first one asks for all of them,
//! and passes its errors on. The second one asks only if the first one hangs or fails. The others
//! call the store only once, before an outage ends them, to get an error of their own. If a request
//! is woken and refused, it wakes the next group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use quorate_cells::CellError;
use quorate_cells::driver::{Known, copy_error};
use quorate_clocks::internal::lock;
use quorate_leases::FencingToken;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::leases::random;
use crate::rivals::{Rivalry, Wanted};

/// How long other requests leave a released lease to the one whose turn it is.
const HEAD_START: Duration = Duration::from_secs(1);

/// How long a release can delay new requests in all. Its store may hang, while theirs works.
const LONGEST_RELEASE: Duration = Duration::from_secs(3);

/// A request delays its poll by this time for each request of its group that is ahead of it.
const DELAY_PER_REQUEST: Duration = Duration::from_secs(1);

/// How many requests at the front of a group may call the store.
const FRONT: usize = 2;

/// The requests of a `Leases` and its clones that have the same poll time.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Group {
    /// A random number that the clones share.
    pub(crate) store: u64,
    pub(crate) poll: Duration,
}

/// What the requests of a process share.
#[derive(Clone, Default)]
pub(crate) struct Lines(Arc<Mutex<Names>>);

pub(crate) static OF_THIS_PROCESS: LazyLock<Lines> = LazyLock::new(Lines::default);

#[derive(Default)]
struct Names {
    /// A line exists while it has a request.
    lines: BTreeMap<Arc<str>, Line>,
    rivalry: Rivalry,
}

#[derive(Default)]
struct Line {
    /// By their numbers, in the order of arrival. Holders are included.
    requests: BTreeMap<u64, Request>,
    arrivals: u64,
    /// The requests that hold the lease, or may get it from a call that they have begun.
    active: BTreeSet<u64>,
    /// A queue exists while it has a request.
    queues: BTreeMap<Group, Queue>,
    turn: Option<Turn>,
    /// The cell as the latest release has written it, and the group that released it.
    released: Option<(Group, Known)>,
}

/// The requests of one group that wait for the lease.
#[derive(Default)]
struct Queue {
    numbers: BTreeSet<u64>,
    /// `None` until a request has looked at it. Only a keeper may read the clock, because the
    /// runtime of a caller can have another time.
    next_poll: Option<Instant>,
    /// The store has answered since the requests up to this number arrived.
    answered: u64,
}

struct Request {
    group: Group,
    /// After a missed turn or a failed call, a request gets no turns until its store answers.
    is_stalled: bool,
    holds: bool,
    /// The error of a call that another request has made for this one.
    error: Option<CellError>,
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
}

/// The place of a request in its line. Drop it after the release.
pub(crate) struct Place {
    lines: Lines,
    name: Arc<str>,
    number: u64,
    group: Group,
    wake: Arc<Notify>,
    /// When the store was asked last.
    asked_at: Option<Instant>,
    /// The turn in which the store was asked last.
    asked_in: Option<Turn>,
    granted: Option<FencingToken>,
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
            is_stalled: false,
            holds: false,
            error: None,
            wake: Arc::clone(&wake),
            guard,
            present: watch::Sender::new(()),
            awaited_until: None,
        };
        let mut names = lock(&self.0);
        let line = names.lines.entry(Arc::clone(&name)).or_default();
        line.arrivals += 1;
        let number = line.arrivals;
        line.requests.insert(number, request);
        if waits {
            line.queues.entry(group).or_default().numbers.insert(number);
        } else {
            line.active.insert(number);
        }
        Place {
            lines: self.clone(),
            name,
            number,
            group,
            wake,
            asked_at: None,
            asked_in: None,
            granted: None,
        }
    }

    /// Acts on what this process knows about its rivals.
    pub(crate) fn rivalry<T>(&self, act: impl FnOnce(&mut Rivalry) -> T) -> T {
        act(&mut lock(&self.0).rivalry)
    }
}

impl Place {
    /// Waits for the releases of earlier requests that were dropped.
    pub(crate) async fn await_releases(&self) {
        let latest = Instant::now() + LONGEST_RELEASE;
        let dropped: Vec<_> = self.in_line(|line, _| {
            let watch = |number| {
                let request = line.requests.get_mut(number);
                let request = request.filter(|it| it.guard.is_closed())?;
                let until = *request.awaited_until.get_or_insert(latest);
                Some((until, request.present.subscribe()))
            };
            line.active.range(..self.number).filter_map(watch).collect()
        });
        for (until, mut present) in dropped {
            let _ = timeout_at(until, present.changed()).await;
        }
    }

    /// Waits until this request should ask the store: in its turn, or to poll for its group.
    ///
    /// # Errors
    ///
    /// Returns the error of a call that another request has made for the group: each permanent one,
    /// and others until the store has [answered](Self::is_answered). The request keeps its place.
    pub(crate) async fn await_turn(&mut self) -> Result<(), CellError> {
        // A grant whose answer came too late has begun no term, so the request waits again.
        if self.granted.take().is_some() {
            self.in_line(|line, _| {
                line.request(self.number).holds = false;
                let queue = line.queues.entry(self.group).or_default();
                queue.numbers.insert(self.number);
            });
        }
        loop {
            let now = Instant::now();
            let (due, turn) = self.in_line(|line, rivalry| {
                if let Some(error) = line.request(self.number).error.take() {
                    return Err(error);
                }
                let due = line.due(self.number, now, rivalry.paused_until(&self.name));
                if due.is_some_and(|due| due <= now) {
                    line.begin_call(self.number);
                }
                Ok((due, line.turn))
            })?;
            match due {
                Some(due) if due <= now => {
                    self.asked_at = Some(now);
                    self.asked_in = turn;
                    return Ok(());
                }
                Some(due) => tokio::select! {
                    () = sleep_until(due) => {}
                    () = self.wake.notified() => {}
                },
                None => self.wake.notified().await,
            }
        }
    }

    /// Notes that this request asks the store although it is not due.
    pub(crate) fn ask_out_of_turn(&mut self) {
        self.asked_at = Some(Instant::now());
        self.asked_in = self.in_line(|line, _| {
            line.active.insert(self.number);
            line.turn
        });
    }

    /// Whether the store has answered another request of the group since this one arrived.
    pub(crate) fn is_answered(&self) -> bool {
        self.in_line(|line, _| {
            let queue = line.queues.get(&self.group);
            queue.is_some_and(|queue| queue.answered >= self.number)
        })
    }

    pub(crate) fn handle_granted(&mut self, token: FencingToken) {
        self.granted = Some(token);
        self.in_line(|line, rivalry| {
            line.turn = None;
            line.request(self.number).holds = true;
            line.note_answer(self.number, Duration::ZERO);
            line.leave_queue(self.number);
            if let Some(asked_at) = self.asked_at {
                rivalry.handle_granted(&self.name, token, asked_at, self.group.poll);
            }
        });
    }

    /// The number of a request of this process that has got the lease.
    pub(crate) fn holder(&self) -> Option<u64> {
        self.in_line(|line, _| line.holders().next().map(|(number, _)| number))
    }

    /// Notes that the grant with `token` has the lease. Returns what to tell its holder if that is
    /// another process which keeps taking the lease again.
    pub(crate) fn handle_held(&self, token: FencingToken) -> Option<Wanted> {
        let poll = self.group.poll;
        // One to two poll times, at random, which spreads out the waiting processes.
        let pause = poll + poll * (random() % 1_000) as u32 / 1_000;
        self.in_line(|line, rivalry| {
            // A refusal is outdated if a turn came after the store was asked.
            let is_current = line.turn == self.asked_in;
            let is_foreign = is_current && line.holders().next().is_none();
            if is_current {
                line.pass_turn_of(self.number);
            }
            line.active.remove(&self.number);
            line.note_answer(self.number, pause);
            let asked_at = self.asked_at.filter(|_| is_foreign)?;
            rivalry.handle_held(&self.name, token, asked_at, poll)
        })
    }

    /// Lets the next request of the group ask in place of this one, which will retry by itself.
    /// Passes `error` on to the requests that it concerns.
    pub(crate) fn handle_failed(&self, error: Option<&CellError>) {
        self.in_line(|line, _| {
            line.stall(self.number);
            line.pass_turn_of(self.number);
            let (Some(error), Some(queue)) = (error, line.queues.get(&self.group)) else {
                return;
            };
            let spared = if error.is_permanent() {
                0
            } else {
                queue.answered
            };
            for number in queue.numbers.range(spared + 1..) {
                if let Some(request) = line.requests.get_mut(number)
                    && !line.active.contains(number)
                {
                    request.error = Some(copy_error(error));
                    request.wake.notify_one();
                }
            }
        });
    }

    /// Leaves the released cell to the next request of the group, which saves it a load.
    pub(crate) fn handle_released(&self, cell: Option<Known>) {
        self.in_line(|line, _| line.released = cell.map(|cell| (self.group, cell)));
    }

    /// The cell that this group has released last, unless another request has taken it.
    pub(crate) fn take_released(&self) -> Option<Known> {
        let released = self.in_line(|line, _| line.released.take_if(|it| it.0 == self.group));
        released.map(|(_, cell)| cell)
    }

    fn in_line<T>(&self, act: impl FnOnce(&mut Line, &mut Rivalry) -> T) -> T {
        let Names { lines, rivalry } = &mut *lock(&self.lines.0);
        let line = lines.get_mut(&self.name).expect("a place has a line");
        let result = act(line, rivalry);
        if line.requests.is_empty() {
            lines.remove(&self.name);
        }
        result
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.in_line(|line, rivalry| {
            line.leave_queue(self.number);
            line.active.remove(&self.number);
            line.requests.remove(&self.number);
            match self.granted {
                Some(token) => {
                    let is_paused = rivalry.handle_released(&self.name, token);
                    line.hand_on(is_paused);
                }
                None => line.pass_turn_of(self.number),
            }
        });
    }
}

impl Line {
    fn request(&mut self, number: u64) -> &mut Request {
        let request = self.requests.get_mut(&number);
        request.expect("a place has a request")
    }

    fn holders(&self) -> impl Iterator<Item = (u64, &Request)> {
        let active = self.active.iter().map(|&it| (it, &self.requests[&it]));
        active.filter(|(_, request)| request.holds)
    }

    /// The requests at the front of `queue` that are not stalled.
    fn front<'a>(&'a self, queue: &'a Queue) -> impl Iterator<Item = u64> + 'a {
        let front = queue.numbers.iter().take(FRONT).copied();
        front.filter(|number| !self.requests[number].is_stalled)
    }

    /// When a waiting request should ask the store. `None` while it is behind the front.
    fn due(&mut self, number: u64, now: Instant, paused_until: Option<Instant>) -> Option<Instant> {
        let group = self.requests[&number].group;
        let next_poll = *self.queues.get_mut(&group)?.next_poll.get_or_insert(now);
        let queue = &self.queues[&group];
        let mut front = queue.numbers.iter().take(FRONT);
        front.find(|&&it| it == number)?;
        let ahead = self.front(queue).filter(|&it| it < number).count()
            + usize::from(self.holders().any(|(_, it)| it.group == group));
        let after_pause = |time: Instant| time.max(paused_until.unwrap_or(time));
        let next_poll = after_pause(next_poll) + DELAY_PER_REQUEST * ahead as u32;
        let start = |turn: Turn| after_pause(turn.released);
        Some(match self.turn {
            Some(turn) if turn.number == number => start(turn),
            Some(turn) => next_poll.max(start(turn) + HEAD_START),
            None => next_poll,
        })
    }

    fn begin_call(&mut self, number: u64) {
        self.active.insert(number);
        if let Some(missed) = self.turn.filter(|turn| turn.number != number) {
            self.stall(missed.number);
        }
    }

    /// Notes that the store has answered a request. If that request waits, its group polls next
    /// after `pause`.
    fn note_answer(&mut self, number: u64, pause: Duration) {
        let request = self.request(number);
        request.is_stalled = false;
        let group = request.group;
        if let Some(queue) = self.queues.get_mut(&group) {
            queue.answered = self.arrivals;
            if queue.numbers.contains(&number) {
                queue.next_poll = Some(Instant::now() + pause);
            }
        }
    }

    fn stall(&mut self, number: u64) {
        let request = self.request(number);
        request.is_stalled = true;
        let group = request.group;
        self.wake_front(group);
    }

    fn leave_queue(&mut self, number: u64) {
        let group = self.requests[&number].group;
        if let Some(queue) = self.queues.get_mut(&group) {
            queue.numbers.remove(&number);
            if queue.numbers.is_empty() {
                self.queues.remove(&group);
            }
        }
        self.wake_front(group);
    }

    /// Lets the front of `group` compute again when it is due.
    fn wake_front(&self, group: Group) {
        let queue = self.queues.get(&group);
        for number in queue.iter().flat_map(|it| it.numbers.iter().take(FRONT)) {
            self.requests[number].wake.notify_one();
        }
    }

    /// Begins a turn after a release. `is_paused` says that a rival has got a pause.
    fn hand_on(&mut self, is_paused: bool) {
        if is_paused {
            // Another process needs a load and a write. The next request must not be faster.
            self.released = None;
        }
        self.wake_after(Turn {
            number: 0,
            released: Instant::now(),
        });
    }

    fn pass_turn_of(&mut self, number: u64) {
        if let Some(turn) = self.turn.filter(|turn| turn.number == number) {
            self.wake_after(turn);
        }
    }

    /// Passes `turn` to the next request that is the first one of its group.
    fn wake_after(&mut self, turn: Turn) {
        let firsts = self.queues.values().filter_map(|it| self.front(it).next());
        let next = firsts.filter(|&number| number > turn.number).min();
        self.turn = next.map(|number| Turn { number, ..turn });
        if let Some(number) = next {
            self.request(number).wake.notify_one();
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
    async fn a_line_ends_with_its_last_request() {
        let leases = Leases::on_this_runtime(MemoryCells::new());
        let lease = leases.acquire("job").await.unwrap();
        assert!(leases.try_acquire("job").await.unwrap().is_none());
        timeout(HEAD_START, leases.acquire("job"))
            .await
            .unwrap_err();
        leases.acquire("").await.unwrap_err();
        assert_eq!(lock(&leases.lines.0).lines.len(), 1);
        lease.release().await;
        assert!(lock(&leases.lines.0).lines.is_empty());
    }
}
