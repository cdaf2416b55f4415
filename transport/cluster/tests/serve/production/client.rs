//! The client in the guide to embedding Raft. It is only compiled, because its ports are fixed.
#![allow(dead_code, reason = "only compiled")]

type Bank = super::Bank<1, false>;

async fn write(transfer: String) -> Result<u64, quorate_raft::Error> {
    use quorate_raft::{Client, ClientSettings};

    let bank = Client::<Bank>::new(ClientSettings::new(["127.0.0.1:7001", "127.0.0.1:7002"]))?;
    let left = bank.write(transfer).await?;
    Ok(left)
}
