//! The programs on the hosts. Members and clients answer each line of stdin with a bool.
//!
//! | request | answer |
//! |---|---|
//! | `write N` | true, when the write with that number is acknowledged |
//! | `has N ID` | whether the state of that member has the writes from 1 to `N` |
//! | `leads ID` | whether that member is the leader |

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::process::{Command, ExitCode};
use std::time::Duration;
use std::{env, io};

use quorate::client::{Level, Outcome, Route, WriteOptions};
use quorate::seam::Cli;
use quorate_raft::{
    App, Client, ClientSettings, Connections, Member, NodeId, Origin, ReadLevel, Settings,
    StoreError,
};
use quorate_tcp::net;
use quorate_test_kit::this_test;
use tokio::net::TcpListener;

/// Marks an answer among the lines of the test harness.
pub(crate) const ANSWER: &str = "answer: ";

/// Runs [`host`] with the command line `line`.
pub(crate) fn command(line: &str, on_host: impl FnOnce(&OsStr) -> Command) -> Command {
    let test = this_test("programs::host");
    let mut command = on_host(test.get_program());
    command.args(test.get_args()).env("SCENES_PROGRAM", line);
    command
}

#[test]
#[ignore = "the body of a child process"]
fn host() {
    let Ok(line) = env::var("SCENES_PROGRAM") else {
        return;
    };
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .init();
    let words = Vec::from_iter(line.split(' '));
    match words[..] {
        ["name-servers"] => crate::namespaces::serve_names(),
        ["member", subject, founders] => member(connections(subject), founders),
        ["client", "Service", servers] => client_of_service(servers),
        ["client", subject, servers] => client_of_members(connections(subject), servers),
        _ => {
            let quorate = Cli::from_words(words).unwrap();
            assert_eq!(quorate.run(), ExitCode::SUCCESS);
        }
    }
}

#[derive(Default, serde::Deserialize, serde::Serialize)]
struct Numbers(BTreeSet<usize>);

impl App for Numbers {
    type Command = usize;
    type Response = bool;

    fn apply(&mut self, number: usize) -> Result<bool, StoreError> {
        Ok(self.0.insert(number))
    }
}

fn connections(subject: &str) -> Option<Connections> {
    let connect =
        |address: String| async move { net::connect(net::resolve(&address).await?).await };
    (subject == "MemberOnStreams").then(|| Connections::new(connect))
}

/// Blocks only the main thread, on which no task runs.
async fn answer_requests(mut answer: impl AsyncFnMut(&str, &[usize]) -> bool) {
    for line in io::stdin().lines().map_while(Result::ok) {
        let (verb, numbers) = line.split_once(' ').unwrap();
        let numbers = Vec::from_iter(numbers.split(' ').map(|it| it.parse::<usize>().unwrap()));
        println!("{ANSWER}{}", answer(verb, &numbers).await);
    }
}

#[tokio::main]
async fn member(connections: Option<Connections>, founders: &str) {
    let mut settings = Settings::from_env().unwrap();
    let founders = founders.split(',').map(str::to_owned);
    settings.founders = (1..).map(NodeId).zip(founders).collect();
    if let Some(incoming) = connections.clone() {
        let listener = TcpListener::bind(&settings.listen).await.unwrap();
        tokio::spawn(async move {
            loop {
                incoming.accept_as(listener.accept().await.unwrap().0, Origin::Node);
            }
        });
    }
    settings.connections = connections;
    let member = Member::<Numbers>::start(settings).await.unwrap();
    answer_requests(async |verb, numbers| match (verb, numbers) {
        ("has", &[last, _]) => {
            let read = member.read(ReadLevel::Local, move |state, _| {
                (1..=last).all(|number| state.0.contains(&number))
            });
            read.await.unwrap_or(false)
        }
        ("leads", _) => member.status().raft.leader == Some(member.id()),
        _ => panic!("unknown request {verb}"),
    })
    .await;
}

#[tokio::main]
async fn client_of_members(connections: Option<Connections>, servers: &str) {
    let mut settings = ClientSettings::new(servers.split(','));
    settings.connections = connections;
    let client = Client::<Numbers>::new(settings).unwrap();
    answer_requests(async |_, numbers| {
        while let Err(error) = client.write(numbers[0]).await {
            eprintln!("{error}");
        }
        true
    })
    .await;
}

#[tokio::main]
async fn client_of_service(servers: &str) {
    // The timeouts are those of the client's README.
    let client = quorate::client::Client::new(servers.split(','), Duration::from_secs(2));
    let mut client = client.with_retries(Duration::from_secs(10));
    answer_requests(async |verb, numbers| match (verb, numbers) {
        ("write", &[number]) => loop {
            let once = WriteOptions::default().idempotency_key(format!("write-{number}"));
            match client.put(&number.to_string(), "x", &once).await {
                Outcome::Ok(_) => return true,
                other => eprintln!("{other:?}"),
            }
        },
        ("has", &[last, id]) => {
            for key in (1..=last).rev().map(|number| number.to_string()) {
                let read = client.get(&key, Level::Eventual, Route::Only(id - 1)).await;
                if read.ok().is_none_or(|read| read.found.is_none()) {
                    return false;
                }
            }
            true
        }
        ("leads", &[id]) => {
            let status = client.status(id - 1).await.ok();
            status.is_some_and(|status| status.is_leader())
        }
        _ => panic!("unknown request {verb}"),
    })
    .await;
}
