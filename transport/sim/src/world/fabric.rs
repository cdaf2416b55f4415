//! The network between the nodes, the scheduled events, and the record of what happened.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt::Debug;
use core::hash::Hash;
use core::time::Duration;

use quorate_clocks::{Instant, NodeId};

use super::agenda::{Action, Agenda, DELIVER, Flaw, Parcel, Place};
use super::links::LinkTable;
use super::shapes::Links;
use crate::clock::scaled;
use crate::draws::Series;
use crate::ladder::story::{Loss, Moment, Story};
use crate::trace::{Happening, Trace};
use crate::{Draws, Faults, Knob, Link, Rate, Stats};

const LOSS: Knob = Knob::named("loss");
const BURST: Knob = Knob::named("burst");
const BURST_LENGTH: Knob = Knob::named("burst length");
const DUPLICATE: Knob = Knob::named("duplicate");
const SLOW: Knob = Knob::named("slow");
const HINT: Knob = Knob::named("hint");
const CORRUPT: Knob = Knob::named("corrupt");
const MISDELIVER: Knob = Knob::named("misdeliver");
const ASTRAY: Knob = Knob::named("misdelivered to");
const DELIVERED: Knob = Knob::named("order of polls: delivered");
/// The number of orders in which a turn can poll writes, messages and events.
pub(crate) const ORDERS: u64 = 6;
/// The delays of a message and of its duplicate.
const DELAYS: [Knob; 2] = [Knob::named("delay"), Knob::named("second delay")];

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The random decisions for the messages of a link.
#[derive(Clone, Copy, Debug)]
struct LinkDraws {
    loss: Series,
    burst: Series,
    duplicate: Series,
    slow: Series,
    corrupt: Series,
    misdeliver: Series,
    delays: [Series; 2],
    /// The order among the events of an instant.
    tie: Series,
    polls: Series,
}

impl LinkDraws {
    fn new(draws: Draws, from: NodeId, to: NodeId) -> Self {
        let series = |knob| draws.series(knob, from.0, to.0);
        Self {
            loss: series(LOSS),
            burst: series(BURST),
            duplicate: series(DUPLICATE),
            slow: series(SLOW),
            corrupt: series(CORRUPT),
            misdeliver: series(MISDELIVER),
            delays: DELAYS.map(series),
            tie: series(DELIVER),
            polls: series(DELIVERED),
        }
    }
}

#[derive(Clone, Debug, Default)]
struct LinkState {
    /// Created with the first message.
    draws: Option<LinkDraws>,
    own: Option<Box<Link>>,
    sent: u64,
    last_delivered: u64,
    /// The number of the last message that the burst loses.
    burst_ends: u64,
    /// When the link has transmitted all sent messages.
    busy_until: Instant,
    /// The number of the last message that was lost because an end was disconnected.
    disconnected: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Fabric<M> {
    pub(crate) now: Instant,
    /// The seed of the run. `branches` has the step and the number of each branch.
    pub(crate) seed: u64,
    pub(crate) branches: Vec<(u64, u64)>,
    pub(crate) draws: Draws,
    pub(crate) faults: Faults,
    /// The faults with which the world was created. They reproduce the run.
    pub(crate) initial_faults: Faults,
    pub(crate) stats: Stats,
    pub(crate) trace: Trace<M>,
    /// Recorded for a ladder.
    pub(crate) story: Option<Box<Story<M>>>,
    pub(crate) agenda: Agenda<M>,
    /// The ids of all nodes, also of removed ones. Everything else here refers to a node by its
    /// index in this list.
    pub(crate) ids: Vec<NodeId>,
    links: LinkTable<LinkState>,
    /// The cut links of each partition.
    cuts: BTreeMap<u64, Links>,
    partitions: u64,
    /// The number of messages to unknown nodes.
    strays: u64,
}

pub(crate) struct Sending<M> {
    pub(crate) from: usize,
    pub(crate) to: NodeId,
    /// The index of the receiver. `None` if there is no such node.
    pub(crate) place: Option<usize>,
    pub(crate) is_up: bool,
    pub(crate) bytes: usize,
    pub(crate) message: M,
}

impl<M: Clone + Debug + Hash> Fabric<M> {
    pub(crate) fn new(seed: u64, faults: Faults) -> Self {
        Self {
            now: Instant::ORIGIN,
            seed,
            branches: Vec::new(),
            draws: Draws::new(seed),
            faults,
            initial_faults: faults,
            stats: Stats::default(),
            trace: Trace::new(seed),
            story: None,
            agenda: Agenda::new(),
            ids: Vec::new(),
            links: LinkTable::default(),
            cuts: BTreeMap::new(),
            partitions: 0,
            strays: 0,
        }
    }

    /// `place` and `count` identify the action, so that its order within the instant does not
    /// depend on other actions.
    pub(crate) fn schedule(&mut self, at: Instant, place: Place, count: u64, action: Action<M>) {
        let at = at.max(self.now);
        let tie = action.tie(self.draws, at, place, count);
        self.agenda.push(at, tie, action);
    }

    pub(crate) fn pop(&mut self) -> Option<Action<M>> {
        let (at, action) = self.agenda.pop()?;
        self.now = at;
        Some(action)
    }

    /// Adds a moment to the story, if one is recorded.
    pub(crate) fn tell(&mut self, moment: impl FnOnce() -> Moment<M>) {
        if let Some(story) = &mut self.story {
            story.push(self.now, self.stats.steps, moment());
        }
    }

    pub(crate) fn happened(&mut self, happening: Happening<M>) {
        // The story gets deliveries as `Moment::Delivered`, with more details.
        if !matches!(happening, Happening::Delivered { .. }) {
            self.tell(|| Moment::Happened(happening.clone()));
        }
        self.trace.push(self.now, self.stats.steps, happening);
    }

    /// Sends a message. Returns its number on the link if the sender must be told that the receiver
    /// is unreachable.
    pub(crate) fn send(&mut self, sending: Sending<M>) -> Option<u64> {
        let Sending {
            from,
            to,
            place,
            is_up,
            bytes,
            message,
        } = sending;
        self.stats.sent += 1;
        self.stats.sent_bytes += bytes as u64;
        let sender = self.ids[from];
        let draws = self.draws;
        let now = self.now;
        let a = sender.0;
        let b = to.0;
        let hint_ppm = self.faults.hint_ppm;
        let hint = |number| draws.chance(HINT, a, b, number, hint_ppm).then_some(number);
        let Some(place) = place else {
            self.strays += 1;
            self.lose(sender, to, Loss::Down, message);
            return hint(self.strays);
        };
        let is_cut = self.links.is_cut(from, place);
        let state = self.links.state_mut(from, place);
        state.sent += 1;
        let number = state.sent;
        if is_cut || !is_up {
            let why = if is_cut { Loss::Cut } else { Loss::Down };
            self.lose(sender, to, why, message);
            return hint(number);
        }
        let drawn = *state
            .draws
            .get_or_insert_with(|| LinkDraws::new(draws, sender, to));
        let link = *state.own.as_deref().unwrap_or(&self.faults.link);
        // A lost message uses bandwidth too.
        let queued = match link.rate {
            None => Some(Duration::ZERO),
            Some(rate) => state.queue(rate, bytes as u64, now),
        };
        if drawn.burst.chance(number, link.burst_ppm) {
            let most = u64::from(link.burst_messages);
            let length = draws.below(BURST_LENGTH, a, b, number, most);
            state.burst_ends = state.burst_ends.max(number + length);
        }
        // The burst ends early if bursts are switched off.
        let in_burst = link.burst_ppm > 0 && number <= state.burst_ends;
        let Some(queued) = queued else {
            self.lose(sender, to, Loss::Queue, message);
            return None;
        };
        if in_burst || drawn.loss.chance(number, link.loss_ppm) {
            let why = if in_burst { Loss::Burst } else { Loss::Chance };
            self.lose(sender, to, why, message);
            return None;
        }
        let astray = drawn.misdeliver.chance(number, link.misdeliver_ppm);
        let (place, flaw) = if astray {
            (self.elsewhere(from, place, number), Flaw::Astray(place))
        } else if drawn.corrupt.chance(number, link.corrupt_ppm) {
            (place, Flaw::Corrupt)
        } else {
            (place, Flaw::None)
        };
        self.tell(|| Moment::Sent {
            from: sender,
            to,
            number,
        });
        let slow = drawn.slow.chance(number, link.slow_ppm);
        let span = if slow { link.slow_delay } else { link.delay };
        self.stats.slowed += u64::from(slow);
        let even = crate::Distribution::Uniform;
        let distribution = link.distribution;
        let distribution = if slow { even } else { distribution };
        let delay = drawn.delays[0].distributed(number, span, distribution);
        let parcel = |copy, message| {
            Action::Deliver(Parcel {
                from,
                to: place,
                number,
                copy,
                flaw,
                message,
            })
        };
        let at = now + queued + delay;
        if drawn.duplicate.chance(number, link.duplicate_ppm) {
            let span = link.delay;
            let distribution = link.distribution;
            let delay = drawn.delays[1].distributed(number, span, distribution);
            let second = parcel(1, message.clone());
            let tie = drawn.tie.bits(number * 2 + 1);
            self.agenda.push(now + queued + delay, tie, second);
        }
        let tie = drawn.tie.bits(number * 2);
        self.agenda.push(at, tie, parcel(0, message));
        None
    }

    /// A third node, or the receiver if there is no other.
    fn elsewhere(&self, from: usize, to: usize, number: u64) -> usize {
        let a = self.ids[from].0;
        let b = self.ids[to].0;
        let others = (0..self.ids.len()).filter(|at| *at != from && *at != to);
        let drawn = |at: &usize| {
            self.draws
                .bits(ASTRAY, a ^ b << 32, self.ids[*at].0, number)
        };
        others.max_by_key(drawn).unwrap_or(to)
    }

    fn lose(&mut self, from: NodeId, to: NodeId, why: Loss, message: M) {
        self.count_loss(why);
        self.tell(|| Moment::Lost {
            from,
            to,
            why,
            message,
        });
    }

    pub(crate) fn count_loss(&mut self, why: Loss) {
        let count = match why {
            Loss::Chance => &mut self.stats.lost,
            Loss::Burst => &mut self.stats.lost_in_bursts,
            Loss::Queue => &mut self.stats.overflowed,
            Loss::Cut => &mut self.stats.cut,
            Loss::Down => &mut self.stats.undeliverable,
            Loss::Corrupt => &mut self.stats.rejected_corrupt,
            Loss::Astray => &mut self.stats.rejected_misdelivered,
        };
        *count += 1;
    }

    /// The order of the polls after a message is delivered.
    pub(crate) fn polls(&mut self, from: usize, to: usize, count: u64) -> u64 {
        let draws = self.draws;
        let ends = (self.ids[from], self.ids[to]);
        let drawn = &mut self.links.state_mut(from, to).draws;
        let drawn = drawn.get_or_insert_with(|| LinkDraws::new(draws, ends.0, ends.1));
        drawn.polls.below(count, ORDERS)
    }

    /// Uses another seed for all further decisions.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.draws = Draws::new(seed);
        for state in self.links.states_mut() {
            state.draws = None;
        }
    }

    pub(crate) fn count_delivery(&mut self, from: usize, to: usize, number: u64, copy: u64) {
        let state = self.links.state_mut(from, to);
        let overtaken = copy == 0 && number < state.last_delivered;
        state.last_delivered = state.last_delivered.max(number);
        self.stats.delivered += 1;
        self.stats.duplicated += copy;
        self.stats.reordered += u64::from(overtaken);
    }

    /// Loses all messages that are on their way to or from a node.
    pub(crate) fn disconnect(&mut self, node: usize) {
        for other in 0..self.ids.len() {
            for (from, to) in [(node, other), (other, node)] {
                if self.links.state(from, to).is_some() {
                    let state = self.links.state_mut(from, to);
                    state.disconnected = state.sent;
                }
            }
        }
    }

    pub(crate) fn was_disconnected(&self, from: usize, to: usize, number: u64) -> bool {
        let state = self.links.state(from, to);
        state.is_some_and(|state| number <= state.disconnected)
    }

    pub(crate) fn set_link(&mut self, from: usize, to: usize, link: Option<Link>) {
        self.links.state_mut(from, to).own = link.map(Box::new);
    }

    pub(crate) fn clear_links(&mut self) {
        for state in self.links.states_mut() {
            state.own = None;
        }
    }

    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.links.is_cut(from, to)
    }

    /// Cuts the links. Returns the number of the partition, for [`mend`](Self::mend).
    pub(crate) fn cut(&mut self, links: Links) -> u64 {
        debug_assert!(links.is_sorted());
        self.partitions += 1;
        if links.is_empty() {
            return self.partitions;
        }
        let names = links
            .iter()
            .map(|(from, to)| (self.ids[*from], self.ids[*to]));
        let happening = Happening::Cut(names.collect());
        self.happened(happening);
        self.stats.partitions += 1;
        self.stats.one_way_partitions += u64::from(is_one_way(&links));
        // From the end, so that each row grows at most once.
        for (from, to) in links.iter().rev() {
            *self.links.cuts_mut(*from, *to) += 1;
        }
        self.cuts.insert(self.partitions, links);
        self.partitions
    }

    pub(crate) fn mend(&mut self, partition: u64) {
        if let Some(links) = self.cuts.remove(&partition) {
            for (from, to) in links {
                *self.links.cuts_mut(from, to) -= 1;
            }
            self.happened(Happening::Mended);
        }
    }

    pub(crate) fn mend_link(&mut self, from: usize, to: usize) {
        if !self.is_cut(from, to) {
            return;
        }
        self.cuts.retain(|_, links| {
            if let Ok(at) = links.binary_search(&(from, to)) {
                links.remove(at);
            }
            !links.is_empty()
        });
        *self.links.cuts_mut(from, to) = 0;
        self.happened(Happening::Mended);
    }

    pub(crate) fn mend_all(&mut self) {
        if !self.cuts.is_empty() {
            for (from, to) in core::mem::take(&mut self.cuts).into_values().flatten() {
                *self.links.cuts_mut(from, to) = 0;
            }
            self.happened(Happening::Mended);
        }
    }
}

/// Whether no link is cut in both directions.
fn is_one_way(links: &Links) -> bool {
    // Only a node that is a sender can be the start of the opposite link.
    let mut is_sender = vec![false; links.last().map_or(0, |(from, _)| from + 1)];
    for (from, _) in links {
        is_sender[*from] = true;
    }
    !links.iter().any(|(from, to)| {
        is_sender.get(*to) == Some(&true) && links.binary_search(&(*to, *from)).is_ok()
    })
}

impl LinkState {
    /// The time until the link has transmitted the message. `None` if the message does not fit into
    /// the queue.
    fn queue(&mut self, rate: Rate, bytes: u64, now: Instant) -> Option<Duration> {
        let per_second = rate.bytes_per_second.max(1);
        let busy = self.busy_until.as_nanos().saturating_sub(now.as_nanos());
        let waiting = scaled(busy, per_second, NANOS_PER_SECOND, 0);
        if waiting > 0 && waiting.saturating_add(bytes) > rate.queue_bytes {
            return None;
        }
        let takes = Duration::from_nanos(scaled(bytes, NANOS_PER_SECOND, per_second, 0));
        self.busy_until = self.busy_until.max(now) + takes;
        Some(self.busy_until.since(now))
    }
}
