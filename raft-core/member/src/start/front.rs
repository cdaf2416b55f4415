//! Answers calls from the moment that the port is open, also before there is a Raft node.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use quorate_tcp::CallError;

use super::machine::Phase;
use super::{Desk, Directory};
use crate::Settings;
use crate::admin::RelayAsk;
use crate::calls::{self, Answerer, Link, Request, Topic, reply};
use crate::discovery::Card;
use crate::serve::{Ask, Reply};

pub(super) struct Front {
    pub(super) desk: Arc<Desk>,
    settings: Settings,
    /// For relaying `init`. Only a member on streams of the program does that.
    link: Option<Link>,
    member: OnceLock<Answerer>,
}

impl Front {
    pub(super) fn new(directory: &Directory, link: &Link) -> Arc<Self> {
        Arc::new(Self {
            desk: Desk::new(directory.plan.clone(), Arc::clone(&link.env)),
            settings: directory.settings.clone(),
            link: directory
                .settings
                .connections
                .as_ref()
                .map(|_| link.clone()),
            member: OnceLock::new(),
        })
    }

    pub(super) fn answerer(self: &Arc<Self>) -> Answerer {
        let front = Arc::clone(self);
        Arc::new(move |origin, bytes| {
            if let Some(member) = front.member.get() {
                return member(origin, bytes);
            }
            let front = Arc::clone(&front);
            Box::pin(calls::answer(origin, bytes, async move |request| {
                if let Some(link) = &front.link
                    && let Some(relay) = RelayAsk::of(&request)
                {
                    let seeds = front.settings.contacts();
                    return relay.answer(request.origin, link, &[], &seeds).await;
                }
                front.answer(&request)
            }))
        })
    }

    /// From now on, the member answers.
    pub(super) fn hand_over(&self, member: Answerer) {
        let _ = self.member.set(member);
    }

    fn answer(&self, request: &Request) -> Result<Bytes, CallError> {
        let card = self.desk.card();
        let is_empty = matches!(card.phase, Phase::Empty { .. } | Phase::Damaged);
        let answer = match request.topic {
            _ if request.group.is_some() => None,
            Topic::Commands => match request.body()? {
                Ask::StartCard => Some(reply(&Reply::StartCard(card.into()))),
                Ask::Card if is_empty => Some(reply(&Reply::Card(Card::empty(self.settings.id)))),
                _ => None,
            },
            Topic::Admin => crate::admin::answer_init(&self.desk, &self.settings, request),
            Topic::Members | Topic::Groups | Topic::Clock | Topic::Bundles => None,
        };
        answer.unwrap_or_else(|| Err(CallError::NotSent(self.desk.why_not_ready())))
    }
}
