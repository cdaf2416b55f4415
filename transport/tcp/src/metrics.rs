//! The feature `metrics`: reports the certificates of a node through the `metrics` facade.

use metrics::{counter, gauge};
use quorate_clocks::NodeId;

use crate::loader::Health;

/// The counter only gets differences, so it goes on when a program starts the node again.
pub(crate) fn reporter(id: NodeId) -> impl FnMut(Health) {
    let mut reported = 0;
    move |health| {
        let node = id.0.to_string();
        let name = "quorate_certificate_expiry_timestamp_seconds";
        let help = "When the first certificate that was loaded from this file expires.";
        for (file, expiry) in ["certificate", "authorities"].iter().zip(health.expiries) {
            let gauge = gauge!(description: help, name, "node" => node.clone(), "file" => *file);
            gauge.set(expiry.map_or(f64::NAN, |seconds| seconds as f64));
        }
        let name = "quorate_certificate_reloads_failed_total";
        let help = "Checks that found unusable files, and kept the old certificates.";
        let new = health.failed_reloads - std::mem::replace(&mut reported, health.failed_reloads);
        counter!(description: help, name, "node" => node).increment(new);
    }
}
