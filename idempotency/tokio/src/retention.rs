//! How long keys are kept: what the caller has set, and the defaults for each kind of key.

use std::time::Duration;

use quorate_idempotency::{Policy, Remember};

/// The retention of [`Policy::default`].
const DAY: Duration = Duration::from_hours(24);
/// Stripe redelivers a webhook for three days, and queues keep a message for up to seven.
const EIGHT_DAYS: Duration = Duration::from_hours(8 * 24);

/// The arguments of `Once::policy` and `Once::keep_for`. They are stored apart, so that the order
/// of the two calls does not matter.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    pub(crate) policy: Policy,
    pub(crate) keep_for: Option<Duration>,
}

impl Retention {
    /// The policy for the requests of the HTTP layer, and for the slots of jobs.
    pub(crate) fn of_requests_and_slots(self) -> Policy {
        self.with_defaults(DAY, DAY)
    }

    /// The policy for calls and marks. Work whose doubt has expired would run again, so a doubt
    /// expires by default only if the work is repeatable.
    pub(crate) fn of_calls(self, is_repeatable: bool) -> Policy {
        let doubts = if is_repeatable {
            EIGHT_DAYS
        } else {
            Duration::MAX
        };
        self.with_defaults(EIGHT_DAYS, doubts)
    }

    /// Where both calls have set a time, the longer one counts, since it keeps both promises.
    fn with_defaults(self, answers: Duration, doubts: Duration) -> Policy {
        // The times of a policy are plain durations, so only their default can stand for "unset".
        let if_set = |time: Duration| (time != DAY).then_some(time);
        let mut policy = self.policy;
        let chosen = answer_retention(&policy).and_then(if_set);
        let answers = chosen.max(self.keep_for).unwrap_or(answers);
        set_answer_retention(&mut policy, answers);
        policy.abandoned = match (if_set(policy.abandoned), self.keep_for) {
            (Some(chosen), keep_for) => chosen.max(keep_for.unwrap_or_default()),
            (None, Some(_)) => answers,
            (None, None) => answers.max(doubts),
        };
        policy
    }
}

/// `None` only for a policy that `Once::policy` refuses.
pub(crate) fn answer_retention(policy: &Policy) -> Option<Duration> {
    match policy.success {
        Remember::Replay { retain } | Remember::Applied { retain } => Some(retain),
        Remember::Resume | Remember::Free | Remember::InDoubt => None,
    }
}

pub(crate) fn set_answer_retention(policy: &mut Policy, time: Duration) {
    if let Remember::Replay { retain } | Remember::Applied { retain } = &mut policy.success {
        *retain = time;
    }
}
