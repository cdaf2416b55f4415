//! Calls between this version and 0.1.0.

use super::*;
use crate::calls::{answer, reply};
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
    let (member, mut link) = (Arc::new(OldMember::default()), link());
    link.calls = member.clone();
    let client = client::<Counter>(vec!["n1:1".to_owned()], link);
    for _ in 0..20 {
        assert_eq!(client.read(5).await.unwrap(), 7);
    }
    assert!(*member.0.lock().unwrap() < 40);
}
