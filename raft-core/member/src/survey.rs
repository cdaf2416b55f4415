//! Asks other processes for their wall clocks. That gives the stamps of commands.

mod calendar;

use std::collections::BTreeMap;
use std::future::pending;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_node::small::SmallSet;
use quorate_raft_node::{Membership, NodeId};
use tokio::sync::mpsc;

pub(crate) use self::calendar::{Calendar, Estimate};
use crate::calls::{Boxed, Link};
use crate::local::Local;
use crate::start::peers::join_all;

const PATIENCE: Duration = Duration::from_secs(2);
/// Wall clocks within this many µs agree.
const MAX_SKEW: u64 = 1_000_000;

/// One answer about a wall clock.
#[derive(Clone, Copy)]
struct Reading {
    micros: u64,
    arrived_at: Instant,
}

impl Reading {
    /// `None` unless the process `id` answers at `address`.
    fn ask(link: &Link, id: NodeId, address: String) -> Boxed<'static, Option<Self>> {
        let link = link.clone();
        Box::pin(async move {
            let (found, micros) = link.clock(&address, PATIENCE).await.ok()?;
            let arrived_at = link.env.now();
            (found == id).then_some(Self { micros, arrived_at })
        })
    }

    /// A lower bound for the wall clock at an earlier or a later time.
    fn at(self, time: Instant) -> u64 {
        let later = (self.micros).saturating_add(micros_since(self.arrived_at, time));
        later.saturating_sub(micros_since(time, self.arrived_at))
    }
}

/// The answers of one round.
pub(crate) struct Survey {
    began: Instant,
    /// A lower bound for each wall clock at `began`, in µs since 1970.
    pub(crate) clocks: BTreeMap<NodeId, u64>,
}

impl Survey {
    /// Waits for all answers at once, until `is_enough`.
    async fn of(
        link: &Link,
        me: NodeId,
        questions: Vec<(NodeId, Boxed<'static, Option<Reading>>)>,
        is_enough: impl Fn(&Self) -> bool,
    ) -> Self {
        let mut survey = Self {
            began: link.env.now(),
            clocks: [(me, link.micros())].into(),
        };
        let (sender, mut answers) = mpsc::unbounded_channel();
        let questions = Vec::from_iter(questions.into_iter().map(move |(id, question)| {
            let sender = sender.clone();
            async move {
                let _ = sender.send((id, question.await));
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
                if let Some(reading) = answer {
                    survey.clocks.insert(id, reading.at(survey.began));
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
    /// Uses no earlier answer, so the result also shows which members are running.
    pub(crate) fn survey(
        &self,
        is_enough: fn(&Survey, &Membership) -> bool,
    ) -> impl Future<Output = (Survey, Membership)> + Send + use<> {
        let mut ask = |id, address| Reading::ask(&self.link, id, address);
        self.survey_with(&mut ask, is_enough)
    }

    /// Calls `ask` for the other members at all their known addresses. A sole voter also asks the
    /// initial members, which may be about to join it.
    fn survey_with(
        &self,
        ask: &mut dyn FnMut(NodeId, String) -> Boxed<'static, Option<Reading>>,
        is_enough: fn(&Survey, &Membership) -> bool,
    ) -> impl Future<Output = (Survey, Membership)> + Send + use<> {
        let link = self.link.clone();
        let me = self.roster.id();
        let (members, recorded) = self.members();
        let is_sole = members.is_quorum(|id| id == me);
        let founders = self.settings.founders.clone().into_iter();
        let founders = founders
            .filter(|(id, _)| members.contains(*id) || is_sole && !members.removed().contains(id));
        let places = SmallSet::from_iter(founders.chain(recorded));
        let others = places.into_iter().filter(|(id, _)| *id != me);
        let questions = Vec::from_iter(others.map(|(id, address)| (id, ask(id, address))));
        async move {
            let survey = Survey::of(&link, me, questions, |so_far| is_enough(so_far, &members));
            (survey.await, members)
        }
    }
}

fn micros_since(earlier: Instant, now: Instant) -> u64 {
    now.since(earlier).as_micros() as u64
}
