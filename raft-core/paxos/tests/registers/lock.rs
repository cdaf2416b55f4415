//! A lock in a register. The node that wrote the record last holds the lock, and loses it if it
//! does not renew it for one term. `quorate-leases-tokio` keeps locks in the same way.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_paxos::{Cell, Expected, Outcome, Read, Ticket, Version};
use quorate_sim::{Faults, World};
use quorate_test_kit::{bound, is_thorough, seeds};

use super::cluster::{Cluster, FOUNDERS, Request, abandon, ask, note_ended};
use crate::common::onlooker::Onlooker;

const KEY: Bytes = Bytes::from_static(b"lock");
const TERM: Duration = Duration::from_secs(1);
/// Shorter than the term, because clock rates differ by up to 2 %.
const HELD: Duration = Duration::from_millis(960);
const PATIENCE: Duration = Duration::from_millis(300);

/// A client that wants the lock. It asks the node on its machine, and has the same clock.
struct Worker {
    node: NodeId,
    /// The operation under way, and when it began.
    asked: Option<(Ticket, Instant)>,
    /// The newest version, and since when this worker knows it.
    seen: Option<(Option<Version>, Instant)>,
    held_until: Instant,
    /// How often it got the lock.
    acquired: u32,
}

impl Worker {
    fn act(&mut self, world: &mut World<Cluster>, now: Instant) {
        if let Some((ticket, since)) = self.asked {
            if now.since(since) > PATIENCE {
                abandon(world, self.node, ticket);
                self.asked = None;
            }
            return;
        }
        let renews = now < self.held_until && self.held_until.since(now) < HELD / 2;
        let request = match self.seen {
            Some((None, _)) => Request::Swap(Expected::Missing, "held".into()),
            Some((Some(version), since)) if renews || now.since(since) >= TERM => {
                Request::Swap(Expected::Version(version), "held".into())
            }
            _ => Request::Load(Read::Newest),
        };
        self.asked = ask(world, self.node, &KEY, request).map(|ticket| (ticket, now));
    }

    fn hear(&mut self, outcome: &Outcome, now: Instant) {
        let Some((_, since)) = self.asked.take() else {
            return;
        };
        let version = match outcome {
            Outcome::Applied(version) => {
                self.acquired += u32::from(now >= self.held_until);
                self.held_until = since + HELD;
                Some(*version)
            }
            Outcome::Found(cell) | Outcome::Differs(cell) => {
                cell.as_ref().map(|Cell { version, .. }| *version)
            }
            Outcome::Unknown => return self.seen = None,
        };
        if self.seen.is_none_or(|(seen, _)| seen != version) {
            self.seen = Some((version, now));
        }
    }
}

#[test]
fn a_lock_in_a_register_is_a_mutex() {
    let mut acquired = 0;
    for seed in seeds(0..bound(4, 40)) {
        let mut world = World::new(Cluster::new(), seed, Faults::swarm(seed), FOUNDERS);
        let mut workers = FOUNDERS.map(|node| Worker {
            node,
            asked: None,
            seen: None,
            held_until: Instant::ORIGIN,
            acquired: 0,
        });
        let mut onlooker = Onlooker::new();
        for millis in (0..15_000).step_by(5) {
            world
                .run_until(Instant::from_millis(millis), |_| Ok(()))
                .unwrap();
            let ended = note_ended(&mut world);
            let mut holders = Vec::new();
            for worker in &mut workers {
                let now = world.clock(worker.node).unwrap().at(world.now());
                for (node, ticket, outcome) in &ended {
                    let is_asked = worker.asked.is_some_and(|(asked, _)| asked == *ticket);
                    if *node == worker.node && is_asked {
                        worker.hear(outcome, now);
                    }
                }
                worker.act(&mut world, now);
                if now < worker.held_until {
                    holders.push(worker.node);
                }
            }
            onlooker.look(world.now(), &holders);
        }
        assert!(onlooker.saw_a_mutex(), "seed {seed}");
        acquired += workers.iter().map(|worker| worker.acquired).sum::<u32>();
    }
    if is_thorough() {
        assert!(acquired > 40, "{acquired}");
    }
}
