//! The time between two surveys.
//!
//! The groups of a host share the readings of the other hosts' clocks, so the number of calls does
//! not grow with the groups. They do not share the median: a group's time must not depend on a host
//! that is not its member.

use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::NodeId;
use quorate_raft_node::small::SmallMap;
use tokio::sync::watch;

use super::{Reading, Survey, micros_since};
use crate::local::Local;
use crate::lock;
use crate::writer::Route;

/// How often a process that proposes commands asks again.
const REFRESH: Duration = Duration::from_secs(10);
/// The pause after a question or a survey without a result.
const PAUSE: Duration = Duration::from_millis(100);
/// The monotonic clock drifts, and can stop while a machine sleeps. So an older median is not used.
const MAX_AGE: Duration = Duration::from_secs(600);

/// The newest question about each other wall clock. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Calendar(Arc<Mutex<SmallMap<(NodeId, String), Question>>>);

#[derive(Clone)]
struct Question {
    asked_at: Instant,
    /// The sender is dropped when the call has ended.
    answer: watch::Receiver<Option<Reading>>,
}

impl Question {
    /// Whether a survey uses this question instead of a new one.
    fn is_current(&self, now: Instant) -> bool {
        let is_open = self.answer.has_changed().is_ok();
        let has_failed = !is_open && self.answer.borrow().is_none();
        now.since(self.asked_at) < if has_failed { PAUSE } else { REFRESH }
    }
}

/// The time of one group's members, which the monotonic clock carries from one survey to the next.
#[derive(Default)]
pub(crate) struct Estimate(Arc<Mutex<Median>>);

#[derive(Default)]
struct Median {
    micros_at: Option<(u64, Instant)>,
    refresh_at: Instant,
}

impl Calendar {
    /// The stamp for a command. Begins a survey if one is due, and does not wait for it.
    pub(crate) fn stamp(&self, local: &Local) -> Option<u64> {
        let now = local.link.env.now();
        let mut median = lock(&local.estimate.0);
        if now >= median.refresh_at {
            median.refresh_at = now.saturating_add(REFRESH);
            drop(median);
            self.refresh(local, now);
            median = lock(&local.estimate.0);
        }
        let (micros, at) = median.micros_at?;
        (now.since(at) < MAX_AGE).then(|| micros.saturating_add(micros_since(at, now)))
    }

    #[cold]
    fn refresh(&self, local: &Local, now: Instant) {
        let mut oldest = now;
        let survey = local.survey_with(
            &mut |id, address| {
                let mut question = self.ask(local, id, address, now);
                oldest = oldest.min(question.asked_at);
                Box::pin(async move { *question.answer.wait_for(Option::is_some).await.ok()? })
            },
            Survey::agrees,
        );
        let median = Arc::clone(&local.estimate.0);
        let mut refresh = Box::pin(async move {
            let (survey, members) = survey.await;
            let mut median = lock(&median);
            match survey.median(&members) {
                Some(micros) => {
                    median.micros_at = Some((micros, survey.began));
                    // So a corrected clock counts as soon as with questions of the group's own.
                    median.refresh_at = oldest.saturating_add(REFRESH);
                }
                None => median.refresh_at = survey.began.saturating_add(PAUSE),
            }
        });
        // If other groups have asked already, the write need not wait.
        let mut cx = Context::from_waker(Waker::noop());
        if refresh.as_mut().poll(&mut cx).is_pending() {
            // All writes may depend on this survey, and the caller of one begins it.
            local.standby().spawn(local.until_ended(refresh));
        }
    }

    /// The current question to a process, or else a new one.
    fn ask(&self, local: &Local, id: NodeId, address: String, now: Instant) -> Question {
        let place = (id, address);
        let mut questions = lock(&self.0);
        if let Some(question) = questions.get(&place).filter(|it| it.is_current(now)) {
            return question.clone();
        }
        let call = Reading::ask(&local.link, id, place.1.clone());
        let (sender, answer) = watch::channel(None);
        let question = Question {
            asked_at: now,
            answer,
        };
        questions.retain(|_, it| it.is_current(now));
        questions.insert(place, question.clone());
        drop(questions);
        // It outlives a survey that has enough answers, because other groups may need this one.
        local
            .standby()
            .spawn(local.until_ended(Box::pin(async move {
                sender.send_replace(call.await);
            })));
        question
    }
}
