//! A replicated service, and its command line. Its own actions and data are in [`app`].

pub mod app;
pub mod client;
pub mod format;
pub mod limits;
pub mod member;
pub mod protocol;
pub mod replica;
pub mod state;
pub mod udp;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::str::FromStr;
use std::thread;
use std::time::Duration;

use quorate_clocks::{NodeId, SystemClock};
use quorate_consistency::session::{Session, Token};
use quorate_raft_core::Rejection;
use quorate_transport::TrustedNetwork;

use app::{Action, Answer};
use client::{Client, Connection};
use protocol::{Call, Reply, Request, SHARD};

pub type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;
pub type Members = BTreeMap<NodeId, SocketAddr>;

const PROGRAM: &str = env!("CARGO_PKG_NAME");
const USAGE: &str = "
  read [SESSION]
  serve ID DIRECTORY                        run a member
  replace ID                                let a member return on an empty disk
  load CLIENTS REQUESTS ACTION [ARGUMENTS]  each client repeats the action in a client session
MEMBERS has the addresses of the members 1, 2 and so on, separated by commas.
Beyond loopback, a member needs QUORATE_TRUSTED_NETWORK=raft, because the port has no protection.";

const LOCAL_MEMBERS: &str = "127.0.0.1:7301,127.0.0.1:7302,127.0.0.1:7303";
const TIMEOUT: Duration = Duration::from_secs(30);

pub fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    exit_code(run(&Vec::from_iter(arguments.iter().map(String::as_str))))
}

/// Prints an error, with advice for the operator.
pub fn exit_code(result: Result<()>) -> ExitCode {
    let Err(error) = result else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{error}");
    if let Some(Rejection::OtherDisk { .. } | Rejection::Removed { .. }) = error.downcast_ref() {
        eprintln!("Run `{PROGRAM} replace ID`, then start it on an empty directory.");
    }
    ExitCode::FAILURE
}

fn run(arguments: &[&str]) -> Result<()> {
    match *arguments {
        ["serve", id, path] => {
            member::serve(NodeId(parse(id)?), members()?, path.as_ref(), trusted()?)
        }
        ["read"] => call(&Call::Read(Token::default())),
        ["read", session] => call(&Call::Read(parse(session)?)),
        ["replace", id] => call(&Call::Replace(NodeId(parse(id)?))),
        ["load", clients, requests, name, ref rest @ ..] => {
            let action = Action::parse(name, rest)?;
            load(parse(clients)?, parse(requests)?, &action)
        }
        [name, client, key, ref rest @ ..] => call(&Call::Run(Request {
            client: client.into(),
            key: key.into(),
            action: Action::parse(name, rest)?,
        })),
        _ => Err(usage()),
    }
}

fn usage() -> Box<dyn std::error::Error> {
    format!("usage: {PROGRAM} COMMAND\n{}{USAGE}", Action::USAGE).into()
}

fn call(call: &Call) -> Result<()> {
    let reply = succeeded(Connection::new(members()?, TIMEOUT)?.call(call)?)?;
    // Later reads with this token see at least the state that has answered.
    let mut session = Session::default();
    session.observe_read(SHARD, reply.index.0);
    println!("{}\nsession {}", reply.answer, session.token());
    Ok(())
}

fn load(clients: u32, requests: u32, action: &Action) -> Result<()> {
    let run_client = || -> Result<()> {
        let mut client = Client::open(Connection::new(members()?, TIMEOUT)?)?;
        let ran = (0..requests).try_for_each(|_| succeeded(client.run(action.clone())?).map(drop));
        let closed = client.close();
        ran.and(closed)
    };
    let clock = SystemClock::new();
    let began = clock.now();
    thread::scope(|scope| {
        let spawn = |_| scope.spawn(|| run_client().map_err(|error| error.to_string()));
        let mut threads = Vec::from_iter((0..clients).map(spawn)).into_iter();
        threads.try_for_each(|thread| thread.join().expect("a client has panicked"))
    })?;
    let all = u64::from(clients) * u64::from(requests);
    let rate = all as f64 / clock.now().since(began).as_secs_f64();
    println!("{all} requests, {rate:.0} a second");
    Ok(())
}

fn succeeded(reply: Reply) -> Result<Reply> {
    if let Answer::Expired(_)
    | Answer::Refused(_)
    | Answer::Failed(_)
    | Answer::AlreadyApplied
    | Answer::SessionEnded = reply.answer
    {
        return Err(reply.answer.to_string().into());
    }
    Ok(reply)
}

fn members() -> Result<Members> {
    let list = std::env::var("MEMBERS").unwrap_or_else(|_| LOCAL_MEMBERS.into());
    let mut members = Members::new();
    for (id, text) in (1..).zip(list.split(',')) {
        let address: SocketAddr = parse(text.trim())?;
        // The members recognise each other by the source address of a datagram.
        let is_wildcard = address.ip().is_unspecified() || address.port() == 0;
        if is_wildcard || members.values().any(|other| *other == address) {
            return Err(format!("{address} in MEMBERS does not identify one member").into());
        }
        members.insert(NodeId(id), address);
    }
    Ok(members)
}

fn trusted() -> Result<TrustedNetwork> {
    let name = TrustedNetwork::VARIABLE;
    let list = std::env::var(name).unwrap_or_default();
    Ok(list
        .parse()
        .map_err(|error| format!("in {name}, {error}"))?)
}

fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T> {
    let explain = |error| format!("cannot read {text:?}: {error}").into();
    text.parse().map_err(explain)
}
