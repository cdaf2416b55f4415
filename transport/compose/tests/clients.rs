//! The calls of the tests' clients.

use quorate_clocks::{Instant, SplitMix64, WallTime};
use quorate_compose::service::app::{Action, Answer};
use quorate_compose::service::protocol::{Call, Numbered, Request};
use quorate_compose::service::state::{Command, Operation};
use quorate_compose::story::history::{Record, read_after};
use quorate_idempotency::SessionId;
use quorate_leases::FencingToken;

pub(crate) const PAY: Action = Action::Pay { amount: 1 };

pub(crate) fn run(client: u64, key: impl ToString, action: Action) -> Call {
    Call::Run(Request {
        client: client.to_string(),
        key: key.to_string(),
        action,
    })
}

pub(crate) const fn numbered(session: SessionId, sequence: u64, action: Action) -> Call {
    Call::RunNumbered(Numbered {
        session,
        sequence,
        action,
    })
}

pub(crate) const fn command(time: Instant, operation: Operation) -> Command {
    Command {
        time,
        date: WallTime::from_millis(0),
        operation,
    }
}

pub(crate) fn write(token: u64, text: impl ToString) -> Action {
    Action::WriteReport {
        token: FencingToken(token),
        text: text.to_string(),
    }
}

/// The tokens that the answers of this history have granted.
pub(crate) fn tokens(history: &[Record]) -> Vec<u64> {
    let token = |record: &Record| match record.answer {
        Answer::Locked(token, _) => Some(token.0),
        _ => None,
    };
    history.iter().filter_map(token).collect()
}

/// A new request, a read, or a late retry. A client writes with its last token, however old.
///
/// Clients with an odd id use a client session, and the others use keys.
pub(crate) fn random_call(client: u64, history: &[Record], random: &mut SplitMix64) -> Call {
    let mut records = history.iter().filter(|it| it.client == client);
    let own = Vec::from_iter(records.clone().filter(|it| it.action().is_some()));
    let session = records.find_map(|record| match record.answer {
        Answer::Opened(session) => Some(session),
        _ => None,
    });
    if session.is_none() && client % 2 == 1 {
        return Call::Open;
    }
    let token = own.iter().rev().find_map(|record| match record.answer {
        Answer::Locked(token, _) => Some(token.0),
        _ => None,
    });
    let key = own.len();
    let action = match (random.below(6), token) {
        (0, _) => return read_after(history, client),
        // A session has forgotten all answers but the last.
        (1, _) if key > 0 && session.is_some() => return own[key - 1].call.clone(),
        (1, _) if key > 0 => return own[random.index(key)].call.clone(),
        (2, _) => Action::Lock,
        (3, Some(token)) => write(token, format!("{client}/{key}")),
        _ => PAY,
    };
    match session {
        Some(session) => numbered(session, key as u64, action),
        None => run(client, key, action),
    }
}
