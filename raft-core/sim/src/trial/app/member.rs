//! What each simulated computer runs: a [`Member`], with the callers that use it.

use core::any::Any;
use core::borrow::Borrow;
use core::cell::RefCell;
use core::future::pending;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft::seam::{self, Alone, Boxed, SessionLimits, World};
use quorate_raft::{Client, Error, Fault, Member, ReadLevel, Settings, Stored};
use quorate_raft_core::{Index, Position};
use quorate_raft_node::env::Task;
use quorate_raft_node::{Message, NodeStatus};

use super::on_files;
use crate::real::{Computer, Network, Ports};
use crate::trial::Random;
use crate::trial::board::{Handle, News, attempt, tell, with};
use crate::trial::instance::Response;
use crate::trial::members::{exit, log_options, tune};
use crate::trial::state::State;

/// The timeouts of writes and reads. The first ends before the caller gives up.
const TIMEOUTS: [Duration; 2] = [Duration::from_millis(400), Duration::from_secs(5)];

/// Runs a member until it fails. `R` is the type `A` of the user, or has it inside.
pub(super) fn serve<A, R>(
    computer: Computer,
    network: Network<Message>,
    ports: Ports,
    members: u64,
) -> Task
where
    A: Stored,
    R: Stored<Command = A::Command, Response = A::Response> + Borrow<A>,
{
    Box::pin(async move {
        let (settings, world) = prepare(&computer, &ports, members);
        let member = match seam::start::<R>(&settings, world, network.open()) {
            Ok(member) => member,
            Err(error) => return end(&computer, &error),
        };
        ports.serve(&computer, seam::answerer(&member));
        computer.spawn(follow::<A, R>(computer.clone(), member.clone()));
        let started = Started {
            member: member.clone(),
            computer: computer.clone(),
            ports,
            members,
            client: RefCell::new(None),
            state: |state: &R| -> &dyn Any { Borrow::<A>::borrow(state) },
        };
        with(|board| board.nodes.insert(computer.id(), Box::new(started)));
        if let Err(error) = member.run_until(pending::<()>()).await {
            end(&computer, &error);
        }
    })
}

fn prepare(computer: &Computer, ports: &Ports, members: u64) -> (Settings, World) {
    let id = computer.id();
    let mut settings = Settings::new(id, on_files::directory(id), Ports::address(id));
    let founders = (1..=members).map(NodeId);
    settings.founders = founders.map(|id| (id, Ports::address(id))).collect();
    settings.timeout = TIMEOUTS[computer.below(2) as usize];
    settings.tune(tune);
    let link = ports.link(computer, settings.timeout);
    let world = World {
        env: link.env,
        calls: link.calls,
        log: log_options(),
        sessions: SessionLimits::default(),
        sync_every_bytes: [200, 1 << 20][computer.below(2) as usize],
    };
    with(|board| board.computers.insert(id, computer.clone()));
    (settings, world)
}

/// The member calls the user's code itself, so its error says whether that code has failed.
fn end(computer: &Computer, error: &Error) {
    let is_injected = computer.is_dead() || computer.has_failed_io() || computer.was_full();
    let is_users = match error {
        Error::Fault(Fault::Panicked { thread, .. }) => *thread == "apply",
        Error::Fault(Fault::State { .. } | Fault::Restore { .. }) | Error::Start(_) => !is_injected,
        _ => false,
    };
    if is_users {
        tell(News::Failed(format!("stops: {}: {error}", computer.id())));
    }
    exit(computer, error);
}

/// Shows the member's responses, and its state if that is in memory. The other members must have
/// the same.
async fn follow<A: Stored, R: Stored<Response = A::Response> + Borrow<A>>(
    computer: Computer,
    member: Member<R>,
) {
    let id = computer.id();
    loop {
        if let Ok(((), mut changes)) = member.changes(|_| ()).await {
            while let Some((index, response)) = changes.next().await.map(|change| {
                let response = Alone::<A>::response_bytes(&change.response);
                (change.index, response.unwrap_or_default())
            }) {
                tell(News::Responded(id, index, response.into()));
                if A::IN_MEMORY.is_some() {
                    let read = member.read(ReadLevel::Local, move |state, at| {
                        show(id, at.applied, Alone::<A>::snapshot_of(state.borrow()));
                    });
                    // A later read shows the state.
                    let _ = read.await;
                }
            }
        }
        computer.sleep(Duration::from_millis(10)).await;
    }
}

fn show(id: NodeId, index: Index, snapshot: Result<Bytes, String>) {
    let position = Position {
        index,
        ..Position::ZERO
    };
    tell(match snapshot {
        Ok(snapshot) => News::Reached(
            id,
            State {
                position,
                digest: None,
                snapshot,
            },
        ),
        Err(error) => News::Failed(format!("snapshot: cannot write it: {error}")),
    });
}

struct Started<R> {
    member: Member<R>,
    computer: Computer,
    ports: Ports,
    members: u64,
    /// It runs outside, and asks this member first.
    client: RefCell<Option<Client<R>>>,
    /// Returns the user's type.
    state: fn(&R) -> &dyn Any,
}

impl<R: Stored> Handle for Started<R> {
    fn runs_with(&self, is_meant: &dyn Fn(&NodeStatus) -> bool) -> bool {
        !self.computer.is_dead() && is_meant(&self.member.status())
    }

    fn status(&self) -> NodeStatus {
        self.member.status()
    }

    fn send(&self, request: usize, command: Option<Bytes>, outside: &Computer) {
        let member = self.member.clone();
        let Some(command) = command else {
            let state = self.state;
            return self.computer.spawn(async move {
                let view = move |app: &R, _| look(request, state(app));
                tell(match member.read(ReadLevel::Linearizable, view).await {
                    Ok(()) => News::Read(request),
                    Err(_) => News::Refused(request),
                });
            });
        };
        let command = Alone::<R>::decode(&command).expect("it was read when it was encoded");
        let erase = |response| Box::new(response) as Response;
        if outside.below(2) == 0 {
            let write = async move { member.write(command).await.map(erase) };
            return call(&self.computer, request, Box::pin(write));
        }
        let mut client = self.client.borrow_mut();
        // The client restarts.
        client.take_if(|_| outside.below(4) == 0);
        let client = client.get_or_insert_with(|| {
            let first = self.computer.id().0;
            let ids = (first..=self.members).chain(1..first).map(NodeId);
            let timeout = TIMEOUTS[outside.below(2) as usize];
            seam::client(
                ids.map(Ports::address).collect(),
                self.ports.link(outside, timeout),
            )
        });
        let client = client.clone();
        let write = async move { client.write(command).await.map(erase) };
        call(outside, request, Box::pin(write));
    }
}

/// Keeps the output of a read until the member has confirmed the read.
fn look(request: usize, state: &dyn Any) {
    // An error has failed the run.
    let _ = attempt(|board| {
        let look = board.app.as_ref().and_then(|app| app.look.as_ref());
        let look = look.ok_or("call `AppTrial::read`: an input has no command")?;
        let output = look(state, &mut Random::of_input(board.draws, request as u64));
        board.outputs.insert(request, output);
        Ok(())
    });
}

fn call(computer: &Computer, request: usize, write: Boxed<'static, Result<Response, Error>>) {
    let is_dropped = !computer.is_calm() && computer.below(16) == 0;
    let patience = if is_dropped {
        computer.up_to(Duration::from_millis(20))
    } else {
        2 * TIMEOUTS[1]
    };
    let own = computer.clone();
    computer.spawn(async move {
        match own.timeout(patience, write).await {
            Some(Ok(response)) => tell(News::Applied(request, response)),
            // The caller waits until it gives up.
            None | Some(Err(Error::Unknown(_) | Error::ResponseLost(_))) => {}
            Some(Err(error @ Error::Refused(_))) => tell(News::Failed(format!("command: {error}"))),
            Some(Err(_)) => tell(News::Refused(request)),
        }
    });
}
