//! The serde forms. `serde_forms.txt` has their golden values in JSON and postcard.

use std::fmt::Debug;
use std::time::Duration;

use quorate_leases::*;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, from_value, json};

const SPAN: Duration = Duration::from_secs(10);
const NOW: Instant = Instant::from_nanos(5);

#[derive(Deserialize, Serialize)]
#[serde(tag = "type")]
enum Tagged<T> {
    Only { value: T },
}

fn written(value: &impl Serialize) -> String {
    let bytes = postcard::to_vec(value).unwrap();
    let hex = Vec::from_iter(bytes.iter().map(|byte| format!("{byte:02x}"))).concat();
    format!("{} {hex}\n", serde_json::to_string(value).unwrap())
}

/// Checks the round trips, and returns the line for the golden file.
fn form<T: Debug + DeserializeOwned + PartialEq + Serialize>(value: T) -> String {
    let text = serde_json::to_vec(&value).unwrap();
    assert_eq!(serde_json::from_reader::<_, T>(&text[..]).unwrap(), value);
    let tagged = json!(Tagged::Only { value: &value });
    let Tagged::<T>::Only { value: read } = from_value(tagged).unwrap();
    assert_eq!(read, value);
    let bytes = postcard::to_vec(&value).unwrap();
    assert_eq!(postcard::from_bytes::<T>(&bytes).unwrap(), value);
    written(&value)
}

#[track_caller]
fn refuses<T: Debug + DeserializeOwned>(value: Value, reason: &str) {
    let error = from_value::<T>(value).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

#[test]
fn values_survive_and_keep_their_golden_forms() {
    let name = "a \"quoted\" name";
    let token = FencingToken(7);
    let ann = Acquire::new(name, "ann", SPAN).request(1 << 100);
    let bob = Acquire::new(name, "bob", SPAN).shared().wait(SPAN);
    assert_eq!(written(&ann), written(&OwnedAcquire::from(ann)));
    assert_eq!(OwnedAcquire::from(bob).as_acquire(), bob);
    let mut table = LeaseTable::new(Limits {
        max_leases: 9,
        ..Limits::default()
    });
    let granted = table.acquire_with(NOW, &ann);
    let lease = table.get(NOW, name).unwrap();
    assert_eq!(written(&lease), written(&OwnedLease::from(lease)));
    assert_eq!(OwnedLease::from(lease).as_lease(), lease);
    let mut holder = LeaseHolder::new(HolderConfig::new(SPAN), Incarnation(1), 7).unwrap();
    holder.acquire(NOW);
    let mut fenced = Fenced::new(ResourceId(3), 70_u8);
    let mut strict = StrictFence::new();
    let operation = Operation {
        incarnation: Incarnation(1),
        number: 2,
    };
    let mut set = FenceSet::new(FenceSetLimits::default());
    let forms = [
        form(OwnedAcquire::from(ann)),
        form(OwnedAcquire::from(bob)),
        form(granted),
        form(OwnedLease::from(lease)),
        form(table.acquire_with(NOW, &bob)),
        form(table.acquire(NOW, name, "cid", SPAN)),
        form(table.renew(NOW, name, token, SPAN)),
        form(table.release(NOW, name, token)),
        form(table.open_session(NOW, SPAN)),
        form(table.keep_alive(NOW, SessionId(9))),
        form(table.poll_event()),
        form(table.clone()),
        form(table.expire(NOW + SPAN)),
        form(Cancelled::Released(token)),
        form(StealError::Refused(AcquireError::Name { bytes: 2, max: 1 })),
        form(WatchError::Full { max: 1 }),
        form(holder.poll_transmit(NOW)),
        form(Refusal::Held { remaining: SPAN }),
        form(with_own_drift()),
        form(fenced.raise(token, Mode::Exclusive)),
        form(fenced.raise(FencingToken(1), Mode::Shared)),
        form(fenced),
        form(strict.check_and_raise(token, operation)),
        form(strict.check_and_raise(token, operation)),
        form(strict),
        form(set.check_and_raise("disk", token)),
        form(set.check_and_raise("disk", FencingToken(1))),
        form(set),
        form(DurableFenceError::PersistFirst { token }),
        form(UseError::SharedWrites { token }),
    ];
    expect_test::expect_file![concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/spec/serde_forms.txt"
    )]
    .assert_eq(&forms.concat());
}

/// A saved configuration keeps its drift, whatever the default is.
fn with_own_drift() -> CandidateConfig {
    let mut config = CandidateConfig::new("ann", SPAN);
    config.holder.drift = Drift::SLEWED;
    config
}

#[test]
fn reading_checks_what_the_constructors_check() {
    refuses::<Drift>(json!({"ppm": 1_000_000}), "less than");
    let mut config = CandidateConfig::new("ann", SPAN);
    config.holder.renew_percent = 0;
    refuses::<CandidateConfig>(json!(config), "renew_percent");
    refuses::<Limits>(json!({"max_lease": 1}), "unknown field");
    refuses::<LeaseTable>(json!({"limits": {}, "snapshot": [9]}), "version 9");
    refuses::<FenceSet>(json!({"limits": {}, "snapshot": [9]}), "version 9");
    refuses::<Fence>(json!([1]), "cut off");
    refuses::<StrictFence>(json!([9]), "version 9");
    refuses::<Raised>(json!([9]), "version 9");
}
