//! A program with one [`Node`].

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::{Log, Message, Node, OpenError, StartError};
use quorate_raft_sim::real::{Computer, Network, Program};

use super::book::{Seat, SharedBook};
use super::member::{End, attend, judge_fault, judge_start, squeeze_disk};
use super::settings::Settings;
use super::state::State;

pub(super) const DIRECTORY: &str = "/data/node";

pub(super) struct Nodes<S> {
    pub(super) book: SharedBook,
    pub(super) settings: Arc<Settings>,
    pub(super) state: PhantomData<S>,
}

impl<S: State> Program for Nodes<S> {
    type Message = Message;

    fn start(&mut self, computer: Computer, network: Network<Message>) {
        let seat = Seat {
            computer: computer.clone(),
            book: Arc::clone(&self.book),
            settings: Arc::clone(&self.settings),
            directory: DIRECTORY.into(),
        };
        seat.member(|member| (member.waiting.clear(), member.status.take()));
        computer.spawn(main::<S>(seat, network));
    }

    fn label(&self, message: &Message) -> String {
        quorate_raft_sim::label(message)
    }
}

async fn main<S: State>(seat: Seat, network: Network<Message>) {
    let computer = &seat.computer;
    seat.settings.await_start(computer).await;
    // Whether an earlier node of this process may not have ended yet.
    let mut may_be_locked = false;
    let mut pause = Duration::ZERO;
    loop {
        let end = match open::<S>(&seat, &network) {
            Ok(node) => {
                pause = Duration::ZERO;
                squeeze_disk(&seat);
                // A subscriber, such as that of the metrics, changes when the driver wakes.
                let is_watched = computer.life().seed.is_multiple_of(2);
                let _subscriber = is_watched.then(|| node.subscribe());
                match attend(&node, &seat).await {
                    End::Restart => stop(node, &seat, &mut may_be_locked).await,
                    end => end,
                }
            }
            Err(StartError::Log(OpenError::Locked { .. })) if may_be_locked => {
                computer.count("a node finds its directory locked");
                pause = 2 * pause + Duration::from_micros(20);
                computer.sleep(computer.up_to(pause)).await;
                End::Restart
            }
            Err(error) => judge_start(&seat, &error),
        };
        match end {
            End::Restart => {}
            End::Removed => return computer.retire(computer.id()),
            End::Failed => return computer.exit(),
        }
    }
}

fn open<S: State>(seat: &Seat, network: &Network<Message>) -> Result<Node<S>, StartError> {
    let env = seat.computer.env();
    let settings = &seat.settings;
    let mut options = settings.options_of_start(&seat.computer);
    if seat.member(|member| member.is_founder) == Some(true) {
        options.raft.founders = settings.founders.clone();
    }
    let files = Arc::clone(env.files());
    let (log, opened) = Log::open_in(files, &seat.directory, settings.log.clone())?;
    Node::start_in(
        env,
        options,
        log,
        opened,
        settings.listen(&seat.computer, network),
        S::new(seat),
    )
}

async fn stop<S: State>(node: Node<S>, seat: &Seat, may_be_locked: &mut bool) -> End {
    let computer = &seat.computer;
    let way = computer.below(3) as usize;
    let path = [
        "a node shuts down",
        "the last handle is dropped",
        "the runtime is dropped",
    ][way];
    computer.count(path);
    computer.note(|| path.to_owned());
    *may_be_locked = way > 0;
    match way {
        0 => return judge_fault(seat, node.shutdown().await.err()),
        1 => drop(node),
        _ => computer.drop_runtime(),
    }
    End::Restart
}
