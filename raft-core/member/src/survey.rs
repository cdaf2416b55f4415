//! Asks other processes for their calendars. That gives the stamps of commands, and shows who runs
//! 0.1.0.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::{Membership, NodeId};
use tokio::sync::{OnceCell, mpsc};

use crate::calls::{Link, is_too_new};
use crate::local::Local;
use crate::lock;

const PATIENCE: Duration = Duration::from_secs(2);
/// How often a member that proposes commands asks again.
const REFRESH: Duration = Duration::from_secs(10);
/// Calendars within this many µs agree.
const CLOSE: u64 = 1_000_000;

/// The answers of one round.
pub(crate) struct Survey {
    began: Instant,
    /// A lower bound for each calendar at `began`, in µs since 1970.
    pub(crate) clocks: BTreeMap<NodeId, u64>,
    /// Those that cannot read format 2.
    pub(crate) old: Vec<NodeId>,
}

impl Survey {
    /// Asks all at once, and waits for their answers until `is_enough`.
    pub(crate) async fn of(
        link: &Link,
        me: NodeId,
        places: BTreeMap<NodeId, String>,
        is_enough: impl Fn(&Self) -> bool,
    ) -> Self {
        let mut survey = Self {
            began: link.env.now(),
            clocks: [(me, link.micros())].into(),
            old: Vec::new(),
        };
        let (sender, mut answers) = mpsc::unbounded_channel();
        for (id, address) in places.into_iter().filter(|(id, _)| *id != me) {
            let (asker, sender) = (link.clone(), sender.clone());
            link.env.spawn(Box::pin(async move {
                let _ = sender.send((id, asker.clock(&address, PATIENCE).await));
            }));
        }
        drop(sender);
        while !is_enough(&survey)
            && let Some((id, answer)) = answers.recv().await
        {
            match answer {
                Ok((found, micros)) if found == id => {
                    let waited = micros_since(survey.began, link.env.now());
                    survey.clocks.insert(id, micros.saturating_sub(waited));
                }
                Err(error) if is_too_new(&error) => survey.old.push(id),
                _ => {}
            }
        }
        survey
    }

    /// The lower median of the voters' calendars. `None` without a second opinion.
    pub(crate) fn median(&self, members: &Membership) -> Option<u64> {
        let voters = self.clocks.iter().filter(|(id, _)| members.is_voter(**id));
        let mut clocks = Vec::from_iter(voters.map(|(_, micros)| *micros));
        clocks.sort_unstable();
        let middle = clocks.len().checked_sub(1)? / 2;
        (clocks.len() > 1 || self.has_quorum(members)).then(|| clocks[middle])
    }

    pub(crate) fn has_quorum(&self, members: &Membership) -> bool {
        members.is_quorum(|id| self.clocks.contains_key(&id))
    }

    /// Whether further answers would hardly move the median.
    fn agrees(&self, members: &Membership) -> bool {
        let median = self.median(members).unwrap_or(0);
        let is_close = |micros: &u64| micros.abs_diff(median) <= CLOSE;
        members.is_quorum(|id| self.clocks.get(&id).is_some_and(is_close))
    }
}

/// The voters' time, which the monotonic clock carries from one survey to the next.
#[derive(Default)]
pub(crate) struct Calendar {
    first_survey: OnceCell<()>,
    estimate: Arc<Mutex<Estimate>>,
}

#[derive(Default)]
struct Estimate {
    median_at: Option<(u64, Instant)>,
    refresh_at: Instant,
}

impl Calendar {
    /// The stamp for a command, or 0 if no other voter has ever answered. Only the first call waits.
    pub(crate) async fn stamp(&self, local: &Local) -> u64 {
        if !self.first_survey.initialized() {
            Box::pin(self.first_survey.get_or_init(|| self.refresh(local))).await;
        }
        let (now, mut estimate) = (local.link.env.now(), lock(&self.estimate));
        if now >= estimate.refresh_at {
            estimate.refresh_at = now.saturating_add(PATIENCE);
            local.spawn(Box::pin(self.refresh(local)));
        }
        let at_now = |(median, at): (u64, _)| median.saturating_add(micros_since(at, now));
        estimate.median_at.map_or(0, at_now)
    }

    fn refresh(&self, local: &Local) -> impl Future<Output = ()> + Send + use<> {
        let (link, me) = (local.link.clone(), local.roster.id());
        let ((members, places), estimate) = (local.members(), Arc::clone(&self.estimate));
        async move {
            let survey = Survey::of(&link, me, places, |so_far| so_far.agrees(&members)).await;
            if let Some(median) = survey.median(&members) {
                *lock(&estimate) = Estimate {
                    median_at: Some((median, survey.began)),
                    refresh_at: survey.began.saturating_add(REFRESH),
                };
            }
        }
    }
}

fn micros_since(earlier: Instant, now: Instant) -> u64 {
    now.since(earlier).as_micros() as u64
}
