//! A new member with the id of a running one.

use std::fs;

use super::*;

#[tokio::test]
async fn a_restarted_duplicate_does_not_replace_the_stopped_member() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Counter>().await;
    for member in &members {
        member.ready().await.unwrap();
    }
    let mut settings = cluster.settings(4);
    settings.id = NodeId(3);
    settings.join = vec![cluster.address(1)];
    settings.replaces_itself = true;
    let start = async || {
        let member = Member::<Counter>::start(settings.clone()).await?;
        let ready = member.ready().await;
        let _ = member.shutdown().await;
        ready
    };
    let why = start().await.unwrap_err().to_string();
    assert!(why.contains("node 3 still answers"), "{why}");

    stop(&members[2]).await;
    let why = start().await.unwrap_err().to_string();
    assert!(why.contains("duplicate-3"), "{why}");

    fs::remove_file(settings.data.join("duplicate-3")).unwrap();
    start().await.unwrap();
}
