//! A member with real clocks, files and sockets.

use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

use quorate_clocks::{NodeId, SystemClock};
use quorate_raft_core::Raft;
use quorate_raft_log::{Log, LogOptions};
use quorate_transport::{TrustedNetwork, Waiter};

use super::replica::{Replica, config};
use super::udp::Udp;
use super::{Members, Result};

/// At most this many packets share one fsync.
const BATCH: usize = 256;

/// Runs a member until it fails. Killing the process is a safe way to stop it.
pub fn serve(
    id: NodeId,
    mut members: Members,
    directory: &Path,
    trusted: TrustedNetwork,
) -> Result<()> {
    let config = config(id, members.keys().copied());
    let address = members.remove(&id).ok_or("this id is not a member")?;
    if !TrustedNetwork::permits(trusted.raft, address.ip()) {
        return Err(format!(
            "refusing to listen on {address}, because anybody who reaches the port could read and \
             change the data. Replace `Udp` with a transport that has TLS, such as quorate-tcp. If \
             something else protects the port, set QUORATE_TRUSTED_NETWORK=raft instead"
        )
        .into());
    }
    let socket = UdpSocket::bind(address).map_err(|why| format!("cannot bind {address}: {why}"))?;
    let transport = Udp::new(socket, members)?;
    let (mut log, opened) = Log::open(directory, LogOptions::default())?;
    let clock = SystemClock::new();
    let identity = log.claim_identity(&config)?;
    let raft = Raft::start(config, opened.recovered, identity, clock.now())?;
    let mut replica = Replica::new(raft, log, opened.snapshot, transport, clock.now())?;
    println!("{id} listens on {address}");
    let mut waiter = Waiter::new();
    loop {
        for note in replica.step(clock.now(), SystemClock::wall())? {
            println!("{note}");
        }
        let mut timeout = replica.deadline().since(clock.now());
        for _ in 0..BATCH {
            let Some(received) = waiter.recv_timeout(&mut replica.transport, timeout) else {
                break;
            };
            replica.receive(received, clock.now(), SystemClock::wall());
            timeout = Duration::ZERO;
        }
    }
}
