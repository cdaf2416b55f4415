//! Runs each bank as three processes. They are killed and replaced while clients check the response
//! to every transfer. Then a new cluster begins with a backup that was taken meanwhile.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_raft::{Admin, App, Client, ClientSettings, StoreError};
use quorate_test_kit::{PATIENCE, Process, block_until, nowhere};

/// The bank as a client in another program knows it.
struct Bank;

#[derive(serde::Deserialize, serde::Serialize)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

impl App for Bank {
    type Command = Transfer;
    type Response = Option<u64>;

    fn apply(&mut self, _: Transfer) -> Result<Option<u64>, StoreError> {
        unreachable!("a client applies nothing")
    }
}

struct Members {
    program: &'static str,
    directory: tempfile::TempDir,
    /// Of the members 1 to 4.
    addresses: [String; 4],
    running: BTreeMap<usize, Process>,
    /// Empty for no backup.
    restore: PathBuf,
}

impl Members {
    /// Returns when the member has written. Member 4 replaces member 2.
    fn start(&mut self, ids: &[usize]) {
        let [one, two, three, _] = &self.addresses;
        for &id in ids {
            let mut command = Command::new(self.program);
            command
                .env_clear()
                .env("QUORATE_ID", id.to_string())
                .env("QUORATE_DATA", self.directory.path().join(id.to_string()))
                .env("QUORATE_LISTEN", &self.addresses[id - 1])
                .env("QUORATE_FOUNDERS", format!("1={one},2={two},3={three}"))
                .env("QUORATE_REPLACES", if id == 4 { "2" } else { "" })
                .env("QUORATE_INSECURE_ADMIN", "true")
                .env("QUORATE_RESTORE", &self.restore)
                .stdout(Stdio::piped());
            self.running.insert(id, Process::start(&mut command));
        }
        for id in ids {
            assert!(self.running[id].line().is_some(), "member {id} has ended");
        }
    }

    fn settings(&self) -> ClientSettings {
        let mut settings = ClientSettings::new(&self.addresses);
        settings.timeout = PATIENCE;
        settings
    }

    /// Returns what is left on the account `from`.
    async fn pay(&self, from: &str, amount: u64) -> u64 {
        let bank = Client::<Bank>::new(self.settings()).unwrap();
        let from = from.into();
        let to = "shop".into();
        let left = bank.write(Transfer { from, to, amount }).await;
        left.unwrap().unwrap()
    }

    fn kill(&mut self, id: usize) {
        self.running.remove(&id).unwrap().kill();
    }
}

#[derive(Default)]
struct Progress {
    transfers: AtomicU64,
    is_over: AtomicBool,
}

/// Moves money between two accounts of its own. A transfer that is lost or runs twice changes the
/// next responses.
async fn customer(bank: Client<Bank>, number: usize, progress: Arc<Progress>) {
    let names = [format!("a{number}"), format!("b{number}")];
    let mut balances = [100_u64, 100];
    for step in 0_u64.. {
        let is_last = progress.is_over.load(Ordering::Relaxed);
        let payer = (step / 3 % 2) as usize;
        let amount = 1 + step % 7;
        let from = names[payer].clone();
        let to = names[1 - payer].clone();
        let left = bank.write(Transfer { from, to, amount }).await.unwrap();
        assert_eq!(
            left,
            balances[payer].checked_sub(amount),
            "{names:?}, step {step}"
        );
        if let Some(left) = left {
            (balances[payer], balances[1 - payer]) = (left, balances[1 - payer] + amount);
        }
        progress.transfers.fetch_add(1, Ordering::Relaxed);
        if is_last {
            return;
        }
    }
}

fn every_transfer_runs_once(program: &'static str) {
    let mut members = Members {
        program,
        directory: tempfile::tempdir().unwrap(),
        addresses: [(); 4].map(|()| nowhere()),
        running: BTreeMap::new(),
        restore: PathBuf::new(),
    };
    members.start(&[1, 2, 3]);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let progress = Arc::<Progress>::default();
    let customers = Vec::from_iter((0..8).map(|number| {
        let mut settings = members.settings();
        settings.addresses.rotate_left(number % 3);
        runtime.spawn(customer(
            Client::new(settings).unwrap(),
            number,
            Arc::clone(&progress),
        ))
    }));
    let go_on = || {
        let goal = progress.transfers.load(Ordering::Relaxed) + 100;
        block_until("100 transfers", || {
            assert!(!customers.iter().any(|customer| customer.is_finished()));
            progress.transfers.load(Ordering::Relaxed) >= goal
        });
    };
    for ids in [&[1][..], &[2], &[3], &[1, 2, 3]] {
        go_on();
        ids.iter().for_each(|id| members.kill(*id));
        members.start(ids);
    }
    members.kill(2);
    std::fs::remove_dir_all(members.directory.path().join("2")).unwrap();
    members.start(&[4]);
    // Member 4 may not vote yet. Then the restarts of the others let it complete the replacement.
    for id in [1, 4, 3] {
        go_on();
        members.kill(id);
        members.start(&[id]);
    }
    // Without member 1, the transfers go on only if member 4 votes.
    go_on();
    members.kill(1);
    go_on();
    let backup = members.directory.path().join("backup");
    runtime.block_on(async {
        let admin = Admin::new(members.settings()).unwrap();
        assert_eq!(members.pay("eve", 10).await, 90);
        admin.backup(&backup).await.unwrap();
        assert_eq!(members.pay("eve", 10).await, 80);
    });
    progress.is_over.store(true, Ordering::Relaxed);
    for customer in customers {
        runtime.block_on(customer).unwrap();
    }

    members.kill(3);
    members.kill(4);
    for id in ["1", "3"] {
        std::fs::remove_dir_all(members.directory.path().join(id)).unwrap();
    }
    members.restore = backup;
    members.start(&[1, 2, 3]);
    assert_eq!(runtime.block_on(members.pay("eve", 1)), 89);
    // A member with data ignores the backup.
    (1..=3).for_each(|id| members.kill(id));
    members.start(&[1, 2, 3]);
    assert_eq!(runtime.block_on(members.pay("eve", 1)), 88);
    for number in 0..8 {
        let left = |name| runtime.block_on(members.pay(&format!("{name}{number}"), 0));
        assert_eq!(left("a") + left("b"), 200);
    }
}

#[test]
fn the_bank_in_memory_runs_every_transfer_once() {
    every_transfer_runs_once(env!("CARGO_BIN_EXE_memory_bank"));
}

#[test]
fn the_bank_in_redb_runs_every_transfer_once() {
    every_transfer_runs_once(env!("CARGO_BIN_EXE_redb_bank"));
}

#[test]
fn the_bank_in_sqlite_runs_every_transfer_once() {
    every_transfer_runs_once(env!("CARGO_BIN_EXE_sqlite_bank"));
}
