//! Asks processes whether they read bundles.
//!
//! The question has a [topic](Topic::Bundles) of its own, which 0.1.4 refuses without any effect.
//!
//! Invariant: a cluster can roll back until its last member is upgraded. A member can say yes, and
//! be rolled back before another one is upgraded. So no answer is kept for a later round, and a
//! round asks twice. If the same processes say yes both times, they all ran at one instant.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;
use quorate_raft_node::NodeId;
use quorate_raft_node::env::Env;
use quorate_raft_node::small::{SmallMap, SmallSet};
use quorate_tcp::CallError;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};

use crate::Settings;
use crate::calls::{Link, Topic, is_too_new, reply};
use crate::start::peers::join_all;

const PATIENCE: Duration = Duration::from_secs(2);
/// The pause after a round that has found an obstacle. It doubles up to [`MAX_PAUSE`].
pub(super) const FIRST_PAUSE: Duration = Duration::from_millis(50);
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(2);
/// For this long, one round serves all groups of a host.
const FRESH: Duration = Duration::from_secs(1);

/// Addresses, each with the id that must answer there. A seed has none. An id can have several
/// addresses, and then needs one of them.
pub(crate) type Places = SmallSet<(Option<NodeId>, String)>;

/// The ids that have agreed, or else the obstacles.
type Agreed = Result<BTreeSet<NodeId>, String>;

#[derive(Debug, Deserialize, PartialEq, Serialize)]
struct Answer {
    id: NodeId,
    /// Random, and new after each start.
    process: u64,
    /// Whether its `hold_version` is below its `App::VERSION`.
    holds: bool,
}

/// The part of a process that asks and answers. The groups of a host share it.
#[derive(Default)]
pub(crate) struct Readers {
    process: OnceLock<u64>,
    /// When the last round has ended, and its result.
    last: watch::Sender<Option<(Instant, Agreed)>>,
    /// Wakes the task of a host.
    wanted: Notify,
}

/// What a process needs for its part.
#[derive(Clone, Copy)]
pub(crate) struct Rounds<'a> {
    pub(crate) readers: &'a Readers,
    pub(crate) link: &'a Link,
    pub(crate) settings: &'a Settings,
    /// The [`App::VERSION`](crate::App::VERSION) of the program.
    pub(crate) version: u32,
}

impl Rounds<'_> {
    pub(crate) fn answer(&self) -> Result<Bytes, CallError> {
        let random = || self.link.env.files().random();
        reply(&Answer {
            id: self.settings.id,
            process: *self.readers.process.get_or_init(random),
            holds: self.holds(),
        })
    }

    fn holds(&self) -> bool {
        (self.settings.hold_version).is_some_and(|held| held < self.version.max(1))
    }

    /// Whether this process and all `places` agree. Logs each change of the obstacles.
    pub(super) async fn run(&self, mut places: Places) -> bool {
        let me = self.settings.id;
        places.retain(|(id, _)| *id != Some(me));
        let agreed = if self.holds() {
            Err(format!("{me} {HOLDS}"))
        } else {
            ask_twice(self.link, places).await
        };
        let agreed = agreed.map(|ids| ids.into_iter().chain([me]).collect());
        let is_agreed = agreed.is_ok();
        let ended = self.link.env.now();
        let before = (self.readers.last).send_replace(Some((ended, agreed.clone())));
        if before.is_none_or(|(_, before)| before != agreed)
            && let Err(why) = agreed
        {
            tracing::info!(id = me.0, why, "the switch to bundles waits");
        }
        is_agreed
    }

    /// The task of a host. It runs a round only while a group [wants](Readers::agree) one, and
    /// never returns.
    pub(crate) async fn serve<F: Future<Output = Places>>(&self, hosts: impl Fn() -> F) {
        let mut pause = FIRST_PAUSE;
        loop {
            self.readers.wanted.notified().await;
            if self.run(hosts().await).await {
                pause = FIRST_PAUSE;
            } else {
                self.link.env.sleep(pause).await;
                pause = MAX_PAUSE.min(2 * pause);
            }
        }
    }
}

impl Readers {
    /// Whether all hosts agree, and `ids` are among them. Needs [`Rounds::serve`].
    pub(crate) async fn agree(&self, env: &dyn Env, ids: &[NodeId]) -> bool {
        let mut last = self.last.subscribe();
        let has_agreed = || {
            matches!(&*self.last.borrow(), Some((ended, Ok(agreed)))
                if env.now().since(*ended) < FRESH && ids.iter().all(|id| agreed.contains(id)))
        };
        has_agreed() || {
            self.wanted.notify_one();
            last.changed().await.is_ok() && has_agreed()
        }
    }

    /// Whether the last round has found an obstacle. The next one may then take seconds.
    pub(crate) fn is_hindered(&self) -> bool {
        matches!(*self.last.borrow(), Some((_, Err(_))))
    }
}

const HOLDS: &str = "has a `hold_version` below its `App::VERSION`";

async fn ask_twice(link: &Link, places: Places) -> Agreed {
    let first = ask_all(link, places).await?;
    if ask_all(link, first.keys().cloned().collect()).await? != first {
        return Err("a process has just restarted".to_owned());
    }
    Ok(first.values().map(|answer| answer.id).collect())
}

/// The answers that count, or the obstacles.
async fn ask_all(
    link: &Link,
    places: Places,
) -> Result<SmallMap<(Option<NodeId>, String), Answer>, String> {
    let questions = places
        .iter()
        .map(|(_, address)| ask(link, address, PATIENCE));
    let results = join_all(questions.collect()).await;
    let mut answers = SmallMap::new();
    let mut obstacles = BTreeMap::new();
    let mut silent = BTreeSet::new();
    let name = |(id, address): &(Option<NodeId>, String)| {
        id.map_or_else(|| address.clone(), |id| id.to_string())
    };
    for (place, result) in places.into_iter().zip(results) {
        match result {
            Ok(answer) if place.0.is_none_or(|id| id == answer.id) => {
                obstacles.extend(answer.holds.then(|| (name(&place), HOLDS)));
                answers.insert(place, answer);
            }
            Err(error) if is_too_new(&error) => {
                obstacles.insert(name(&place), "runs an older release of Quorate");
            }
            _ => _ = silent.insert(name(&place)),
        }
    }
    let answered = BTreeSet::from_iter(answers.keys().map(name));
    for name in &silent - &answered {
        obstacles.entry(name).or_insert("does not answer");
    }
    if obstacles.is_empty() {
        return Ok(answers);
    }
    let each = obstacles.iter().map(|(name, why)| format!("{name} {why}"));
    Err(Vec::from_iter(each).join("; "))
}

async fn ask(link: &Link, address: &str, patience: Duration) -> Result<Answer, CallError> {
    if address.is_empty() {
        return Err(CallError::NotSent("it has no address".to_owned()));
    }
    link.ask(address, Topic::Bundles, &(), patience).await
}

/// Whether the process at `address` reads bundles. One that holds its version does.
pub(crate) async fn reads_bundles(
    link: &Link,
    address: &str,
    patience: Duration,
) -> Result<bool, CallError> {
    match ask(link, address, patience).await {
        Err(error) if is_too_new(&error) => Ok(false),
        answer => answer.map(|_| true),
    }
}

/// The error about a process that would stop at the first bundle.
pub(crate) fn refuse_old_release(address: &str) -> String {
    format!(
        "cannot use {address}: it runs a release of Quorate before 0.2.0, which cannot read the \
         bundles of commands in the log. Upgrade it"
    )
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::{Arc, Mutex};

    use quorate_raft_node::env::System;

    use super::*;
    use crate::calls::{Boxed, Calls};
    use crate::lock;

    #[derive(Clone, Copy)]
    enum Runs {
        /// With its id and its process.
        New(u64, u64),
        Held(u64),
        Old,
        Nothing,
    }

    use Runs::{Held, New, Nothing, Old};

    /// What runs at each address for each call. The last of them stays.
    struct Script {
        runs: Mutex<BTreeMap<String, VecDeque<Runs>>>,
        calls: Mutex<usize>,
    }

    impl Calls for Script {
        fn call<'a>(&'a self, to: &'a str, _: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
            *lock(&self.calls) += 1;
            let mut all = lock(&self.runs);
            let runs = all.get_mut(to).unwrap();
            let now = runs[0];
            runs.drain(..usize::from(runs.len() > 1));
            let answer = |id, process, holds| {
                let id = NodeId(id);
                reply(&Answer { id, process, holds })
            };
            Box::pin(std::future::ready(match now {
                New(id, process) => answer(id, process, false),
                Held(id) => answer(id, 0, true),
                Old => Ok(Bytes::from_static(b"\x04unknown")),
                Nothing => Err(CallError::NotSent("no connection".to_owned())),
            }))
        }
    }

    /// Each place has an id or 0, and an address of its own.
    fn prepare(places: &[(u64, &[Runs])]) -> (Arc<Script>, Link, Places) {
        let address = |at: usize| format!("a{at}");
        let all = || places.iter().enumerate();
        let runs = all().map(|(at, (_, runs))| (address(at), runs.iter().copied().collect()));
        let script = Arc::new(Script {
            runs: Mutex::new(runs.collect()),
            calls: Mutex::new(0),
        });
        let link = Link {
            env: System::current().unwrap(),
            calls: Arc::clone(&script) as _,
            group: None,
            timeout: PATIENCE,
        };
        let places = all().map(|(at, (id, _))| ((*id > 0).then_some(NodeId(*id)), address(at)));
        (script, link, places.collect())
    }

    async fn round(places: &[(u64, &[Runs])]) -> Result<usize, String> {
        let (_, link, places) = prepare(places);
        ask_twice(&link, places).await.map(|ids| ids.len())
    }

    #[tokio::test]
    async fn each_id_and_each_seed_must_say_yes() {
        let moved = [(2, &[New(2, 7)][..]), (2, &[Nothing]), (2, &[Held(9)])];
        assert_eq!(round(&moved).await, Ok(1));
        let each = [
            (2, &[Old][..]),
            (3, &[Held(3)]),
            (4, &[New(5, 7)]),
            (5, &[New(5, 7)]),
            (0, &[Nothing]),
        ];
        let why = "a4 does not answer; n2 runs an older release of Quorate; n3 has a \
                   `hold_version` below its `App::VERSION`; n4 does not answer";
        assert_eq!(round(&each).await, Err(why.to_owned()));
    }

    #[tokio::test]
    async fn a_yes_does_not_outlive_its_process() {
        for later in [Old, Nothing, New(2, 8)] {
            let places = [(2, &[New(2, 7), later][..]), (3, &[New(3, 7)])];
            round(&places).await.unwrap_err();
        }
    }

    #[tokio::test]
    async fn the_groups_of_a_host_share_a_round_while_it_is_fresh() {
        let (script, link, places) = prepare(&[(2, &[New(2, 7), New(2, 7), Old])]);
        let rounds = Rounds {
            readers: &Readers::default(),
            link: &link,
            settings: &Settings::new(NodeId(1), "unused", "127.0.0.1:1"),
            version: 1,
        };
        let agree = || rounds.readers.agree(&*link.env, &[NodeId(1), NodeId(2)]);
        let groups = async {
            tokio::task::yield_now().await;
            assert_eq!(*lock(&script.calls), 0);
            for _ in 0..100 {
                assert!(agree().await);
            }
            assert_eq!(*lock(&script.calls), 2);
            link.env.sleep(FRESH).await;
            assert!(!agree().await);
        };
        tokio::select! {
            () = rounds.serve(|| async { places.clone() }) => unreachable!(),
            () = groups => {}
        }
    }
}
