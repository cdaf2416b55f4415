//! Writes that travel together.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_raft::Context;
use quorate_raft::seam::{self, Answerer, Boxed, CallError, Calls, Link, Origin};
use quorate_raft_node::env::{Env, System};
use tokio::task::JoinSet;

use super::*;

/// Responds with the length of a command, and its index.
#[derive(Default, Deserialize, Serialize)]
struct Lengths;

impl App for Lengths {
    type Command = String;
    type Response = (usize, u64);

    fn apply_in(&mut self, text: String, at: &Context) -> Result<(usize, u64), StoreError> {
        Ok((text.len(), at.index().0))
    }

    fn check(text: &String) -> Result<(), String> {
        match &text[..] {
            "bad" => Err("it is bad".to_owned()),
            "panic" => panic!("it is worse"),
            _ => Ok(()),
        }
    }
}

/// Calls the members without sockets and without timeouts, so a busy machine loses no answer.
struct Direct {
    members: Vec<(String, Answerer)>,
    /// Each answer to a [`Command::Get`], with the place of its member.
    answers: Mutex<Vec<(usize, String)>>,
}

impl Direct {
    fn new<A: Stored>(cluster: &Cluster, members: &[Member<A>]) -> Arc<Self> {
        let addresses = cluster.addresses.iter().cloned();
        let answerer = |member| Arc::new(seam::answerer(member)) as Answerer;
        Arc::new(Self {
            members: addresses.zip(members.iter().map(answerer)).collect(),
            answers: Mutex::default(),
        })
    }

    fn client<A>(self: &Arc<Self>) -> Client<A> {
        let link = Link {
            env: System::without_runtime(),
            calls: self.clone(),
            group: None,
            timeout: PATIENCE,
        };
        seam::client(vec![self.members[0].0.clone()], link)
    }
}

impl Calls for Direct {
    fn call<'a>(&'a self, to: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let at = self.members.iter().position(|(it, _)| it == to).unwrap();
        let is_get = request.ends_with(b"Get");
        let (_, answer) = &self.members[at];
        Box::pin(async move {
            let answer = answer(Origin::Client, request).await;
            assert!(answer.len() <= 32 << 20, "TCP would refuse the answer");
            if is_get {
                let text = answer.escape_ascii().to_string();
                self.answers.lock().unwrap().push((at, text));
            }
            Ok(answer)
        })
    }

    fn call_within<'a>(
        &'a self,
        _: &'a Arc<dyn Env>,
        to: &'a str,
        request: Bytes,
        _: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        self.call(to, request)
    }

    fn call_until<'a>(
        &'a self,
        to: &'a str,
        request: Bytes,
        _: Boxed<'a, Duration>,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        self.call(to, request)
    }
}

#[tokio::test]
async fn each_command_has_its_own_index_through_every_member_and_a_client() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Lengths>().await;
    let client = cluster.client::<Lengths>();
    let commands = || (0..100).map(|length| "x".repeat(length));
    // A change of the leader may reorder commands.
    eventually("calls that keep their order", async || {
        let mut results = client.write_many(commands()).await;
        for member in &members {
            results.extend(member.write_many(commands()).await);
        }
        let (lengths, indexes): (Vec<_>, Vec<_>) = results.into_iter().map(Result::unwrap).unzip();
        assert_eq!(lengths, Vec::from_iter(0..100).repeat(4));
        indexes.is_sorted_by(|a, b| a < b).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_client_moves_its_writes_to_each_new_leader() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Counter>().await;
    let calls = Direct::new(&cluster, &members);
    let client = calls.client::<Counter>();
    client.write(Command::Get).await.unwrap();
    for at in [1, 2] {
        calls.answers.lock().unwrap().clear();
        let first = eventually("a write at the leader", async || {
            members[at].transfer(Some(members[at].id())).await.ok()?;
            client.write(Command::Get).await.unwrap();
            let answers = std::mem::take(&mut *calls.answers.lock().unwrap());
            // A retry can reach the leader by chance.
            answers.into_iter().next().filter(|(to, _)| *to == at)
        });
        let (_, answer) = first.await;
        assert!(!answer.contains("no other member has told"), "{answer}");
    }
}

#[tokio::test]
async fn a_command_that_the_member_refuses_fails_no_other() {
    struct Unchecked;
    impl App for Unchecked {
        type Command = String;
        type Response = (usize, u64);
    }

    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    settings.tune(|options| options.raft.max_command_bytes = 1_000);
    let members = [Member::<Lengths>::start(settings).await.unwrap()];
    let client = Direct::new(&cluster, &members).client::<Unchecked>();
    let large = "x".repeat(2_000);
    let commands = ["bad", "x", &large, "xx", "panic", "xxx"].map(String::from);
    let of_member = members[0].write_many(commands[..4].to_vec()).await;
    let of_client = client.write_many(commands).await;
    assert_eq!([of_member.len(), of_client.len()], [4, 6]);
    let reasons = ["it is bad", "the limit is", "panicked: it is worse"];
    for results in [of_member, of_client] {
        for (at, pair) in results.chunks(2).enumerate() {
            assert_refused(pair[0].clone(), reasons[at]);
            assert_eq!(pair[1].as_ref().unwrap().0, at + 1);
        }
    }
}

#[tokio::test]
async fn no_response_is_lost_if_those_of_a_bundle_exceed_an_answer_and_a_session() {
    const BYTES: usize = 7 << 20;

    /// Fills each response with the number of commands that have run.
    #[derive(Default, Deserialize, Serialize)]
    struct Large(u8);
    impl App for Large {
        type Command = ();
        type Response = Bytes;

        fn apply(&mut self, (): ()) -> Result<Bytes, StoreError> {
            self.0 += 1;
            Ok(vec![self.0; BYTES].into())
        }
    }

    let cluster = Cluster::of(1);
    let members = [cluster.start::<Large>(1).await];
    let client = Direct::new(&cluster, &members).client::<Large>();
    let responses = client.write_many([(); 6]).await.into_iter();
    let ends = responses.map(|response| response.unwrap()[BYTES - 1]);
    assert_eq!(Vec::from_iter(ends), [1, 2, 3, 4, 5, 6]);
}

#[tokio::test]
async fn threads_with_their_own_runtimes_share_a_member() {
    async fn write_eight(member: &Member<Counter>) -> Vec<u64> {
        let write = |member: Member<Counter>| async move { member.write(Command::Add(1)).await };
        let writes = JoinSet::from_iter((0..8).map(|_| write(member.clone())));
        Vec::from_iter(writes.join_all().await.into_iter().map(Result::unwrap))
    }

    let cluster = Cluster::of(1);
    let member = cluster.start::<Counter>(1).await;
    let mut threads = JoinSet::new();
    for _ in 0..4 {
        let member = member.clone();
        // Each runtime ends while other threads write.
        let round = move |_| {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            let runtime = builder.enable_time().build().unwrap();
            runtime.block_on(write_eight(&member))
        };
        threads.spawn_blocking(|| Vec::from_iter((0..5).flat_map(round)));
    }
    let mut sums = soon("all writes", threads.join_all()).await.concat();
    sums.sort_unstable();
    assert_eq!(sums, Vec::from_iter(1..=160));
}
