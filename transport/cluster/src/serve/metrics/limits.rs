//! Each limit beside its use, and when certificates expire.

use super::text::Text;
use crate::serve::admin::Usage;
use crate::serve::app::App;
use crate::serve::list::MAX_SENT_BYTES;
use crate::service::MAX_WAITERS;

pub(super) fn render(text: &mut Text, app: &App, usage: &Usage) {
    let Usage { sizes, limits, .. } = usage;
    let mut pair = |name: &str, help: &str, used: u64, max: u64| {
        text.single(&format!("quorate_{name}"), "gauge", help, used);
        let help = format!("The limit of quorate_{name}.");
        text.single(&format!("quorate_max_{name}"), "gauge", &help, max);
    };
    let help = "Bytes of names and values.";
    pair("state_bytes", help, sizes.held_bytes, limits.bytes);
    let help = "Leases that have not expired.";
    pair("leases", help, sizes.leases, limits.leases.into());
    let help = "Clients in the queues of all leases.";
    pair("lease_waiters", help, usage.waiters, MAX_WAITERS.into());
    let (used, max) = (sizes.idempotency_keys, limits.idempotency_keys.into());
    pair(
        "idempotency_keys",
        "Idempotency keys that are kept.",
        used,
        max,
    );
    for (name, help, free, max) in [
        (
            "http_connections",
            "Connections of clients.",
            app.connections.available_permits(),
            app.max_connections,
        ),
        (
            "watchers",
            "Clients that watch keys.",
            app.watchers.available_permits(),
            app.max_watchers,
        ),
        (
            "open_requests",
            "Reads and writes that this node works on.",
            app.requests.free(),
            app.requests.max(),
        ),
        (
            "upload_bytes",
            "Bytes of request bodies that are still arriving.",
            app.bodies.free(),
            app.bodies.max(),
        ),
        (
            "list_bytes",
            "Bytes of lists that clients have not accepted yet.",
            app.sent.available_permits(),
            MAX_SENT_BYTES,
        ),
    ] {
        pair(name, help, (max - free) as u64, max as u64);
    }
    let name = "quorate_certificate_expiry_timestamp_seconds";
    let help = "When the first certificate that was loaded for this option expires, in Unix time.";
    text.head(name, "gauge", help);
    for (option, expiry) in app.credentials.expiries() {
        text.sample(name, &format!("option=\"{option}\""), expiry.as_secs());
    }
}
