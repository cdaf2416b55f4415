//! The callers, which are the same for all systems.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};

use super::check::{Answer, concurrent};
use super::{Call, Outcome, Pace};
use crate::Store;

/// At a fixed rate, further calls wait. That counts as latency.
const MAX_OPEN: usize = 1_024;

pub(super) async fn run(
    store: &Arc<impl Store>,
    call: Call,
    numbers: Range<u64>,
    pace: Pace,
) -> Result<Outcome> {
    match pace {
        Pace::Callers(callers, span) => in_turn(store, call, numbers, callers, 1, span).await,
        Pace::Batches {
            callers,
            size,
            span,
        } => in_turn(store, call, numbers, callers, size, span).await,
        Pace::PerSecond(rate) => {
            // A thread, because the timers of tokio are up to a millisecond late.
            let store = Arc::clone(store);
            spawn_blocking(move || at_rate(&store, call, numbers, rate)).await?
        }
    }
}

async fn in_turn(
    store: &Arc<impl Store>,
    call: Call,
    numbers: Range<u64>,
    callers: u64,
    batch: u64,
    span: Duration,
) -> Result<Outcome> {
    let started = Instant::now();
    let end = started + span;
    let next = Arc::new(AtomicU64::new(numbers.start));
    let has_keys = !call.is_read() && call != Call::EmptyWrite;
    let mut tasks = JoinSet::new();
    for _ in 0..callers {
        let store = Arc::clone(store);
        let next = Arc::clone(&next);
        tasks.spawn(async move {
            let mut calls = 0;
            let mut answers = Vec::<Answer>::new();
            while Instant::now() < end {
                let number = next.fetch_add(batch, Ordering::SeqCst);
                if number + batch > numbers.end {
                    break;
                }
                if batch == 1 {
                    call.make(&*store, number).await?;
                } else {
                    call.make_many(&*store, number..number + batch).await?;
                }
                calls += batch;
                if has_keys {
                    let next = next.load(Ordering::SeqCst);
                    // Before the list grows, forget the writes that are certainly overwritten.
                    if answers.len() == answers.capacity() {
                        answers.retain(|old| number - old.next < call.keys());
                        answers.reserve(answers.len());
                    }
                    let numbers = number..number + batch;
                    answers.push(Answer { numbers, next });
                }
            }
            anyhow::Ok((calls, answers))
        });
    }
    let callers = tasks.join_all().await;
    let seconds = started.elapsed().as_secs_f64();
    let callers = callers.into_iter().collect::<Result<Vec<_>>>()?;
    let calls = callers.iter().map(|(calls, _)| calls).sum();
    let answers = callers.into_iter().flat_map(|(_, answers)| answers);
    Ok(Outcome {
        calls,
        seconds,
        concurrent: concurrent(call, numbers.start + calls, answers),
        ..Outcome::default()
    })
}

fn at_rate(store: &Arc<impl Store>, call: Call, numbers: Range<u64>, rate: u64) -> Result<Outcome> {
    let open = Arc::new(Semaphore::new(MAX_OPEN));
    let next = Arc::new(AtomicU64::new(numbers.start));
    let (sender, results) = mpsc::channel();
    let started = Instant::now();
    for (count, number) in (0..).zip(numbers.clone()) {
        let due = started + Duration::from_secs(count) / rate as u32;
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        next.store(number + 1, Ordering::SeqCst);
        let store = Arc::clone(store);
        let open = Arc::clone(&open);
        let next = Arc::clone(&next);
        let sender = sender.clone();
        tokio::spawn(async move {
            let _permit = open.acquire().await;
            let result = Box::pin(call.make(&*store, number)).await;
            let latency = due.elapsed().as_secs_f64() * 1e3;
            let answer = Answer {
                numbers: number..number + 1,
                next: next.load(Ordering::SeqCst),
            };
            let _ = sender.send((number, result.map(|()| (latency, answer))));
        });
    }
    drop(sender);
    let mut results = Vec::from_iter(results);
    let seconds = started.elapsed().as_secs_f64();
    let calls = numbers.end - numbers.start;
    ensure!(results.len() as u64 == calls, "a call has panicked");
    results.sort_by_key(|(number, _)| *number);
    let results = results.into_iter().map(|(_, result)| result);
    let (latencies, answers) = results.collect::<Result<(_, Vec<_>)>>()?;
    Ok(Outcome {
        calls,
        seconds,
        latencies,
        concurrent: concurrent(call, numbers.end, answers),
        ..Outcome::default()
    })
}
