//! loom does not see inside tokio's channels, so each of their operations is one step. A lost
//! wake-up shows as a deadlock.

#[path = "../../src/writer/bundles.rs"]
#[allow(dead_code, reason = "no model waits for an earlier bundle")]
mod bundles;
#[path = "../../src/standby/job.rs"]
mod job;
#[path = "../../src/writer/window.rs"]
mod window;

use std::future::{pending, poll_fn, ready};
use std::ops::Range;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use loom::sync::{Mutex, MutexGuard, Notify};
use loom::thread;

use self::bundles::{Bundles, FULL_WRITES};
use self::job::{Job, Step};
use self::window::Window;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap()
}

struct Signal(Notify);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.0.notify();
    }
}

fn block_on<F: Future>(future: F) -> F::Output {
    let signal = Arc::new(Signal(Notify::new()));
    let waker = Waker::from(Arc::clone(&signal));
    let mut future = pin!(future);
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(output) => return output,
            Poll::Pending => signal.0.wait(),
        }
    }
}

fn model(run: fn()) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(3);
    builder.check(run);
}

#[test]
fn each_bundle_wakes_when_the_window_has_room() {
    model(|| {
        let window = Arc::new(Window::<3>::default());
        let first = window.take(3);
        let cancelled = window.take(1);
        let waiters = [1, 2].map(|count| {
            let window = Arc::clone(&window);
            thread::spawn(move || {
                let numbers = window.take(count);
                block_on(poll_fn(|cx| numbers.poll_room(cx)));
                assert!(numbers.range.end <= numbers.first_open() + 3);
            })
        });
        drop(cancelled);
        drop(first);
        for waiter in waiters {
            waiter.join().unwrap();
        }
        assert_eq!(window.take(1).first_open(), 7);
    });
}

/// Joins a bundle. If that begins one, acts as its task, and returns the writes that leave.
fn send(bundles: &Arc<Bundles<(), usize>>, mut writes: Range<usize>) -> Vec<usize> {
    let (_caller, begun) = bundles.join((), &mut writes, 0).unwrap();
    begun.map_or_else(Vec::new, |mut it| block_on(it.gather(ready(()))))
}

/// Three callers fill a bundle exactly. `wait` is that of the first one's task.
fn three_callers(wait: impl Future<Output = ()>) {
    let third = FULL_WRITES / 3;
    let bundles = Arc::new(Bundles::default());
    let (_caller, begun) = bundles.join((), &mut (0..third), 0).unwrap();
    let others = [third..2 * third, 2 * third..FULL_WRITES].map(|writes| {
        let bundles = Arc::clone(&bundles);
        thread::spawn(move || send(&bundles, writes))
    });
    let mut left = block_on(begun.unwrap().gather(wait));
    for other in others {
        left.extend(other.join().unwrap());
    }
    left.sort();
    assert!(left.into_iter().eq(0..FULL_WRITES));
}

#[test]
fn each_write_leaves_once_while_its_bundle_closes_or_fills() {
    model(|| three_callers(ready(())));
}

#[test]
fn a_full_bundle_wakes_its_task() {
    model(|| three_callers(pending()));
}

/// Dropping a write answers its caller.
#[test]
fn no_write_stays_in_a_bundle_whose_task_is_dropped() {
    model(|| {
        let write = Arc::new(());
        let one = || [Arc::clone(&write)].into_iter();
        let bundles = Arc::new(Bundles::default());
        let (_first, begun) = bundles.join((), &mut one(), 0).unwrap();
        let task = thread::spawn(move || drop(begun));
        let (_second, begun) = bundles.join((), &mut one(), 0).unwrap();
        if let Some(mut bundle) = begun {
            assert_eq!(block_on(bundle.gather(ready(()))).len(), 1);
        }
        task.join().unwrap();
        assert_eq!(Arc::strong_count(&write), 1);
    });
}

#[test]
fn a_delivery_and_its_task_end_with_the_last_caller() {
    model(|| {
        let bundles = Arc::new(Bundles::default());
        let window = Arc::new(Window::<1>::default());
        let (caller, begun) = bundles.join((), &mut (0..1), 0).unwrap();
        let own = Arc::clone(&window);
        let task = thread::spawn(move || {
            let mut bundle = begun.unwrap();
            block_on(bundle.gather(ready(())));
            block_on(bundle.deliver(Box::pin(async move {
                let _numbers = own.take(1);
                pending().await
            })));
        });
        let next = window.take(1);
        drop(bundles.join((), &mut (1..2), 0));
        drop(caller);
        block_on(poll_fn(|cx| next.poll_room(cx)));
        task.join().unwrap();
    });
}

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Queues its work until a model calls [`catch_up`](Self::catch_up).
#[derive(Default)]
struct Standby(Mutex<Vec<Task>>);

impl Standby {
    fn watch(&self, job: &Arc<Job>, events: u64) {
        let job = Arc::clone(job);
        self.run(Box::pin(async move { job.check(events) }));
    }

    fn run(&self, task: Task) {
        lock(&self.0).push(task);
    }

    fn catch_up(&self) {
        let next = || lock(&self.0).pop();
        while let Some(task) = next() {
            block_on(task);
        }
    }
}

/// Lets `owner` poll a job that waits for two events, beside the standby.
fn job_with(owner: fn(&Arc<Job>)) {
    let standby = Arc::<Standby>::default();
    let window = Arc::new(Window::<1>::default());
    let first = window.take(1);
    let second_window = Arc::new(Window::<1>::default());
    let second = second_window.take(1);
    let windows = [&window, &second_window].map(Arc::clone);
    let work = Box::pin(async move {
        for window in windows {
            let numbers = window.take(1);
            poll_fn(|cx| numbers.poll_room(cx)).await;
        }
    });
    let job = Job::new(&standby, work, |_, owner| owner.wake());
    let owned = Arc::clone(&job);
    let owner = thread::spawn(move || owner(&owned));
    for event in [first, second] {
        drop(event);
        standby.catch_up();
    }
    owner.join().unwrap();
    standby.catch_up();
    assert!(job.take_work().is_none(), "the work is unfinished");
}

#[test]
fn an_owner_learns_of_the_end_of_its_job() {
    model(|| {
        job_with(|job| while block_on(poll_fn(|cx| job.poll_as_owner(cx))) == Step::Yielded {})
    });
}

#[test]
fn the_standby_finishes_a_job_that_its_owner_polls_only_once() {
    model(|| {
        job_with(|job| {
            let _ = job.poll_as_owner(&Context::from_waker(Waker::noop()));
        });
    });
}
