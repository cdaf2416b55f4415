//! Asks other processes for their wall clocks. That gives the stamps of commands.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{Membership, NodeId};
use tokio::sync::mpsc;

use crate::calls::Link;
use crate::local::Local;
use crate::lock;
use crate::start::peers::join_all;
use crate::writer::Route;

const PATIENCE: Duration = Duration::from_secs(2);
/// How often a member that proposes commands asks again.
const REFRESH: Duration = Duration::from_secs(10);
/// The pause after a survey without a result.
const PAUSE: Duration = Duration::from_millis(100);
/// The monotonic clock drifts, and can stop while a machine sleeps. So an older median is not used.
const MAX_AGE: Duration = Duration::from_secs(600);
/// Wall clocks within this many µs agree.
const MAX_SKEW: u64 = 1_000_000;

/// The answers of one round.
pub(crate) struct Survey {
    began: Instant,
    /// A lower bound for each wall clock at `began`, in µs since 1970.
    pub(crate) clocks: BTreeMap<NodeId, u64>,
}

impl Survey {
    /// Asks all at once, and waits for their answers until `is_enough`.
    async fn of(
        link: &Link,
        me: NodeId,
        places: impl IntoIterator<Item = (NodeId, String)>,
        is_enough: impl Fn(&Self) -> bool,
    ) -> Self {
        let mut survey = Self {
            began: link.env.now(),
            clocks: [(me, link.micros())].into(),
        };
        let (sender, mut answers) = mpsc::unbounded_channel();
        let others = places.into_iter().filter(|(id, _)| *id != me);
        let questions = Vec::from_iter(others.map(move |(id, address)| {
            let sender = sender.clone();
            async move {
                let _ = sender.send((id, link.clock(&address, PATIENCE).await));
            }
        }));
        // The questions are no tasks, because a caller may block the runtime of the member.
        let ask = async {
            join_all(questions).await;
            pending().await
        };
        let collect = async {
            while !is_enough(&survey)
                && let Some((id, answer)) = answers.recv().await
            {
                if let Ok((found, micros)) = answer
                    && found == id
                {
                    let waited = micros_since(survey.began, link.env.now());
                    survey.clocks.insert(id, micros.saturating_sub(waited));
                }
            }
        };
        tokio::select! {
            biased;
            () = ask => {}
            () = collect => {}
        }
        survey
    }

    /// The lower median of the wall clocks. `None` if other voters exist, and nobody has answered.
    pub(crate) fn median(&self, members: &Membership) -> Option<u64> {
        debug_assert!(!self.clocks.is_empty(), "the own calendar counts");
        let mut clocks = Vec::from_iter(self.clocks.values().copied());
        clocks.sort_unstable();
        (clocks.len() > 1 || self.has_quorum(members)).then(|| clocks[(clocks.len() - 1) / 2])
    }

    pub(crate) fn has_quorum(&self, members: &Membership) -> bool {
        members.is_quorum(|id| self.clocks.contains_key(&id))
    }

    /// Whether further answers would hardly move the median.
    fn agrees(&self, members: &Membership) -> bool {
        let median = self.median(members).unwrap_or(0);
        let is_close = |micros: &u64| micros.abs_diff(median) <= MAX_SKEW;
        self.clocks.len() > 1 && members.is_quorum(|id| self.clocks.get(&id).is_some_and(is_close))
    }
}

impl Local {
    /// Asks the members at all their known addresses. A sole voter also asks the initial members,
    /// which may be about to join it.
    pub(crate) fn survey(
        &self,
        is_enough: fn(&Survey, &Membership) -> bool,
    ) -> impl Future<Output = (Survey, Membership)> + Send + use<> {
        let link = self.link.clone();
        let me = self.roster.id();
        let (members, recorded) = self.members();
        let is_sole = members.is_quorum(|id| id == me);
        let mut places = BTreeSet::from_iter(self.settings.founders.clone());
        places
            .retain(|(id, _)| members.contains(*id) || is_sole && !members.removed().contains(id));
        places.extend(recorded);
        async move {
            let survey = Survey::of(&link, me, places, |so_far| is_enough(so_far, &members));
            (survey.await, members)
        }
    }
}

/// The members' time, which the monotonic clock carries from one survey to the next.
#[derive(Default)]
pub(crate) struct Calendar(Arc<Mutex<Estimate>>);

#[derive(Default)]
struct Estimate {
    median_at: Option<(u64, Instant)>,
    refresh_at: Instant,
}

impl Calendar {
    /// The stamp for a command. Begins a survey if one is due, and does not wait for it.
    pub(crate) fn stamp(&self, local: &Local) -> Option<u64> {
        let now = local.link.env.now();
        let mut estimate = lock(&self.0);
        if now >= estimate.refresh_at {
            estimate.refresh_at = now.saturating_add(REFRESH);
            let survey = local.survey(Survey::agrees);
            let estimate = Arc::clone(&self.0);
            let refresh = Box::pin(async move {
                let (survey, members) = survey.await;
                let mut estimate = lock(&estimate);
                match survey.median(&members) {
                    Some(median) => estimate.median_at = Some((median, survey.began)),
                    None => estimate.refresh_at = survey.began.saturating_add(PAUSE),
                }
            });
            // All writes may depend on this survey, and the caller of one begins it.
            local.standby().spawn(local.until_ended(refresh));
        }
        let (median, at) = estimate.median_at?;
        (now.since(at) < MAX_AGE).then(|| median.saturating_add(micros_since(at, now)))
    }
}

fn micros_since(earlier: Instant, now: Instant) -> u64 {
    now.since(earlier).as_micros() as u64
}
