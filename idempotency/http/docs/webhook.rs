use std::time::Duration;

use quorate_cells::CellStore;
use quorate_idempotency_http::{Fingerprint, IdempotencyLayer, Policy, Remember};

fn webhook_layer(store: impl CellStore + 'static) -> IdempotencyLayer {
    let policy = Policy {
        rejection: Remember::Free, // a redelivery runs after a status such as 404
        ..Policy::default()
    };
    IdempotencyLayer::new(store, |_| Some("the bank".to_owned()))
        .key_from(|_, body| {
            let event: serde_json::Value = serde_json::from_slice(body).ok()?;
            Some(event["id"].as_str()?.to_owned())
        })
        .fingerprint(|_, _| Fingerprint(0)) // a redelivery may have another counter or time
        .repeatable() // a redelivery runs after a status such as 503
        .policy(policy)
        .expect("this policy keeps successful answers")
        .keep_for(Duration::from_secs(7 * 86_400)) // longer than the sender retries
        .required()
}
