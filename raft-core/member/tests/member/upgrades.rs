//! Old and new programs in one cluster.

mod held;

use std::future::pending;

use super::*;

/// Defines a program whose state is a number.
macro_rules! program {
    ($name:ident, $command:ty, version $version:literal, |$sum:ident| { $($pattern:pat => ($since:literal, $next:expr),)+ }) => {
        #[derive(Default, Deserialize, Serialize)]
        struct $name(u64);

        impl App for $name {
            type Command = $command;
            type Response = u64;
            const VERSION: u32 = $version;

            fn apply(&mut self, command: $command) -> Result<u64, StoreError> {
                let $sum = self.0;
                self.0 = match command { $($pattern => $next,)+ };
                Ok(self.0)
            }

            #[allow(unused_variables, reason = "the patterns are those of `apply`")]
            fn since(command: &$command) -> u32 {
                match command { $($pattern => $since,)+ }
            }
        }
    };
}

#[derive(Deserialize, Serialize)]
enum Old {
    Add { more: u64 },
    Double,
}

/// The known variants have another order.
#[derive(Deserialize, Serialize)]
enum New {
    Square,
    Double,
    Add {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        times: Option<u64>,
        more: u64,
    },
}

program!(First, Old, version 1, |sum| {
    Old::Add { more } => (1, sum + more),
    Old::Double => (1, sum * 2),
});

program!(Second, New, version 2, |sum| {
    New::Square => (2, sum * sum),
    New::Double => (1, sum * 2),
    New::Add { times: None, more } => (1, sum + more),
    New::Add { times: Some(times), more } => (2, sum + times * more),
});

program!(Forgetful, New, version 1, |sum| {
    New::Square => (1, sum * sum),
    New::Double => (1, sum * 2),
    New::Add { times, more } => (1, sum + times.unwrap_or(1) * more),
});

async fn restart<A: Stored, B: Stored>(cluster: &Cluster, member: &Member<A>) -> Member<B> {
    stop(member).await;
    cluster.start(member.id().0).await
}

fn old_members(result: Result<u64, Error>) -> Vec<u64> {
    match result {
        Err(Error::NeedsUpgrade(members)) => members.iter().map(|id| id.0).collect(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_new_command_needs_all_members_upgraded_and_then_an_old_program_stops() {
    let cluster = Cluster::of(3);
    let old = cluster.found::<First>().await;
    old[0].write(Old::Add { more: 3 }).await.unwrap();
    let client = cluster.client::<Second>();
    let too_new = certain(async || client.write(New::Square).await);
    assert!(!old_members(too_new.await).is_empty());

    let first: Member<Second> = restart(&cluster, &old[0]).await;
    assert_eq!(old_members(first.write(New::Square).await), [2, 3]);
    assert_eq!(first.write(New::Double).await.unwrap(), 6);
    let second: Member<Second> = restart(&cluster, &old[1]).await;
    // A new leader may not have heard the first member yet.
    eventually("an error that names only the old member", async || {
        (old_members(second.write(New::Square).await) == [3]).then_some(())
    })
    .await;
    let third: Member<Second> = restart(&cluster, &old[2]).await;
    assert_eq!(third.write(New::Square).await.unwrap(), 36);
    assert_eq!(client.write(New::Square).await.unwrap(), 1_296);

    stop(&third).await;
    let downgraded = async {
        let member = Member::<First>::start(cluster.settings(3)).await?;
        member.run_until(pending::<()>()).await
    };
    let why = soon("a stop", downgraded).await.unwrap_err().to_string();
    let expected = "has reached version 2, but this program has `App::VERSION` 1";
    assert!(why.contains(expected), "{why}");
}

/// The command must change the number from 3 to 9.
async fn stops_an_old_member(command: New, expected: &str) {
    let cluster = Cluster::of(3);
    let new: [Member<Forgetful>; 2] = [cluster.start(1).await, cluster.start(2).await];
    let old = cluster.start::<First>(3).await;
    old.write(Old::Add { more: 3 }).await.unwrap();
    assert_eq!(new[0].write(command).await.unwrap(), 9);
    assert_eq!(new[1].write(New::Double).await.unwrap(), 18);
    let end = soon("a stop", old.run_until(pending::<()>())).await;
    let why = end.unwrap_err().to_string();
    assert!(why.contains(expected), "{why}");
    assert!(why.contains("raise `App::VERSION`"), "{why}");

    let upgraded = cluster.start::<Forgetful>(3).await;
    assert_eq!(upgraded.write(New::Double).await.unwrap(), 36);
}

#[tokio::test]
async fn with_a_forgotten_version_an_old_member_stops_at_an_unknown_variant_and_skips_nothing() {
    stops_an_old_member(New::Square, "unknown variant `Square`").await;
}

#[tokio::test]
async fn with_a_forgotten_version_an_old_member_stops_at_an_unknown_field_and_skips_nothing() {
    let times = Some(2);
    let more = 3;
    stops_an_old_member(New::Add { times, more }, "unknown field").await;
}

#[tokio::test]
async fn reordered_variants_keep_their_meaning() {
    let cluster = Cluster::of(1);
    let old = cluster.start::<First>(1).await;
    old.write(Old::Add { more: 3 }).await.unwrap();
    old.write(Old::Double).await.unwrap();
    let new: Member<Second> = restart(&cluster, &old).await;
    let read = new.read(ReadLevel::Local, |state, _| state.0);
    assert_eq!(read.await.unwrap(), 6);
    let old_client = cluster.client::<First>();
    assert_eq!(old_client.write(Old::Double).await.unwrap(), 12);
}

#[tokio::test]
async fn a_newcomer_below_the_version_of_the_cluster_is_refused() {
    let cluster = Cluster::of(1);
    let first = cluster.start_first::<Second>().await;
    first.write(New::Square).await.unwrap();
    let mut settings = cluster.settings(2);
    settings.join = vec![cluster.address(1)];
    // A busy member does not tell its version. Then the newcomer stops as a learner.
    eventually("a refusal", async || {
        let old = Member::<First>::start(settings.clone()).await.unwrap();
        let end = old.run_until(pending::<()>()).await.unwrap_err();
        assert!(end.to_string().contains("has reached version 2"), "{end}");
        let _ = first.change(None, Some(old.id())).await;
        std::fs::remove_dir_all(&settings.data).unwrap();
        matches!(end, Error::Start(_)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_newcomer_that_fails_late_in_the_log_gets_no_vote() {
    #[derive(Default, Deserialize, Serialize)]
    struct Failing(u64);
    impl App for Failing {
        type Command = Old;
        type Response = u64;

        fn apply(&mut self, _: Old) -> Result<u64, StoreError> {
            std::thread::sleep(4 * ELECTION_TIMEOUT);
            Err("the disk is broken".into())
        }
    }

    let cluster = Cluster::of(1);
    let first = cluster.start_first::<First>().await;
    first.write(Old::Add { more: 3 }).await.unwrap();
    let mut settings = cluster.settings(2);
    let address = cluster.address(2);
    settings.join = vec![cluster.address(1)];
    let second = Member::<Failing>::start(settings).await.unwrap();
    tokio::select! {
        added = first.change(Some((second.id(), &address)), None) => panic!("{added:?}"),
        end = second.run_until(pending::<()>()) => assert!(matches!(end, Err(Error::Fault(_)))),
    }
    assert!(!first.status().raft.membership.is_voter(second.id()));
    assert_eq!(first.write(Old::Double).await.unwrap(), 6);
}

#[tokio::test]
async fn the_version_does_not_rise_while_the_last_old_member_replaces_itself() {
    let cluster = Cluster::of(3);
    let steady = |id| {
        let mut settings = cluster.settings(id);
        settings.tune(|options| options.raft.election_timeout = 5 * ELECTION_TIMEOUT);
        settings
    };
    let old = cluster.found::<First>().await;
    old[2].write(Old::Double).await.unwrap();
    for member in &old {
        stop(member).await;
    }
    let first = Member::<Second>::start(steady(1)).await.unwrap();
    let _second = Member::<Second>::start(steady(2)).await.unwrap();
    let mut settings = steady(3);
    std::fs::remove_dir_all(&settings.data).unwrap();
    settings.replaces_itself = true;
    let third = Member::<First>::start(settings).await.unwrap();
    third.ready().await.unwrap();
    assert!(old_members(first.write(New::Square).await).contains(&3));
}
