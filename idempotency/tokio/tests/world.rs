//! What the tests share: a database with transactions, and kinds of work.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, MemoryCells, Page, Seen, Swap, SwapIn, Swapped,
    Version,
};
use quorate_idempotency::Claim;
use quorate_idempotency_tokio::{
    AttemptToken, BoxError, CallError, Fingerprint, Key, Once, Run, shell,
};
use serde::Serialize;
use tokio::task::JoinHandle;
use tokio::time::sleep;

pub(crate) const LEASE: Duration = Duration::from_secs(30);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const MOST_BYTES: usize = 1_000;

/// Cells and a counter of effects, which a transaction changes together.
#[derive(Clone, Default)]
pub(crate) struct Database {
    pub(crate) cells: MemoryCells,
    effects: Arc<AtomicUsize>,
    is_down: Arc<AtomicBool>,
    pub(crate) is_read_only: Arc<AtomicBool>,
    panics: Arc<AtomicBool>,
    /// The cells whose loads always fail, and those whose writes do.
    pub(crate) unreadable: &'static [&'static str],
    pub(crate) unwritable: &'static [&'static str],
}

/// Has one effect and at most one write. Dropping it rolls it back.
#[derive(Default)]
pub(crate) struct Transaction(Option<Swap>);

impl Database {
    pub(crate) fn with_and_without_clock() -> [Self; 2] {
        [MemoryCells::new(), MemoryCells::without_clock()].map(|cells| Self {
            cells,
            ..Self::default()
        })
    }

    pub(crate) fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::SeqCst);
    }

    pub(crate) fn panic_once(&self) {
        self.panics.store(true, Ordering::SeqCst);
    }

    pub(crate) fn effects(&self) -> usize {
        self.effects.load(Ordering::SeqCst)
    }

    /// Fails if the cell was changed meanwhile.
    pub(crate) async fn commit(&self, transaction: Transaction) -> Result<(), BoxError> {
        if let Some(swap) = &transaction.0
            && let Swapped::Conflict(_) = self.cells.swap(swap).await?
        {
            return Err("the transaction has a conflict".into());
        }
        self.effects.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }

    /// Work that commits its effect together with `answer`.
    pub(crate) async fn work(
        &self,
        run: Run,
        answer: impl Into<String>,
    ) -> Result<String, BoxError> {
        let mut transaction = Transaction::default();
        let answer = run
            .record_result_in(self, &mut transaction, answer.into())
            .await?;
        self.commit(transaction).await?;
        Ok(answer)
    }

    fn check(&self) -> Result<(), CellError> {
        assert!(!self.panics.swap(false, Ordering::SeqCst), "a bug");
        if self.is_down.load(Ordering::SeqCst) {
            return Err(CellError::NotDone("the connection was refused".into()));
        }
        Ok(())
    }
}

fn refuse(names: &[&str], key: &[u8]) -> Result<(), CellError> {
    if names.iter().any(|name| name.as_bytes() == key) {
        return Err(CellError::permanent("access is denied", "Allow this cell"));
    }
    Ok(())
}

impl CellStore for Database {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(async {
            self.check()?;
            refuse(self.unreadable, key)?;
            self.cells.load(key).await
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            self.check()?;
            if self.is_read_only.load(Ordering::SeqCst) {
                return Err(CellError::NotDone("this is a standby".into()));
            }
            swap.check(MOST_BYTES)?;
            refuse(self.unwritable, &swap.key)?;
            self.cells.swap(swap).await
        })
    }
}

impl SwapIn<Transaction> for Database {
    fn swap_in<'a>(
        &'a self,
        transaction: &'a mut Transaction,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            swap.check(MOST_BYTES)?;
            let seen = self.load(&swap.key).await?;
            if seen.entry.as_ref().map(|entry| entry.version) != swap.expected {
                return Ok(Swapped::Conflict(Some(seen)));
            }
            transaction.0 = Some(swap.clone());
            let version = Version(swap.write.0);
            let time = seen.time;
            Ok(Swapped::Done { version, time })
        })
    }
}

/// Lists also while the database is down, so that a listing fails in the middle of a page.
impl ListCells for Database {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        self.cells.list(prefix, cursor)
    }
}

pub(crate) fn key(name: &str) -> Key {
    Key::new("#jobs", name).unwrap()
}

/// What a call has returned, and whether it has run its work.
#[derive(Debug, PartialEq)]
pub(crate) enum Outcome {
    Ran(String),
    /// `None` stands for [`CallError::ResultLost`].
    Replayed(Option<String>),
    Busy,
    InDoubt,
    Mismatch,
}

/// Makes a [`Once::call`]. Only a call that has not run its work has another outcome than `Ran`.
pub(crate) async fn outcome<F: Future<Output = Result<String, BoxError>>>(
    once: &Once,
    key: &Key,
    input: &impl Serialize,
    work: impl FnOnce(Run) -> F,
) -> Result<Outcome, CallError<BoxError>> {
    let mut has_run = false;
    let noted = |run| {
        has_run = true;
        work(run)
    };
    match once.call(key, input, noted).await {
        result if has_run => result.map(Outcome::Ran),
        Ok(answer) => Ok(Outcome::Replayed(Some(answer))),
        Err(CallError::ResultLost(_)) => Ok(Outcome::Replayed(None)),
        Err(CallError::Busy) => Ok(Outcome::Busy),
        Err(CallError::InDoubt) => Ok(Outcome::InDoubt),
        Err(CallError::Mismatch) => Ok(Outcome::Mismatch),
        Err(error) => Err(error),
    }
}

/// What the store has for a key that does not run, with the bytes of its answer.
pub(crate) async fn stored(once: &Once, key: &Key, fingerprint: Fingerprint) -> Claim {
    let claimed = shell::claim(once, key, fingerprint).await.unwrap();
    claimed.expect_err("the key would run again")
}

pub(crate) fn ran(answer: &'static str) -> Outcome {
    Outcome::Ran(answer.into())
}

pub(crate) fn replayed(answer: &'static str) -> Outcome {
    Outcome::Replayed(Some(answer.into()))
}

/// Runs work that answers "first", or "again" if it is in doubt.
pub(crate) async fn succeed(once: &Once, name: &str) -> Outcome {
    succeed_at(once, &key(name)).await
}

pub(crate) async fn succeed_at(once: &Once, key: &Key) -> Outcome {
    let work = async |run: Run| Ok(if run.in_doubt() { "again" } else { "first" }.into());
    outcome(once, key, &(), work).await.unwrap()
}

pub(crate) async fn fail(once: &Once, name: &str) {
    let failed = outcome(once, &key(name), &(), async |_| Err("no luck".into())).await;
    assert!(matches!(failed, Err(CallError::Work(_))), "{failed:?}");
}

/// Starts work that never ends, and returns when it has claimed its key. Aborting the task is a
/// crash.
pub(crate) async fn hang(
    once: &Once,
    name: &str,
) -> JoinHandle<Result<Outcome, CallError<BoxError>>> {
    let once = once.clone();
    let key = key(name);
    let task =
        tokio::spawn(async move { outcome(&once, &key, &(), async |_| pending().await).await });
    sleep(SECOND).await;
    task
}

/// The keys in doubt, by name.
pub(crate) async fn listed(once: &Once, store: &impl ListCells) -> Vec<(String, AttemptToken)> {
    let mut doubts = once.in_doubt(store);
    let mut found = Vec::new();
    while let Some((key, token)) = doubts.next().await.unwrap() {
        found.push((key.name().to_owned(), token));
    }
    found.sort();
    found
}
