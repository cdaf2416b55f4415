//! The ways to implement `App` that must compile, and the errors for a missing method.

#![allow(clippy::disallowed_types, reason = "logs to a file")]

use std::path::Path;

use quorate_raft::{Context, Handles, Note, Rest};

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

/// Implements `Stored` with the given methods, for a state that saves nothing.
macro_rules! stored {
    ($name:ident { $($methods:item)* }) => {
        impl Stored for $name {
            $($methods)*

            fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
                Ok(Vec::new())
            }

            fn commit(&mut self, _: Note<'_>) -> Result<(), StoreError> {
                Ok(())
            }

            fn copy(&mut self, _: &Path) -> Result<Rest, StoreError> {
                Ok(Rest::none())
            }
        }
    };
}

struct Inner;

impl App for Inner {
    type Command = u64;
    type Response = u64;

    fn apply_in(&mut self, number: u64, _: &Context) -> Result<u64, StoreError> {
        Ok(number)
    }
}

stored!(Inner {
    fn open_with(_: &Path, _: &Handles) -> Result<Self, StoreError> {
        Ok(Self)
    }
});

struct Outer(Inner);

impl App for Outer {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, number: u64) -> Result<u64, StoreError> {
        self.0.apply(number)
    }

    fn apply_in(&mut self, number: u64, context: &Context) -> Result<u64, StoreError> {
        self.0.apply_in(number, context)
    }
}

stored!(Outer {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        Inner::open(directory).map(Self)
    }

    fn open_with(directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        Inner::open_with(directory, handles).map(Self)
    }
});

#[tokio::test]
async fn a_wrapper_in_a_library_may_forward_missing_methods() {
    // In a library, the compiler builds all methods of a wrapper without type parameters. In a
    // program such as this one, it builds only those that are used.
    std::hint::black_box(Outer::apply as fn(_, _) -> _);
    std::hint::black_box(Outer::open as fn(_) -> _);
    let cluster = Cluster::of(1);
    let member = cluster.start::<Outer>(1).await;
    assert_eq!(member.write(7).await.unwrap(), 7);
}

#[derive(Default, Deserialize, Serialize)]
struct NoApply;

impl App for NoApply {
    type Command = u64;
    type Response = u64;
}

#[tokio::test]
async fn the_first_write_names_a_missing_apply() {
    let member = Member::for_test(NoApply).await;
    let written = member.write(7).await.map(drop);
    let ended = soon("the end", member.run_until(std::future::pending::<()>())).await;
    for result in [written, ended] {
        let why = result.unwrap_err().to_string();
        let expected = "NoApply` has no `App::apply`: implement it, or implement and call";
        assert!(why.contains(expected), "{why}");
    }
}

stored!(OnlyTypes {});

#[tokio::test]
async fn the_start_names_a_missing_open() {
    let cluster = Cluster::of(1);
    let started = Member::<OnlyTypes>::start(cluster.settings(1)).await;
    let why = started.unwrap_err().to_string();
    assert!(why.contains("OnlyTypes` has no `Stored::open`"), "{why}");
}

#[tokio::test]
#[should_panic(expected = "OnlyTypes` has no `Stored::open`")]
async fn the_member_of_a_test_names_a_missing_open() {
    Member::for_test(OnlyTypes).await;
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
