//! A host that comes back after a recovery without it.

use quorate_test_kit::eventually;

use super::*;

async fn assert_superseded(hosts: &Hosts<Lines>) {
    let (id, end) = hosts.next_end(2).await;
    assert!(
        id == GROUP && end.to_string().contains("undo-recovery"),
        "{id}: {end}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_was_given_up_stays_stopped_until_it_is_added_again() {
    let mut hosts = Hosts::start(2).await;
    let other = GroupId(8);
    for id in [GROUP, other] {
        let created = hosts.host(1).create(id, &FIRST[..2], one_line("a"));
        created.await.unwrap();
    }
    hosts.stop(2).await;
    let recover = async || hosts.member(1).recover(&[NodeId(2)]).await.ok();
    eventually("a recovery", recover).await;
    hosts.open(2).await;
    assert_superseded(&hosts).await;

    hosts.stop(1).await;
    hosts.restart().await;
    assert_superseded(&hosts).await;
    let file = hosts.path(2).join("superseded-7");
    assert_eq!(fs::read(&file).unwrap(), b"");
    assert!(hosts.host(2).get(other).is_some());

    hosts.open(1).await;
    hosts.host(2).ready().await.unwrap();
    hosts.host(2).delete(GROUP).await.unwrap();
    assert!(!file.exists());
    hosts.change(1, 2, None).await.unwrap();
    assert_eq!(lines(&hosts.member(2)).await, ["a"]);
}
