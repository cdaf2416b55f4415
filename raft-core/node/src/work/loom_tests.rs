//! Workers on real pools, in every order of their locks.

use std::ops::ControlFlow;
use std::sync::Arc;

use loom::thread::spawn;

use super::{Ended, Pool, Reported, Work, Worker};
use crate::env::System;
use crate::sync::{Condvar, Mutex, lock, model};

enum Job {
    Do(u8),
    /// Blocks its thread until another worker has done this job.
    Await(u8, Arc<Journal>),
    Break,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Event {
    Did(u8),
    Finished,
    Dropped,
    Ended,
}

/// What has happened to one worker.
#[derive(Default)]
struct Journal {
    events: Mutex<Vec<Event>>,
    grown: Condvar,
}

impl Journal {
    fn note(&self, event: Event) {
        let mut events = lock(&self.events);
        assert!(!events.contains(&Event::Ended), "{event:?} after the end");
        events.push(event);
        self.grown.notify_all();
    }

    /// Waits for an event, and returns all events.
    fn wait_for(&self, event: Event) -> Vec<Event> {
        let mut events = lock(&self.events);
        while !events.contains(&event) {
            events = self.grown.wait(events).unwrap();
        }
        events.clone()
    }
}

impl Reported<Ended> for Journal {
    fn report(&self, ended: Ended) {
        assert!(ended.panic.is_none(), "{ended:?}");
        self.note(Event::Ended);
    }
}

struct Noting<const IS_QUICK: bool>(Arc<Journal>);

impl<const IS_QUICK: bool> Work for Noting<IS_QUICK> {
    type Job = Job;

    const NAME: &'static str = "noting";
    const IS_QUICK_TO_DROP: bool = IS_QUICK;

    fn take(&mut self, job: Job) -> ControlFlow<()> {
        match job {
            Job::Do(number) => self.0.note(Event::Did(number)),
            Job::Await(number, other) => drop(other.wait_for(Event::Did(number))),
            Job::Break => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    }

    fn finish(&mut self) {
        self.0.note(Event::Finished);
    }
}

impl<const IS_QUICK: bool> Drop for Noting<IS_QUICK> {
    fn drop(&mut self) {
        self.0.note(Event::Dropped);
    }
}

fn threads(count: usize) -> Pool {
    Pool::start(&*System::without_runtime(), "test", 1, count).unwrap()
}

fn start<const IS_QUICK: bool>(pool: &Pool) -> (Worker<Job>, Arc<Journal>) {
    let journal = Arc::<Journal>::default();
    let work = Noting::<IS_QUICK>(Arc::clone(&journal));
    (Worker::start(work, pool, journal.clone()), journal)
}

/// The jobs in their order.
fn done(events: &[Event]) -> Vec<u8> {
    let number = |event: &Event| match *event {
        Event::Did(number) => Some(number),
        Event::Finished | Event::Dropped | Event::Ended => None,
    };
    events.iter().filter_map(number).collect()
}

#[test]
fn each_job_wakes_its_worker_and_runs_once_in_order() {
    model(|| {
        let (worker, journal) = start::<true>(&threads(1));
        assert!(worker.send(Job::Do(1)) && worker.send(Job::Do(2)));
        journal.wait_for(Event::Did(2));
        assert!(worker.send(Job::Do(3)));
        assert_eq!(done(&journal.wait_for(Event::Did(3))), [1, 2, 3]);
    });
}

fn a_job_races_with_the_end<const IS_QUICK: bool>() {
    model(|| {
        let (worker, journal) = start::<IS_QUICK>(&threads(1));
        let jobs = worker.jobs();
        let sending = spawn(move || jobs.send(Job::Do(1)));
        worker.end();
        assert!(!worker.send(Job::Do(2)));
        let events = journal.wait_for(Event::Ended);
        if sending.join().unwrap() {
            assert_eq!(done(&events), [1]);
            assert!(events.ends_with(&[Event::Finished, Event::Dropped, Event::Ended]));
        } else {
            assert_eq!(done(&events), []);
            assert!(events.ends_with(&[Event::Dropped, Event::Ended]));
        }
    });
}

#[test]
fn a_job_is_refused_or_finished_before_the_end_on_the_pool() {
    a_job_races_with_the_end::<false>();
}

#[test]
fn a_job_is_refused_or_finished_before_the_end_on_any_thread() {
    a_job_races_with_the_end::<true>();
}

#[test]
fn a_worker_that_breaks_while_it_is_ended_reports_once_and_does_nothing_more() {
    model(|| {
        let (worker, journal) = start::<true>(&threads(1));
        let jobs = worker.jobs();
        worker.send(Job::Break);
        worker.send(Job::Do(1));
        let ending = spawn(move || drop(worker));
        assert_eq!(
            journal.wait_for(Event::Ended),
            [Event::Dropped, Event::Ended]
        );
        assert!(!jobs.send(Job::Do(2)));
        ending.join().unwrap();
    });
}

#[test]
fn a_job_that_races_with_a_hold_runs_after_the_release() {
    model(|| {
        let pool = threads(1);
        let (worker, journal) = start::<true>(&pool);
        let holding = spawn(move || drop(pool.hold()));
        worker.send(Job::Do(1));
        journal.wait_for(Event::Did(1));
        holding.join().unwrap();
    });
}

/// The release wakes one thread, which must wake the other.
#[test]
fn a_blocked_worker_leaves_the_other_thread_to_the_next_one() {
    model(|| {
        let pool = threads(2);
        let (blocked, _) = start::<true>(&pool);
        let (other, journal) = start::<true>(&pool);
        let hold = pool.hold();
        blocked.send(Job::Await(1, Arc::clone(&journal)));
        other.send(Job::Do(1));
        drop(hold);
        journal.wait_for(Event::Did(1));
    });
}
