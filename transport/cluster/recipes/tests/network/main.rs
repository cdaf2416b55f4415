//! Clusters of real processes must recover from network trouble.
//!
//! Each scene of `scenes.rs` runs against each [`Subject`], on two kinds of [`Network`]. The scenes
//! print how long the recovery took, but only wait for conditions. `tolerance.rs` has troubles that
//! the service must report or tolerate.
//!
//! | variable | effect |
//! |---|---|
//! | `SCENES` | runs only the scenes whose title contains this text, such as `Service, slow` |
//! | `SCENES_SERVICE` | the path of another build of `quorate`, which then runs the service |
#![cfg(target_os = "linux")]
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts programs, opens sockets and waits"
)]

mod cluster;
mod loopback;
mod namespaces;
mod programs;
mod scenes;
mod tolerance;

use std::ffi::OsStr;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use cluster::Cluster;
use loopback::Loopback;
use namespaces::Namespaces;

/// A machine. The member with the id 1 runs on host 1, whose name is `n1.test`.
type Host = u8;
const CLIENT: Host = 0;
const MEMBERS: [Host; 3] = [1, 2, 3];
const HOSTS: [Host; 4] = [CLIENT, 1, 2, 3];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Subject {
    Service,
    MemberOnTcp,
    /// On `Connections`, without any socket option.
    MemberOnStreams,
}

/// Connects the hosts of one cluster. It loses data silently, without a reset or an ICMP error.
///
/// Its resolver reads the cluster's folder. The file `n1.test` has the address of that name. The
/// file `slow` delays lookups by 5 s, and the file `dead` lets them fail late. The resolver creates
/// the file `hindered` when either has happened.
trait Network {
    /// Runs a program on `host`.
    fn command(&self, host: Host, program: &OsStr) -> Command;
    /// Where a member listens for Raft and for HTTP.
    fn listen(&self, member: Host) -> [SocketAddr; 2];
    /// Drops everything that the first host of a pair sends to the second.
    fn cut(&self, pairs: &[(Host, Host)]);
    /// Ends the cut of these pairs.
    fn repair(&self, pairs: &[(Host, Host)]);
    /// Drops everything on the open connections, and returns their number. New ones work.
    fn forget_flows(&self) -> usize;
    /// Gives each member a new address. The old addresses become silent.
    fn change_addresses(&self);
    /// The number of connections that the hosts have begun.
    fn dialed(&self) -> usize;
    /// The length of a partition, and of the observation of a healthy cluster.
    fn long_time(&self) -> Duration;
}

/// Sets the address of a member's name. A concurrent lookup gets the old or the new one.
fn publish(folder: &Path, member: Host, address: Ipv4Addr) {
    let draft = folder.join("record");
    fs::write(&draft, address.to_string()).unwrap();
    fs::rename(draft, folder.join(format!("n{member}.test"))).unwrap();
}

/// The scenes mostly wait, so several run at once, each with a cluster of its own. All of them
/// together would starve each other of processor time.
fn run_scenes(at_once: usize, network: &(dyn Fn(&Path) -> Box<dyn Network> + Sync)) {
    let chosen = env::var("SCENES").unwrap_or_default();
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (name, scene) in scenes::ALL {
            for subject in [
                Subject::Service,
                Subject::MemberOnTcp,
                Subject::MemberOnStreams,
            ] {
                let title = format!("{subject:?}, {name}");
                if !title.contains(&chosen) {
                    continue;
                }
                let thread = thread::Builder::new().name(title.clone());
                let run = move || {
                    let mut cluster = Cluster::start(subject, network);
                    let measured = scene(&mut cluster);
                    cluster.write();
                    cluster.await_all_writes_everywhere();
                    println!("{title}: {measured}");
                };
                threads.push(thread.spawn_scoped(scope, run).unwrap());
                while threads.iter().filter(|it| !it.is_finished()).count() >= at_once {
                    thread::sleep(Duration::from_millis(100));
                }
            }
        }
        assert!(!threads.is_empty(), "no scene's title contains {chosen:?}");
    });
}

#[test]
#[ignore = "slow"]
fn clusters_recover_on_loopback() {
    let folder = tempfile::tempdir().unwrap();
    let resolver = folder.path().join("resolver.so");
    let mut cc = Command::new("cc");
    cc.args(["-shared", "-fPIC", "tests/network/resolver.c", "-o"]);
    assert!(cc.arg(&resolver).status().unwrap().success());
    run_scenes(3, &|folder| Box::new(Loopback::new(folder, &resolver)));
}

#[test]
#[ignore = "needs root and iproute2: `.ci/long network_trouble` runs it"]
fn clusters_recover_in_namespaces() {
    run_scenes(7, &|folder| Box::new(Namespaces::new(folder)));
}
