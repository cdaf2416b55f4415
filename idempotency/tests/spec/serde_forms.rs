//! The serde forms. `serde_forms.txt` has their golden values in JSON and postcard.

use std::fmt::Debug;
use std::time::Duration;

use quorate_idempotency::*;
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
    let key = Key::new("shop", "a \"quoted\" name").unwrap();
    let request = Request::new(&key, Fingerprint(u128::MAX - 1)).lease(SPAN);
    let aged = request.born_at(NOW).aged_at(WallTime::from_nanos(6));
    assert_eq!(written(&aged), written(&OwnedRequest::from(aged)));
    assert_eq!(OwnedRequest::from(aged).as_request(), aged);
    let mut store = KeyStore::new(Limits::default());
    assert_eq!(written(&store.freeze()), written(&store));
    let mut sessions = ClientSessions::new(SessionLimits::default());
    let numbered = SessionRequest {
        session: SessionId(1),
        sequence: 0,
        first_unacknowledged: 0,
        fingerprint: Some(Fingerprint(7)),
    };
    let mut window = SequenceWindow::<1>::new();
    let forms = [
        form(OwnedRequest::from(request)),
        form(OwnedRequest::from(aged)),
        form(store.claim(NOW, request)),
        form(store.claim(NOW, request)),
        form(store.claim(NOW + SPAN, request)),
        form(store.step(NOW, &key, AttemptToken(1), 1)),
        form(store.extend(NOW, &key, AttemptToken(1), SPAN)),
        form(store.fail(NOW, &key, AttemptToken(1))),
        form(store.acknowledge(NOW, &key, Fingerprint(1))),
        form(store.complete(NOW, &key, AttemptToken(1), Class::Success, "ok".into())),
        form(store.complete(NOW, &key, AttemptToken(2), Class::Success, "ok".into())),
        form(store.claim(NOW, request)),
        form(store.expire_some(NOW, 0)),
        form(store.digest()),
        form(store),
        form(ClaimError::Full {
            resource: Resource::Keys,
            used: 1,
            limit: 1,
        }),
        form(PolicyError::ZeroRetain {
            class: Class::Rejection,
        }),
        form(Key::new("shop", "\n")),
        form(key.downstream(1)),
        form(Limits::default()),
        form(Policy::default()),
        form(SharedOptions::default()),
        form(SessionLimits::default()),
        form(numbered),
        form(sessions.begin(NOW, &numbered)),
        form(sessions.open(NOW)),
        form(sessions.begin(NOW, &numbered)),
        form(sessions.complete(NOW, SessionId(1), 0, "ok".into())),
        form(sessions.complete(NOW, SessionId(1), 0, "ok".into())),
        form(sessions.begin(NOW, &numbered)),
        form(sessions.reopen(NOW, SessionId(9))),
        form(sessions.keep_alive(NOW, SessionId(9), 0)),
        form(sessions.close(NOW, SessionId(9))),
        form(sessions),
        form(window.observe(70)),
        form(window),
    ];
    expect_test::expect_file![concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/spec/serde_forms.txt"
    )]
    .assert_eq(&forms.concat());
}

#[test]
fn reading_checks_what_the_constructors_check() {
    refuses::<Key>(json!({"scope": "shop", "name": ""}), "empty");
    refuses::<Fingerprint>(json!("7"), "32 hexadecimal");
    refuses::<Policy>(json!({"success": "Free"}), "successful request again");
    refuses::<Limits>(json!({"key": 1}), "unknown field");
    refuses::<SharedOptions>(json!({"first_token": u64::MAX}), "the limit");
    refuses::<KeyStore>(json!([9]), "version 9");
    refuses::<ClientSessions>(json!([9]), "version 9");
    refuses::<SequenceWindow<2>>(json!(SequenceWindow::<1>::new()), "128");
    assert_eq!(from_value::<Policy>(json!({})).unwrap(), Policy::default());
}
