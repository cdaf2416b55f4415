//! How a caller notices a dead link.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use crate::attempt::Attempt;
use crate::liveness::{self, Activity, Dead, Periods, Silence};

/// Sets `is_silent` after the write timeout. The open calls then get `grace`, because a call that
/// blocks the node's runtime also stops its echoes.
pub(super) async fn until_dead(
    heard: &Activity,
    attempt: Attempt<'_>,
    is_silent: &AtomicBool,
    grace: Duration,
) -> Dead {
    match liveness::watch(heard, attempt, attempt.write_timeout).await {
        Dead::Forgotten => Dead::Forgotten,
        Dead::Silent(_) => {
            is_silent.store(true, Relaxed);
            liveness::watch(heard, attempt, grace).await
        }
    }
}

/// How the writer helps to notice a dead link.
pub(super) enum Watch<'a> {
    Probes {
        periods: Periods,
        is_silent: &'a AtomicBool,
    },
    /// The node accepts no probes, so a dead link looks like a slow call.
    Answers(Silence<'a>),
}

impl Watch<'_> {
    pub(super) async fn tick(&mut self) {
        match self {
            Self::Probes { periods, .. } => periods.tick().await,
            Self::Answers(silence) => silence.tick().await,
        }
    }

    /// Whether the node was silent for `limit`, although it should have sent something.
    pub(super) fn is_silent(&mut self, has_open_calls: bool, limit: Duration) -> bool {
        match self {
            Self::Probes { is_silent, .. } => is_silent.load(Relaxed),
            Self::Answers(silence) => {
                if !has_open_calls {
                    silence.restart();
                }
                silence.check(limit).is_err()
            }
        }
    }
}
