//! Power failures, pauses, lost disks and wrong wall clocks, in the simulation.

use std::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64, WallTime};
use quorate_compose::service::Result;
use quorate_compose::service::app::{Action, Answer, LOCK_TTL};
use quorate_compose::service::protocol::Call;
use quorate_compose::story::cluster::{IDS, InMemory, in_memory};
use quorate_compose::story::history::{judge, read_after};
use quorate_leases::FencingToken;
use quorate_raft_core::Rejection;
use quorate_test_kit::{bound, seeds};

use crate::clients::{PAY, random_call, run, tokens, write};

const SECOND: Duration = Duration::from_secs(1);
const OPERATOR: u64 = 99;

/// Four clients make overlapping calls for up to three seconds. The last calls stay open.
fn work(cluster: &mut InMemory, random: &mut SplitMix64) -> Result<()> {
    for _ in 0..random.below(300) {
        busy_step(cluster, random)?;
    }
    Ok(())
}

fn busy_step(cluster: &mut InMemory, random: &mut SplitMix64) -> Result<()> {
    let client = random.below(4);
    if random.one_in(3) && !cluster.is_waiting(client) {
        cluster.begin(client, random_call(client, &cluster.history, random), &IDS);
    }
    cluster.step()
}

/// The clients work until the member loses power in the middle of a disk operation.
fn crash(cluster: &mut InMemory, id: NodeId, random: &mut SplitMix64) -> Result<()> {
    cluster.lose_power_after(id, random.below(40));
    let deadline = cluster.now + 60 * SECOND;
    while cluster.replicas.contains_key(&id) {
        assert!(cluster.now < deadline, "{id} does not write");
        busy_step(cluster, random)?;
    }
    Ok(())
}

/// Waits until all members know that all of them vote.
fn until_all_vote(cluster: &mut InMemory) -> Result<()> {
    cluster.until("three voters", |cluster| {
        cluster.replicas.values().all(|replica| {
            let raft = &replica.raft;
            let is_committed = (1..=raft.commit().0).contains(&raft.membership_index().0);
            is_committed && IDS.iter().all(|id| raft.membership().is_voter(*id))
        })
    })
}

fn replace_disk(cluster: &mut InMemory, id: NodeId) -> Result<()> {
    until_all_vote(cluster)?;
    cluster.lose_disk(id);
    cluster.start(id)?;
    let exit = cluster.wait(60 * SECOND).unwrap_err();
    let is_rejected = matches!(exit.downcast_ref(), Some(Rejection::OtherDisk { .. }));
    assert!(is_rejected, "{exit}");
    cluster.lose_disk(id);
    cluster.call(OPERATOR, run(OPERATOR, cluster.now, PAY))?;
    cluster.wait(SECOND)?;
    assert_eq!(cluster.call(OPERATOR, Call::Replace(id))?, Answer::Done);
    cluster.start(id)?;
    until_all_vote(cluster)
}

#[test]
fn overlapping_clients_see_no_fault() -> Result<()> {
    for seed in seeds(0..bound(2, 40)) {
        println!("seed {seed}");
        let mut random = SplitMix64::new(seed);
        let mut cluster = in_memory(seed)?;
        for round in 0..10 {
            work(&mut cluster, &mut random)?;
            let leader = cluster.leader()?;
            let any = IDS[random.index(3)];
            cluster.wrong_days = IDS.map(|id| (id, random.below(3) as i64 - 1)).into();
            match round % 5 {
                0 => crash(&mut cluster, leader, &mut random)?,
                1 => cluster.paused = Some(leader),
                2 => {
                    crash(&mut cluster, any, &mut random)?;
                    cluster.restart_all()?;
                }
                3 => crash(&mut cluster, any, &mut random)?,
                _ => replace_disk(&mut cluster, any)?,
            }
            work(&mut cluster, &mut random)?;
            cluster.paused = None;
            IDS.into_iter().try_for_each(|id| cluster.start(id))?;
        }
        cluster.finish()?;
        for client in 0..4 {
            cluster.call(client, read_after(&cluster.history, client))?;
        }
        judge(&cluster.history)?;
        let mut pairs = cluster.history.windows(2);
        assert!(pairs.any(|pair| pair[1].span.start < pair[0].span.end));
    }
    Ok(())
}

/// The second client polls only after the last restart, so ticks alone carry the time until then.
#[test]
fn a_dead_holders_lease_ends_on_time_while_leaders_and_wall_clocks_change() -> Result<()> {
    for days in [[1, -1], [-1, 2]] {
        let mut cluster = in_memory(1)?;
        cluster.wait(30 * SECOND)?;
        cluster.call(0, run(0, "pay", PAY))?;
        let mut earliest = cluster.now + LOCK_TTL;
        cluster.call(0, run(0, "lock", Action::Lock))?;
        for days in days {
            cluster.wait(3 * SECOND)?;
            cluster.wrong_days = IDS.map(|id| (id, days)).into();
            let outage = cluster.now;
            cluster.restart_all()?;
            cluster.leader()?;
            earliest = earliest + cluster.now.since(outage);
        }
        // Each restart loses the time since the last tick. The calls take the third second.
        let latest = earliest + 3 * SECOND;
        while cluster.now < latest {
            if let Answer::Locked(..) = cluster.call(1, run(1, cluster.now, Action::Lock))? {
                break;
            }
        }
        let granted = cluster.now;
        let on_time = earliest..latest;
        assert!(on_time.contains(&granted), "{granted:?}, {on_time:?}");
        assert_eq!(cluster.call(0, run(0, "pay", PAY))?, Answer::Paid(1));
        judge(&cluster.history)?;
    }
    Ok(())
}

#[test]
fn the_wall_clock_dates_the_report_and_expires_nothing() -> Result<()> {
    let mut cluster = in_memory(1)?;
    let lock = || run(0, "lock", Action::Lock);
    cluster.call(0, lock())?;
    let token = tokens(&cluster.history)[0];
    let mut dates = Vec::new();
    for days in [0, 1, -1] {
        cluster.wrong_days = IDS.map(|id| (id, days)).into();
        cluster.call(0, run(0, days, write(token, "text")))?;
        if let Answer::Found(_, Some((_, date))) =
            cluster.call(0, read_after(&cluster.history, 0))?
        {
            dates.push(date.as_millis() / 86_400_000);
        }
        let answer = cluster.call(0, lock())?;
        assert!(matches!(answer, Answer::Locked(held, _) if held.0 == token));
    }
    assert_eq!(dates, [dates[0], dates[0] + 1, dates[0] - 1]);
    Ok(())
}

/// The log's time stands still in an outage, so the clocks of the leader's old term run ahead.
#[test]
fn a_leader_that_returns_ends_no_lease_of_its_successor() -> Result<()> {
    let mut cluster = in_memory(1)?;
    cluster.call(0, run(0, "pay", PAY))?;
    let first = cluster.leader()?;
    cluster.paused = Some(first);
    for id in IDS.into_iter().filter(|id| *id != first) {
        cluster.lose_power(id);
    }
    cluster.wait(3 * LOCK_TTL)?;
    IDS.into_iter().try_for_each(|id| cluster.start(id))?;
    cluster.call(0, run(0, "lock", Action::Lock))?;
    cluster.paused = None;
    cluster.wait(SECOND)?;
    let deadline = cluster.now + LOCK_TTL / 2;
    while let leader = cluster.leader()?
        && leader != first
    {
        assert!(cluster.now < deadline, "{first} does not lead again");
        let raft = &mut cluster.replicas.get_mut(&leader).unwrap().raft;
        raft.transfer_leadership(first, Instant::ORIGIN)?;
        cluster.wait(SECOND)?;
    }
    let answer = cluster.call(1, run(1, "lock", Action::Lock))?;
    assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    judge(&cluster.history)
}

#[test]
fn a_retried_lock_gets_only_the_rest_of_its_lease() -> Result<()> {
    let mut cluster = in_memory(1)?;
    let lock = || run(0, "lock", Action::Lock);
    cluster.call(0, lock())?;
    let token = FencingToken(tokens(&cluster.history)[0]);
    cluster.wait(LOCK_TTL / 2)?;
    let answer = cluster.call(0, lock())?;
    assert!(matches!(answer, Answer::Locked(held, rest) if held == token && rest <= LOCK_TTL / 2));
    cluster.wait(LOCK_TTL)?;
    assert_eq!(cluster.call(0, lock())?, Answer::Expired(token));
    cluster.call(1, run(1, "lock", Action::Lock))?;
    assert_eq!(cluster.call(0, lock())?, Answer::Expired(token));
    judge(&cluster.history)
}

#[test]
fn two_empty_disks_bootstrap_no_second_cluster() -> Result<()> {
    let mut cluster = in_memory(1)?;
    cluster.call(0, run(0, "first", PAY))?;
    cluster.lose_power(IDS[0]);
    cluster.lose_disk(IDS[1]);
    cluster.lose_disk(IDS[2]);
    cluster.wait(SECOND)?;
    cluster.start(IDS[1])?;
    cluster.start(IDS[2])?;
    cluster.begin(0, run(0, "second", PAY), &IDS);
    cluster.wait(30 * SECOND)?;
    assert!(cluster.is_waiting(0));
    Ok(())
}

#[test]
fn a_new_cluster_fences_off_the_holders_of_one_that_was_lost() -> Result<()> {
    let mut cluster = in_memory(1)?;
    cluster.call(0, run(0, "lock", Action::Lock))?;
    let lost = tokens(&cluster.history)[0];
    for id in IDS {
        cluster.lose_disk(id);
    }
    cluster.wait(SECOND)?;
    IDS.into_iter().try_for_each(|id| cluster.start(id))?;
    let before_the_lock = cluster.call(0, run(0, "a", write(lost, "late")))?;
    cluster.call(1, run(1, "lock", Action::Lock))?;
    let new = tokens(&cluster.history)[1];
    assert!(new > lost + 1_000_000, "{new} after {lost}");
    let after_the_lock = cluster.call(0, run(0, "b", write(lost, "late")))?;
    for answer in [before_the_lock, after_the_lock] {
        assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    }
    Ok(())
}

#[test]
fn the_tokens_start_once_and_at_the_same_number_on_all_replicas() -> Result<()> {
    let mut cluster = in_memory(1)?;
    cluster.wrong_days = IDS.into_iter().zip([0, 1, 2]).collect();
    cluster.call(0, run(0, "lock", Action::Lock))?;
    let first = tokens(&cluster.history)[0];
    cluster.wrong_days = IDS.map(|id| (id, 3)).into();
    cluster.restart_all()?;
    cluster.leader()?;
    cluster.wait(2 * LOCK_TTL)?;
    cluster.call(1, run(1, "lock", Action::Lock))?;
    assert_eq!(tokens(&cluster.history), [first, first + 1]);
    cluster.until("equal tokens", |cluster| {
        let mut replicas = cluster.replicas.values();
        replicas.all(|it| it.state.leases.last_token().0 == first + 1)
    })
}

#[test]
fn a_member_without_a_leader_says_why_every_few_seconds() -> Result<()> {
    let mut cluster = in_memory(1)?;
    let leader = cluster.leader()?;
    let alone = cluster.replicas.get_mut(&leader).unwrap();
    let mut explanations = 0;
    for seconds in 1..=20 {
        let now = cluster.now + seconds * SECOND;
        let notes = alone.step(now, WallTime::from_millis(0))?;
        explanations += u32::from(notes.contains(&alone.raft.explain(now).to_string()));
    }
    assert!((3..=4).contains(&explanations), "{explanations}");
    Ok(())
}

#[test]
fn only_a_stopped_member_is_replaced() -> Result<()> {
    let mut cluster = in_memory(1)?;
    until_all_vote(&mut cluster)?;
    for id in [1, 2, 3, 4].map(NodeId) {
        let answer = cluster.call(OPERATOR, Call::Replace(id))?;
        assert!(matches!(answer, Answer::Failed(_)), "{answer:?}");
    }
    Ok(())
}
