//! A member never goes on silently with another state than it has saved.

use std::future::pending;

use quorate_raft::{GroupId, Groups, Index};
use serde_json::json;

use super::edits::*;
use super::*;

fn settings(cluster: &Cluster, id: u64, snapshot_every: u64) -> Settings {
    let mut settings = cluster.settings(id);
    settings.hold_version = Some(1);
    settings.tune(move |options| {
        options.snapshot_every = snapshot_every;
        options.keep_entries = 0;
        options.raft.election_timeout = ELECTION_TIMEOUT;
        options.raft.heartbeat_interval = ELECTION_TIMEOUT / 5;
    });
    settings
}

async fn balance<const L: bool, const P: bool>(member: &Member<Wallet<L, P>>) -> Option<u64> {
    let read = member.read(ReadLevel::Linearizable, |wallet, _| wallet.balance);
    read.await.unwrap()
}

/// How many members the verdict of this one names for their snapshots.
async fn unsaved<A: Stored>(member: &Member<A>) -> usize {
    let findings = member.verdict().await.unwrap().findings.into_iter();
    (findings.filter(|it| it.contains("cannot save its state"))).count()
}

async fn await_snapshot<A: Stored>(member: &Member<A>) {
    let applied = member.read(ReadLevel::Linearizable, |_, at| at.applied);
    let applied = applied.await.unwrap();
    until("a snapshot", || member.status().snapshot >= applied).await;
}

#[tokio::test]
async fn a_snapshot_that_comes_back_changed_is_not_used_and_needs_attention() {
    let cluster = Cluster::of(1);
    let start = async || Member::<Wallet<true>>::start(settings(&cluster, 1, 1)).await;
    let member = start().await.unwrap();
    member.ready().await.unwrap();
    member.write(0).await.unwrap();
    until("an attempt", || {
        member.status().counters.snapshots_failed > 0
    })
    .await;
    let is_named = async || (unsaved(&member).await == 1).then_some(());
    eventually("a finding", is_named).await;
    member.ready().await.unwrap();
    let backup = member.backup(cluster.directory.path().join("backup")).await;
    let why = backup.unwrap_err().to_string();
    assert!(why.contains("`balance` is left out"), "{why}");

    stop(&member).await;
    let member = start().await.unwrap();
    assert_eq!(balance(&member).await, Some(0));
    member.write(7).await.unwrap();
    await_snapshot(&member).await;
    member.ready().await.unwrap();
    assert_eq!(unsaved(&member).await, 0);
}

#[tokio::test]
async fn a_type_that_changes_on_purpose_keeps_its_snapshots() {
    let cluster = Cluster::of(1);
    for expected in [None, Some(100)] {
        let member = Member::<Wallet<true, true>>::start(settings(&cluster, 1, 1));
        let member = member.await.unwrap();
        member.ready().await.unwrap();
        assert_eq!(balance(&member).await, expected);
        member.write(0).await.unwrap();
        await_snapshot(&member).await;
        assert_eq!(unsaved(&member).await, 0);
        stop(&member).await;
    }
}

#[tokio::test]
async fn a_release_that_would_change_the_state_halts_the_rollout_at_its_first_member() {
    let cluster = Cluster::of(3);
    let old = cluster.found::<Wallet<false>>().await;
    old[0].write(0).await.unwrap();
    assert_eq!(balance(&old[0]).await, Some(0));
    stop(&old[0]).await;

    let new = cluster.start::<Wallet<true>>(1).await;
    eventually("the leader's finding", async || {
        let verdict = old[leader(&old[1..]).await + 1].verdict().await.ok()?;
        let is_named = |it: &String| it.starts_with("node 1 cannot save its state");
        verdict.findings.iter().any(is_named).then_some(())
    })
    .await;
    eventually("the reason", async || {
        let ready = new.with_timeout(ELECTION_TIMEOUT).ready().await;
        let why = ready.unwrap_err().to_string();
        why.contains("comes back changed").then_some(())
    })
    .await;
    assert_eq!(new.status().snapshot, Index::ZERO);
    for member in &old[1..] {
        member.ready().await.unwrap();
    }

    stop(&new).await;
    let back = cluster.start::<Wallet<false>>(1).await;
    back.ready().await.unwrap();
    assert_eq!(balance(&back).await, Some(0));
    assert_eq!(back.status().snapshot, Index::ZERO);
    stop(&back).await;

    // The operator has given up the check, to save its memory.
    let mut settings = cluster.settings(1);
    settings.max_read_back_bytes = Some(0);
    let unchecked = Member::<Wallet<true>>::start(settings).await.unwrap();
    unchecked.ready().await.unwrap();
}

#[tokio::test]
async fn a_host_is_not_ready_with_a_copy_whose_state_would_change() {
    let cluster = Cluster::of(1);
    let old = Groups::<Wallet<false>>::open(cluster.settings(1)).await;
    let old = old.unwrap();
    let group = old.create_empty(GroupId(1), &[NodeId(1)]).await.unwrap();
    group.write(0).await.unwrap();
    old.ready().await.unwrap();
    old.shutdown().await;

    let mut settings = cluster.settings(1);
    settings.timeout = ELECTION_TIMEOUT;
    let new = Groups::<Wallet<true>>::open(settings).await.unwrap();
    eventually("the reason", async || {
        let why = new.ready().await.err()?.to_string();
        why.contains("comes back changed").then_some(())
    })
    .await;
    assert!(new.verdicts().await[0].1.needs_attention());
}

#[tokio::test]
async fn no_cluster_begins_with_a_state_that_comes_back_changed() {
    let cluster = Cluster::of(1);
    let first = Wallet::<true> { balance: Some(0) };
    let found = Member::found(cluster.settings(1), first).await;
    let why = found.map(drop).unwrap_err().to_string();
    assert!(why.contains("`balance` is left out"), "{why}");
}

#[tokio::test]
async fn a_new_cluster_is_ready_with_a_default_that_only_the_second_encoding_keeps() {
    #[derive(Deserialize, Serialize)]
    struct Marked(Option<()>);
    impl Default for Marked {
        fn default() -> Self {
            Self(Some(()))
        }
    }
    impl App for Marked {
        type Command = ();
        type Response = ();

        fn apply(&mut self, (): ()) -> Result<(), StoreError> {
            Ok(())
        }
    }

    let cluster = Cluster::of(3);
    for member in &cluster.found::<Marked>().await {
        member.ready().await.unwrap();
        assert_eq!(unsaved(member).await, 0);
    }
}

/// Runs a program until it has deposited once more, and returns the balance.
async fn deposit_with<A: Stored>(cluster: &Cluster, snapshot_every: u64) -> Result<u64, Error> {
    let member = Member::<A>::start(settings(cluster, 1, snapshot_every)).await?;
    member.ready().await?;
    let receipt = member.write(typed(deposit())).await?;
    if snapshot_every > 0 {
        await_snapshot(&member).await;
    }
    stop(&member).await;
    Ok(json!(receipt)["balance"].as_u64().unwrap())
}

/// Returns the balance after an upgrade and a rollback, each from a snapshot.
async fn there_and_back<A: Stored>() -> Result<u64, Error> {
    let cluster = Cluster::of(1);
    deposit_with::<first::Bank>(&cluster, 1).await.unwrap();
    assert_eq!(deposit_with::<A>(&cluster, 1).await?, 200);
    deposit_with::<first::Bank>(&cluster, 1).await
}

#[tokio::test]
async fn the_allowed_edits_can_be_rolled_back() {
    let (reordered, widened, added, receipt) = tokio::join!(
        Box::pin(there_and_back::<reordered::Bank>()),
        Box::pin(there_and_back::<widened::Bank>()),
        Box::pin(there_and_back::<state_field_added_in_2::Bank>()),
        Box::pin(there_and_back::<receipt_field_added_in_2::Bank>()),
    );
    assert_eq!(
        [reordered, widened, added, receipt].map(Result::unwrap),
        [300; 4]
    );
}

#[tokio::test]
async fn a_renamed_or_removed_field_of_the_state_is_refused_by_name() {
    let why = there_and_back::<state_field_aliased::Bank>().await;
    let why = why.unwrap_err().to_string();
    let expected = "unknown field `balances`, and lacks the field `accounts`";
    assert!(why.contains(expected), "{why}");

    let why = there_and_back::<state_field_removed::Bank>().await;
    let why = why.unwrap_err().to_string();
    assert!(why.contains("unknown field `fee`"), "{why}");
}

#[tokio::test]
async fn a_rename_under_flatten_is_refused_without_a_new_version() {
    #[derive(Default, Deserialize, Serialize)]
    struct Flat<A> {
        #[serde(flatten)]
        bank: A,
    }
    impl<A: App> App for Flat<A> {
        type Command = A::Command;
        type Response = A::Response;

        fn apply(&mut self, command: A::Command) -> Result<A::Response, StoreError> {
            self.bank.apply(command)
        }
    }

    let cluster = Cluster::of(1);
    for expected in [100, 200] {
        let balance = deposit_with::<Flat<state_field_aliased::Bank>>(&cluster, 1).await;
        assert_eq!(balance.unwrap(), expected);
    }
    let why = deposit_with::<Flat<first::Bank>>(&cluster, 1).await;
    let why = why.unwrap_err().to_string();
    let expected = "unknown field `balances`, and lacks the field `accounts`";
    assert!(why.contains(expected), "{why}");
}

#[tokio::test]
async fn an_old_member_refuses_the_snapshot_of_a_leader_that_has_renamed_a_field() {
    let cluster = Cluster::of(3);
    let start = |id| Member::<state_field_aliased::Bank>::start(settings(&cluster, id, 30));
    let old = cluster.found::<first::Bank>().await;
    old[2].write(Orders::Audit).await.unwrap();
    stop(&old[0]).await;
    stop(&old[1]).await;
    let new = [start(1).await.unwrap(), start(2).await.unwrap()];
    new[0].write(typed(deposit())).await.unwrap();
    stop(&old[2]).await;
    let missed = old[2].status().raft.last.index.next();
    eventually("logs without the missed entries", async || {
        new[0].write(typed(deposit())).await.unwrap();
        let has_cut = |it: &Member<_>| it.status().raft.start.index > missed;
        new.iter().all(has_cut).then_some(())
    })
    .await;
    let old = cluster.start::<first::Bank>(3).await;
    let end = soon("a stop", old.run_until(pending::<()>())).await;
    let why = end.unwrap_err().to_string();
    assert!(why.contains("lacks the field `accounts`"), "{why}");
}

#[tokio::test]
async fn a_program_that_has_removed_a_name_is_told_to_put_it_back() {
    async fn end_of<A: Stored>(cluster: &Cluster) -> String {
        let member = Member::<A>::start(settings(cluster, 1, 0)).await.unwrap();
        let end = soon("a stop", member.run_until(pending::<()>())).await;
        end.unwrap_err().to_string()
    }

    let cluster = Cluster::of(1);
    let first = cluster.start::<first::Bank>(1).await;
    first.write(typed(deposit())).await.unwrap();
    first.write(Orders::Audit).await.unwrap();
    stop(&first).await;
    for (why, name) in [
        (
            end_of::<command_field_removed::Bank>(&cluster).await,
            "`Deposit.memo`",
        ),
        (end_of::<variant_removed::Bank>(&cluster).await, "`Audit`"),
    ] {
        assert!(
            why.contains(name) && why.contains("put the name back"),
            "{why}"
        );
        assert!(!why.contains("Upgrade this member"), "{why}");
    }
    assert_eq!(deposit_with::<first::Bank>(&cluster, 0).await.unwrap(), 200);
}

#[tokio::test]
async fn a_limit_for_commands_above_the_largest_message_names_the_ceiling() {
    let with_limit = |bytes| {
        let cluster = Cluster::of(1);
        let mut settings = cluster.settings(1);
        settings.tune(move |options| options.raft.max_command_bytes = bytes);
        (cluster, settings)
    };
    let (_cluster, settings) = with_limit(20_000_000);
    let member = Member::<Counter>::start(settings).await.map(drop);
    let (_cluster, settings) = with_limit(20_000_000);
    let host = Groups::<Counter>::open(settings).await.map(drop);
    for why in [member, host].map(|it| it.unwrap_err().to_string()) {
        assert!(why.contains("at most 16 MiB"), "{why}");
    }
    let (_cluster, settings) = with_limit((16 << 20) - 1_024);
    stop(&Member::<Counter>::start(settings).await.unwrap()).await;
    let (_cluster, settings) = with_limit((16 << 20) - 1_024);
    Groups::<Counter>::open(settings).await.unwrap();
}
