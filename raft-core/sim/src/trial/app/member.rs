//! What each simulated computer runs: a [`Member`], with the callers that use it.

use core::any::{Any, TypeId};
use core::borrow::Borrow;
use core::cell::RefCell;
use core::future::pending;
use core::time::Duration;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft::seam::{self, Alone, Boxed, SessionLimits, World};
use quorate_raft::{Client, Error, Fault, Member, ReadLevel, Settings, Stored};
use quorate_raft_core::{Index, Position};
use quorate_raft_node::env::Task;
use quorate_raft_node::{Message, NodeStatus};
use tokio::sync::oneshot;

use super::on_files::{self, OnFiles};
use crate::real::{Computer, Network, Ports, lock};
use crate::trial::Random;
use crate::trial::board::{Handle, News, Serve, attempt, tell, with};
use crate::trial::instance::Response;
use crate::trial::members::{exit, log_options, tune};
use crate::trial::state::State;

/// The timeouts of writes and reads. The first ends before the caller gives up.
const TIMEOUTS: [Duration; 2] = [Duration::from_millis(400), Duration::from_secs(5)];

/// The longest time for which writes gather into one bundle.
const GATHERING: Duration = Duration::from_millis(60);

/// The process of a member that runs `A`, for callers that have the type `New`.
pub(super) fn process<New: Stored, A: Stored>() -> Serve {
    if A::IN_MEMORY.is_some() {
        serve::<New, A, A>
    } else {
        serve::<New, A, OnFiles<A>>
    }
}

/// Runs a member until it fails. `R` is the type `A` of the user, or has it inside.
fn serve<New, A, R>(
    computer: Computer,
    network: Network<Message>,
    ports: Ports,
    members: u64,
) -> Task
where
    New: Stored,
    A: Stored,
    R: Stored<Command = A::Command, Response = A::Response> + Borrow<A>,
{
    Box::pin(async move {
        let (settings, world) = prepare(&computer, &ports, members);
        let member = match world.start::<R>(settings, network.open(), None).await {
            Ok(member) => member,
            Err(error) => return end(&computer, &error),
        };
        ports.serve(&computer, seam::answerer(&member));
        computer.spawn(follow::<New, A, R>(computer.clone(), member.clone()));
        let started = Started::<New, R> {
            is_old: is_old::<New, A>(),
            member: member.clone(),
            computer: computer.clone(),
            ports,
            members,
            client: RefCell::new(None),
            gathered: Arc::default(),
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
    let handles = with(|board| board.app.as_ref().map(|app| app.handles.clone()));
    settings.handles = handles.unwrap_or_default();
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
async fn follow<New: Stored, A: Stored, R: Stored + Borrow<A>>(
    computer: Computer,
    member: Member<R>,
) {
    let id = computer.id();
    let view = move |state: &R, index| show::<A>(id, index, state.borrow());
    if !is_old::<New, A>() {
        let own = computer.clone();
        let member = member.clone();
        computer.spawn(async move {
            while !Alone::view_upgraded(&member, view).await {
                own.sleep(Duration::from_millis(50)).await;
            }
            with(|board| board.upgrading.remove(&id));
        });
    }
    loop {
        if let Some(mut changes) = Alone::changes_of(&member).await {
            while let Some(news) = changes.next().await.map(|change| {
                let response = Alone::<New>::receive::<R>(&change.response);
                match response.and_then(|response| Alone::<New>::response_bytes(&response)) {
                    Ok(bytes) => News::Responded(id, change.index, bytes.into()),
                    Err(error) => News::Failed(format!("stops: {id}: {error}")),
                }
            }) {
                tell(news);
                // Before the migration, new fields may differ.
                if A::IN_MEMORY.is_some() && !is_old::<New, A>() {
                    Alone::view_upgraded(&member, view).await;
                }
            }
        }
        computer.sleep(Duration::from_millis(10)).await;
    }
}

fn is_old<New: Stored, A: Stored>() -> bool {
    TypeId::of::<New>() != TypeId::of::<A>()
}

fn show<A: Stored>(id: NodeId, index: Index, state: &A) {
    if A::IN_MEMORY.is_none() {
        return;
    }
    let position = Position {
        index,
        ..Position::ZERO
    };
    tell(match Alone::snapshot_of(state) {
        Ok(snapshot) => News::Reached(
            id,
            State {
                position,
                digest: Alone::hash_of(state),
                snapshot,
            },
        ),
        Err(error) => News::Failed(format!("snapshot: cannot write it: {error}")),
    });
}

/// A command, and its caller.
type Gathered = (Bytes, oneshot::Sender<Result<Response, Error>>);

struct Started<New, R> {
    /// The callers do not know the old type, so they reach it only through the client.
    is_old: bool,
    member: Member<R>,
    computer: Computer,
    ports: Ports,
    members: u64,
    /// It runs outside, and asks this member first.
    client: RefCell<Option<Client<New>>>,
    gathered: Arc<Mutex<Vec<Gathered>>>,
    /// Returns the user's type.
    state: fn(&R) -> &dyn Any,
}

impl<New, R: Stored> Started<New, R> {
    /// Writes a command together with those that arrive soon after it. The few clients of a trial
    /// would seldom fill a bundle by themselves.
    fn gather(&self, command: Bytes) -> Boxed<'static, Result<Response, Error>> {
        let (caller, result) = oneshot::channel();
        let mut gathered = lock(&self.gathered);
        gathered.push((command, caller));
        if gathered.len() == 1 {
            let gathered = Arc::clone(&self.gathered);
            let member = self.member.clone();
            let computer = self.computer.clone();
            self.computer.spawn(async move {
                computer.sleep(computer.up_to(GATHERING)).await;
                let writes = core::mem::take(&mut *lock(&gathered));
                let (commands, callers): (Vec<_>, Vec<_>) = writes.into_iter().unzip();
                let commands = Vec::from_iter(commands.iter().map(|it| decode::<R>(it)));
                for (result, caller) in member.write_many(commands).await.into_iter().zip(callers) {
                    // The caller may have given up.
                    let _ = caller.send(result.map(erase));
                }
            });
        }
        let has_died = |_| Err(Error::Unknown("the process has died".to_owned()));
        Box::pin(async move { result.await.unwrap_or_else(has_died) })
    }
}

impl<New: Stored, R: Stored> Handle for Started<New, R> {
    fn runs_with(&self, is_meant: &dyn Fn(&NodeStatus) -> bool) -> bool {
        !self.computer.is_dead() && is_meant(&self.member.status())
    }

    fn status(&self) -> NodeStatus {
        self.member.status()
    }

    fn send(&self, request: usize, command: Option<Bytes>, outside: &Computer) {
        let member = self.member.clone();
        let Some(command) = command else {
            if self.is_old {
                return tell(News::TooNew(request));
            }
            let state = self.state;
            return self.computer.spawn(async move {
                let view = move |app: &R, _| look(request, state(app));
                tell(match member.read(ReadLevel::Linearizable, view).await {
                    Ok(()) => News::Read(request),
                    Err(_) => News::Refused(request),
                });
            });
        };
        if !self.is_old && outside.below(2) == 0 {
            if outside.below(3) > 0 {
                return call(&self.computer, request, self.gather(command));
            }
            let command = decode::<R>(&command);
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
        let command = decode::<New>(&command);
        let write = async move { client.write(command).await.map(erase) };
        call(outside, request, Box::pin(write));
    }
}

fn decode<A: Stored>(command: &[u8]) -> A::Command {
    Alone::<A>::decode(command).expect("it was read when it was encoded")
}

fn erase(response: impl Any + Send) -> Response {
    Box::new(response)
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
            Some(Err(Error::NeedsUpgrade(_))) => tell(News::TooNew(request)),
            Some(Err(_)) => tell(News::Refused(request)),
        }
    });
}
