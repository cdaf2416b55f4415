//! The events of `tracing` and the counts of `metrics`. The crate's docs list them.

use crate::status::Loss;

/// Why a standby did not serve a read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Miss {
    NoStandby,
    Down,
    /// It has not replayed the session's position yet.
    Behind,
    /// It exceeds the limit on lag.
    Lagging,
    /// It is promoted, or has the log of another cluster or timeline.
    Foreign,
    /// The session is from before a failover or a restart, or the primary does not answer.
    Unconfirmed,
}

impl Miss {
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::NoStandby => "no_standby",
            Self::Down => "down",
            Self::Behind => "behind",
            Self::Lagging => "lagging",
            Self::Foreign => "foreign",
            Self::Unconfirmed => "unconfirmed",
        }
    }
}

/// Describes the counters. The losses start at 0, so that alerts see their first increase.
pub(crate) fn register() {
    #[cfg(feature = "metrics")]
    {
        metrics::describe_counter!("quorate_session_reads_total", "Reads by server and reason");
        metrics::describe_counter!("quorate_session_losses_total", "Reports of lost writes");
        for kind in ["lost", "possibly_lost", "expired"] {
            metrics::counter!("quorate_session_losses_total", "kind" => kind).increment(0);
        }
    }
}

pub(crate) fn read(server: &str, reason: &'static str) {
    tracing::debug!(server, reason, "a session reads");
    #[cfg(feature = "metrics")]
    metrics::counter!("quorate_session_reads_total", "server" => server.to_owned(), "reason" => reason)
        .increment(1);
}

pub(crate) fn loss_reported(loss: Loss) {
    let kind = match loss {
        Loss::Certain => "lost",
        Loss::Possible => "possibly_lost",
    };
    tracing::warn!(
        kind,
        "a user is told that the database may lack their last writes"
    );
    count_loss(kind);
}

pub(crate) fn doubt_expired() {
    tracing::debug!("an expired token from before a failover is renewed");
    count_loss("expired");
}

#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
fn count_loss(kind: &'static str) {
    #[cfg(feature = "metrics")]
    metrics::counter!("quorate_session_losses_total", "kind" => kind).increment(1);
}
