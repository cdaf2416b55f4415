//! The contract kit: correct stores pass, and each wrong store fails for its own reason.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_cells::contract::{Violation, check, check_permanent};
use quorate_cells::{
    BoxFuture, CellError, CellStore, Entry, Faults, FaultyCells, MemoryCells, Seen, Swap, Swapped,
    Version, WriteId,
};
use quorate_clocks::WallTime;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

const LARGEST: usize = 100_000;

#[tokio::test(flavor = "multi_thread")]
async fn cells_in_memory_keep_the_contract() {
    let checked = async |cells: MemoryCells| {
        let store = Arc::new(cells.clone());
        check(store, LARGEST, async || cells.remove_expired()).await
    };
    let with_clock = checked(MemoryCells::new());
    let without_clock = checked(MemoryCells::without_clock());
    let both = tokio::try_join!(with_clock, without_clock);
    both.unwrap_or_else(|violation| panic!("{violation}"));
}

/// Calls take up to 3 s, so cells expire between two calls, and each answer carries an old time.
#[tokio::test(start_paused = true)]
async fn a_slow_store_keeps_the_contract() {
    for (seed, millis) in [(1, 100), (2, 1_000), (3, 3_000), (4, 3_000)] {
        let mut faults = Faults::NONE;
        faults.longest_delay = Duration::from_millis(millis);
        let cells = FaultyCells::new(MemoryCells::new(), faults, seed);
        let checked = check(Arc::new(cells), LARGEST, async || {}).await;
        checked.unwrap_or_else(|violation| panic!("{millis} ms: {violation}"));
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    Fails,
    CreatesTwice,
    ReplacesWhatIsAbsent,
    ForgetsWriteIds,
    ComparesSizes,
    ComparesHashes,
    CountsVersions,
    TakesLongKeys,
    KeepsValuesAsText,
    HidesItsLimit,
    ConflictsWithOldContent,
    ReadsFromAReplica,
    ComparesFirstThenWrites,
    KeepsNothingForever,
    KeepsEverything,
}

/// A store with one bug.
struct Wrong {
    bug: Bug,
    cells: MemoryCells,
    /// The content of each cell before its last write.
    before: Mutex<BTreeMap<Bytes, Option<Entry>>>,
    calls: AtomicU64,
}

impl Wrong {
    fn key(&self, key: &[u8]) -> Bytes {
        match self.bug {
            Bug::TakesLongKeys => Bytes::copy_from_slice(&key[key.len().saturating_sub(1_000)..]),
            _ => Bytes::copy_from_slice(key),
        }
    }

    /// What this store calls the version of an entry.
    fn version(&self, entry: &Entry) -> Version {
        match self.bug {
            Bug::ComparesSizes => Version(entry.value.len() as u128),
            Bug::ComparesHashes => {
                let mut hasher = DefaultHasher::new();
                hasher.write(&entry.value);
                Version(hasher.finish().into())
            }
            Bug::CountsVersions => Version(entry.value[0].into()),
            _ => entry.version,
        }
    }

    fn shown(&self, entry: Option<Entry>) -> Option<Entry> {
        entry.map(|entry| Entry {
            version: self.version(&entry),
            value: match self.bug {
                Bug::CountsVersions => entry.value.slice(1..),
                _ => entry.value,
            },
        })
    }

    async fn found(&self, key: &[u8]) -> Result<Option<Entry>, CellError> {
        Ok(self.cells.load(&self.key(key)).await?.entry)
    }

    async fn load(&self, key: &[u8]) -> Result<Seen, CellError> {
        let mut entry = self.found(key).await?;
        if self.bug == Bug::ReadsFromAReplica {
            // The replica is far behind while the primary is busy.
            let calls = self.calls.fetch_add(1, SeqCst);
            yield_now().await;
            if self.calls.load(SeqCst) > calls + 1 {
                entry = None;
            }
        }
        let entry = self.shown(entry);
        Ok(Seen { entry, time: None })
    }

    async fn swap(&self, wanted: &Swap) -> Result<Swapped, CellError> {
        let mut swap = wanted.clone();
        let found = self.found(&swap.key).await?;
        let actual = found.as_ref().map(|entry| entry.version);
        let shown = found.as_ref().map(|entry| self.version(entry));
        match self.bug {
            Bug::Fails => return Err(CellError::NotDone("out of order".into())),
            Bug::CreatesTwice if swap.expected.is_none() => swap.expected = actual,
            Bug::ReplacesWhatIsAbsent if actual.is_none() => swap.expected = None,
            Bug::ForgetsWriteIds => swap.write = WriteId::random(),
            Bug::ComparesSizes | Bug::ComparesHashes | Bug::CountsVersions
                if shown == swap.expected =>
            {
                swap.expected = actual;
            }
            Bug::KeepsValuesAsText => {
                swap.value = String::from_utf8_lossy(&swap.value).into_owned().into();
            }
            Bug::HidesItsLimit if swap.value.len() > LARGEST => {
                return Err(CellError::NotDone("the value is too long".into()));
            }
            Bug::ComparesFirstThenWrites if swap.expected == actual => {
                yield_now().await;
                swap.expected = self.found(&swap.key).await?.map(|entry| entry.version);
            }
            Bug::KeepsNothingForever => swap.keep = swap.keep.or(Some(Duration::from_secs(2))),
            Bug::KeepsEverything => swap.keep = None,
            _ => {}
        }
        if self.bug == Bug::CountsVersions {
            let count = found.as_ref().map_or(0, |entry| entry.value[0]);
            swap.value = [&[count.wrapping_add(1)], &swap.value[..]].concat().into();
        }
        swap.key = self.key(&swap.key);
        let swapped = self.cells.swap(&swap).await?;
        let after = self.found(&wanted.key).await?;
        let mut before = self.before.lock().expect("no panic");
        match swapped {
            Swapped::Done { version, time } => {
                before.insert(swap.key, found);
                let version = after.map_or(version, |entry| self.version(&entry));
                Ok(Swapped::Done { version, time })
            }
            Swapped::Conflict(Some(seen)) => {
                let entry = match self.bug {
                    Bug::ConflictsWithOldContent => before.get(&swap.key).cloned().flatten(),
                    _ => seen.entry,
                };
                let entry = self.shown(entry);
                Ok(Swapped::Conflict(Some(Seen { entry, ..seen })))
            }
            Swapped::Conflict(None) => Ok(Swapped::Conflict(None)),
        }
    }
}

impl CellStore for Wrong {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap(swap))
    }
}

async fn violation(bug: Bug) -> Violation {
    let cells = MemoryCells::new();
    let wrong = Wrong {
        bug,
        cells: cells.clone(),
        before: Mutex::default(),
        calls: AtomicU64::new(0),
    };
    let run = check(Arc::new(wrong), LARGEST, async || cells.remove_expired()).await;
    run.expect_err(&format!("{bug:?} was not found"))
}

/// Asserts which violation the kit reports for a bug.
macro_rules! reports {
    ($($bug:ident: $expected:pat,)*) => {$(
        let found = violation(Bug::$bug).await;
        assert!(matches!(found, $expected), "{}: {found:?}", stringify!($bug));
    )*};
}

#[tokio::test(start_paused = true)]
async fn each_wrong_store_fails_for_its_own_reason() {
    reports! {
        Fails: Violation::Failed { .. },
        CreatesTwice: Violation::Overwritten { what: "creating a cell that exists", .. },
        ReplacesWhatIsAbsent: Violation::Overwritten { what: "replacing an absent cell", .. },
        ForgetsWriteIds: Violation::RepeatRefused,
        ComparesSizes: Violation::VersionCameBack { what: "writing an equal value", .. },
        ComparesHashes: Violation::VersionCameBack { what: "writing an equal value", .. },
        CountsVersions: Violation::VersionCameBack { what: "creating a cell that was deleted", .. },
        TakesLongKeys: Violation::LimitIgnored { what: "a key", .. },
        KeepsValuesAsText: Violation::WrongContent { what: "values of any bytes", .. },
        HidesItsLimit: Violation::LimitIgnored { what: "a value", .. },
        ConflictsWithOldContent: Violation::WrongConflict { .. },
        ReadsFromAReplica: Violation::OldRead { what: "a load", .. },
        ComparesFirstThenWrites: Violation::OldRead { .. } | Violation::LostUpdate { .. },
        KeepsNothingForever: Violation::NotKept { keep: "forever" },
        KeepsEverything: Violation::NeverDeleted { .. },
    }
}

/// Passes calls to cells in memory, and translates a key, a `keep` or a time on the way.
struct Adapter {
    cells: MemoryCells,
    key: fn(&[u8]) -> Vec<u8>,
    keep: fn(Option<Duration>, Option<Row>) -> Option<Duration>,
    /// Takes the nanoseconds since 1970, and the name of the answer that carries them.
    time: fn(u64, &str) -> u64,
    rows: Mutex<BTreeMap<Bytes, Row>>,
}

/// An existing cell, before a write replaces it.
#[derive(Clone, Copy)]
struct Row {
    created: Instant,
    until: Option<Instant>,
}

impl Row {
    fn left(self) -> Option<Duration> {
        self.until.map(|until| until - Instant::now())
    }
}

impl Adapter {
    fn correct() -> Self {
        Self {
            cells: MemoryCells::new(),
            key: <[u8]>::to_vec,
            keep: |keep, _| keep,
            time: |nanos, _| nanos,
            rows: Mutex::default(),
        }
    }

    fn shown(&self, time: Option<WallTime>, answer: &str) -> Option<WallTime> {
        time.map(|time| WallTime::from_nanos((self.time)(time.as_nanos(), answer)))
    }

    /// A hash, because the translation of a legal key may be too long.
    fn stored_key(&self, key: &[u8]) -> Result<Bytes, CellError> {
        quorate_cells::check_key(key)?;
        let mut hasher = DefaultHasher::new();
        hasher.write(&(self.key)(key));
        Ok(hasher.finish().to_string().into())
    }

    #[expect(clippy::result_large_err, reason = "the kit returns this type")]
    async fn check(self) -> Result<(), Violation> {
        check(Arc::new(self), LARGEST, async || {}).await
    }
}

impl CellStore for Adapter {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async {
            let seen = self.cells.load(&self.stored_key(key)?).await?;
            let time = self.shown(seen.time, "load");
            // The answer needs some time, too.
            sleep(Duration::from_millis(1)).await;
            Ok(Seen { time, ..seen })
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            let key = self.stored_key(&swap.key)?;
            let old = self.rows.lock().expect("no panic").get(&key).copied();
            let old = swap.expected.and(old);
            let keep = (self.keep)(swap.keep, old);
            let stored = Swap {
                key,
                keep,
                ..swap.clone()
            };
            Ok(match self.cells.swap(&stored).await? {
                Swapped::Done { version, time } => {
                    let row = Row {
                        created: old.map_or_else(Instant::now, |old| old.created),
                        until: keep.map(|keep| Instant::now() + keep),
                    };
                    self.rows.lock().expect("no panic").insert(stored.key, row);
                    let time = self.shown(time, "write");
                    Swapped::Done { version, time }
                }
                Swapped::Conflict(seen) => Swapped::Conflict(seen.map(|seen| Seen {
                    time: self.shown(seen.time, "conflict"),
                    ..seen
                })),
            })
        })
    }
}

/// Asserts which violation the kit reports for each translation. The message names all that it does
/// not find.
macro_rules! finds {
    ($field:ident, $expected:pat, $($mistake:literal: $translation:expr,)*) => {
        let mut missed = Vec::new();
        $(
            let adapter = Adapter { $field: $translation, ..Adapter::correct() };
            let found = adapter.check().await;
            if !matches!(found, Err($expected)) {
                missed.push(format!("{}: {found:?}", $mistake));
            }
        )*
        assert!(missed.is_empty(), "{missed:#?}");
    };
}

#[tokio::test(start_paused = true)]
async fn an_adapter_may_keep_cells_longer_and_have_its_own_clock() {
    let adapter = Adapter {
        keep: |keep, _| keep.map(|keep| keep * 2),
        time: |nanos, _| (nanos - HOUR) / MILLISECOND * MILLISECOND,
        ..Adapter::correct()
    };
    let checked = adapter.check().await;
    checked.unwrap_or_else(|violation| panic!("{violation}"));
}

fn replaced(key: &[u8], from: &str, to: &str) -> Vec<u8> {
    str::from_utf8(key).map_or_else(|_| key.to_vec(), |text| text.replace(from, to).into())
}

#[tokio::test(start_paused = true)]
async fn mappings_that_make_two_keys_equal_are_found() {
    finds! {
        key, Violation::Refused { what: "keys of any bytes", .. },
        "ignores case": <[u8]>::to_ascii_lowercase,
        "ignores trailing spaces": |key| key.trim_ascii_end().to_vec(),
        "ignores leading spaces": |key| key.trim_ascii_start().to_vec(),
        "cuts at 255 bytes": |key| key[..key.len().min(255)].to_vec(),
        "cuts the middle out": |key| [&key[..key.len().min(200)], &key[key.len().saturating_sub(200)..]].concat(),
        "stores lossy text": |key| String::from_utf8_lossy(key).into_owned().into(),
        "replaces one character": |key| replaced(key, ":", "_"),
        "composes accents": |key| replaced(key, "a\u{308}", "ä"),
        "ignores accents": |key| replaced(key, "ä", "a"),
        "ignores the case of other letters": |key| replaced(key, "Ä", "ä"),
        "cleans paths": |key| replaced(key, "//", "/"),
        "escapes without escaping the escape": |key| replaced(key, " ", "%20"),
        "writes hex without padding": |key| key.iter().flat_map(|byte| format!("{byte:x}").into_bytes()).collect(),
    }
}

#[tokio::test(start_paused = true)]
async fn cells_that_end_too_early_are_found() {
    finds! {
        keep, Violation::DeletedEarly { .. },
        "a thousand times shorter": |keep, _| keep.map(|keep| keep / 1_000),
        "shorter when created": |keep, old| keep.map(|keep| if old.is_none() { keep / 2 } else { keep }),
        "rounded down to seconds": |keep, _| keep.map(|keep| Duration::from_secs(keep.as_secs())),
        "counted from the creation": |keep, old| Some(keep?.saturating_sub(old.map_or(Duration::ZERO, |old| old.created.elapsed()))),
        "not renewed": |keep, old| keep.map(|keep| old.and_then(Row::left).unwrap_or(keep)),
        "milliseconds in 32 bits": |keep, _| keep.map(|keep| Duration::from_millis((keep.as_millis() as u32).into())),
    }
    finds! {
        keep, Violation::NotKept { keep: "forever" },
        "not cleared": |keep, old| keep.or_else(|| old?.left()),
    }
}

#[tokio::test(start_paused = true)]
async fn cells_that_end_too_late_are_found() {
    finds! {
        keep, Violation::NeverDeleted { .. },
        "a thousand times longer": |keep, _| keep.map(|keep| keep * 1_000),
        "forever stays forever": |keep, old| keep.filter(|_| old.is_none_or(|old| old.until.is_some())),
    }
}

const MILLISECOND: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLISECOND;
const HOUR: u64 = 3_600 * SECOND;

#[tokio::test(start_paused = true)]
async fn wrong_clocks_are_found() {
    finds! {
        time, Violation::WrongTime { .. },
        "seconds as milliseconds": |nanos, _| nanos / 1_000,
        "a thousand times too fast": |nanos, _| nanos % HOUR * 1_000,
        "a fifth too fast": |nanos, _| nanos + nanos / 5,
        "stands still": |_, _| HOUR,
        "runs backwards": |nanos, _| u64::MAX - nanos,
        "whole seconds": |nanos, _| nanos / SECOND * SECOND,
        "writes in another time zone": |nanos, answer| if answer == "write" { nanos + HOUR } else { nanos },
        "conflicts without a real time": |nanos, answer| if answer == "conflict" { 0 } else { nanos },
    }
    let stands_still = Adapter {
        time: |_, _| HOUR,
        ..Adapter::correct()
    };
    let found = check_permanent(Arc::new(stands_still), LARGEST).await;
    assert!(
        matches!(found, Err(Violation::WrongTime { .. })),
        "{found:?}"
    );
}
