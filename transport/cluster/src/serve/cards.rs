//! What a node says about its start in the headers of `/healthz`, and how others ask for that.

use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use quorate_clocks::NodeId;
use quorate_raft::seam::start::{Card, InitAnswer, InitRequest, Peers, Phase};
use quorate_raft::seam::{Boxed, CallError};
use quorate_transport::OLD_RELEASE_ADVICE;

use super::answer::typed;
use super::direct::probe;
use crate::api::header as names;
use crate::client::{Client, Failure, Outcome};
use crate::service::backup_file::NEWEST_VERSION;

/// The header with the newest version of backups that the node restores. 0.1.4 does not send it.
pub(super) const BACKUP_VERSION: &str = "quorate-backup-version";

/// The answer of `/healthz`.
pub(super) fn healthy(card: &Card) -> Response {
    let mut answer = typed("text/plain; charset=utf-8", "ok\n");
    let headers = answer.headers_mut();
    headers.insert(BACKUP_VERSION, NEWEST_VERSION.into());
    // A card has only numbers and fixed words.
    let text = serde_json::to_string(card).unwrap_or_default();
    if let Ok(value) = HeaderValue::try_from(text) {
        headers.insert(names::CARD, value);
    }
    if matches!(card.phase, Phase::Empty { .. } | Phase::Damaged) {
        headers.insert(names::EMPTY, HeaderValue::from_static("true"));
    }
    answer
}

/// The card in a successful answer of `/healthz`.
pub(super) fn card_in(headers: &HeaderMap) -> Result<Card, NoCard> {
    let header = |name| headers.get(name)?.to_str().ok();
    if let Some(card) = header(names::CARD).and_then(|it| serde_json::from_str(it).ok()) {
        return Ok(card);
    }
    let id = header(names::NODE).and_then(|it| it.parse().ok());
    Err(id.map_or(NoCard::OtherProgram, |id| NoCard::TooOld(NodeId(id))))
}

/// Like [`card_in`], but a node that is too old counts as a member if it has a cluster. A start
/// takes an error for silence, and could then bootstrap beside that node's data.
fn card_for_start(headers: &HeaderMap) -> Result<Card, NoCard> {
    match card_in(headers) {
        Err(NoCard::TooOld(_)) if headers.contains_key(names::CLUSTER_ID) => Ok(Card::TOO_OLD),
        other => other,
    }
}

/// Why an answer has no card. The text follows the address.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum NoCard {
    #[error("is no node of quorate")]
    OtherProgram,
    #[error("sends no header Quorate-Card. Unless a proxy removes it, {OLD_RELEASE_ADVICE}")]
    TooOld(NodeId),
}

/// Asks nodes over HTTP, for a start and for `quorate init`.
pub(crate) struct HttpPeers {
    /// Has no token: an address may lead to another program.
    pub(super) anonymous: Client,
    admin: Client,
    /// Advice for a failure, in the terms of the caller's options.
    explain: fn(&Failure) -> String,
    is_denied: AtomicBool,
}

impl HttpPeers {
    /// `admin` may have a token. Both clients share their connections.
    pub(crate) fn new(admin: Client, explain: fn(&Failure) -> String) -> Self {
        Self {
            anonymous: admin.clone().without_token(),
            admin,
            explain,
            is_denied: AtomicBool::new(false),
        }
    }

    /// Whether a node has refused the token.
    pub(crate) fn is_denied(&self) -> bool {
        self.is_denied.load(Ordering::Relaxed)
    }
}

impl Peers for HttpPeers {
    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
        self.anonymous.resolve(address)
    }

    fn card<'a>(&'a self, address: &'a str) -> Boxed<'a, Result<Card, String>> {
        Box::pin(async move {
            let headers = probe(&self.anonymous, address).await;
            let headers = headers.map_err(|failure| (self.explain)(&failure))?;
            card_for_start(&headers).map_err(|why| format!("{address} {why}"))
        })
    }

    fn init<'a>(
        &'a self,
        address: &'a str,
        request: &'a InitRequest,
    ) -> Boxed<'a, Result<InitAnswer, CallError>> {
        Box::pin(async move {
            let unusable = |failure| CallError::Refused((self.explain)(&failure));
            let client = self.admin.try_only_for(address).map_err(unusable)?;
            match client.unpinned().post("/v1/init", request).await {
                Outcome::Ok(answer) => Ok(answer),
                Outcome::Refused(problem) => {
                    self.is_denied.store(problem.is_denial(), Ordering::Relaxed);
                    Err(CallError::Refused(problem.detail))
                }
                Outcome::Failed(failure) => Err(CallError::NotSent((self.explain)(&failure))),
                Outcome::Unknown(failure) => Err(CallError::Unanswered((self.explain)(&failure))),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_without_a_card_must_upgrade_through_0_1_4() {
        let mut headers = HeaderMap::new();
        assert_eq!(card_in(&headers), Err(NoCard::OtherProgram));
        headers.insert(names::NODE, 2.into());
        headers.insert(names::CLUSTER_ID, HeaderValue::from_static("0000002a"));
        let refusal = card_in(&headers).unwrap_err();
        assert_eq!(refusal, NoCard::TooOld(NodeId(2)));
        assert_eq!(card_for_start(&headers), Ok(Card::TOO_OLD));
        let advice = refusal.to_string();
        assert!(advice.contains("to 0.1.4 first, or stop all"), "{advice}");
    }
}
