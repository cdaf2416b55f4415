//! Each limit beside its use, and when certificates expire.

use crate::serve::app::{App, Usage};
use crate::serve::prometheus::Text;
use crate::serve::unsent::MAX_UNSENT_BYTES;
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
    let used = sizes.idempotency_keys;
    let max = limits.idempotency_keys.into();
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
            "Bytes of lists and events that clients have not accepted yet.",
            app.unsent.free_bytes(),
            MAX_UNSENT_BYTES,
        ),
    ] {
        pair(name, help, (max - free) as u64, max as u64);
    }
    let name = "quorate_certificate_expiry_timestamp_seconds";
    let help = "When the first certificate that was loaded for this option expires, in Unix time.";
    text.head(name, "gauge", help);
    let tls = app.credentials.tls.get().map(|tls| ("tls", tls.health()));
    let https = app.credentials.https.as_ref();
    let ports = [tls, https.map(|https| ("http", https.health()))];
    for (port, health) in ports.iter().flatten() {
        for (file, expiry) in ["cert", "ca"].iter().zip(health.expiries) {
            if let Some(expiry) = expiry {
                text.sample(name, &format!("option=\"{port}-{file}\""), expiry);
            }
        }
    }
    let name = "quorate_certificate_reloads_failed_total";
    let help = "Checks that found unusable files, and kept the old certificates.";
    text.head(name, "counter", help);
    for (port, health) in ports.iter().flatten() {
        let option = format!("option=\"{port}-cert\"");
        text.sample(name, &option, health.failed_reloads);
    }
}
