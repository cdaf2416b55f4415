//! Decides what the store keeps of an answer.
//!
//! Every answer that a transaction commits is stored as [`Class::Success`], because a policy may
//! let each other class run again. With [`Remember::Applied`], the store would then lose the status
//! of a committed refusal, and a retry would get 204. So attempts run with a policy that replays,
//! and this module leaves out the answers that the user's policy forbids.

use bytes::Bytes;
use quorate_idempotency::{Class, Policy, Remember};
use quorate_idempotency_tokio::Once;
use quorate_idempotency_tokio::shell::{self, Ending};

use crate::recorded;

/// `once`, with a policy that keeps the record of a success. `None` if its own policy does that.
/// Its attempts must end with [`outcome`] or [`committed`].
pub(crate) fn replaying(once: &Once) -> Option<Once> {
    let mut policy = *shell::policy(once);
    let Remember::Applied { retain } = policy.success else {
        return None;
    };
    policy.success = Remember::Replay { retain };
    let replaying = once.clone().policy(policy);
    Some(replaying.expect("`Replay` is valid wherever `Applied` is"))
}

/// The outcome of an attempt that ends outside of a transaction.
pub(crate) fn outcome(policy: &Policy, class: Class, record: Bytes) -> Ending {
    let mut ending = recorded::ending(class, record);
    if class == Class::Success && matches!(policy.success, Remember::Applied { .. }) {
        ending.record = None;
    }
    ending
}

/// The outcome that is committed together with the work. It is final, and lasts as long as a
/// success. `class` only decides whether the answer is secret.
pub(crate) fn committed(policy: &Policy, class: Class, record: Bytes) -> Ending {
    let remember = match policy.of(class) {
        Remember::Resume | Remember::Free | Remember::InDoubt => policy.success,
        kept => kept,
    };
    match remember {
        _ if class == Class::Success => outcome(policy, class, record),
        Remember::Replay { .. } => recorded::ending(Class::Success, record),
        _ => recorded::ending(Class::Success, recorded::only_status(&record)),
    }
}
