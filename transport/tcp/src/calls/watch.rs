//! How a caller notices a dead link.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use crate::attempt::Attempt;
use crate::liveness::{self, Activity, Dead};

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
