use bytes::Bytes;
use quorate_tcp::Origin;
use quorate_test_kit::free_address;

use super::*;
use crate::calls::{Boxed, Calls};
use crate::entry::{Entry, SessionLimits};
use crate::start::machine::InitRequest;
use crate::tests::Counter;
use crate::{Member, Settings, codec, serve};

#[tokio::test]
async fn a_member_whose_calendar_is_behind_the_tokens_refuses_a_recovery() {
    let data = tempfile::tempdir().unwrap();
    let address = free_address();
    let mut settings = Settings::new(NodeId(1), data.path(), address);
    settings.founders.insert(NodeId(1), address.to_string());
    settings.insecure_admin = true;
    let member = Member::<Counter>::start(settings).await.unwrap();
    member.write(1).await.unwrap();
    let floor = u64::MAX / 2;
    let limits = SessionLimits::default();
    let lead = Entry::Lead { floor, limits };
    assert!(member.local().propose(&lead, RECOVERY).await.is_ok());
    let admin = Admin::new(ClientSettings::new([address])).unwrap();
    let why = admin.recover(None).await.unwrap_err().to_string();
    assert!(why.contains("tokens could repeat"), "{why}");
}

/// The command and the members can have different versions.
#[test]
fn a_request_has_these_bytes() {
    let cluster = None;
    let wait = MAX_RTT;
    let ask = Ask::Chunk(7, 1);
    let bytes = codec::write_own(Vec::new(), &Envelope { cluster, wait, ask });
    let expected =
        b"\x83\xa7cluster\xc0\xa4wait\x82\xa4secs\x02\xa5nanos\x00\xa3ask\x81\xa5Chunk\x92\x07\x01";
    assert_eq!(bytes, expected);
}

#[test]
fn the_requests_to_a_relay_have_these_bytes() {
    assert_eq!(codec::write_own(Vec::new(), &RelayAsk::Offer), b"\xa5Offer");
    let call = RelayAsk::Call {
        to: "a:1".to_owned(),
        wait: MAX_RTT,
        request: "x".into(),
    };
    let expected = b"\x81\xa4Call\x83\xa2to\xa3a:1\xa4wait\x82\xa4secs\x02\xa5nanos\x00\
                     \xa7request\xc4\x01x";
    assert_eq!(codec::write_own(Vec::new(), &call), expected);
}

/// Records the addresses that are called.
#[derive(Default)]
struct Called(Mutex<Vec<String>>);

impl Calls for Called {
    fn call<'a>(&'a self, address: &'a str, _: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        lock(&self.0).push(address.to_owned());
        Box::pin(async { Ok(Bytes::new()) })
    }
}

fn encoded(topic: Topic, body: &impl serde::Serialize) -> Bytes {
    codec::write_own(vec![1, topic as u8, 0], body).into()
}

#[tokio::test]
async fn a_member_relays_only_the_calls_of_an_operator_to_known_addresses() {
    let called = Arc::new(Called::default());
    let mut link = ClientSettings::new(["member:1"]).link(true).unwrap();
    link.calls = Arc::<Called>::clone(&called);
    let call = |to: &str, request| RelayAsk::Call {
        to: to.to_owned(),
        wait: MAX_RTT,
        request,
    };
    let is_relayed = async |origin, to: &str, request| {
        let members = ["member:1".to_owned()];
        let seeds = ["seed:1".to_owned()];
        let _ = call(to, request)
            .answer(origin, &link, &members, &seeds)
            .await;
        lock(&called.0).pop().is_some()
    };
    let admin = |ask| {
        let cluster = None;
        let wait = MAX_RTT;
        encoded(Topic::Admin, &Envelope { cluster, wait, ask })
    };
    assert!(is_relayed(Origin::Admin, "member:1", admin(Ask::Status)).await);
    assert!(!is_relayed(Origin::Admin, "stranger:1", admin(Ask::Status)).await);
    assert!(is_relayed(Origin::Admin, "seed:1", admin(Ask::Status)).await);
    assert!(is_relayed(Origin::Admin, "member:1", admin(Ask::Backup)).await);
    assert!(!is_relayed(Origin::Admin, "seed:1", admin(Ask::Backup)).await);
    for origin in [Origin::Client, Origin::Node] {
        assert!(!is_relayed(origin, "member:1", admin(Ask::Status)).await);
    }
    let restore = InitRequest {
        nonce: 1,
        attempt: 1,
        nodes: 1,
        from: Some("backup".into()),
        after: None,
    };
    for request in [
        admin(Ask::Init(restore)),
        admin(Ask::Recover(None)),
        encoded(Topic::Admin, &call("member:1", admin(Ask::Status))),
        encoded(Topic::Commands, &serve::Ask::Snapshot),
        encoded(Topic::Members, &()),
        Bytes::new(),
    ] {
        let has_passed = is_relayed(Origin::Admin, "member:1", request.clone()).await;
        assert!(!has_passed, "{request:?}");
    }
}

/// The first lookup takes 5 s, and no call leaves before it.
struct SlowLookup {
    ends: tokio::time::Instant,
    called: Called,
}

impl Calls for SlowLookup {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async {
            tokio::time::sleep_until(self.ends).await;
            self.called.call(address, request).await
        })
    }

    fn await_address<'a>(&'a self, _: &'a str, limit: Duration) -> Boxed<'a, ()> {
        Box::pin(tokio::time::sleep_until(
            self.ends.min(tokio::time::Instant::now() + limit),
        ))
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_lookup_is_slow_is_still_asked_for_its_status() {
    for is_recovery in [false, true] {
        let slow = Arc::new(SlowLookup {
            ends: tokio::time::Instant::now() + Duration::from_secs(5),
            called: Called::default(),
        });
        let settings = ClientSettings::new(["member:1"]);
        let mut link = settings.link(true).unwrap();
        link.calls = Arc::<SlowLookup>::clone(&slow);
        if is_recovery {
            let _ = ask_status(&link, "member:1").await;
        } else {
            let _ = Admin::on(link, settings).status_of("member:1").await;
        }
        assert_eq!(*lock(&slow.called.0), ["member:1"]);
    }
}
