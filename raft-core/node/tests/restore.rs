//! A start reads its snapshot once, and gives the state only checked bytes.

use std::fs;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_raft_node::{Index, NodeStatus, RestoreError, StateMachine};

use crate::common::{Cluster, no_elections};

/// Too large for a record of the log.
const STATE: &[u8] = &[7; 2 << 20];

/// Notes each restore.
struct Constant(Arc<Mutex<Vec<&'static str>>>);

impl StateMachine for Constant {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        Bytes::from_static(STATE)
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let what = if data == STATE { "intact" } else { "damaged" };
        self.0.lock().unwrap().push(what);
        Ok(())
    }

    fn restore_from(&mut self, _: &mut dyn std::io::Read) -> Result<(), RestoreError> {
        self.0.lock().unwrap().push("read again");
        Ok(())
    }

    fn restores_from_memory(&self) -> bool {
        true
    }
}

#[tokio::test]
async fn a_start_restores_from_the_bytes_of_its_check_and_never_from_damaged_ones() {
    let restores = Arc::new(Mutex::new(Vec::new()));
    let shared = Arc::clone(&restores);
    let state = move |_| Constant(Arc::clone(&shared));
    let mut cluster = Cluster::of(3, Box::new(no_elections), Box::new(state));
    cluster.elect().await;
    let last = cluster.propose("a").await.position;
    let is_applied = |it: &NodeStatus| it.applied >= last.index;
    cluster.wait_status(1, "the command", is_applied).await;
    cluster.node(1).request_snapshot();
    let saved = cluster.wait_status(1, "a snapshot", |it| it.snapshot >= last.index);
    let name = format!("{:020}-{:020}", saved.await.snapshot.0, last.term.0);
    cluster.stop_node(0).await;

    cluster.stop_node(1).await;
    cluster.start_node(1);
    assert_eq!(*restores.lock().unwrap(), ["intact"]);

    cluster.stop_node(1).await;
    let folder = cluster.log_dir(1).join("snapshots").join(name);
    let mut damaged = STATE.to_vec();
    damaged[1_000] ^= 1;
    fs::write(folder.join("state"), damaged).unwrap();
    cluster.start_node(1);
    assert_eq!(cluster.node(1).status().snapshot, Index::ZERO);
    assert_eq!(*restores.lock().unwrap(), ["intact"]);
}
