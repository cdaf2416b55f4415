//! The ways to implement `App` that must compile. The docs of `App::apply` have the one that must
//! not.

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
