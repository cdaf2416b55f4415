//! Three members in processes of their own, which talk over TCP.
#![allow(clippy::disallowed_methods, reason = "reads the environment")]

use std::env;
use std::iter::from_fn;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use quorate_paxos_node::NodeId;
use quorate_test_kit::{Process, block_for, free_address, this_test};

const MEMBER: &str = "QUORATE_PAXOS_MEMBER";

/// Where the members listen, and where they keep their files.
#[derive(Clone)]
pub(crate) struct Places {
    pub(crate) addresses: [SocketAddr; 3],
    pub(crate) directory: PathBuf,
}

impl Places {
    pub(crate) fn new(directory: &Path) -> Self {
        Self {
            addresses: [(); 3].map(|()| free_address()),
            directory: directory.into(),
        }
    }

    /// Runs the ignored `test` as member `id`. The test begins with [`Self::of_this_process`].
    pub(crate) fn start(&self, test: &str, id: u64) -> Process {
        let [one, two, three] = self.addresses;
        let directory = self.directory.display();
        let member = format!("{id} {one} {two} {three} {directory}");
        Process::start(this_test(test).env(MEMBER, member).stdout(Stdio::piped()))
    }

    pub(crate) fn of_this_process() -> (NodeId, Self) {
        let member = env::var(MEMBER).expect("another test sets it");
        let [id, one, two, three, directory] = member.splitn(5, ' ').collect::<Vec<_>>()[..] else {
            panic!("{member}");
        };
        let places = Self {
            addresses: [one, two, three].map(|address| address.parse().unwrap()),
            directory: directory.into(),
        };
        (NodeId(id.parse().unwrap()), places)
    }
}

/// Waits until the member prints a line with `text`, and returns what follows it.
pub(crate) fn says(member: &mut Process, text: &str) -> String {
    block_for(&format!("a line with {text:?}"), || {
        assert_eq!(member.status(), None, "the member ended before {text:?}");
        from_fn(|| member.try_line()).find_map(|line| Some(line.split_once(text)?.1.to_owned()))
    })
}
