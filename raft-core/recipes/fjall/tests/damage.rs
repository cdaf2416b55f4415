//! After damage to fjall's journal, a member replays the lost commands, or refuses to start.

use std::fs;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};

use quorate_raft::Stored;
use quorate_raft_fjall::{Command, Store};
use quorate_test_kit::{block_until, copy_directory};
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, append, letters};

/// Ends each transaction in a journal.
const TRAILER: &[u8] = b"FJL\x03";

/// The offset behind each transaction.
fn ends(journal: &[u8]) -> Vec<usize> {
    let ends = TRAILER.len()..=journal.len();
    Vec::from_iter(ends.filter(|&end| journal[..end].ends_with(TRAILER)))
}

fn find_journal(folder: &Path) -> Option<PathBuf> {
    let mut paths = fs::read_dir(folder).ok()?.map(|it| it.unwrap().path());
    paths.find_map(|path| {
        let is_journal = path.ends_with("0.jnl");
        find_journal(&path).or(is_journal.then_some(path))
    })
}

#[derive(Clone, Copy, Debug)]
enum Damage {
    /// The journal ends inside the transaction.
    Cut,
    /// The transaction is zeros, and the later ones are intact.
    Zeros,
    /// A bit of the transaction's last value has changed.
    Bit,
    /// The end of the transaction's last value is zero, as after a page that was never written.
    Hole,
    /// The transaction is zeros, and a second journal has the last two transactions. fjall leaves
    /// two journals if it is killed between the start of a journal and the next flush.
    Gap,
    /// The journal is deleted.
    Missing,
}

impl Damage {
    fn apply(self, path: &Path, transaction: usize) {
        let mut journal = fs::read(path).unwrap();
        let ends = ends(&journal);
        let bytes = ends[transaction - 1]..ends[transaction];
        // A tag, a checksum and the trailer follow the value.
        let value_end = bytes.end - TRAILER.len() - 8 - 1;
        match self {
            Self::Cut => journal.truncate(bytes.end - 1),
            Self::Zeros => journal[bytes].fill(0),
            Self::Bit => journal[value_end - 1] ^= 1,
            Self::Hole => journal[value_end - 2..value_end].fill(0),
            Self::Gap => {
                journal[bytes].fill(0);
                let second = journal.split_off(ends[ends.len() - 3]);
                fs::write(path.with_file_name("1.jnl"), second).unwrap();
            }
            Self::Missing => return fs::remove_file(path).unwrap(),
        }
        fs::write(path, journal).unwrap();
    }
}

/// The cluster has one member, so only its own log can repair the state.
#[test]
fn a_member_with_a_damaged_journal_replays_its_log_or_refuses_to_start() {
    let runtime = Runtime::new().unwrap();
    let mut cluster = Cluster::new(1);
    let write = |cluster: &Cluster, indexes| {
        let client = cluster.client();
        for index in indexes {
            runtime.block_on(append(&client, "key", index));
        }
    };
    cluster.start(&[1]);
    write(&cluster, 0..60);
    block_until("a shortened log", || cluster.number(1, "log start") > 20);
    cluster.kill(1);
    // Without further snapshots, the log keeps all later commands.
    cluster.variables.insert("SNAPSHOT_EVERY", "0".into());
    cluster.start(&[1]);
    write(&cluster, 60..89);
    // After a large response, the next note has the number 0. It replaces all others, so the
    // numbers of the notes show no gap before it.
    let large = Command::Append("large".into(), letters(20_000).into());
    for command in [large, Command::Get("large".into())] {
        runtime.block_on(cluster.client().write(command)).unwrap();
    }
    write(&cluster, 89..90);
    cluster.kill(1);

    let intact = cluster.directory.path().join("intact");
    copy_directory(&cluster.data(1), &intact);
    let journal = find_journal(&cluster.data(1)).unwrap();
    let before_log = 10;
    let in_log = ends(&fs::read(&journal).unwrap()).len() - 20;
    let too_short = Some("but it was durable up to");
    let lost = Some("has lost transactions");
    for (damage, transaction, refusal) in [
        (Damage::Cut, in_log, None),
        (Damage::Cut, before_log, too_short),
        (Damage::Zeros, in_log, None),
        (Damage::Zeros, before_log, too_short),
        (Damage::Bit, in_log, Some("ChecksumMismatch")),
        (Damage::Bit, before_log, Some("ChecksumMismatch")),
        (Damage::Hole, in_log, Some("ChecksumMismatch")),
        (Damage::Gap, in_log, lost),
        (Damage::Gap, before_log, lost),
        (Damage::Missing, in_log, lost),
    ] {
        println!("{damage:?} in transaction {transaction}");
        copy_directory(&intact, &cluster.data(1));
        damage.apply(&journal, transaction);
        if let Some(refusal) = refusal {
            cluster.spawn(1);
            let error = cluster.answer(1);
            assert!(error.contains(refusal), "{error}");
            cluster.running.remove(&1).unwrap().wait();
            // fjall has changed its files, which must not hide the damage from the next start.
            cluster.spawn(1);
            assert_ne!(cluster.answer(1), "started");
            cluster.running.remove(&1).unwrap().wait();
        } else {
            cluster.start(&[1]);
            assert_eq!(cluster.ask(1, "get key"), letters(90));
            write(&cluster, 90..92);
            cluster.kill(1);
            cluster.start(&[1]);
            assert_eq!(cluster.ask(1, "get key"), letters(92));
            cluster.kill(1);
        }
    }
}

/// No checksum covers the sequence number in the header of a transaction.
#[test]
fn a_changed_bit_in_a_transaction_leaves_a_state_that_existed_or_an_error() {
    let runtime = Runtime::new().unwrap();
    let mut cluster = Cluster::new(1);
    cluster.start(&[1]);
    let client = cluster.client();
    for key in ["a", "b", "c"] {
        runtime.block_on(append(&client, key, 0));
    }
    cluster.kill(1);
    let path = find_journal(&cluster.data(1)).unwrap();
    let intact = fs::read(&path).unwrap();
    let open = |journal: &[u8]| {
        fs::write(&path, journal).unwrap();
        // With debug assertions, fjall panics on a wrong length.
        let store = catch_unwind(|| Store::open(path.parent()?.parent()?).ok()).ok()??;
        let values = ["a", "b", "c"].map(|key| store.get(key).unwrap());
        Some((values, store.notes().unwrap()))
    };
    let ends = ends(&intact);
    let bytes = ends[ends.len() - 3]..ends[ends.len() - 2];
    let allowed = [None, open(&intact[..bytes.start]), open(&intact)];
    assert!(allowed[1].is_some() && allowed[2].is_some() && allowed[1] != allowed[2]);
    for offset in bytes {
        let mut journal = intact.clone();
        journal[offset] ^= 2;
        assert!(allowed.contains(&open(&journal)), "byte {offset}");
    }
}
