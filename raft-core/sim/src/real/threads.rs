//! A pool of simulated threads. Each is a task that takes its time between the steps of its
//! workers.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::mem;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use quorate_raft_node::env::{Run, Schedule};
use quorate_sim::Fault;

use super::processor::Owner;
use super::{Computer, lock};

/// The longest time until a thread begins its work, unless it stalls.
const WAKE_UP: Duration = Duration::from_micros(50);
/// The longest stall of a thread.
const STALL: Duration = Duration::from_secs(2);

pub(super) struct Threads(Arc<Mutex<Queue>>);

#[derive(Default)]
struct Queue {
    ready: VecDeque<Arc<dyn Run>>,
    idle: Vec<Waker>,
    is_closed: bool,
}

impl Threads {
    pub(super) fn start(computer: &Computer, pool: &str, threads: usize) -> Self {
        let queue = Arc::<Mutex<Queue>>::default();
        // Some pools are slow for a whole incarnation, and the others are not.
        let stall_ppm = [0, 1_000, 1_000, 30_000][computer.below(4) as usize];
        for _ in 0..threads {
            let thread = Thread {
                computer: computer.clone(),
                queue: Arc::clone(&queue),
                pool: pool.to_owned(),
                stall_ppm,
            };
            computer
                .processor()
                .spawn(Owner::Pool, Box::pin(thread.run()));
        }
        Self(queue)
    }
}

/// No thread runs in the middle of a task, so there is nothing to hold.
impl Schedule for Threads {
    fn schedule(&self, worker: Arc<dyn Run>) {
        let mut queue = lock(&self.0);
        if queue.is_closed {
            drop(queue);
            return worker.abandon();
        }
        queue.ready.push_back(worker);
        if let Some(thread) = queue.idle.pop() {
            thread.wake();
        }
    }

    fn hold(&self) {}

    fn release(&self) {}
}

impl Drop for Threads {
    fn drop(&mut self) {
        let mut queue = lock(&self.0);
        queue.is_closed = true;
        queue.idle.drain(..).for_each(Waker::wake);
    }
}

struct Thread {
    computer: Computer,
    queue: Arc<Mutex<Queue>>,
    pool: String,
    stall_ppm: u32,
}

impl Thread {
    async fn run(self) {
        while let Some(worker) = self.take().await {
            self.pass(self.computer.up_to(WAKE_UP)).await;
            worker.work();
            let sync = self.computer.faults().sync_delay;
            // Most syncs are much faster than the slowest.
            let most = self.computer.up_to(sync.max.saturating_sub(sync.min));
            self.pass(sync.min + self.computer.up_to(most) + self.computer.take_wait())
                .await;
            let unfinished = worker.finish().then_some(worker);
            let wait = self.computer.take_wait();
            if !wait.is_zero() {
                self.computer.sleep(wait).await;
            }
            lock(&self.queue).ready.extend(unfinished);
        }
    }

    /// `None` if the pool is closed.
    async fn take(&self) -> Option<Arc<dyn Run>> {
        poll_fn(|cx| {
            let mut queue = lock(&self.queue);
            let worker = queue.ready.pop_front();
            if worker.is_some() || queue.is_closed {
                return Poll::Ready(worker);
            }
            queue.idle.push(cx.waker().clone());
            Poll::Pending
        })
        .await
    }

    async fn pass(&self, mut span: Duration) {
        if self.computer.chance(self.stall_ppm) && self.computer.faults().has(Fault::Pauses) {
            self.computer.count("a worker stalls");
            span += self.computer.up_to(STALL);
        }
        let ailment = || self.computer.ailment(&self.pool);
        if ailment().is_some() {
            // A step must not outlast its ailment for long.
            span = (span * 100).min(STALL * 3);
        }
        self.computer.sleep(span).await;
        while ailment().is_some_and(|ailment| ailment.hangs) {
            self.computer.sleep(STALL / 10).await;
        }
    }
}

/// A thread ends before its pool only if the process dies. Workers and their pool hold each other,
/// so free the workers.
impl Drop for Thread {
    fn drop(&mut self) {
        let mut queue = lock(&self.queue);
        queue.is_closed = true;
        let left = mem::take(&mut queue.ready);
        drop(queue);
        left.iter().for_each(|worker| worker.abandon());
    }
}
