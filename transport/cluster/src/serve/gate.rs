//! Keeps a state that is marked as diverged from clients.
//!
//! Each route names its [`Gate`]. The router asks it before and after the handler, because the mark
//! can come while the handler waits.

use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use quorate_raft_node::health::Condition;

use super::app::App;
use super::write::unknown_outcome;
use super::{Failure, watch};
use crate::api::ProblemKind;

/// How a route uses the replicated state.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Gate {
    /// Operators need the route on a marked node, too. A backup decides for itself, because it can
    /// be forced.
    Open,
    Read,
    Write,
    /// The stream outlasts its handler, so it checks before each event.
    Watch,
}

impl Gate {
    /// The answer in place of the handler. Nothing has entered the log, so clients can retry.
    #[inline]
    pub(super) fn refusal(self, app: &App, request: &Request) -> Option<Response> {
        (self != Self::Open && !app.node.may_answer()).then(|| self.refuse(app, request))
    }

    #[cold]
    fn refuse(self, app: &App, request: &Request) -> Response {
        if self == Self::Watch && watch::is_event_source(request.headers()) {
            return watch::reconnect_later(&marked(app).json());
        }
        // A client that knows only this node finds the others through the redirect.
        let leader = app.statuses.borrow().raft.leader;
        if leader.is_some_and(|leader| leader != app.id) {
            app.redirect(leader, request.uri()).into_response()
        } else {
            marked(app).into_response()
        }
    }

    /// Replaces the handler's answer if the node was marked meanwhile.
    #[inline]
    pub(super) fn release(self, app: &App, response: Response) -> Response {
        if app.node.may_answer() {
            return response;
        }
        match self {
            Self::Open | Self::Watch => response,
            Self::Read => marked(app).into_response(),
            Self::Write if response.status().is_redirection() => response,
            // Even if this state has refused the command, the other nodes may have run it.
            Self::Write => {
                unknown_outcome("this node was marked as diverged during the write").into_response()
            }
        }
    }
}

pub(super) fn marked(app: &App) -> Failure {
    let id = app.id.0;
    let detail = format!(
        "node {id} {}. Use another node, and replace this one once a sound voter leads and the \
         other voters are a working majority. If its data is right, run: quorate members \
         clear-diverged {id}",
        Condition::Diverged
    );
    Failure::new(ProblemKind::NotReady, detail)
}
