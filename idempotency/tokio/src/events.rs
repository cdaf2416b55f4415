//! The events of `tracing` and the counts of `metrics`. The crate's docs list them.

use quorate_clocks::Instant;
use quorate_idempotency::Claim;

// The label is `name`, because Prometheus sets `job` itself.
#[cfg(feature = "metrics")]
const JOB_FAILURES: &str = "quorate_job_failures_total";
#[cfg(feature = "metrics")]
const ABANDONED_SLOTS: &str = "quorate_job_abandoned_slots_total";

/// Emits an event about a key, and counts it under `outcome`.
macro_rules! note {
    ($level:ident, $outcome:literal, $key:expr, $($rest:tt)+) => {{
        $crate::events::count($outcome);
        tracing::$level!(outcome = $outcome, scope = $key.scope(), key = $key.name(), $($rest)+);
    }};
}
pub(crate) use note;

/// Describes the counter and creates each series with 0, so that alerts see its first increase.
pub(crate) fn register() {
    #[cfg(feature = "metrics")]
    {
        metrics::describe_counter!("quorate_once_total", "Calls with a key, by outcome");
        let outcomes = "ran failed no_effect replayed busy in_doubt mismatch marked duplicate \
            store_error taken_over resolved";
        for outcome in outcomes.split(' ') {
            metrics::counter!("quorate_once_total", "outcome" => outcome).increment(0);
        }
    }
}

#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
pub(crate) fn count(outcome: &'static str) {
    #[cfg(feature = "metrics")]
    {
        // A recorder may be installed after `Once::new`. Its address tells that it is new.
        thread_local!(static RECORDER: std::cell::Cell<usize> = const { std::cell::Cell::new(0) });
        let recorder = metrics::with_recorder(|recorder| std::ptr::from_ref(recorder).addr());
        if RECORDER.replace(recorder) != recorder {
            register();
        }
        metrics::counter!("quorate_once_total", "outcome" => outcome).increment(1);
    }
}

/// Counts a call that gives up because it cannot claim its key.
pub fn count_store_error() {
    count("store_error");
}

/// Creates the series of a job, and sets its last success. Without one, the gauge is 0.
#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
pub(crate) fn show_job(name: &str, last_success: Option<Instant>) {
    #[cfg(feature = "metrics")]
    {
        const LAST_SUCCESS: &str = "quorate_job_last_success_timestamp_seconds";
        metrics::describe_gauge!(
            LAST_SUCCESS,
            "When the last successful attempt of a job began"
        );
        metrics::describe_counter!(
            JOB_FAILURES,
            "Attempts of a job that failed in this process"
        );
        metrics::describe_counter!(
            ABANDONED_SLOTS,
            "Slots of a job that this process has given up"
        );
        let seconds = last_success.map_or(0.0, |at| at.since(Instant::ORIGIN).as_secs_f64());
        metrics::gauge!(LAST_SUCCESS, "name" => name.to_owned()).set(seconds);
        metrics::counter!(JOB_FAILURES, "name" => name.to_owned()).increment(0);
        metrics::counter!(ABANDONED_SLOTS, "name" => name.to_owned()).increment(0);
    }
}

#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
pub(crate) fn count_abandoned_slot(name: &str) {
    #[cfg(feature = "metrics")]
    metrics::counter!(ABANDONED_SLOTS, "name" => name.to_owned()).increment(1);
}

#[cfg_attr(not(feature = "metrics"), allow(unused_variables))]
pub(crate) fn count_job_failure(name: &str) {
    #[cfg(feature = "metrics")]
    metrics::counter!(JOB_FAILURES, "name" => name.to_owned()).increment(1);
}

/// Notes the answer to a call whose work does not run.
pub(crate) fn refused(key: &crate::Key, claim: &Claim) {
    match claim {
        Claim::Replay(_) | Claim::AlreadyApplied | Claim::TooOld { .. } => {
            note!(debug, "replayed", key, "a retry gets the recorded outcome");
        }
        Claim::InProgress { .. } => note!(debug, "busy", key, "another attempt still runs"),
        Claim::Mismatch { .. } => {
            note!(info, "mismatch", key, "the key belongs to another request")
        }
        Claim::Run(_) | Claim::TakeOver(_) => note!(
            warn,
            "in_doubt",
            key,
            "a request is in doubt; find out whether it took effect, and call `Once::resolve`"
        ),
    }
}
