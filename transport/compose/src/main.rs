//! The command line of the example. `docs/composing.md` shows each command.
// why: the program reads its environment.
#![allow(clippy::disallowed_methods)]

use std::fmt::Display;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::str::FromStr;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_compose::service::Result;
use quorate_compose::service::process::{self, Members};
use quorate_compose::service::protocol::{Action, Answer, Call, Request, SHARD};
use quorate_compose::story::{Story, cluster, describe};
use quorate_consistency::session::{Session, Token};
use quorate_leases::FencingToken;
use quorate_raft_core::Rejection;

const USAGE: &str = "\
usage: quorate-compose [SEED]                        tell the simulated story
       quorate-compose serve ID DIRECTORY            run a member
       quorate-compose pay CLIENT KEY AMOUNT
       quorate-compose lock CLIENT KEY
       quorate-compose write CLIENT KEY TOKEN TEXT
       quorate-compose read [SESSION]
       quorate-compose replace ID                    let a member return on an empty disk
MEMBERS has the addresses of the members 1, 2 and so on, separated by commas.";

const LOCAL_MEMBERS: &str = "127.0.0.1:7301,127.0.0.1:7302,127.0.0.1:7303";
const TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> ExitCode {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let Err(error) = run(&Vec::from_iter(arguments.iter().map(String::as_str))) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("{error}");
    if let Some(Rejection::OtherDisk { .. } | Rejection::Removed { .. }) = error.downcast_ref() {
        eprintln!("Run `quorate-compose replace ID`, then start it on an empty directory.");
    }
    ExitCode::FAILURE
}

fn run(arguments: &[&str]) -> Result<()> {
    match *arguments {
        ["serve", id, path] => process::serve(NodeId(parse(id)?), members()?, path.as_ref()),
        ["pay", client, key, amount] => {
            let amount = parse(amount)?;
            request(client, key, Action::Pay { amount })
        }
        ["lock", client, key] => request(client, key, Action::Lock),
        ["write", client, key, token, text] => {
            let token = FencingToken(parse(token.trim_start_matches('#'))?);
            let text = text.into();
            request(client, key, Action::WriteReport { token, text })
        }
        ["read"] => call(&Call::Read(Token::default())),
        ["read", session] => call(&Call::Read(parse(session)?)),
        ["replace", id] => call(&Call::Replace(NodeId(parse(id)?))),
        [] => tell(1),
        [seed] => tell(seed.parse().map_err(|_| USAGE)?),
        _ => Err(USAGE.into()),
    }
}

fn request(client: &str, key: &str, action: Action) -> Result<()> {
    call(&Call::Run(Request {
        client: client.into(),
        key: key.into(),
        action,
    }))
}

fn call(call: &Call) -> Result<()> {
    let reply = process::call(&members()?, call, TIMEOUT)?;
    let text = describe(&reply.answer);
    if let Answer::Expired(_) | Answer::Refused(_) | Answer::Failed(_) = reply.answer {
        return Err(text.into());
    }
    // Later reads with this token see at least the state that has answered.
    let mut session = Session::default();
    session.observe_read(SHARD, reply.index.0);
    println!("{text}\nsession {}", session.token());
    Ok(())
}

fn tell(seed: u64) -> Result<()> {
    println!("Seed {seed}: the network loses, duplicates, delays and reorders messages.");
    let mut story = Story::new(cluster::in_memory(seed)?);
    let end = story.run();
    println!("{}", story.lines.join("\n"));
    end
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

fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T> {
    let explain = |error| format!("cannot read {text:?}: {error}").into();
    text.parse().map_err(explain)
}
