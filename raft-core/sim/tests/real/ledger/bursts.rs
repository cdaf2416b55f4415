//! Callers of one handle that write at the same moment, so that their commands travel in bundles.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft::seam::{self, Boxed, CallError, Calls};
use quorate_raft::{Client, Error, Member};
use quorate_raft_sim::real::{Computer, Ports};

use super::Setup;
use super::app::{Command, Ledger};
use super::callers::{addresses, begin, entry, judge_result};
use super::record::with;

/// The number of commands in a call of `write_many`.
const MANY: usize = 3;

type Results = Vec<Result<u64, Error>>;

enum Handle<A: Ledger> {
    Member(Member<A>),
    Client(Client<A>),
}

impl<A: Ledger> Handle<A> {
    fn with_timeout(&self, timeout: Duration) -> Self {
        match self {
            Self::Member(member) => Self::Member(member.with_timeout(timeout)),
            Self::Client(client) => Self::Client(client.with_timeout(timeout)),
        }
    }

    async fn write(&self, commands: &[A::Command]) -> Results {
        match (self, commands) {
            (Self::Member(member), [one]) => vec![member.write(*one).await],
            (Self::Client(client), [one]) => vec![client.write(*one).await],
            (Self::Member(member), _) => member.write_many(commands.to_vec()).await,
            (Self::Client(client), _) => client.write_many(commands.to_vec()).await,
        }
    }
}

pub(super) async fn on_member<A: Ledger>(computer: Computer, member: Member<A>, setup: Arc<Setup>) {
    bursts(&computer, Handle::Member(member), &setup, 20 * setup.pause).await;
}

pub(super) async fn on_client<A: Ledger>(computer: Computer, setup: Arc<Setup>) {
    let mut link = setup.ports.link(&computer, setup.timeout);
    link.calls = Arc::new(Observed {
        computer: computer.clone(),
        ports: setup.ports.clone(),
    });
    let client = seam::client::<A>(addresses(&computer, &setup), link);
    bursts(&computer, Handle::Client(client), &setup, 8 * setup.pause).await;
}

async fn bursts<A: Ledger>(computer: &Computer, handle: Handle<A>, setup: &Setup, pause: Duration) {
    while !computer.is_calm() {
        computer.sleep(computer.up_to(pause)).await;
        for _ in (0..2 + computer.below(4)).filter(|_| computer.may_act()) {
            let divisor = if computer.below(4) == 0 { 30 } else { 1 };
            let handle = handle.with_timeout(setup.timeout / divisor);
            let call = call(computer.clone(), handle, setup.has_small_limit);
            begin(computer, Box::pin(call));
        }
    }
}

async fn call<A: Ledger>(computer: Computer, handle: Handle<A>, has_small_limit: bool) {
    let count = if computer.below(2) == 0 { MANY } else { 1 };
    let commands = Vec::from_iter((0..count).map(|_| match computer.below(12) {
        0 => Command::Bad,
        1 if has_small_limit => Command::Large(Default::default()),
        _ => Command::Add(entry(&computer)),
    }));
    let seen = with(|record| record.seen);
    let results = sometimes_neglected(&computer, handle.write(&commands)).await;
    assert_eq!(results.len(), count);
    let has_run = results.iter().any(Result::is_ok);
    for (command, result) in commands.iter().zip(&results) {
        if let Command::Add(entry) = command {
            judge_result(&computer, entry.id, seen, result);
        }
        match (command, result) {
            (Command::Add(_), Err(Error::Refused(why))) => {
                computer.fail(format!("wrong refusal: a valid command gets {why:?}"));
            }
            (Command::Bad | Command::Large(_), Ok(place)) => {
                computer.fail(format!("wrong response: an invalid command gets {place}"));
            }
            (_, Err(Error::Refused(why))) if has_run && why.contains("the limit is") => {
                computer.count("a bundle runs without its large command");
            }
            (_, Err(Error::NotDone(_) | Error::Unknown(_))) if has_run => {
                computer.count("a call ends with a part of its commands");
            }
            (_, Err(Error::Unknown(why))) if why.contains("session has ended") => {
                computer.count("a bundle in doubt loses its session");
            }
            _ => {}
        }
    }
    if !results.iter().flatten().is_sorted() {
        computer.count("a part of a bundle runs in a retry");
    }
}

/// Some callers begin their write, and then do not poll it for a second.
async fn sometimes_neglected(computer: &Computer, write: impl Future<Output = Results>) -> Results {
    let mut write = pin!(write);
    if computer.below(8) == 0 {
        let mut poll = || write.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if let Poll::Ready(results) = poll() {
            return results;
        }
        computer.sleep(Duration::from_secs(1)).await;
        if let Poll::Ready(results) = poll() {
            computer.count("a write ends while its caller is not polled");
            return results;
        }
    }
    write.await
}

/// Counts what a client's callers cannot see. MessagePack has the names of variants as text.
struct Observed {
    computer: Computer,
    ports: Ports,
}

impl Calls for Observed {
    fn call<'a>(&'a self, to: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let count = |bytes: &Bytes, name| String::from_utf8_lossy(bytes).matches(name).count();
        Box::pin(async move {
            if count(&request, "Add") > MANY {
                self.computer.count("several callers share a request");
            }
            let answer = Calls::call(&self.ports, to, request).await?;
            if count(&answer, "NoSession") > 1 {
                self.computer.count("a bundle finds its session ended");
            }
            Ok(answer)
        })
    }
}
