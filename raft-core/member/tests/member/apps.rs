//! The ways to implement `App` that must compile. The docs of `App::apply` have the one that must
//! not.

#![allow(clippy::disallowed_types, reason = "logs to a file")]

use quorate_raft::Context;

use super::*;

#[derive(Default, Deserialize, Serialize)]
struct WithContext;

impl App for WithContext {
    type Command = u64;
    type Response = u64;

    fn apply_in(&mut self, number: u64, _: &Context) -> Result<u64, StoreError> {
        Ok(number)
    }
}

#[derive(Default, Deserialize, Serialize)]
struct Wrapper<A>(A);

impl<A: App> App for Wrapper<A> {
    type Command = A::Command;
    type Response = A::Response;

    fn apply(&mut self, command: A::Command) -> Result<A::Response, StoreError> {
        self.0.apply(command)
    }

    fn apply_in(&mut self, command: A::Command, at: &Context) -> Result<A::Response, StoreError> {
        self.0.apply_in(command, at)
    }
}

/// A client never applies a command.
struct OnlyTypes;

impl App for OnlyTypes {
    type Command = u64;
    type Response = u64;
}

#[tokio::test]
async fn a_wrapper_may_forward_a_missing_method_and_a_client_needs_none() {
    let cluster = Cluster::of(1);
    let _member = cluster.start::<Wrapper<WithContext>>(1).await;
    let client = cluster.client::<OnlyTypes>();
    assert_eq!(client.write(7).await.unwrap(), 7);
    let mut changes = client.changes_after(None).await.unwrap();
    client.write(8).await.unwrap();
    assert_eq!(changes.next().await.unwrap().response, 8);
}

/// A client that cannot read the commands of [`Counter`].
struct OnlyGet;

#[derive(Deserialize, Serialize)]
enum Get {
    Get,
}

impl App for OnlyGet {
    type Command = Get;
    type Response = u64;
}

#[tokio::test]
async fn a_stream_logs_why_it_ends_at_a_command_that_it_cannot_read() {
    let cluster = Cluster::of(1);
    let member = cluster.start::<Counter>(1).await;
    let changes = cluster.client::<OnlyGet>().changes_after(None).await;
    member.write(Command::Add(1)).await.unwrap();
    let path = cluster.directory.path().join("log");
    let log = tracing_subscriber::fmt().with_writer(std::fs::File::create(&path).unwrap());
    // While only one subscriber exists, `tracing` lets another thread disable an event.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _default = tracing::subscriber::set_default(log.finish());
    assert!(changes.unwrap().next().await.is_none());
    let log = std::fs::read_to_string(path).unwrap();
    assert!(
        log.contains("cannot read") && log.contains("`Add`"),
        "{log}"
    );
}
