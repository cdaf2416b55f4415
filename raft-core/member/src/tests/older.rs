//! Calls between this version and earlier ones.

use std::time::Duration;

use super::*;
use crate::calls::{Request, answer, reply};
use crate::client::client;
use crate::serve::Reply;

/// A member that knows only the requests of 0.1.0, and counts them.
#[derive(Default)]
struct OldMember(Mutex<usize>);

#[derive(Deserialize)]
enum OldAsk {
    Members,
    Read { since: u32, command: Bytes },
}

impl Calls for OldMember {
    fn call<'a>(&'a self, _: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        *self.0.lock().unwrap() += 1;
        let answered = answer(quorate_tcp::Origin::Client, request, |request| async move {
            reply(&match request.body()? {
                OldAsk::Members => Reply::Members(vec!["n1:1".to_owned()]),
                OldAsk::Read { since, command } => {
                    assert_eq!((since, command), (1, plain().bytes));
                    Reply::Answer(response(7))
                }
            })
        });
        Box::pin(async { Ok(answered.await) })
    }
}

#[tokio::test]
async fn a_client_does_not_repeat_its_pin_to_an_old_member() {
    let member = Arc::new(OldMember::default());
    let mut link = link();
    link.calls = member.clone();
    let client = client::<Counter>(vec!["n1:1".to_owned()], link);
    for _ in 0..20 {
        assert_eq!(client.read(5).await.unwrap(), 7);
    }
    assert!(*member.0.lock().unwrap() < 40);
}

/// Members that know only the requests of 0.1.1, and count them. The state of n1 hangs.
#[derive(Default)]
struct PinningMembers(Mutex<usize>);

#[derive(Deserialize)]
enum PinningAsk {
    Pinned(Option<u128>, OldAsk),
}

impl Calls for PinningMembers {
    fn call<'a>(&'a self, to: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        *self.0.lock().unwrap() += 1;
        let handle = move |request: Request| async move {
            let PinningAsk::Pinned(pin, ask) = request.body()?;
            assert!(pin.is_none_or(|pin| pin == 9));
            reply(&match ask {
                OldAsk::Members => Reply::Members(vec!["n1:1".to_owned(), "n2:1".to_owned()]),
                OldAsk::Read { .. } if to == "n1:1" => std::future::pending().await,
                OldAsk::Read { .. } => Reply::Pinned(9, response(7)),
            })
        };
        Box::pin(async move { Ok(answer(quorate_tcp::Origin::Client, request, handle).await) })
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_reads_from_members_of_0_1_1_and_leaves_one_that_hangs() {
    let members = Arc::new(PinningMembers::default());
    let mut link = link();
    link.calls = members.clone();
    let client = client::<Counter>(vec!["n1:1".to_owned()], link);
    for _ in 0..20 {
        let read = tokio::time::timeout(Duration::from_millis(2_100), client.read(5));
        assert_eq!(read.await.unwrap().unwrap(), 7);
    }
    assert!(*members.0.lock().unwrap() < 40);
}
