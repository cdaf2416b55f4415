//! A host with version 2 of the shared log keeps opening. Its directory is in `format-2`, and never
//! changes.
//!
//! The host has founded each group with the first of its [`commands`] as the state, and has then
//! applied the others. The log was compacted after the groups 1 to 3 were founded, so only its
//! snapshot has their metadata. The later metadata is in its entries.

use super::*;

fn open(directory: &Path, tune: fn(&mut HostOptions)) -> Host {
    let mut options = HostOptions::new(ID);
    short_timeouts(&mut options.groups.raft);
    tune(&mut options);
    Host::open(directory, options, Memory::mesh([ID], 64).remove(0)).unwrap()
}

/// The host has removed its group 9. Group 5 has only metadata.
#[tokio::test]
async fn a_host_keeps_first_states_and_metadata() {
    let directory = copy_of("format-2/host");
    // The groups were saved in term 3. The second start reads what the first has written.
    for term in 4..6 {
        let host = open(directory.path(), |_| {});
        assert_eq!(host.groups(), [1, 2, 3, 4, 5].map(GroupId));
        let metadata = [1, 2, 3, 4, 5].map(|group| host.metadata(GroupId(group)).unwrap());
        assert_eq!(metadata, ["one", "", "three, replaced", "four", "five"]);
        assert!(host.has_removed(GroupId(9)).unwrap());

        for (group, first) in [(1, IN_A_FILE), (2, "in the log"), (4, "founded late")] {
            let node = host.group(GroupId(group), [], Text::default()).unwrap();
            let lines = |state: &Text| state.text.lines().map(str::to_owned).collect();
            assert_eq!(read(&node, term, lines).await, commands(first));
        }
        let node = host.group(GroupId(3), [], durable()).unwrap();
        let lines = read(&node, term, |state| state.lines.clone()).await;
        assert_eq!(lines, commands("on disk"));
        host.shutdown().await;
    }
}

/// Elects the only member for `term`, and reads its state.
async fn read<S: Replicated>(
    node: &Node<S>,
    term: u64,
    lines: fn(&S::View) -> Vec<String>,
) -> Vec<String> {
    elect(node).await;
    let status = node.fresh_status().await.unwrap().raft;
    assert_eq!(status.term.0, term);
    assert_eq!(status.membership.to_string(), "voters n1");
    let lines = node.read(ReadLevel::Linearizable, move |state, _| lines(state));
    soon("a read", lines).await.unwrap()
}
