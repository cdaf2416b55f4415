//! A worker is paused for longer than its lease. The service refuses its late write.
//!
//! Run it with `cargo run -p quorate-service-recipes`.

use std::error::Error;
use std::time::Duration;

use quorate::api::{AcquireLease, ProblemKind};
use quorate::client::{Client, Outcome, WriteOptions};
use quorate::serve::{ServeOptions, Server};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // A cluster of one node. In production, run `quorate serve` on three machines.
    let data = tempfile::tempdir()?;
    let server = Server::start(ServeOptions::new(1, data.path())).await?;
    server.node().leader().await?;
    let client = || Client::new([server.http_address().to_string()], Duration::from_secs(5));
    let mut ann = client();
    let mut bob = client();

    let old = match ann
        .acquire("report", &lease("ann", 100), &WriteOptions::default())
        .await
    {
        Outcome::Ok(granted) => granted.token,
        other => return Err(format!("Ann got no lease: {other:?}").into()),
    };
    // Ann is paused, and her lease expires. Bob gets the next one.
    let new = loop {
        match bob
            .acquire("report", &lease("bob", 60_000), &WriteOptions::default())
            .await
        {
            Outcome::Ok(granted) => break granted.token,
            Outcome::Refused(held) => {
                let remaining = Duration::from_millis(held.remaining_ms.unwrap_or(1));
                tokio::time::sleep(remaining).await;
            }
            other => return Err(format!("Bob got no lease: {other:?}").into()),
        }
    };

    // Ann wakes up, and still believes that she holds the lease.
    let late = WriteOptions::default().under_lease("report", old);
    let refused = ann.put("report", "by Ann", &late).await;
    assert_eq!(refused.refusal(), Some(ProblemKind::StaleToken));
    println!("{refused:#?}");
    let write = WriteOptions::default().under_lease("report", new);
    assert!(bob.put("report", "by Bob", &write).await.ok().is_some());

    server.shutdown().await?;
    Ok(())
}

fn lease(owner: &str, ttl_ms: u64) -> AcquireLease {
    AcquireLease {
        owner: owner.to_owned(),
        ttl_ms,
    }
}

#[test]
fn runs() {
    main().unwrap();
}
