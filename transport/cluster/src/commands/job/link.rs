//! The socket between the wrapper and the watchdog. Each message is a line of JSON.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};

/// From the wrapper. Deadlines are nanoseconds of [`now`](super::now), so a message that is late
/// extends nothing.
#[derive(Deserialize, Serialize)]
pub(super) enum Order {
    Start {
        lease: String,
        deadline: u64,
        grace: Duration,
    },
    Deadline(u64),
    Signal(i32),
}

/// From the watchdog.
#[derive(Deserialize, Serialize)]
pub(super) enum Report {
    /// With the process id of the command.
    Started(i32),
    /// With the number of the signal.
    Stopped(i32),
    Continued,
    /// The command has ended, maybe by a signal. Other processes of the job may still run.
    /// The flag says that it had the terminal.
    Exited(Option<i32>, bool),
    Ended(End),
}

/// How a job has ended.
#[derive(Deserialize, Serialize)]
pub(crate) enum End {
    /// All processes have ended before the deadline. The code is that of the command, or 128 and
    /// the number of its signal.
    Exited(u8),
    /// The deadline has passed, and all processes have ended.
    Overdue,
    /// The code is 127 if the command does not exist, and otherwise 126.
    NotStarted { code: u8, why: String },
    /// The watchdog has died, and the job got SIGKILL.
    Unwatched,
}

pub(super) struct Link(Lines<BufReader<tokio::net::UnixStream>>);

impl Link {
    pub(super) fn new(socket: UnixStream) -> io::Result<Self> {
        socket.set_nonblocking(true)?;
        let socket = tokio::net::UnixStream::from_std(socket)?;
        Ok(Self(BufReader::new(socket).lines()))
    }

    /// Never blocks: drops the message if the other process has ended, or has left hundreds of
    /// messages unread.
    pub(super) fn send(&mut self, message: &impl Serialize) {
        // Cannot fail: the messages have only text and numbers.
        let line = serde_json::to_string(message).unwrap_or_default() + "\n";
        let _ = rustix::io::write(self.0.get_ref().get_ref(), line.as_bytes());
    }

    /// `None` if the other process has ended. It may be cancelled.
    pub(super) async fn receive<T: DeserializeOwned>(&mut self) -> Option<T> {
        serde_json::from_str(&self.0.next_line().await.ok()??).ok()
    }
}

/// Passes the standard input of this process on. That of the watchdog is the socket.
pub(super) fn send_stdin(socket: &UnixStream) -> io::Result<()> {
    let stdin = io::stdin();
    let files = [stdin.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(
        socket,
        &[IoSlice::new(&[0])],
        &mut control,
        SendFlags::empty(),
    )?;
    Ok(())
}

pub(super) fn receive_stdin(socket: &UnixStream) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(
        socket,
        &mut [IoSliceMut::new(&mut [0])],
        &mut control,
        RecvFlags::empty(),
    )?;
    let file = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut files) => files.next(),
        _ => None,
    });
    // Unlike the original, the copy is closed when the command starts.
    file.ok_or(io::ErrorKind::UnexpectedEof)?.try_clone()
}
