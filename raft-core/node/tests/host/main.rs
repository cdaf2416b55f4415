//! Several groups in each process, with one log and one transport.

use std::path::Path;
use std::time::Duration;

use quorate_raft_node::{
    Bytes, Config, GroupId, Index, LogOptions, Memory, Node, NodeId, ReadLevel, RestoreError,
    SharedLog, SharedTransport, StateMachine,
};

const MEMBERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const GROUPS: u64 = 6;

/// The commands of a group, to notice those of another one.
#[derive(Debug, Default)]
struct Commands(Vec<Bytes>);

impl StateMachine for Commands {
    type Response = usize;

    fn apply(&mut self, _: Index, command: &Bytes) -> usize {
        self.0.push(command.clone());
        self.0.len()
    }

    fn snapshot(&self) -> Bytes {
        self.0.join(&b' ').into()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let commands = data.split(|byte| *byte == b' ');
        self.0 = commands.map(Bytes::copy_from_slice).collect();
        Ok(())
    }
}

/// Starts a member of each group.
fn start(directory: &Path) -> Vec<Vec<Node<Commands>>> {
    let members = MEMBERS.into_iter().zip(Memory::mesh(MEMBERS, 4_096));
    let members = members.map(|(id, transport)| {
        let directory = directory.join(id.to_string());
        let transport = SharedTransport::new(transport);
        let log = SharedLog::open(&directory.join("log"), LogOptions::default()).unwrap();
        let groups = (0..GROUPS).map(GroupId).map(|group| {
            let own = directory.join(group.to_string());
            let transport = transport.group(group).unwrap();
            let config = Config::new(id, MEMBERS);
            let store = log.group(group).unwrap();
            Node::open_with_store(&own, config, store, transport, Commands::default()).unwrap()
        });
        groups.collect()
    });
    members.collect()
}

/// Proposes the command until it is applied.
async fn propose(members: &[Vec<Node<Commands>>], group: usize, command: &str) -> usize {
    for asked in (0..members.len()).cycle() {
        match members[asked][group]
            .propose_anywhere(command.to_owned().into())
            .await
        {
            Ok(applied) => return applied.response,
            Err(failed) if failed.is_retryable() => {
                tokio::time::sleep(Duration::from_millis(5)).await
            }
            Err(failed) => panic!("{failed}"),
        }
    }
    unreachable!("the members repeat")
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_are_apart_and_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    for start_number in 1..=2 {
        let members = start(directory.path());
        for (group, node) in members[0].iter().enumerate() {
            let command = format!("{group}/{start_number}");
            assert_eq!(propose(&members, group, &command).await, start_number);
            let read = node.read(ReadLevel::Anywhere, |commands, _| commands.0.clone());
            let expected = (1..=start_number).map(|start| format!("{group}/{start}"));
            let expected: Vec<_> = expected.map(Bytes::from).collect();
            assert_eq!(read.await.unwrap(), expected);
        }
        for node in members.iter().flatten() {
            node.shutdown().await.unwrap();
        }
    }
}
