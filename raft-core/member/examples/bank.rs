//! A replicated bank. Each account begins with 100.
use quorate_raft::{App, Error, Member, ReadLevel, Settings, StoreError};
use serde::{Deserialize, Serialize};

#[derive(Default, Deserialize, Serialize)]
struct Bank(std::collections::BTreeMap<String, u64>);

#[derive(Deserialize, Serialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

impl App for Bank {
    type Command = Transfer;
    type Response = Option<u64>; // what the payer has left, or `None` if it has too little

    fn apply(&mut self, transfer: Transfer) -> Result<Option<u64>, StoreError> {
        let balance = self.0.entry(transfer.from).or_insert(100);
        let Some(left) = balance.checked_sub(transfer.amount) else {
            return Ok(None);
        };
        *balance = left;
        *self.0.entry(transfer.to).or_insert(100) += transfer.amount;
        Ok(Some(left))
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let bank = Member::<Bank>::start(Settings::from_env()?).await?;
    let transfer = Transfer {
        from: "ann".into(),
        to: "bob".into(),
        amount: 5,
    };
    bank.write(transfer).await?; // call it on any member; each member applies it once
    let balances = bank.read(ReadLevel::Linearizable, |bank, _| bank.0.clone());
    println!("{:?}", balances.await?);
    bank.run_until(tokio::signal::ctrl_c()).await
}
