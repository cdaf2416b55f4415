//! A transport wrapper that keeps a readable trace.

use alloc::collections::VecDeque;
use alloc::string::String;
use core::fmt;
use core::task::{Context, Poll};

use quorate_clocks::NodeId;
use quorate_clocks::internal;

use crate::{Guarantees, Lane, Received, Refused, Transmit, Transport};

/// Keeps a trace of the last messages that pass through a transport.
///
/// Print it when a test fails: most failures need several messages to build up, and the last one
/// alone does not explain them.
///
/// **Guarantees:** those of the wrapped transport. Messages are not changed or delayed. The memory
/// is bounded: [`Recorded::new`] sets the number of records, and each keeps at most 256 bytes of a
/// message's `Debug` text.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_transport::{Lane, Memory, Recorded, Transmit, Transport};
///
/// let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 1).into_iter();
/// let mut one = Recorded::new(mesh.next().unwrap(), 100);
/// for number in 1..=2 {
///     let _ = one.send(Transmit { to: NodeId(2), lane: Lane::Log, message: number });
/// }
/// assert_eq!(
///     one.trace().to_string(),
///     "#1 log to n2: 1\n\
///      #2 log to n2 refused, its queue is full: 2\n",
/// );
/// ```
pub struct Recorded<T> {
    inner: T,
    trace: Trace,
}

impl<T> Recorded<T> {
    /// Keeps the last `records` records, but at least one.
    pub fn new(inner: T, records: usize) -> Self {
        Self {
            inner,
            trace: Trace {
                capacity: records.max(1),
                records: VecDeque::new(),
                forgotten: 0,
            },
        }
    }

    /// Returns the trace. Its `Display` prints one line for each record.
    pub const fn trace(&self) -> &Trace {
        &self.trace
    }

    /// Returns the wrapped transport.
    pub const fn inner(&self) -> &T {
        &self.inner
    }

    /// Returns the wrapped transport and drops the trace.
    pub fn into_inner(self) -> T {
        self.inner
    }
}

impl<T: Transport<Message: fmt::Debug>> Transport for Recorded<T> {
    type Message = T::Message;

    const GUARANTEES: Guarantees = T::GUARANTEES;

    crate::forward_to!(inner, except poll_close);

    fn send(&mut self, transmit: Transmit<T::Message>) -> Result<(), Refused<T::Message>> {
        let to = transmit.to;
        let lane = transmit.lane;
        // `send` consumes the message.
        let text = excerpt(&transmit.message);
        let result = self.inner.send(transmit);
        let why = match &result {
            Ok(()) => {
                self.trace.add(Happening::Sent { to, lane }, text);
                return result;
            }
            Err(Refused::Full(_)) => "its queue is full",
            Err(Refused::TooLarge(_)) => "it is larger than a frame",
            Err(Refused::Unreachable(_)) => "the peer cannot be reached",
            Err(Refused::UnknownPeer(_)) => "there is no such peer",
            Err(Refused::Unsupported(_)) => "the peer runs an older version",
        };
        self.trace.add(Happening::Refused { to, lane, why }, text);
        result
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<T::Message>> {
        let polled = self.inner.poll_recv(cx);
        if let Poll::Ready(Received { from, message }) = &polled {
            let happening = Happening::Received { from: *from };
            self.trace.add(happening, excerpt(message));
        }
        polled
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let polled = self.inner.poll_close(cx);
        if polled.is_ready() {
            self.trace.add(Happening::Closed, String::new());
        }
        polled
    }
}

impl<T: fmt::Debug> fmt::Debug for Recorded<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorded")
            .field("inner", &self.inner)
            .field("records", &self.trace.records.len())
            .finish_non_exhaustive()
    }
}

/// The last records of a [`Recorded`] transport.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_transport::{Happening, Lane, Memory, Recorded, Transmit, Transport};
///
/// let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 4).into_iter();
/// let mut one = Recorded::new(mesh.next().unwrap(), 1);
/// for number in 1..=2 {
///     let _ = one.send(Transmit { to: NodeId(2), lane: Lane::Log, message: number });
/// }
/// // The trace has room for one record.
/// assert_eq!(one.trace().forgotten(), 1);
/// let last = one.trace().records().next().unwrap();
/// assert_eq!(last.happening, Happening::Sent { to: NodeId(2), lane: Lane::Log });
/// assert_eq!((last.number, last.message.as_str()), (2, "2"));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Trace {
    capacity: usize,
    records: VecDeque<Record>,
    forgotten: u64,
}

impl Trace {
    /// The records, oldest first.
    pub fn records(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// The number of records that were dropped to make room for later ones.
    pub const fn forgotten(&self) -> u64 {
        self.forgotten
    }

    fn add(&mut self, happening: Happening, message: String) {
        if self.records.len() >= self.capacity {
            self.records.pop_front();
            self.forgotten += 1;
        }
        self.records.push_back(Record {
            number: self.forgotten + self.records.len() as u64 + 1,
            happening,
            message,
        });
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.forgotten > 0 {
            writeln!(f, "({} earlier ones are forgotten)", self.forgotten)?;
        }
        for record in &self.records {
            writeln!(f, "{record}")?;
        }
        Ok(())
    }
}

/// One entry of a [`Trace`].
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_transport::{Happening, Record};
///
/// let happening = Happening::Received { from: NodeId(3) };
/// let record = Record { number: 7, happening, message: "Ping".to_owned() };
/// assert_eq!(record.to_string(), "#7 from n3: Ping");
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Record {
    /// Counts all records of the trace, from 1.
    pub number: u64,
    /// What happened.
    pub happening: Happening,
    /// The message's `Debug` text, cut after 256 bytes. Empty if there was no message.
    pub message: String,
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            number,
            happening,
            message,
        } = self;
        match happening {
            Happening::Sent { to, lane } => write!(f, "#{number} {lane} to {to}: {message}"),
            Happening::Refused { to, lane, why } => {
                write!(f, "#{number} {lane} to {to} refused, {why}: {message}")
            }
            Happening::Received { from } => write!(f, "#{number} from {from}: {message}"),
            Happening::Closed => write!(f, "#{number} closed"),
        }
    }
}

/// What happened to a message or to the transport.
///
/// ```
/// use quorate_transport::Happening;
///
/// assert_ne!(Happening::Closed, Happening::Received { from: quorate_clocks::NodeId(1) });
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Happening {
    /// The transport accepted a message.
    Sent { to: NodeId, lane: Lane },
    /// The transport refused a message.
    Refused {
        to: NodeId,
        lane: Lane,
        why: &'static str,
    },
    /// A message arrived.
    Received { from: NodeId },
    /// The transport has closed.
    Closed,
}

/// The longest excerpt of a message.
const TEXT_BYTES: usize = 256;

/// Formats a message, and stops when the excerpt is full.
fn excerpt(message: &impl fmt::Debug) -> String {
    internal::excerpt(TEXT_BYTES, char::len_utf8, |to| write!(to, "{message:?}"))
}
