//! Writes under faults: each one that is reported as done is there, exactly once.

use std::time::Duration;

use quorate_cells::{
    CellError, CellStore, Entry, Faults, FaultyCells, MemoryCells, Swap, Swapped, Version, settle,
};
use quorate_clocks::SplitMix64;
use quorate_test_kit::seeds;

const KEY: &[u8] = b"counter";

async fn count(cells: &(impl CellStore + ?Sized)) -> u64 {
    loop {
        match cells.load(KEY).await {
            Ok(seen) => {
                let value = seen
                    .entry
                    .map_or_else(|| [0; 8].to_vec(), |entry| entry.value.to_vec());
                return u64::from_le_bytes(value.try_into().expect("eight bytes"));
            }
            Err(CellError::NotDone(_) | CellError::Unknown(_)) => {}
            Err(error) => panic!("{error}"),
        }
    }
}

/// One writer alone never meets a conflict with itself, however many answers are lost.
#[tokio::test(start_paused = true)]
async fn a_repeated_write_is_done_once() {
    for seed in seeds(0..100) {
        let cells = FaultyCells::new(MemoryCells::new(), Faults::COMMON, seed);
        let mut version = None;
        for number in 1..=30_u64 {
            let swap = Swap::new(KEY, version, number.to_le_bytes().to_vec());
            match settle(&cells, &swap, Duration::from_secs(60)).await {
                Ok(Swapped::Done { version: new, .. }) => version = Some(new),
                other => panic!("seed {seed}, write {number}: {other:?}"),
            }
        }
        assert_eq!(count(&cells).await, 30);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_answer_stays_unknown_although_later_tries_are_refused() {
    struct Down(std::sync::atomic::AtomicBool);
    impl CellStore for Down {
        fn load<'a>(
            &'a self,
            _: &'a [u8],
        ) -> quorate_cells::BoxFuture<'a, Result<quorate_cells::Seen, CellError>> {
            Box::pin(async { Err(CellError::NotDone("down".into())) })
        }
        fn swap<'a>(
            &'a self,
            _: &'a Swap,
        ) -> quorate_cells::BoxFuture<'a, Result<Swapped, CellError>> {
            let first = !self.0.swap(true, std::sync::atomic::Ordering::Relaxed);
            Box::pin(async move {
                Err(if first {
                    CellError::Unknown("cut".into())
                } else {
                    CellError::NotDone("down".into())
                })
            })
        }
    }
    let swap = Swap::new(KEY, None, "value");
    let fresh = Down(false.into());
    let answer = settle(&fresh, &swap, Duration::from_secs(5)).await;
    assert!(matches!(answer, Err(CellError::Unknown(_))), "{answer:?}");
    let answer = settle(&fresh, &swap, Duration::from_secs(5)).await;
    assert!(matches!(answer, Err(CellError::NotDone(_))), "{answer:?}");
}

#[tokio::test(start_paused = true)]
async fn a_write_may_take_any_time() {
    let write = Swap::new("key", None, "value");
    let settled = settle(&MemoryCells::new(), &write, Duration::MAX).await;
    assert!(matches!(settled, Ok(Swapped::Done { .. })));
}

/// Random writes and losses, beside a list of all states that the cells have had.
#[tokio::test(start_paused = true)]
async fn lost_writes_leave_the_values_and_versions_of_before() {
    const HISTORY: usize = 4;
    for seed in seeds(0..50) {
        let mut random = SplitMix64::new(seed);
        let cells = FaultyCells::new(MemoryCells::new(), Faults::NONE, seed).with_history(HISTORY);
        let mut states: Vec<[Option<Entry>; 2]> = vec![[None, None]];
        let mut sent = Vec::<Swap>::new();
        let mut remembered = 0;
        for step in 0..100 {
            let mut state = states.last().unwrap().clone();
            let version_of = |key: u8| state[usize::from(key)].as_ref().map(|entry| entry.version);
            if random.one_in(5) {
                let writes = random.index(HISTORY + 2);
                let lost = cells.lose_last_writes(writes).await;
                assert_eq!(lost, writes.min(remembered));
                remembered -= lost;
                states.truncate(states.len() - lost);
            } else {
                let key = random.below(2) as u8;
                sent.push(Swap::new(vec![key], version_of(key), step.to_string()));
                // Often an earlier write is sent again: one that is current, overwritten or lost.
                let swap = &sent[sent.len() - 1 - random.index(sent.len().min(3))];
                let current = version_of(swap.key[0]);
                let version = Version(swap.write.0);
                let is_done = matches!(cells.swap(swap).await.unwrap(), Swapped::Done { .. });
                assert_eq!(
                    is_done,
                    current == swap.expected || current == Some(version)
                );
                if current == swap.expected {
                    let value = swap.value.clone();
                    state[usize::from(swap.key[0])] = Some(Entry { version, value });
                    states.push(state);
                    remembered = HISTORY.min(remembered + 1);
                }
            }
            for (key, expected) in (0..).zip(states.last().unwrap()) {
                let seen = cells.load(&[key]).await.unwrap();
                assert_eq!(&seen.entry, expected, "seed {seed}, step {step}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_clock_shows_in_every_kind_of_answer() {
    let cells = FaultyCells::new(MemoryCells::new(), Faults::NONE, 1);
    let before = cells.load(KEY).await.unwrap().time.unwrap();
    cells.move_clock_forward(Duration::from_secs(2));
    cells.move_clock_back(Duration::from_secs(7));
    let after = Some(before.saturating_sub(Duration::from_secs(5)));
    let created = cells.swap(&Swap::new(KEY, None, "a")).await.unwrap();
    assert!(matches!(created, Swapped::Done { time, .. } if time == after));
    let refused = cells.swap(&Swap::new(KEY, None, "b")).await.unwrap();
    assert!(matches!(refused, Swapped::Conflict(Some(seen)) if seen.time == after));
    assert_eq!(cells.load(KEY).await.unwrap().time, after);
}
