use quorate_test_kit::free_address;

use super::*;
use crate::entry::{Entry, SessionLimits};
use crate::tests::Counter;
use crate::writer::Route;
use crate::{Member, Settings};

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
    assert!(member.local().attempt(&lead, RECOVERY).await.is_ok());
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
    let bytes = crate::codec::write_own(Vec::new(), &Envelope { cluster, wait, ask });
    let expected =
        b"\x83\xa7cluster\xc0\xa4wait\x82\xa4secs\x02\xa5nanos\x00\xa3ask\x81\xa5Chunk\x92\x07\x01";
    assert_eq!(bytes, expected);
}
