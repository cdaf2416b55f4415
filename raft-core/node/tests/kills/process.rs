//! The process that is killed.

use std::net::TcpListener;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, io, thread};

use quorate_raft_node::NodeId;
use quorate_test_kit::{Process, this_test};
use tokio::runtime::Runtime;

use super::files::Files;
use super::ledger::Ledger;
use super::{Addresses, KILLED};

// The environment of the process.
const PLACE: &str = "QUORATE_KILLED_PLACE";
/// Such as `1=127.0.0.1:4000 2=127.0.0.1:4001`.
const ADDRESSES: &str = "QUORATE_KILLED_ADDRESSES";
const INSTALLS: &str = "QUORATE_KILLED_INSTALLS";

/// Starts a process that runs [`member`]. Unless it `installs` copies of the state, it stops in the
/// middle of that.
pub(super) fn start(
    place: &Path,
    listener: &TcpListener,
    addresses: &Addresses,
    installs: bool,
) -> Process {
    let addresses = addresses.iter();
    let addresses = addresses.map(|(id, address)| format!("{}={address}", id.0));
    Process::start(
        this_test("kills::process::member")
            .env(PLACE, place)
            .env(ADDRESSES, addresses.collect::<Vec<_>>().join(" "))
            .env(INSTALLS, installs.to_string())
            // The process inherits the listener, so that no other program can take its port between
            // two starts.
            .stdin(OwnedFd::from(listener.try_clone().unwrap()))
            .stdout(Stdio::null()),
    )
}

#[test]
#[ignore = "the body of a child process"]
fn member() {
    let place = PathBuf::from(env::var_os(PLACE).unwrap());
    let addresses = env::var(ADDRESSES).unwrap();
    let addresses = addresses.split(' ').map(|member| {
        let (id, address) = member.split_once('=').unwrap();
        (NodeId(id.parse().unwrap()), address.to_owned())
    });
    let addresses = addresses.collect();
    let listener = io::stdin().as_fd().try_clone_to_owned().unwrap();
    let installs = env::var(INSTALLS).unwrap() == "true";
    let before = Files::of(&place);
    let watched = place.clone();
    let open = move |state: &Path| {
        // A start can open the old state more than once, so only the files reveal an installation.
        while !installs && Files::of(&watched).states() != before.states() {
            thread::park();
        }
        Ledger::open(state)
    };
    Runtime::new().unwrap().block_on(async {
        let node = super::start(KILLED, &place, &listener.into(), &addresses, open).await;
        panic!("{:?}", node.failed().await);
    });
}
