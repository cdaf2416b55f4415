//! One member's part in a comparison of whole states: it hashes its state at a [`MARKER`], and
//! learns the result.
//!
//! [`MARKER`]: super::MARKER

use std::cell::RefCell;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_clocks::internal::panic_message;
use quorate_raft_node::env::{Env, Run};
use quorate_raft_node::{Index, ReadLevel};
use serde::{Deserialize, Serialize};

use crate::audience::Audience;
use crate::codec::{Hashed, TimeLeft};
use crate::local::Local;
use crate::replica::Replica;
use crate::writer::Missed;
use crate::{Error, Stored, lock};

/// How many comparisons can run at once.
const MAX_COMPARISONS: usize = 8;
/// A request whose marker has not come in this time must not pause the state at a later one.
const REQUEST_LASTS: Duration = Duration::from_mins(10);
/// A state that is hashed in this time needs no copy and no thread.
const BRIEF: Duration = Duration::from_millis(1);
/// How often a call looks for the hash of a copy.
const POLL_EVERY: Duration = Duration::from_millis(10);
const IS_ON_DISK: &str = "only states in memory are compared as a whole";

/// The requests that 0.1.4 refuses. Each is answered with a number.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) enum Question {
    /// Like [`Local::hash`] without a marker, but commands wait for at most a heartbeat.
    HashBriefly,
    /// The type of the state at this marker, or 0 while the state is being hashed.
    Type(Index),
}

type Hashing = Box<dyn FnOnce() -> Result<Hashed, String> + Send>;

/// A state without its type.
pub(crate) trait Comparable {
    fn hash_within(&self, left: TimeLeft<'_>) -> Result<Hashed, String>;
    /// `None` without a [cheap copy](crate::App::cheap_copy).
    fn hash_later(&self) -> Option<Hashing>;
}

impl<A: Stored> Comparable for A {
    fn hash_within(&self, left: TimeLeft<'_>) -> Result<Hashed, String> {
        let mut hashed = (A::IN_MEMORY.ok_or(IS_ON_DISK)?.compare)(self, left)?;
        // Equal states can be written differently then, so another hash counts as another type.
        if A::SNAPSHOTS_MAY_CHANGE_STATE {
            hashed.of_type.hidden = hashed.value as u32;
        }
        Ok(hashed)
    }

    fn hash_later(&self) -> Option<Hashing> {
        let copy = self.cheap_copy()?;
        Some(Box::new(move || copy.hash_within(&|| Duration::MAX)))
    }
}

/// The requests for hashes, and their results. It is empty until the first request.
#[derive(Default)]
pub(crate) struct Markers(RefCell<Option<Box<Requests>>>);

/// Empty while another thread hashes a copy.
type Slot = Arc<OnceLock<Result<Hashed, String>>>;

struct Requests {
    env: Arc<dyn Env>,
    /// At how many further markers to hash the state, however long that takes.
    unlimited: usize,
    unlimited_until: Instant,
    /// Otherwise, how long commands may wait at the next marker.
    limit: Option<Duration>,
    /// The newest comes first.
    results: VecDeque<(Index, Slot)>,
}

impl Markers {
    /// Asks for a hash at the next marker. Commands wait for it for at most `limit`.
    pub(crate) fn request(&self, env: &Arc<dyn Env>, limit: Option<Duration>) {
        let mut requests = self.0.borrow_mut();
        let requests = requests.get_or_insert_with(|| {
            Box::new(Requests {
                env: Arc::clone(env),
                unlimited: 0,
                unlimited_until: Instant::ORIGIN,
                limit: None,
                results: VecDeque::new(),
            })
        });
        if limit.is_some() {
            requests.limit = limit;
        } else {
            requests.unlimited = MAX_COMPARISONS.min(requests.unlimited + 1);
            requests.unlimited_until = env.now().saturating_add(REQUEST_LASTS);
        }
    }

    /// Hashes the state at a marker, if somebody has asked for that.
    pub(crate) fn reach(&mut self, index: Index, state: &dyn Comparable) {
        let Some(requests) = self.0.get_mut() else {
            return;
        };
        if requests.env.now() >= requests.unlimited_until {
            requests.unlimited = 0;
        }
        let limit = if requests.unlimited > 0 {
            requests.unlimited -= 1;
            Duration::MAX
        } else if let Some(limit) = requests.limit.take() {
            limit
        } else {
            return;
        };
        let slot = begin_hash(&*requests.env, state, limit);
        requests.results.push_front((index, slot));
        requests.results.truncate(MAX_COMPARISONS);
    }

    pub(crate) fn result(&self, at: Index) -> Option<Slot> {
        let requests = self.0.borrow();
        let mut results = requests.as_ref()?.results.iter();
        results.find_map(|(index, slot)| (*index == at).then(|| Arc::clone(slot)))
    }

    pub(super) fn forget_results(&mut self) {
        if let Some(requests) = self.0.get_mut() {
            requests.results.clear();
        }
    }
}

fn begin_hash(env: &dyn Env, state: &dyn Comparable, limit: Duration) -> Slot {
    let later = state.hash_later();
    let limit = if later.is_some() { BRIEF } else { limit };
    let began = env.now();
    let hashed = state.hash_within(&|| limit.saturating_sub(env.now().since(began)));
    let Some(later) = later.filter(|_| hashed.is_err()) else {
        return Arc::new(hashed.into());
    };
    let pool = match env.pool("quorate-compare".to_owned(), 1) {
        Ok(pool) => pool,
        Err(error) => return Arc::new(Err(format!("cannot start a thread: {error}")).into()),
    };
    let slot = Slot::default();
    let result = Arc::clone(&slot);
    let thread = Arc::clone(&pool);
    pool.schedule(Arc::new(Job(Mutex::new(Some(Box::new(move || {
        let hashed = catch_unwind(AssertUnwindSafe(later)).unwrap_or_else(|panic| {
            let panic = panic_message(&*panic);
            Err(format!("the program has panicked: {panic}"))
        });
        result.get_or_init(|| hashed);
        drop(thread);
    }))))));
    slot
}

/// A worker with one job.
struct Job(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl Run for Job {
    fn work(&self) {
        let job = lock(&self.0).take();
        if let Some(job) = job {
            job();
        }
    }

    fn finish(&self) -> bool {
        false
    }

    fn abandon(&self) {
        lock(&self.0).take();
    }
}

impl Local {
    /// The hash of the state at a marker. If the `usual` one differs, this member marks itself as
    /// diverged. Any `usual` hash ends a tie. A member sends one only if a quorum has it.
    ///
    /// Without a marker, asks for a hash at the next one, and returns the index of this member's
    /// mark, or 0.
    pub(crate) async fn hash(
        &self,
        at: Option<Index>,
        usual: Option<u64>,
        patience: Duration,
    ) -> Result<u64, Missed> {
        let Some(at) = at else {
            return self.request_hash(None, patience).await;
        };
        let hash = self.hashed(at, patience).await?.value;
        if let Some(usual) = usual {
            if usual != hash {
                self.set_mark(Some(at)).await.map_err(Missed::NotDone)?;
            }
            self.note_comparison(at, false).await?;
        }
        Ok(hash)
    }

    pub(crate) async fn answer(
        &self,
        question: Question,
        patience: Duration,
    ) -> Result<u64, Missed> {
        match question {
            Question::HashBriefly => {
                let heartbeat = self.settings.tuned().raft.heartbeat_interval;
                self.request_hash(Some(heartbeat), patience).await
            }
            // The answer must arrive before its caller gives up.
            Question::Type(at) => match self.hashed(at, patience / 2).await {
                Ok(hashed) => Ok(hashed.of_type.into()),
                Err(Missed::Unknown(_)) => Ok(0),
                Err(missed) => Err(missed),
            },
        }
    }

    /// Returns the index of this member's mark, or 0.
    async fn request_hash(
        &self,
        limit: Option<Duration>,
        patience: Duration,
    ) -> Result<u64, Missed> {
        let mark = self.roster.status().mark().unwrap_or(Index::ZERO);
        let env = Arc::clone(&self.link.env);
        let request = move |markers: &Markers| markers.request(&env, limit);
        self.with_markers(request, patience).await?;
        Ok(mark.0)
    }

    /// Fails with [`Missed::Unknown`] while the state is being hashed.
    async fn hashed(&self, at: Index, patience: Duration) -> Result<Hashed, Missed> {
        let env = &self.link.env;
        let deadline = env.now().saturating_add(patience);
        let slot = self.with_markers(move |it| it.result(at), patience).await?;
        let slot = slot.ok_or_else(|| Missed::NotDone(format!("it has no hash for entry {at}")))?;
        loop {
            match slot.get() {
                Some(hashed) => return hashed.clone().map_err(refused),
                None if env.now() < deadline => env.sleep(POLL_EVERY).await,
                None => return Err(Missed::Unknown("it still hashes its state".to_owned())),
            }
        }
    }

    async fn with_markers<R: Send + 'static>(
        &self,
        call: impl Fn(&Markers) -> R + Send + Sync + 'static,
        patience: Duration,
    ) -> Result<R, Missed> {
        let view = Arc::new(move |replica: &Replica, _| {
            (replica.check_comparable()).map(|()| call(&replica.hashes.markers))
        });
        let read = self.attempt_read(Audience::Maintenance, ReadLevel::Anywhere, view, patience);
        read.await?.map_err(refused)
    }

    pub(crate) async fn note_comparison(&self, at: Index, is_tie: bool) -> Result<(), Missed> {
        let noted = self.node.note_comparison(at, is_tie).await;
        noted.map_err(|stopped| Missed::NotDone(stopped.to_string()))
    }

    /// Marks this member as diverged, or with `None` clears the mark.
    pub(crate) async fn set_mark(&self, found_at: Option<Index>) -> Result<(), String> {
        let saved = self.node.mark_diverged(found_at).await;
        let id = self.roster.id();
        saved.map_err(|error| format!("cannot save whether {id} has diverged: {error}"))
    }
}

fn refused(why: String) -> Missed {
    Missed::Final(Error::Refused(why))
}
