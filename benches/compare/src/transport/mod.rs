//! How fast messages travel to another thread and back over loopback TCP.
//!
//! Each side has its own thread and runtime. A round sends some messages and waits until all have
//! come back. The floors are programs on tokio that echo on one socket, in one task. Quorate's
//! transport also has lanes, bounded queues, handshakes and more than one peer.

mod echoes;
mod quorate;

use std::future::Future;
use std::thread;
use std::time::Duration;

use quorate_measure::{Row, method};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use crate::measure::{System, paired};
use crate::output::Output;
use echoes::{Frames, Messages, WritePerRound};
use quorate::Quorate;

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Runs of each system. An interval needs at least 6
    #[arg(long, default_value_t = 35)]
    runs: usize,
    /// Approximate duration of each run, in milliseconds. Other load on the machine seldom disturbs
    /// short runs
    #[arg(long, default_value_t = 12)]
    millis: u64,
    /// Measure only the tables whose title contains this text
    #[arg(long, default_value = "", hide_default_value = true)]
    only: String,
    /// Measure only Quorate, for a profiler
    #[arg(long)]
    alone: bool,
    #[command(flatten)]
    output: Output,
}

#[derive(Clone, Copy)]
struct Round {
    messages: usize,
    bytes: usize,
}

/// Messages per round, and the size of each in bytes.
const ROUNDS: [(usize, usize); 4] = [(1, 256), (64, 256), (1_024, 256), (16, 64 << 10)];

pub(crate) fn report(arguments: &Arguments) {
    arguments.output.explain(&format!(
        "Messages travel to another thread and back over loopback TCP. A round ends when all its \
         messages are back.\n{}\n\n  \
         quorate                        messages with checksums, lanes and bounded queues\n  \
         floor: bytes, one write        raw bytes, one write per round: the limit of the kernel\n  \
         floor: messages                messages whose length both sides know\n  \
         floor: messages with a CRC-32  the same, with a checksum that both sides compute\n  \
         floor: frames of tokio-util    messages with a length prefix",
        method(arguments.runs)
    ));
    for (messages, bytes) in ROUNDS {
        let round = Round { messages, bytes };
        let title = format!("{messages} x {bytes} bytes per round");
        if !title.contains(&arguments.only) {
            continue;
        }
        let mut systems = vec![
            system("quorate", round, Quorate::start),
            system("floor: bytes, one write", round, WritePerRound::start),
            system("floor: messages", round, Messages::<false>::start),
            system(
                "floor: messages with a CRC-32",
                round,
                Messages::<true>::start,
            ),
            system("floor: frames of tokio-util", round, Frames::start),
        ];
        if arguments.alone {
            systems.truncate(1);
        }
        let span = Duration::from_millis(arguments.millis);
        let summaries = paired(&systems, arguments.runs, span, 1e3);
        arguments.output.show(&Row::new(title, "µs", summaries));
    }
}

/// A connection to a thread that sends all messages back.
trait Echo: Sized + 'static {
    /// Connects to a new [`Responder`], for messages of `bytes` bytes.
    fn start(bytes: usize) -> (Self, Responder);

    /// Sends this many messages and waits until all are back.
    fn round(&mut self, messages: usize) -> impl Future<Output = ()>;
}

/// The thread that sends messages back, and the runtime of the other side. Dropping it stops the
/// thread.
struct Responder {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<thread::JoinHandle<()>>,
    runtime: Runtime,
}

impl Responder {
    fn start<F: Future<Output = ()>>(respond: impl FnOnce() -> F + Send + 'static) -> Self {
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = thread::spawn(move || {
            runtime().block_on(async {
                tokio::select! {
                    _ = stopped => {}
                    () = respond() => {}
                }
            });
        });
        Self {
            stop: Some(stop),
            thread: Some(thread),
            runtime: runtime(),
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take() {
            thread.join().expect("the responder does not panic");
        }
    }
}

fn runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().build().expect("a runtime starts")
}

fn system<E: Echo>(
    name: &str,
    round: Round,
    start: fn(usize) -> (E, Responder),
) -> System<'static> {
    System::new(name, move || {
        let (mut echo, responder) = start(round.bytes);
        move || {
            responder.runtime.block_on(echo.round(round.messages));
            1
        }
    })
}
