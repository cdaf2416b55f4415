//! A new program with mistakes in its commands, while the cluster is held at version 1.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use quorate_raft::{GroupId, Groups};
use tokio::task::{JoinSet, block_in_place};

use super::*;

#[derive(Deserialize, Serialize)]
enum Before {
    Deposit { amount: u8 },
    Pay { amount: u8 },
    Numbered(u64),
    Audit,
    Signal,
    Lag,
}

#[derive(Clone, Deserialize, Serialize)]
enum After {
    Deposit {
        amount: u64,
    },
    Pay {
        amount: u8,
        #[serde(default)]
        tip: u8,
    },
    Numbered(u64),
    Audit,
    Signal,
    Lag,
    Close,
}

const ONE: After = After::Deposit { amount: 1 };
const TIP: After = After::Pay { amount: 1, tip: 0 };
const SHORT: Duration = Duration::from_millis(500);

/// Whether an old program has checked a `Signal`.
static IS_SIGNALLED: AtomicBool = AtomicBool::new(false);
/// While this is locked, an old program checks no `Lag`.
static LAG: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// Both programs count their commands.
#[derive(Default, Deserialize, Serialize)]
struct OldBank(u64);

impl App for OldBank {
    type Command = Before;
    type Response = u64;

    fn apply(&mut self, _: Before) -> Result<u64, StoreError> {
        self.0 += 1;
        Ok(self.0)
    }

    fn check(command: &Before) -> Result<(), String> {
        match command {
            Before::Deposit { amount: 0 } => return Err("the amount is 0".to_owned()),
            Before::Signal => IS_SIGNALLED.store(true, SeqCst),
            Before::Lag => drop(block_in_place(|| LAG.blocking_lock())),
            _ => {}
        }
        Ok(())
    }
}

#[derive(Default, Deserialize, Serialize)]
struct NewBank(u64);

impl App for NewBank {
    type Command = After;
    type Response = u64;
    const VERSION: u32 = 2;

    fn apply(&mut self, _: After) -> Result<u64, StoreError> {
        self.0 += 1;
        Ok(self.0)
    }

    fn since(_: &After) -> u32 {
        1
    }

    fn number(command: &After) -> Option<(u64, u64)> {
        match command {
            After::Numbered(number) => Some((1, *number)),
            _ => None,
        }
    }
}

fn held(cluster: &Cluster, id: u64) -> Settings {
    let mut settings = cluster.settings(id);
    settings.hold_version = Some(1);
    settings
}

async fn start<A: Stored>(cluster: &Cluster, id: u64) -> Member<A> {
    let member = Member::start(held(cluster, id)).await.unwrap();
    member.ready().await.unwrap();
    member
}

async fn replace<A: Stored, B: Stored>(cluster: &Cluster, member: &Member<A>) -> Member<B> {
    stop(member).await;
    start(cluster, member.id().0).await
}

/// Three old members that have all taken part.
async fn old_cluster() -> (Cluster, [Member<OldBank>; 3]) {
    let cluster = Cluster::of(3);
    let members: [Member<OldBank>; 3] =
        tokio::join!(start(&cluster, 1), start(&cluster, 2), start(&cluster, 3)).into();
    for member in &members {
        until("all seats", || {
            let all = member.status().raft.membership;
            let seats = all.contacts().iter().filter(|(_, it)| it.disk.is_some());
            seats.count() == 3
        })
        .await;
    }
    (cluster, members)
}

/// A client that knows only the first member, as the leader.
async fn client_of_first<A: App>(cluster: &Cluster, first: &Member<NewBank>) -> Client<A> {
    let admin = quorate_raft::Admin::new(cluster.client_settings()).unwrap();
    eventually("a transfer", async || {
        admin.transfer(Some(first.id())).await.ok()
    })
    .await;
    let mut settings = cluster.client_settings();
    settings.addresses.truncate(1);
    Client::new(settings).unwrap()
}

/// On a busy machine, the time can be over before the first refusal.
async fn assert_waits_for_third(write: impl AsyncFn() -> Result<u64, Error>) {
    let error = eventually("a refusal", async || {
        let error = write().await.unwrap_err();
        matches!(error, Error::NeedsUpgrade(_)).then_some(error)
    });
    assert_eq!(old_members(Err(error.await)), [3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_refuses_each_command_that_the_old_members_cannot_read() {
    let (cluster, old) = old_cluster().await;
    let canary: Member<NewBank> = replace(&cluster, &old[0]).await;
    assert_eq!(canary.write(ONE).await.unwrap(), 1);
    for (command, expected) in [
        (TIP, "unknown field `Pay.tip`"),
        (TIP, "skip_serializing_if"),
        (After::Close, "unknown variant `Close`"),
        (After::Close, "`App::since`"),
        (After::Deposit { amount: 256 }, "`Deposit.amount`"),
        (After::Deposit { amount: 0 }, "the amount is 0"),
    ] {
        assert_refused(canary.write(command).await, expected);
    }

    // One call with a full bundle, the bundles of many callers, and the bundle of a client.
    let mixed = |count| (0..count).map(|at| if at % 2 == 0 { ONE } else { TIP });
    let mut results = canary.write_many(mixed(1_024)).await;
    let writes = mixed(64).enumerate().map(|(at, command)| {
        let canary = canary.clone();
        async move { (at, canary.write(command).await) }
    });
    let mut shared = JoinSet::from_iter(writes).join_all().await;
    shared.sort_by_key(|(at, _)| *at);
    results.extend(shared.into_iter().map(|(_, result)| result));
    let client = client_of_first::<NewBank>(&cluster, &canary).await;
    results.extend(client.write_many(mixed(4)).await);
    let mut counts = Vec::new();
    for (at, result) in results.into_iter().enumerate() {
        match result {
            result if at % 2 == 0 => counts.push(result.unwrap()),
            // The client has missed the first refusal.
            Err(Error::Unknown(why)) if at >= 1_088 => assert!(why.contains("`Pay.tip`"), "{why}"),
            result => assert_refused(result, "`Pay.tip`"),
        }
    }
    counts.sort_unstable();
    assert_eq!(counts, Vec::from_iter(2..548));

    let rolled_back: Member<OldBank> = replace(&cluster, &canary).await;
    for (member, count) in [&rolled_back, &old[1], &old[2]].into_iter().zip(548..) {
        assert_eq!(member.write(Before::Audit).await.unwrap(), count);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn while_the_old_member_is_silent_only_accepted_names_pass() {
    let (cluster, old) = old_cluster().await;
    let first: Member<NewBank> = replace(&cluster, &old[0]).await;
    let second: Member<NewBank> = replace(&cluster, &old[1]).await;
    assert_eq!(first.write(ONE).await.unwrap(), 1);
    // The new program reads a tip in this command, but the bytes have none.
    let old_client = client_of_first::<OldBank>(&cluster, &first).await;
    let pay = || old_client.write(Before::Pay { amount: 1 });
    assert_eq!(pay().await.unwrap(), 2);
    stop(&old[2]).await;

    assert_eq!(first.write(After::Deposit { amount: 9 }).await.unwrap(), 3);
    assert_eq!(second.write(ONE).await.unwrap(), 4);
    assert_eq!(pay().await.unwrap(), 5);
    for command in [TIP, After::Audit] {
        assert_waits_for_third(async || first.with_timeout(SHORT).write(command.clone()).await)
            .await;
    }
    assert_waits_for_third(async || old_client.with_timeout(SHORT).write(Before::Audit).await)
        .await;

    let third: Member<OldBank> = start(&cluster, 3).await;
    assert_refused(first.write(TIP).await, "`Pay.tip`");
    assert_eq!(third.write(Before::Audit).await.unwrap(), 6);
    stop(&third).await;
    first.change(None, Some(NodeId(3))).await.unwrap();
    assert_eq!(first.write(TIP).await.unwrap(), 7);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_waits_for_the_old_member_stops_no_other_and_runs_once() {
    let (cluster, old) = old_cluster().await;
    let first: Member<NewBank> = replace(&cluster, &old[0]).await;
    let _second: Member<NewBank> = replace(&cluster, &old[1]).await;
    assert_eq!(first.write(ONE).await.unwrap(), 1);
    stop(&old[2]).await;

    let others = async {
        // These need more numbers than a session has open at once.
        for _ in 0..5 {
            let results = first.write_many(vec![ONE; 1_000]).await;
            assert!(results.iter().all(Result::is_ok), "{:?}", results[0]);
        }
        start::<OldBank>(&cluster, 3).await
    };
    let (waited, third) = tokio::join!(biased; first.write(After::Audit), others);
    assert_eq!(waited.unwrap(), 5_002);
    assert_eq!(third.write(Before::Audit).await.unwrap(), 5_003);
}

/// So behaves a member of 0.1.4 that is catching up, or that does not reach the leader.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_member_that_answers_greetings_but_no_command_counts_as_silent() {
    let (cluster, old) = old_cluster().await;
    let first: Member<NewBank> = replace(&cluster, &old[0]).await;
    let _second: Member<NewBank> = replace(&cluster, &old[1]).await;
    first.write(After::Lag).await.unwrap();

    let lag = LAG.lock().await;
    // This is less than the time for which a question waits.
    let hasty = first.with_timeout(4 * SHORT);
    eventually("ten writes in a row", async || {
        for _ in 0..10 {
            hasty.write(After::Lag).await.ok()?;
        }
        Some(())
    })
    .await;
    drop(lag);
    assert_refused(first.write(TIP).await, "`Pay.tip`");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_command_gets_its_response_while_the_old_member_is_silent() {
    let (cluster, old) = old_cluster().await;
    let first: Member<NewBank> = replace(&cluster, &old[0]).await;
    let second: Member<NewBank> = replace(&cluster, &old[1]).await;
    assert_eq!(first.write(After::Numbered(1)).await.unwrap(), 1);
    // Nobody remembers what the old member has accepted.
    for member in [&first, &second] {
        stop(member).await;
    }
    stop(&old[2]).await;
    let (first, _second) = tokio::join!(start(&cluster, 1), start::<NewBank>(&cluster, 2));
    let first: Member<NewBank> = first;
    assert_eq!(first.write(After::Numbered(1)).await.unwrap(), 1);
    assert_waits_for_third(async || first.with_timeout(SHORT).write(After::Numbered(2)).await)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_member_that_was_seen_with_the_new_program_holds_up_nothing() {
    let (cluster, old) = old_cluster().await;
    let first: Member<NewBank> = replace(&cluster, &old[0]).await;
    let _second: Member<NewBank> = replace(&cluster, &old[1]).await;
    stop(&old[2]).await;
    // No write sees the third member run. On a busy machine, it can stop before it has greeted.
    eventually("a write", async || {
        stop(&start::<NewBank>(&cluster, 3).await).await;
        first.with_timeout(4 * SHORT).write(TIP).await.ok()
    })
    .await;
    let first: Member<NewBank> = replace(&cluster, &first).await;
    first.write(After::Close).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_rolled_back_checks_the_commands_again() {
    let (cluster, old) = old_cluster().await;
    let first: Member<NewBank> = replace(&cluster, &old[0]).await;
    let _second: Member<NewBank> = replace(&cluster, &old[1]).await;
    let third: Member<NewBank> = replace(&cluster, &old[2]).await;
    first.write(After::Signal).await.unwrap();
    assert!(!IS_SIGNALLED.load(SeqCst));

    let third: Member<OldBank> = replace(&cluster, &third).await;
    eventually("a check", async || {
        first.write(After::Signal).await.unwrap();
        IS_SIGNALLED.load(SeqCst).then_some(())
    })
    .await;
    assert_refused(first.write(TIP).await, "`Pay.tip`");
    third.write(Before::Audit).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_does_not_wait_for_an_initial_member_that_has_never_run() {
    let cluster = Cluster::of(3);
    let start = |id| {
        let mut settings = cluster.settings(id);
        settings.founding = Founding::Auto;
        Member::<NewBank>::start(settings)
    };
    let members = [start(1).await.unwrap(), start(2).await.unwrap()];
    assert_eq!(members[0].write(TIP).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_checks_the_commands_of_each_group_and_remembers_them_for_all() {
    async fn open<A: Stored>(cluster: &Cluster, id: u64) -> Groups<A> {
        Groups::open(held(cluster, id)).await.unwrap()
    }
    async fn copy<A: Stored>(host: &Groups<A>, group: u64) -> Member<A> {
        eventually("the group", async || host.get(GroupId(group))).await
    }

    let cluster = Cluster::of(3);
    let mut old = Vec::new();
    for id in 1..=3 {
        old.push(open::<OldBank>(&cluster, id).await);
    }
    for group in [7, 8].map(GroupId) {
        let voters = [1, 2, 3].map(NodeId);
        old[0].create_empty(group, &voters).await.unwrap();
    }
    let mut new = Vec::new();
    for (id, host) in (1..).zip(&old[..2]) {
        soon("a shutdown", host.shutdown()).await;
        new.push(open::<NewBank>(&cluster, id).await);
    }
    let seventh = copy(&new[0], 7).await;
    assert_refused(seventh.write(TIP).await, "`Pay.tip`");
    assert_eq!(seventh.write(ONE).await.unwrap(), 1);
    let audit = copy(&old[2], 7).await.write(Before::Audit).await;
    assert_eq!(audit.unwrap(), 2);

    soon("a shutdown", old[2].shutdown()).await;
    let eighth = copy(&new[0], 8).await;
    assert_eq!(eighth.write(ONE).await.unwrap(), 1);
    assert_waits_for_third(async || eighth.with_timeout(SHORT).write(TIP).await).await;
}
