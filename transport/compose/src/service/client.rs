//! Clients with real clocks and sockets.

use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use quorate_clocks::{SystemClock, random_seed};
use quorate_idempotency::SessionId;
use quorate_transport::{Lane, Refused, Transmit, Transport, Waiter};

use super::app::{Action, Answer};
use super::protocol::{Call, Numbered, Packet, Reply};
use super::udp::Udp;
use super::{Members, Result};

pub const RETRY_AFTER: Duration = Duration::from_millis(250);

/// Runs one action after another in a client session. The service stores only the last answer.
///
/// [Close](Self::close) it, or its session takes room until it has been idle for an hour.
pub struct Client {
    connection: Connection,
    session: SessionId,
    sequence: u64,
}

impl Client {
    pub fn open(mut connection: Connection) -> Result<Self> {
        match connection.call(&Call::Open)?.answer {
            Answer::Opened(session) => Ok(Self {
                connection,
                session,
                sequence: 0,
            }),
            other => Err(format!("cannot open a client session: {other}").into()),
        }
    }

    /// Runs the action once. After an error or [`Answer::Failed`], the next call is a retry: the
    /// same action does not run twice, and another action fails if the first one has run.
    ///
    /// After [`Answer::SessionEnded`], this client runs nothing. Open another one.
    pub fn run(&mut self, action: Action) -> Result<Reply> {
        let reply = self.connection.call(&Call::RunNumbered(Numbered {
            session: self.session,
            sequence: self.sequence,
            action,
        }))?;
        if !matches!(reply.answer, Answer::Failed(_)) {
            self.sequence += 1;
        }
        Ok(reply)
    }

    /// Frees the session. No delayed request of this client runs afterwards.
    pub fn close(mut self) -> Result<()> {
        self.connection.call(&Call::Close(self.session)).map(drop)
    }
}

pub struct Connection {
    members: Members,
    transport: Udp<Packet>,
    timeout: Duration,
}

impl Connection {
    /// Each call fails after `timeout`.
    pub fn new(members: Members, timeout: Duration) -> Result<Self> {
        let is_local = members.values().all(|address| address.ip().is_loopback());
        let socket = match members.values().next() {
            Some(member) if is_local => UdpSocket::bind((member.ip(), 0))?,
            _ if members.values().any(SocketAddr::is_ipv6) => UdpSocket::bind("[::]:0")?,
            _ => UdpSocket::bind("0.0.0.0:0")?,
        };
        Ok(Self {
            transport: Udp::new(socket, members.clone())?,
            members,
            timeout,
        })
    }

    /// Sends a call to all members, and repeats it until one of them answers.
    pub fn call(&mut self, call: &Call) -> Result<Reply> {
        // Replies to earlier calls on this port may still arrive.
        let number = random_seed();
        let timeout = self.timeout;
        let clock = SystemClock::new();
        let deadline = clock.now() + timeout;
        let mut waiter = Waiter::new();
        while clock.now() < deadline {
            for &to in self.members.keys() {
                let message = Packet::Call(number, call.clone());
                let lane = Lane::Log;
                let sent = self.transport.send(Transmit { to, lane, message });
                if let Err(Refused::TooLarge(_)) = sent {
                    return Err("the request does not fit a datagram".into());
                }
            }
            let retry = clock.now() + RETRY_AFTER;
            while let Some(got) = waiter.recv_timeout(&mut self.transport, retry.since(clock.now()))
            {
                if let Packet::Reply(answered, reply) = got.message
                    && answered == number
                {
                    return Ok(reply);
                }
            }
        }
        Err(
            format!("no answer in {timeout:?}; the call may have run, so repeat it unchanged")
                .into(),
        )
    }
}
