//! The images of the guide's program.

use quorate_raft::{App, StoreError};
use serde::{Deserialize, Serialize};

// The guide has the same text.
include!("guide.rs");

#[derive(Default, Deserialize, Serialize)]
pub(super) struct Bank<const VERSION: u32, const IS_MENDED: bool>(u64);

impl<const VERSION: u32, const IS_MENDED: bool> App for Bank<VERSION, IS_MENDED> {
    /// An amount to add.
    type Command = String;
    type Response = u64;
    const VERSION: u32 = VERSION;

    fn since(_: &String) -> u32 {
        1
    }

    fn upgrade(&mut self, to: u32) -> Result<(), StoreError> {
        self.0 += 100 * u64::from(to == 2);
        Ok(())
    }

    fn apply(&mut self, amount: String) -> Result<u64, StoreError> {
        self.0 += match amount.parse::<u64>() {
            Err(_) if IS_MENDED => 0,
            parsed => parsed?,
        };
        Ok(self.0)
    }
}

#[tokio::test]
#[ignore = "the program of a pod"]
async fn main() {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let ended = match &*std::env::var("IMAGE").unwrap() {
        "registry.example/bank:1" => run::<Bank<1, false>>().await,
        "registry.example/bank:2" => run::<Bank<2, false>>().await,
        "registry.example/bank:2.1" => run::<Bank<2, true>>().await,
        image => panic!("there is no image {image}"),
    };
    if let Err(error) = ended {
        println!("ended: {error}");
        std::process::exit(1);
    }
}
