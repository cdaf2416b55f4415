//! Where a client sends its writes, and in which form.

use std::mem;
use std::time::Duration;

use quorate_raft_node::env::Limits;
use tokio::time::{sleep, timeout};

use super::packed::pack;
use super::*;
use crate::calls::{Request, answer, reply};
use crate::client::client;
use crate::packed::{Receipt, unpack_writes};
use crate::serve::{Ask, Reply};
use crate::{Client, Error, NodeId, lock};

const CLUSTER: u128 = 9;
const N1: &str = "n1:1";
const N2: &str = "n2:1";
const N3: &str = "n3:1";
const ROUND_TRIP: Duration = Duration::from_millis(1);

/// Members with one ledger.
struct Members {
    ledger: Ledger,
    leader: &'static str,
    /// These members cannot read bundles.
    too_old: &'static [&'static str],
    /// Calls to this address hang.
    unreachable: Option<&'static str>,
    loses_answer: bool,
    outcomes_in_answer: usize,
    unsent: Vec<Effect>,
    round_trip: Duration,
    /// The address and the tickets of each request for writes or outcomes that was read.
    requests: Vec<(String, Vec<Ticket>)>,
    /// The calls that have hung, or were too new.
    wasted_calls: usize,
}

impl Calls for Mutex<Members> {
    fn call<'a>(&'a self, to: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let round_trip = lock(self).round_trip;
            sleep(round_trip).await;
            if lock(self).unreachable == Some(to) {
                lock(self).wasted_calls += 1;
                std::future::pending().await
            }
            let handle = |request| async move { reply(&lock(self).answer(to, &request)?) };
            Ok(answer(quorate_tcp::Origin::Client, request, handle).await)
        })
    }
}

impl Members {
    fn answer(&mut self, to: &str, request: &Request) -> Result<Reply, CallError> {
        let Ask::Pinned(pin, ask) = request.body()? else {
            panic!("the request has no pin");
        };
        let ask = *ask;
        let is_new = matches!(ask, Ask::Bundle(_) | Ask::Outcomes(..) | Ask::Leader);
        if is_new && self.too_old.contains(&to) {
            self.wasted_calls += 1;
            let why = "cannot read the request (unknown variant)";
            return Err(CallError::Refused(why.to_owned()));
        }
        if matches!(ask, Ask::Bundle(_)) {
            assert_eq!(pin, Some(CLUSTER));
        }
        let effect = match ask {
            Ask::Members => return Ok(Reply::Members([N1, N2, N3].map(String::from).into())),
            Ask::Ping => return Ok(Reply::Pong),
            Ask::Bundle(writes) => return self.answer_bundle(to, &writes),
            Ask::Outcomes(..) => return Ok(self.answer_page(to)),
            Ask::Leader => {
                let leader = (to != self.leader).then(|| self.leader.to_owned());
                return Ok(Reply::Leader(leader));
            }
            Ask::Open { key } => self.ledger.apply(&Entry::Open { key }),
            _ => unreachable!("the client only writes"),
        };
        Ok(Reply::Pinned(CLUSTER, effect))
    }

    fn answer_bundle(&mut self, to: &str, writes: &Bytes) -> Result<Reply, CallError> {
        let writes = unpack_writes(writes).unwrap();
        let mut effects = self.run(to, writes.iter().map(|(ticket, ..)| *ticket).collect());
        if mem::take(&mut self.loses_answer) {
            return Err(CallError::Unanswered("the answer is lost".to_owned()));
        }
        self.unsent = effects.split_off(self.outcomes_in_answer.min(effects.len()));
        let mut receipts = Vec::from_iter(effects.into_iter().map(Receipt::Effect));
        receipts.resize_with(writes.len(), || Receipt::Unsent);
        let leader = (1..).zip([N1, N2, N3]).find(|(_, it)| *it == self.leader);
        let leader = leader.filter(|(_, it)| *it != to).map(|(id, _)| NodeId(id));
        Ok(Reply::Bundle(Some(CLUSTER), leader, pack(receipts)))
    }

    fn answer_page(&mut self, to: &str) -> Reply {
        self.requests.push((to.to_owned(), Vec::new()));
        Reply::Outcomes(1, pack([Receipt::Effect(self.unsent.remove(0))]))
    }

    fn run(&mut self, to: &str, tickets: Vec<Ticket>) -> Vec<Effect> {
        self.requests.push((to.to_owned(), tickets.clone()));
        let entries = tickets.into_iter().map(|it| Entry::Write(it, plain()));
        entries.map(|entry| self.ledger.apply(&entry)).collect()
    }

    fn addresses(&self) -> Vec<&str> {
        self.requests.iter().map(|(to, _)| &to[..]).collect()
    }
}

/// The client begins with n1, and n2 leads.
fn start() -> (Arc<Mutex<Members>>, Client<Counter>) {
    let members = Arc::new(Mutex::new(Members {
        ledger: Ledger::new(),
        leader: N2,
        too_old: &[],
        unreachable: None,
        loses_answer: false,
        outcomes_in_answer: usize::MAX,
        unsent: Vec::new(),
        round_trip: ROUND_TRIP,
        requests: Vec::new(),
        wasted_calls: 0,
    }));
    let mut link = link();
    link.env = paused::env(Limits::REAL);
    link.calls = members.clone();
    (members, client(vec![N1.to_owned()], link))
}

/// Must not wait for any timeout. Afterwards, the client has time to look for the leader.
async fn write_three(client: &Client<Counter>) -> Vec<u64> {
    let results = timeout(100 * ROUND_TRIP, client.write_many([5; 3])).await;
    sleep(10 * ROUND_TRIP).await;
    results.unwrap().into_iter().map(Result::unwrap).collect()
}

#[tokio::test(start_paused = true)]
async fn a_retry_passes_over_an_older_member_and_keeps_its_tickets() {
    let (members, client) = start();
    lock(&members).too_old = &[N2];
    lock(&members).loses_answer = true;
    let results = client.write_many([5; 3]).await.into_iter();
    assert_eq!(Vec::from_iter(results.map(Result::unwrap)), [1, 2, 3]);
    let members = lock(&members);
    assert_eq!(members.addresses(), [N1, N3]);
    assert_eq!(members.requests[0].1, members.requests[1].1);
    assert_eq!(members.wasted_calls, 1);
}

#[tokio::test(start_paused = true)]
async fn a_write_to_an_older_cluster_is_refused_with_advice() {
    let (members, client) = start();
    lock(&members).too_old = &[N1, N2, N3];
    let refused = client.write(5).await;
    let has_advice = |why: &str| why.contains("to 0.1.4 first, or stop all nodes");
    assert!(
        matches!(&refused, Err(Error::Refused(why)) if has_advice(why)),
        "{refused:?}"
    );
    assert_eq!(lock(&members).ledger.runs, 0);
}

#[tokio::test(start_paused = true)]
async fn writes_follow_the_leader_until_it_is_unreachable() {
    let (members, client) = start();
    for leader in [N2, N2, N3, N3, N2, N2] {
        lock(&members).leader = leader;
        write_three(&client).await;
    }
    lock(&members).unreachable = Some(N2);
    assert_eq!(client.write(5).await.unwrap(), 19);
    write_three(&client).await;
    assert_eq!(lock(&members).addresses(), [N1, N2, N2, N3, N3, N2, N1, N1]);
}

#[tokio::test(start_paused = true)]
async fn writes_stay_with_a_follower_if_the_leader_is_unreachable_or_older() {
    for unreachable in [Some(N2), None] {
        let (members, client) = start();
        lock(&members).unreachable = unreachable;
        lock(&members).too_old = &[N2];
        for _ in 0..3 {
            write_three(&client).await;
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(lock(&members).addresses(), [N1; 3]);
        assert_eq!(lock(&members).wasted_calls, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn unsent_outcomes_are_fetched_from_their_member_although_the_leader_is_found_meanwhile() {
    let (members, client) = start();
    lock(&members).outcomes_in_answer = 1;
    client.write(5).await.unwrap();
    assert_eq!(write_three(&client).await, [2, 3, 4]);
    client.write(5).await.unwrap();
    assert_eq!(lock(&members).addresses(), [N1, N1, N1, N1, N2]);
}

#[tokio::test(start_paused = true)]
async fn each_page_of_outcomes_has_the_time_of_an_attempt() {
    let (members, client) = start();
    lock(&members).leader = N1;
    lock(&members).outcomes_in_answer = 1;
    client.write(5).await.unwrap();
    lock(&members).round_trip = Duration::from_millis(1_500);
    let results = client.write_many([5; 3]).await.into_iter();
    assert_eq!(Vec::from_iter(results.map(Result::unwrap)), [2, 3, 4]);
    let requests = &lock(&members).requests;
    let writes = Vec::from_iter(requests.iter().map(|(_, tickets)| tickets.len()));
    assert_eq!(writes, [1, 3, 0, 0]);
}
