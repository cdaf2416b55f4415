//! The calls of the tests' clients.

use quorate_clocks::SplitMix64;
use quorate_compose::service::protocol::{Action, Answer, Call, Request};
use quorate_compose::story::history::{Record, read_after};
use quorate_leases::FencingToken;

pub(crate) const PAY: Action = Action::Pay { amount: 1 };

pub(crate) fn run(client: u64, key: impl ToString, action: Action) -> Call {
    Call::Run(Request {
        client: client.to_string(),
        key: key.to_string(),
        action,
    })
}

pub(crate) fn write(token: u64, text: impl ToString) -> Action {
    Action::WriteReport {
        token: FencingToken(token),
        text: text.to_string(),
    }
}

/// A new request, a read, or a late retry. A client writes with its last token, however old.
pub(crate) fn random_call(client: u64, history: &[Record], random: &mut SplitMix64) -> Call {
    let is_own = |it: &&Record| it.client == client && matches!(it.call, Call::Run(_));
    let own = Vec::from_iter(history.iter().filter(is_own));
    let token = own.iter().rev().find_map(|record| match record.answer {
        Answer::Locked(token, _) => Some(token.0),
        _ => None,
    });
    let key = own.len();
    match (random.below(6), token) {
        (0, _) => read_after(history, client),
        (1, _) if !own.is_empty() => own[random.index(own.len())].call.clone(),
        (2, _) => run(client, key, Action::Lock),
        (3, Some(token)) => run(client, key, write(token, format!("{client}/{key}"))),
        _ => run(client, key, PAY),
    }
}
