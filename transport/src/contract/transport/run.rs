//! Sends and receives at random, and compares the results.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::task::Wake;
use alloc::vec::Vec;
use core::fmt;
use core::sync::atomic::{AtomicBool, Ordering};
use core::task::{Context, Poll, Waker};

use quorate_clocks::{NodeId, SplitMix64};

use super::{TransportPlan, TransportReport, TransportViolation};
use crate::contract::closing::{self, Close};
use crate::{Lane, Received, Transmit, Transport};

/// If a poll is still pending after this many wakes in a row, it will never be ready.
const PATIENCE: u32 = 100_000;

pub(super) struct Run<'a, T: Transport, F> {
    plan: &'a TransportPlan,
    random: SplitMix64,
    endpoints: Vec<Endpoint<T>>,
    links: BTreeMap<(NodeId, NodeId), Link<T::Message>>,
    report: TransportReport,
    message: F,
}

struct Endpoint<T> {
    id: NodeId,
    transport: T,
    woken: Arc<Woken>,
    waker: Waker,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

/// The messages from one node to another, in order.
struct Link<M> {
    sent: Vec<Sent<M>>,
    /// By lane, the index of the latest message that has arrived.
    latest: BTreeMap<Lane, usize>,
}

struct Sent<M> {
    lane: Lane,
    message: M,
    arrivals: u64,
}

impl<'a, T, F> Run<'a, T, F>
where
    T: Transport,
    T::Message: Clone + fmt::Debug + PartialEq,
    F: Fn(u64) -> T::Message,
{
    pub(super) fn new(plan: &'a TransportPlan, transports: Vec<T>, message: F) -> Self {
        let endpoints = (1..=plan.nodes).zip(transports).map(|(id, transport)| {
            let woken = Arc::new(Woken(AtomicBool::new(true)));
            Endpoint {
                id: NodeId(id),
                transport,
                waker: Waker::from(Arc::clone(&woken)),
                woken,
            }
        });
        Self {
            plan,
            random: SplitMix64::new(plan.seed),
            endpoints: endpoints.collect(),
            links: BTreeMap::new(),
            report: TransportReport::default(),
            message,
        }
    }

    pub(super) fn run(mut self) -> Result<TransportReport, TransportViolation> {
        if self.endpoints.len() as u64 != self.plan.nodes {
            return Err(TransportViolation::Endpoints {
                found: self.endpoints.len(),
                expected: self.plan.nodes,
            });
        }
        for number in 0..self.plan.steps {
            let at = self.random.index(self.endpoints.len());
            if self.random.one_in(2) {
                self.send(at, number)?;
            } else {
                for _ in 0..self.random.below(3) {
                    self.receive(at)?;
                }
            }
        }
        self.deliver_the_rest()?;
        self.count_losses()?;
        for at in 0..self.endpoints.len() {
            self.close(at)?;
        }
        Ok(self.report)
    }

    fn send(&mut self, at: usize, number: u64) -> Result<(), TransportViolation> {
        // Sometimes to an unknown node, or to the sender itself.
        let to = if self.random.one_in(16) {
            NodeId(self.random.below(self.plan.nodes + 2))
        } else {
            let others = self.random.below(self.plan.nodes - 1) + 1;
            NodeId((at as u64 + others) % self.plan.nodes + 1)
        };
        let [urgent, log, bulk] = Lane::ALL;
        let lane = match self.random.below(3) {
            0 => urgent,
            1 => log,
            _ => bulk,
        };
        let message = (self.message)(number);
        let Some(endpoint) = self.endpoints.get_mut(at) else {
            return Ok(());
        };
        let from = endpoint.id;
        let transmit = Transmit { to, lane, message };
        match endpoint.transport.send(transmit.clone()) {
            Ok(()) if to == from || !(1..=self.plan.nodes).contains(&to.0) => {
                return Err(TransportViolation::TakenForNobody { from, to });
            }
            Ok(()) => {
                self.report.taken += 1;
                let link = self.links.entry((from, to)).or_insert_with(|| Link {
                    sent: Vec::new(),
                    latest: BTreeMap::new(),
                });
                link.sent.push(Sent {
                    lane,
                    message: transmit.message,
                    arrivals: 0,
                });
            }
            Err(refused) => {
                self.report.refused += 1;
                let back = refused.into_transmit();
                if back != transmit {
                    let what = format!("{transmit:?} came back as {back:?}");
                    return Err(TransportViolation::Altered { from, what });
                }
            }
        }
        Ok(())
    }

    /// Polls once. Returns whether a message arrived.
    fn receive(&mut self, at: usize) -> Result<bool, TransportViolation> {
        let Some(endpoint) = self.endpoints.get_mut(at) else {
            return Ok(false);
        };
        let mut cx = Context::from_waker(&endpoint.waker);
        match endpoint.transport.poll_recv(&mut cx) {
            Poll::Pending => Ok(false),
            Poll::Ready(received) => {
                let at = endpoint.id;
                self.check(at, received).map(|()| true)
            }
        }
    }

    fn check(
        &mut self,
        at: NodeId,
        received: Received<T::Message>,
    ) -> Result<(), TransportViolation> {
        let Received { from, message } = received;
        let what = || format!("{message:?} from {from}");
        self.report.delivered += 1;
        let link = self.links.get_mut(&(from, at));
        let sent = link.and_then(|link| {
            // Search backwards, because most messages were sent recently.
            let index = link.sent.iter().rposition(|sent| sent.message == message)?;
            let sent = link.sent.get_mut(index)?;
            sent.arrivals += 1;
            let latest = link.latest.entry(sent.lane).or_insert(index);
            let overtaken = sent.arrivals == 1 && *latest > index;
            *latest = index.max(*latest);
            Some((sent.arrivals, overtaken))
        });
        match sent {
            None => Err(TransportViolation::Invented { at, what: what() }),
            Some((2.., _)) if self.plan.once || T::GUARANTEES.once => {
                Err(TransportViolation::Doubled { at, what: what() })
            }
            Some((_, true)) if self.plan.ordered || T::GUARANTEES.ordered => {
                Err(TransportViolation::Overtaken { at, what: what() })
            }
            Some((arrivals, overtaken)) => {
                self.report.doubled += u64::from(arrivals > 1);
                self.report.overtaken += u64::from(overtaken);
                Ok(())
            }
        }
    }

    /// Polls the endpoints that were woken, until there are none.
    fn deliver_the_rest(&mut self) -> Result<(), TransportViolation> {
        // A driver that was busy polls once without being woken.
        for endpoint in &self.endpoints {
            endpoint.woken.0.store(true, Ordering::Release);
        }
        let mut idle_polls = 0;
        loop {
            let mut all_idle = true;
            for at in 0..self.endpoints.len() {
                let woken = self
                    .endpoints
                    .get(at)
                    .is_some_and(|endpoint| endpoint.woken.0.swap(false, Ordering::AcqRel));
                if !woken {
                    continue;
                }
                all_idle = false;
                idle_polls += 1;
                while self.receive(at)? {
                    idle_polls = 0;
                }
                if idle_polls > PATIENCE {
                    let at = self.endpoints.get(at).map_or(NodeId(0), |it| it.id);
                    return Err(TransportViolation::Endless { at });
                }
            }
            if all_idle {
                return Ok(());
            }
        }
    }

    fn count_losses(&mut self) -> Result<(), TransportViolation> {
        for ((from, to), link) in &self.links {
            let lost = link.sent.iter().filter(|sent| sent.arrivals == 0).count() as u64;
            if lost > 0 && self.plan.lossless {
                return Err(TransportViolation::Lost {
                    from: *from,
                    to: *to,
                    messages: lost,
                });
            }
            self.report.lost += lost;
        }
        Ok(())
    }

    fn close(&mut self, at: usize) -> Result<(), TransportViolation> {
        let next = (at + 1) % self.endpoints.len();
        let Ok([endpoint, peer]) = self.endpoints.get_disjoint_mut([at, next]) else {
            return Ok(());
        };
        let transmit = |to| Transmit {
            to,
            lane: Lane::Log,
            message: (self.message)(u64::MAX),
        };
        let transport = &mut endpoint.transport;
        let mut cx = Context::from_waker(&endpoint.waker);
        let is_closed = match (0..PATIENCE).find_map(|_| closing::poll(transport)) {
            Some(Close::Default) => return Ok(()),
            Some(Close::Implemented) => {
                transport.send(transmit(peer.id)).is_err()
                    && transport.poll_recv(&mut cx).is_pending()
            }
            None => false,
        };
        if !is_closed {
            return Err(TransportViolation::NotClosed { at: endpoint.id });
        }
        self.report.closed += 1;
        Ok(())
    }
}
