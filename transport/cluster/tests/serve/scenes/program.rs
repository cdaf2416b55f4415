//! The programs of the scenes: the host of the guide, and a single member.

use std::marker::PhantomData;

use quorate_raft::{App, Member, StoreError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

// The guide has the same text.
include!("guide.rs");

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(super) struct Tally<const VERSION: u32> {
    pub(super) count: u64,
    pub(super) migrations: u32,
}

impl<const VERSION: u32> App for Tally<VERSION> {
    /// The number of the only writer.
    type Command = u64;
    type Response = Self;
    const VERSION: u32 = VERSION;

    fn since(_: &u64) -> u32 {
        1
    }

    fn number(number: &u64) -> Option<(u64, u64)> {
        Some((1, *number))
    }

    fn upgrade(&mut self, _: u32) -> Result<(), StoreError> {
        self.migrations += 1;
        Ok(())
    }

    fn apply(&mut self, _: u64) -> Result<Self, StoreError> {
        self.count += 1;
        Ok(*self)
    }

    fn query(&self, _: &u64) -> Result<Option<Self>, StoreError> {
        Ok(Some(*self))
    }
}

/// A release of `Tally<1>` with this state and these commands.
#[derive(Default, Deserialize, Serialize)]
#[serde(transparent)]
struct Changed<State, Command>(State, #[serde(skip)] PhantomData<Command>);

impl<State, Command> App for Changed<State, Command>
where
    State: Send + 'static,
    Command: DeserializeOwned + Serialize + Send + 'static,
{
    type Command = Command;
    type Response = ();

    fn apply(&mut self, _: Command) -> Result<(), StoreError> {
        Ok(())
    }
}

async fn run_member<A: Stored>() -> Result<(), Box<dyn std::error::Error>> {
    let member = Member::<A>::start(Settings::from_env()?).await?;
    Ok(member.run_until(std::future::pending::<()>()).await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "the program of a machine"]
async fn main() {
    let ended = match &*std::env::var("PROGRAM").unwrap() {
        "Groups 1" => run::<Tally<1>>().await,
        "Groups 2" => run::<Tally<2>>().await,
        "Groups other state" => run::<Changed<bool, u64>>().await,
        "Groups other commands" => run::<Changed<Tally<1>, bool>>().await,
        "Member 1" => run_member::<Tally<1>>().await,
        "Member 2" => run_member::<Tally<2>>().await,
        program => panic!("there is no program {program}"),
    };
    if let Err(error) = ended {
        println!("ended: {error}");
        std::process::exit(1);
    }
}
