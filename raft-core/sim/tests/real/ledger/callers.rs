//! Those who write and read: tasks of a member, and clients outside.

use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft::{Change, Client, Error, Member, ReadLevel, seam};
use quorate_raft_node::env::Task;
use quorate_raft_sim::real::{Computer, Ports};

use super::app::{Command, Entry, Ledger, Release};
use super::record::{check, with};
use super::{JOINER, Setup};

/// Runs a caller, who may give up. Otherwise it must end after the faults have.
pub(super) fn begin(computer: &Computer, caller: Task) {
    let own = computer.clone();
    with(|record| *record.waiting.entry(own.id()).or_default() += 1);
    computer.spawn(async move {
        impatiently(&own, caller).await;
        with(|record| *record.waiting.entry(own.id()).or_default() -= 1);
    });
}

/// `None` if the caller has dropped the future.
pub(super) async fn impatiently<F: Future>(computer: &Computer, future: F) -> Option<F::Output> {
    if computer.is_calm() || computer.below(5) > 0 {
        return Some(future.await);
    }
    let patience = computer.up_to(Duration::from_micros(1 << computer.below(20)));
    let output = computer.timeout(patience, future).await;
    if output.is_none() {
        computer.count("a caller drops its future");
    }
    output
}

pub(super) fn entry<R: Release>(computer: &Computer) -> Entry<R> {
    Entry {
        id: with(|record| record.new_id()),
        number: None,
        token: None,
        novelty: R::NOVELTY.filter(|_| computer.below(4) == 0),
    }
}

/// Awaits a write of the command `id`, and checks what its result promises.
pub(super) async fn judge(
    computer: &Computer,
    id: u64,
    write: impl Future<Output = Result<u64, Error>>,
) {
    let seen = with(|record| record.seen);
    let result = write.await;
    judge_result(computer, id, seen, &result);
}

pub(super) fn judge_result(computer: &Computer, id: u64, seen: u64, result: &Result<u64, Error>) {
    // What a dead process sees reaches nobody.
    if computer.is_dead() {
        return;
    }
    computer.note(|| format!("command {id}: {result:?}"));
    computer.count(match result {
        Ok(_) => "a write is acknowledged",
        Err(Error::Unknown(_)) => "the outcome of a write is unknown",
        Err(Error::ResponseLost(_)) => "a response is lost",
        Err(Error::NeedsUpgrade(_)) => "a write needs an upgrade",
        Err(Error::Refused(_)) => "a write is refused",
        Err(_) => "a write is not done",
    });
    check(|record| match result {
        Ok(place) => record.acknowledge(id, *place, seen),
        Err(Error::Unknown(_)) => Ok(()),
        Err(Error::ResponseLost(_)) => record.confirm(id),
        Err(_) => record.refuse(id),
    });
}

async fn judge_read(computer: &Computer, read: impl Future<Output = Result<u64, Error>>) {
    let seen = with(|record| record.seen);
    if let Some(count) = read.await.ok().filter(|_| !computer.is_dead()) {
        computer.count("a read is answered");
        check(|record| record.read(count, seen));
    }
}

/// Writes and reads on a member while there are faults. Afterwards, one write must succeed.
pub(super) async fn on_member<A: Ledger>(computer: Computer, member: Member<A>, setup: Arc<Setup>) {
    while !computer.is_calm() {
        computer.sleep(computer.up_to(setup.pause)).await;
        let burst = if computer.below(20) == 0 { 6 } else { 1 };
        for _ in (0..burst).filter(|_| computer.may_act()) {
            let own = computer.clone();
            let member = member.clone();
            let level = match computer.below(8) {
                0 => Some(ReadLevel::Linearizable),
                1 if setup.settings.has_steady_clocks => Some(ReadLevel::Lease),
                _ => None,
            };
            let caller = async move {
                if let Some(level) = level {
                    return judge_read(&own, member.read(level, |app, _| app.count())).await;
                }
                let entry = entry(&own);
                judge(&own, entry.id, member.write(Command::Add(entry))).await;
            };
            begin(&computer, Box::pin(caller));
        }
    }
    loop {
        let mut entry = entry(&computer);
        // When all members are upgraded, a new command must be accepted.
        let is_upgraded = with(|record| record.upgraded.len() as u64 > setup.founders);
        entry.novelty = A::Release::NOVELTY.filter(|_| is_upgraded);
        let seen = with(|record| record.seen);
        let result = member.write(Command::Add(entry)).await;
        judge_result(&computer, entry.id, seen, &result);
        if result.is_ok() {
            with(|record| record.have_written.insert(computer.id()));
            return;
        }
        computer.sleep(Duration::from_millis(100)).await;
    }
}

/// Starts a writer that keeps the handle of a leader's task after its term. Only the token stops
/// its writes.
pub(super) fn lead<A: Ledger>(computer: &Computer, member: Member<A>, token: u64) {
    if computer.is_dead() {
        return;
    }
    computer.count("a task starts on a leader");
    check(|record| record.lead(token));
    let own = computer.clone();
    computer.spawn(async move {
        while own.may_act() {
            let entry = Entry {
                token: Some(token),
                ..entry(&own)
            };
            judge(&own, entry.id, member.write(Command::Add(entry))).await;
            own.sleep(own.up_to(Duration::from_millis(800))).await;
        }
    });
}

/// Follows the changes of a member. A gap must close the channel.
pub(super) async fn follow<A: Ledger>(computer: Computer, member: Member<A>) {
    loop {
        let Ok((mut place, mut changes)) = member.changes(|app| app.count()).await else {
            computer.sleep(Duration::from_millis(100)).await;
            continue;
        };
        loop {
            with(|record| record.followed.insert(computer.id(), place));
            let Some(change) = changes.next().await else {
                break;
            };
            judge_change(&computer, &mut place, &change);
        }
        computer.count("a subscriber begins again");
        computer.sleep(Duration::from_millis(1)).await;
    }
}

/// `place` is that of the subscriber's last command.
pub(super) fn judge_change<A: Ledger>(computer: &Computer, place: &mut u64, change: &Change<A>) {
    let (Command::Add(entry), response) = (change.command, change.response) else {
        return;
    };
    *place += 1;
    check(|record| match record.applied.get(*place as usize - 1) {
        Some(id) if (*id, *place) == (entry.id, response) => Ok(()),
        _ => Err(format!(
            "gap: the subscriber of {} expects the place {place}, and gets {response}",
            computer.id()
        )),
    });
}

pub(super) fn new_client<A: Ledger>(computer: &Computer, setup: &Setup) -> Client<A> {
    let addresses = addresses(computer, setup);
    seam::client(addresses, setup.ports.link(computer, setup.timeout))
}

/// Begins with a random founder.
pub(super) fn addresses(computer: &Computer, setup: &Setup) -> Vec<String> {
    let ids = (1..=setup.founders).map(NodeId).chain([JOINER]);
    let mut addresses = Vec::from_iter(ids.map(Ports::address));
    addresses.rotate_left(computer.below(setup.founders) as usize);
    addresses
}

/// A process outside of the cluster that writes and reads, and sometimes restarts.
pub(super) async fn client<A: Ledger>(computer: Computer, setup: Arc<Setup>) {
    let mut client = Arc::new(new_client::<A>(&computer, &setup));
    while !computer.is_calm() {
        computer.sleep(computer.up_to(setup.pause)).await;
        if computer.below(8) == 0 {
            client = Arc::new(new_client(&computer, &setup));
        }
        let own = computer.clone();
        let client = Arc::clone(&client);
        let caller = async move {
            if own.below(5) == 0 {
                return judge_read(&own, client.read(Command::Count)).await;
            }
            let entry = entry(&own);
            judge(&own, entry.id, client.write(Command::Add(entry))).await;
        };
        if computer.may_act() {
            begin(&computer, Box::pin(caller));
        }
    }
}

/// A process that numbers its commands. It restarts at any time, and repeats its last command until
/// it has saved the response.
pub(super) async fn writer<A: Ledger>(computer: Computer, setup: Arc<Setup>, writer: u64) {
    with(|record| *record.waiting.entry(computer.id()).or_default() += 1);
    for number in (1..).take_while(|_| !computer.is_calm()) {
        let entry = Entry {
            number: Some((writer, number)),
            novelty: None,
            ..entry::<A::Release>(&computer)
        };
        let seen = with(|record| record.seen);
        loop {
            computer.sleep(computer.up_to(setup.pause)).await;
            let client = new_client::<A>(&computer, &setup);
            // An error speaks only of one attempt, so it promises nothing about the command.
            let result = impatiently(&computer, client.write(Command::Add(entry))).await;
            if let Some(result @ Ok(_)) = result {
                judge_result(&computer, entry.id, seen, &result);
                if computer.below(3) > 0 {
                    break;
                }
                computer.count("a writer repeats a command that has run");
            }
        }
    }
    with(|record| *record.waiting.entry(computer.id()).or_default() -= 1);
}
