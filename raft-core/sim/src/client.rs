//! Simulated clients, which propose commands and read.

use std::io::Write as _;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{Raft, Role};
use quorate_sim::{Knob, World};

use crate::Plant;
use crate::cluster::{Cluster, call_noted};
use crate::label::quoted;
use crate::record::{Fact, Ticket};

pub(crate) const CLIENT: Knob = Knob::named("client");

/// Sends some commands or a read, mostly to a leader.
pub(crate) fn act(world: &mut World<Cluster>, ids: &[NodeId], turn: u64) {
    let draws = world.draws();
    let number = |what: u64, end: u64| draws.below(CLIENT, what, what, turn, end);
    let anyone = ids[number(1, ids.len() as u64) as usize];
    // Prefer all leaders alike, because stale reads come from old ones.
    let leads = |(_, raft): &(NodeId, &Raft)| raft.role() == Role::Leader;
    let leaders = || world.machines().filter(leads).map(|(id, _)| id);
    let node = match leaders().count() as u64 {
        0 => anyone,
        _ if number(2, 10) == 0 => anyone,
        len => leaders().nth(number(3, len) as usize).unwrap_or(anyone),
    };
    match number(4, 8) {
        0..=1 => read(world, node),
        _ => {
            for burst in 0..=number(5, 3) {
                let command = command(world, turn, burst);
                propose(world, node, command);
            }
        }
    }
}

/// A unique command of random length.
pub(crate) fn command(world: &World<Cluster>, turn: u64, burst: u64) -> Bytes {
    let len = world.draws().below(CLIENT, 6, burst, turn, 40) as usize;
    // Two numbers with a dot between them, then dots up to the random length.
    let mut command = [b'.'; 2 * 20 + 1 + 40];
    let mut rest = command.as_mut_slice();
    let room = rest.len();
    // The buffer is large enough, so writing cannot fail.
    let _ = write!(rest, "{turn}.{burst}");
    let name = room - rest.len();
    Bytes::copy_from_slice(&command[..name + len])
}

/// Proposes a command. Returns whether the node accepted it.
pub(crate) fn propose(world: &mut World<Cluster>, id: NodeId, command: Bytes) -> bool {
    // Members that recognise lost disks also forward proposals.
    let is_leader = |raft: &Raft| raft.role() == Role::Leader;
    if world.process().identities.is_some() && !world.machine(id).is_some_and(is_leader) {
        return propose_anywhere(world, id, command);
    }
    let proposed = world.call(id, |raft, now| raft.propose(command.clone(), now));
    // The answer is `None` if the node is down or paused.
    if let Some(answer) = &proposed {
        world.note(|| match answer {
            Ok(position) => format!("client: propose {} as {position}", quoted(&command)),
            Err(_) => format!("client: propose {}, refused", quoted(&command)),
        });
    }
    let Some(Ok(position)) = proposed else {
        return false;
    };
    let cluster = world.process_mut();
    if cluster.plant == Plant::AcknowledgesEarly {
        let command = command.clone();
        cluster
            .record
            .note(Fact::Acknowledged { position, command });
    }
    cluster.opened(id, position, command);
    cluster.record.asked(id, Ticket::Proposal(position));
    true
}

/// Asks a member that does not lead to forward the command. Returns whether it accepted.
fn propose_anywhere(world: &mut World<Cluster>, id: NodeId, command: Bytes) -> bool {
    let asked = world.call(id, |raft, now| raft.propose_anywhere(command.clone(), now));
    let Some(Ok(ticket)) = asked else {
        return false;
    };
    world.note(|| format!("client: propose {} through {id}", quoted(&command)));
    world.process_mut().requested(id, ticket, command);
    true
}

/// Requests a linearizable read from the leader.
pub(crate) fn read(world: &mut World<Cluster>, id: NodeId) {
    let acknowledged = world.process().record.acknowledged;
    let ticket = call_noted(world, id, Raft::read, format_args!("client: read"));
    if let Some(Ok(ticket)) = ticket {
        world.process_mut().asked(id, ticket, acknowledged);
    }
}

/// Requests a linearizable read from any member.
pub(crate) fn read_anywhere(world: &mut World<Cluster>, id: NodeId) {
    let acknowledged = world.process().record.acknowledged;
    let note = format_args!("client: read from any member");
    let ticket = call_noted(world, id, Raft::read_anywhere, note);
    if let Some(Ok(ticket)) = ticket {
        world.process_mut().asked(id, ticket, acknowledged);
    }
}

/// Reads on the leader's lease.
pub(crate) fn lease_read(world: &mut World<Cluster>, id: NodeId) {
    let acknowledged = world.process().record.acknowledged;
    let permit = world.call(id, |raft, now| (raft.lease_read(now), now));
    let Some((Ok(permit), now)) = permit else {
        return;
    };
    let shown = world.process().applied(id);
    if let Some((raft, clock)) = world.machine(id).zip(world.clock(id)) {
        let node = id;
        let term = raft.term();
        let until = clock.when(permit.until);
        let permitted = Fact::Permitted { node, term, until };
        world.process_mut().record.note(permitted);
    }
    world.note(|| format!("client: read index {shown} on a lease"));
    if shown >= permit.index && now < permit.until {
        world.process_mut().record.note(Fact::Read {
            node: id,
            level: "lease",
            acknowledged,
            shown,
        });
    }
}
