//! What each computer runs: a member with its callers.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft::seam::{self, World};
use quorate_raft::{Error, Founding, Member, Settings};
use quorate_raft_node::{Message, NodeOptions};
use quorate_raft_sim::real::{Computer, Network, Ports, Program};

use super::app::{Ledger, directory};
use super::record::{check, with};
use super::{JOINER, Setup, bursts, callers};
use crate::switch;

pub(super) struct Members<Old, New> {
    pub(super) setup: Arc<Setup>,
    pub(super) versions: PhantomData<(Old, New)>,
}

impl<Old: Ledger, New: Ledger> Program for Members<Old, New> {
    type Message = Message;

    fn start(&mut self, computer: Computer, network: Network<Message>) {
        let id = computer.id();
        let setup = Arc::clone(&self.setup);
        let is_restart = computer.life().incarnation.0 > 1;
        let is_upgraded = with(|record| {
            record.start(&computer);
            if !setup.is_upgraded || id == JOINER || is_restart && computer.below(2) == 0 {
                record.upgraded.insert(id);
            }
            record.upgraded.contains(&id)
        });
        if is_upgraded {
            computer.spawn(main::<New>(computer.clone(), network, setup));
        } else {
            computer.spawn(main::<Old>(computer.clone(), network, setup));
        }
    }

    fn label(&self, message: &Message) -> String {
        quorate_raft_sim::label(message)
    }
}

async fn main<A: Ledger>(computer: Computer, network: Network<Message>, setup: Arc<Setup>) {
    setup.settings.await_start(&computer).await;
    while with(|record| record.lost == Some(computer.id())) {
        computer.sleep(Duration::from_secs(1)).await;
    }
    let ended = match start::<A>(&computer, &network, &setup).await {
        Ok(member) => attend(&computer, &member, &setup).await,
        Err(error) => Err(error),
    };
    let id = computer.id();
    computer.note(|| format!("{id} ends: {ended:?}"));
    let is_replaced = with(|record| record.replaced == Some(id));
    match ended {
        Ok(()) => computer.count("a member shuts down"),
        Err(Error::Removed) if is_replaced => {
            computer.count("a member learns of its removal");
            return computer.retire(id);
        }
        // The cluster does not wait for the version of a member that it has removed.
        Err(error)
            if is_replaced
                && A::VERSION == 1
                && error.to_string().contains("reached version 2") =>
        {
            return computer.retire(id);
        }
        Err(Error::Fault(_) | Error::Start(_))
            if computer.has_failed_io() || computer.was_full() =>
        {
            computer.count("a member ends because of its disk");
        }
        Err(error) => computer.fail(format!("ends: {id}: {error}")),
    }
    computer.exit();
}

async fn start<A: Ledger>(
    computer: &Computer,
    network: &Network<Message>,
    setup: &Setup,
) -> Result<Member<A>, Error> {
    let id = computer.id();
    let mut settings = Settings::new(id, directory(id), Ports::address(id));
    let founders = (1..=setup.founders).map(NodeId);
    settings.founders = founders.map(|id| (id, Ports::address(id))).collect();
    settings.replaces = with(|record| record.replaced).filter(|_| id == JOINER);
    if with(|record| record.may_grow) {
        settings.founding = Founding::Never;
    } else if setup.is_replaced {
        // The replaced member may never have run.
        settings.founding = Founding::Auto;
    }
    settings.hold_version = (A::VERSION == 1).then_some(0);
    settings.timeout = setup.timeout;
    settings.max_read_back_bytes = (id == NodeId(2)).then_some(0);
    settings.tune(tune);
    let world = World {
        env: computer.env(),
        calls: Arc::new(setup.ports.clone()),
        log: setup.settings.log.clone(),
        sessions: setup.sessions,
        sync_every_bytes: [0, 500, 1 << 20][computer.below(3) as usize],
    };
    let transport = setup.settings.listen(computer, network);
    world.start(settings, transport, None).await
}

/// Takes the small limits of the seed, and keeps what the member has chosen.
fn tune(options: &mut NodeOptions) {
    let mut small = with(|record| record.settings.options(options.raft.id));
    small.raft.founders = options.raft.founders.clone();
    small.raft.founding = options.raft.founding;
    small.raft.waits_for_seat = options.raft.waits_for_seat;
    small.seed = options.seed;
    // A snapshot has the sessions, and so some thousand bytes.
    small.raft.snapshot_chunk_bytes += 500;
    small.snapshot_bytes_per_second *= 10;
    if small.seed.is_multiple_of(3) {
        small.grow_with_state(1_000);
    }
    *options = small;
}

/// Looks at the status, as an operator does.
pub(super) async fn watch<A: Ledger>(computer: Computer, member: Member<A>) {
    while with(|record| record.lost != Some(computer.id())) {
        let status = member.status();
        check(|record| record.accuse(status.diverged.iter().map(|(id, _)| *id)));
        let raft = status.raft;
        if let Some(by) = raft.paused_by {
            computer.fail(format!("paused: by {by}, but there is only one cluster"));
        }
        with(|record| {
            if raft.id == JOINER || raft.is_admitted && raft.unaware_founders.is_empty() {
                record.warning.remove(&raft.id)
            } else {
                record.warning.insert(raft.id)
            }
        });
        computer.sleep(Duration::from_millis(200)).await;
    }
    with(|record| record.warning.remove(&computer.id()));
    computer.exit();
}

/// Uses a member until it ends, or until an operator stops it.
async fn attend<A: Ledger>(
    computer: &Computer,
    member: &Member<A>,
    setup: &Arc<Setup>,
) -> Result<(), Error> {
    // An old member with an odd id only holds its version. The others pass for 0.1.4.
    let is_old_release = A::VERSION == 1 && computer.id().0.is_multiple_of(2);
    let answer = seam::answerer(member);
    setup.ports.serve(computer, move |origin, request| {
        if is_old_release && switch::is_question(&request) {
            return Box::pin(std::future::ready(switch::refusal()));
        }
        answer(origin, request)
    });
    let own = computer.clone();
    member.while_leading(move |member, token| {
        callers::lead(&own, member, token);
        std::future::pending()
    });
    let own = computer.clone();
    let handle = member.clone();
    computer.spawn(callers::follow(own.clone(), handle.clone()));
    computer.spawn(callers::on_member(
        own.clone(),
        handle.clone(),
        Arc::clone(setup),
    ));
    computer.spawn(bursts::on_member(
        own.clone(),
        handle.clone(),
        Arc::clone(setup),
    ));
    computer.spawn(watch(own, handle));
    let stop = async {
        computer.sleep(computer.up_to(setup.settings.uptime)).await;
        if !(setup.settings.is_operated && computer.may_act()) {
            std::future::pending::<()>().await;
        }
    };
    member.run_until(stop).await
}
