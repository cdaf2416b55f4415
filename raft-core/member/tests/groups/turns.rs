//! The limit on the creations and replacements that a host works on at once.

use quorate_raft::{Settings, Stored};
use quorate_test_kit::eventually;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::readiness::{Held, Hold, replacing};
use super::*;

const AT_ONCE: usize = 16;
const MORE: u64 = 18;
/// The timeout of a host is also the length of its turns.
const TURN: Duration = Duration::from_secs(6);

/// With the default times of a host, which cause no elections on a busy machine.
fn calm(mut settings: Settings) -> Settings {
    settings.tune(|options| {
        options.raft.election_timeout = Duration::from_secs(2);
        options.raft.heartbeat_interval = Duration::from_millis(400);
    });
    settings
}

fn with_short_turns(mut settings: Settings) -> Settings {
    settings.timeout = TURN;
    settings
}

/// All work is stuck. So until the first turn ends, the host has one copy for each turn.
async fn assert_works_on_a_fixed_number(host: &Groups<impl Stored>, began: Instant) {
    until("the first turns", || host.ids().len() >= AT_ONCE).await;
    loop {
        let count = host.ids().len();
        if began.elapsed() >= TURN {
            return;
        }
        assert_eq!(count, AT_ONCE);
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stuck_creations_are_limited_and_leave_room_for_others() {
    let mut hosts = Hosts::<Sum>::start(0).await;
    hosts.open_with(with_short_turns(hosts.settings(1))).await;
    hosts.open(2).await;
    hosts.open(3).await;
    fs::write(hosts.path(2).join(BROKEN), "").unwrap();
    let began = Instant::now();
    let _stuck = JoinSet::from_iter((100..100 + MORE).map(|id| {
        let host = hosts.host(1).clone();
        async move {
            let create = async || host.create_empty(GroupId(id), &FIRST[..2]).await;
            while let Err(Error::NotDone(_)) = create().await {}
        }
    }));
    assert_works_on_a_fixed_number(hosts.host(1), began).await;

    let sound = [FIRST[0], FIRST[2]];
    let create = async || hosts.host(1).create_empty(GROUP, &sound).await.ok();
    eventually("a group beside the stuck ones", create).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hosts_create_groups_on_each_other_and_replace_a_fixed_number_of_copies_at_once() {
    let mut hosts = Hosts::<Lines>::start(0).await;
    for id in 1..=3 {
        hosts.open_with(calm(hosts.settings(id))).await;
    }
    let create = |id| {
        let mut on = FIRST;
        on.rotate_left(id as usize % 2);
        let host = hosts.host(on[0].0).clone();
        async move {
            let member = host.create_empty(GroupId(id), &on).await.unwrap();
            member.write((0, "a".into())).await.unwrap();
        }
    };
    JoinSet::from_iter((0..2 * MORE).map(create))
        .join_all()
        .await;

    hosts.wipe(3).await;
    let began = Instant::now();
    let settings = with_short_turns(replacing(calm(hosts.settings(3))));
    let third = Groups::<Held<1>>::open(settings).await.unwrap();
    let hold = Hold(1);
    assert_works_on_a_fixed_number(&third, began).await;
    until("turns for others", || third.ids().len() > AT_ONCE).await;
    drop(hold);
    eventually("all copies", async || third.ready().await.ok()).await;
    assert_eq!(third.ids().len() as u64, 2 * MORE);
}
