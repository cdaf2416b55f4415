//! The calls that run at any time during the faults.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft::{Backup, Error, Member};
use quorate_raft_sim::real::{Computer, Ports, lock};

use super::{Life, MANY};
use crate::ledger::app::{Command, Entry, Ledger};
use crate::ledger::callers::{entry, impatiently, judge, judge_change, new_client};
use crate::ledger::record::{check, with};

const BACKUP: &str = "/backup";

/// Returns whether there still are faults.
async fn pause(computer: &Computer) -> bool {
    computer
        .sleep(computer.up_to(Duration::from_millis(600)))
        .await;
    !computer.is_calm()
}

pub(super) const fn numbered<R>(id: u64) -> Entry<R> {
    Entry {
        id,
        number: Some((id, 1)),
        token: None,
        novelty: None,
    }
}

pub(super) async fn on_member<A: Ledger>(computer: Computer, member: Member<A>, life: Arc<Life>) {
    while pause(&computer).await {
        impatiently(&computer, act(&computer, &member, &life)).await;
        if member.status().counters.digests_compared > 0 {
            computer.count("responses are compared");
        }
    }
}

async fn act<A: Ledger>(computer: &Computer, member: &Member<A>, life: &Life) {
    match computer.below(12) {
        0 | 1 => judge_comparison(computer, member.verify().await),
        2 | 3 => {
            if keep(computer, life, member.backup(BACKUP)).await.is_ok() {
                computer.count("a member saves a backup");
            }
        }
        4 => drop(keep(computer, life, member.backup_stale(BACKUP)).await),
        5 => {
            let refused = member.write(Command::Bad).await;
            assert!(matches!(refused, Err(Error::Refused(_))), "{refused:?}");
            computer.count("a bad command is refused");
        }
        6 => {
            // A burst brings the next window of the responses nearer.
            for member in vec![member.clone(); MANY as usize / 3] {
                computer.spawn(async move { drop(member.write(Command::Count).await) });
            }
        }
        7 | 8 => {
            let hasty = member.with_timeout(computer.up_to(Duration::from_millis(20)));
            let entry = entry(computer);
            judge(computer, entry.id, hasty.write(Command::Add(entry))).await;
        }
        9 if computer.below(4) == 0 => drop(member.upgrade_encoding().await),
        _ if lock(&life.stage).restored.is_some() => {}
        _ => {
            let id = with(|record| record.new_id());
            if let Ok(place) = member.write(Command::Add(numbered(id))).await {
                lock(&life.stage).numbered.insert(place, id);
            }
        }
    }
}

fn judge_comparison(computer: &Computer, different: Result<Vec<NodeId>, Error>) {
    if let Ok(different) = different {
        computer.count("states are compared");
        check(|record| record.accuse(different));
    }
}

/// Awaits a backup, and keeps its file for the restore.
async fn keep(
    computer: &Computer,
    life: &Life,
    backup: impl Future<Output = Result<Backup, Error>>,
) -> Result<(), Error> {
    let seen = with(|record| record.seen);
    let backup = backup
        .await
        .inspect_err(|_| computer.count("a backup fails"))?;
    let mut stage = lock(&life.stage);
    if !computer.is_dead() && stage.restored.is_none() {
        let count = with(|record| record.count_at(backup.index));
        if backup.is_current && count < seen {
            computer.fail(format!("old backup: {count} commands after {seen}"));
        }
        computer.note(|| format!("{backup:?} has {count} commands"));
        (stage.backups).push((computer.disk().bytes(Path::new(BACKUP)), count));
    }
    Ok(())
}

pub(super) async fn download(outside: &Computer, life: &Life) -> Result<(), Error> {
    keep(outside, life, life.admin(outside, &life.ids).backup(BACKUP)).await?;
    outside.count("an operator saves a backup");
    Ok(())
}

pub(super) async fn operate(outside: Computer, life: Arc<Life>) {
    while pause(&outside).await {
        let pick = || life.ids[outside.below(life.ids.len() as u64) as usize];
        let admin = life.admin(&outside, &[pick()]);
        let Ok(before) = admin.status().await else {
            continue;
        };
        if before.encoding == Some(1) && before.applied.0 > 5 {
            outside.count("a cluster has the first encoding");
        }
        match outside.below(7) {
            0 | 1 => judge_comparison(&outside, admin.verify().await),
            2 | 3 => drop(download(&outside, &life).await),
            4 => drop(admin.upgrade_encoding().await),
            _ => {
                let to = pick();
                if let Ok(leader) = admin.transfer(Some(to)).await {
                    // Only a later election explains another leader.
                    if leader != to
                        && let Ok(after) = admin.status_of(&Ports::address(leader)).await
                    {
                        assert!(after.term > before.term, "{leader} has not handed over");
                    }
                    outside.count("an operator hands over");
                }
            }
        }
    }
}

/// A client follows the changes. A gap must end its stream.
pub(super) async fn follow<A: Ledger>(outside: Computer, life: Arc<Life>) {
    while pause(&outside).await {
        let client = new_client::<A>(&outside, &life.setup);
        let Ok((mut place, mut changes)) = client.changes(Command::Count).await else {
            continue;
        };
        while !outside.is_calm() {
            let change = match impatiently(&outside, changes.next()).await {
                Some(Some(change)) => change,
                Some(None) => break,
                None => continue,
            };
            outside.count("a client gets a change");
            judge_change(&outside, &mut place, &change);
            if outside.below(32) == 0 {
                let Ok(later) = client.changes_after(Some(change.index)).await else {
                    break;
                };
                outside.count("a client continues after an index");
                changes = later;
            }
        }
    }
}
