//! A member and a client with real clocks, files and sockets.

use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::path::Path;
use std::time::Duration;

use quorate_clocks::{NodeId, SystemClock, random_seed};
use quorate_raft_core::Raft;
use quorate_raft_log::{Log, LogOptions};
use quorate_transport::{Lane, Refused, Transmit, Transport, Waiter};

use super::Result;
use super::protocol::{Call, Packet, Reply};
use super::replica::{Replica, config};
use super::udp::Udp;

pub type Members = BTreeMap<NodeId, SocketAddr>;

pub const RETRY_AFTER: Duration = Duration::from_millis(250);
/// At most this many packets share one fsync.
const BATCH: usize = 256;

/// Runs a member until it fails. Killing the process is a safe way to stop it.
pub fn serve(id: NodeId, mut members: Members, directory: &Path) -> Result<()> {
    let config = config(id, members.keys().copied());
    let address = members.remove(&id).ok_or("this id is not a member")?;
    let socket = UdpSocket::bind(address).map_err(|why| format!("cannot bind {address}: {why}"))?;
    let transport = Udp::new(socket, members)?;
    let (log, opened) = Log::open(directory, LogOptions::default())?;
    let clock = SystemClock::new();
    let raft = Raft::start(config, opened.recovered, clock.now())?;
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

/// Sends a call to all members, and repeats it until one of them answers.
pub fn call(members: &Members, call: &Call, timeout: Duration) -> Result<Reply> {
    let is_local = members.values().all(|address| address.ip().is_loopback());
    let socket = match members.values().next() {
        Some(member) if is_local => UdpSocket::bind((member.ip(), 0))?,
        _ if members.values().any(SocketAddr::is_ipv6) => UdpSocket::bind("[::]:0")?,
        _ => UdpSocket::bind("0.0.0.0:0")?,
    };
    let mut transport = Udp::new(socket, members.clone())?;
    // An earlier client on this port may still get replies.
    let number = random_seed();
    let clock = SystemClock::new();
    let deadline = clock.now() + timeout;
    while clock.now() < deadline {
        for &to in members.keys() {
            let message = Packet::Call(number, call.clone());
            let lane = Lane::Log;
            if let Err(Refused::TooLarge(_)) = transport.send(Transmit { to, lane, message }) {
                return Err("the request does not fit a datagram".into());
            }
        }
        if let Some(received) = Waiter::new().recv_timeout(&mut transport, RETRY_AFTER)
            && let Packet::Reply(answered, reply) = received.message
            && answered == number
        {
            return Ok(reply);
        }
    }
    Err(format!("no answer in {timeout:?}; the call may have run, so repeat it unchanged").into())
}
