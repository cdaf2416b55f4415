use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use super::{Ended, Pool, Work, Worker};
use crate::Fault;
use crate::env::System;

enum Job {
    Say(&'static str),
    /// Says "waiting", and waits until the sender is dropped.
    Wait(Receiver<()>),
    Panic,
}

struct Speaker(Sender<&'static str>);

impl Work for Speaker {
    type Job = Job;

    const NAME: &'static str = "speaker";
    const IS_QUICK_TO_DROP: bool = true;

    fn take(&mut self, job: Job) -> ControlFlow<()> {
        match job {
            Job::Say(word) => self.0.send(word).unwrap(),
            Job::Wait(gate) => {
                self.0.send("waiting").unwrap();
                gate.recv().unwrap_err();
            }
            Job::Panic => panic!("as asked"),
        }
        ControlFlow::Continue(())
    }

    fn finish(&mut self) {
        self.0.send("finish").unwrap();
    }
}

fn threads(count: usize) -> Pool {
    Pool::start(&*System::without_runtime(), "test", 1, count).unwrap()
}

/// Workers, what they say, and their ends.
fn speakers<const N: usize>(
    pool: &Pool,
) -> ([Worker<Job>; N], Receiver<&'static str>, Receiver<Ended>) {
    let (say, said) = channel();
    let (end, ended) = channel();
    let start = |()| Worker::start(Speaker(say.clone()), pool, Arc::new(end.clone()));
    ([(); N].map(start), said, ended)
}

/// Keeps a thread busy until the result is dropped.
fn block(worker: &Worker<Job>, said: &Receiver<&'static str>) -> Sender<()> {
    let (gate, wait) = channel();
    worker.send(Job::Wait(wait));
    assert_eq!(said.recv(), Ok("waiting"));
    gate
}

#[test]
fn held_workers_begin_together_and_the_others_go_on() {
    let pool = threads(1);
    let ([running, one, two], said, _) = speakers(&pool);
    let gate = block(&running, &said);
    let held = pool.hold();
    one.send(Job::Say("a"));
    running.send(Job::Say("before"));
    drop(gate);
    let before: Vec<_> = said.iter().take(3).collect();
    assert_eq!(before, ["finish", "before", "finish"]);
    two.send(Job::Say("b"));
    drop(held);
    let after: Vec<_> = said.iter().take(4).collect();
    assert_eq!(after, ["a", "finish", "b", "finish"]);
}

#[test]
fn a_slow_worker_delays_only_its_own_jobs() {
    let ([slow, other], said, _) = speakers(&threads(2));
    let gate = block(&slow, &said);
    slow.send(Job::Say("late"));
    other.send(Job::Say("soon"));
    assert_eq!(said.recv(), Ok("soon"));
    drop((gate, slow, other));
    let rest: Vec<_> = said.iter().filter(|word| *word != "finish").collect();
    assert_eq!(rest, ["late"]);
}

#[test]
fn an_idle_worker_ends_while_its_pool_is_busy() {
    let ([slow, idle], said, ended) = speakers(&threads(1));
    let _gate = block(&slow, &said);
    drop(idle);
    assert!(ended.try_recv().is_ok());
}

#[test]
fn a_panic_ends_its_worker_and_not_the_thread() {
    let ([failing, other], said, ended) = speakers(&threads(1));
    failing.send(Job::Panic);
    failing.send(Job::Say("never"));
    let Ended { name, panic } = ended.recv().unwrap();
    assert_eq!(name, "speaker");
    assert!(matches!(panic, Some(Fault::Panicked { message, .. }) if message == "as asked"));
    assert!(!failing.send(Job::Say("never")));
    other.send(Job::Say("alive"));
    drop(other);
    assert_eq!(said.iter().next(), Some("alive"));
    assert!(ended.recv().unwrap().panic.is_none());
}

#[test]
fn a_worker_ends_with_its_runtime() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    let env = runtime.block_on(async { System::current().unwrap() });
    let ([queued, idle], said, ended) = speakers(&Pool::of_tasks(env));
    queued.send(Job::Say("never"));
    drop(runtime);
    idle.send(Job::Say("never"));
    assert_eq!(ended.iter().count(), 2);
    assert_eq!(said.iter().count(), 0);
}
