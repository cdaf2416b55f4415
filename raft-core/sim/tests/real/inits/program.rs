//! The one program of all computers, and the name that leads to them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft::seam::{Boxed, CallError, Calls, World};
use quorate_raft::{App, Error, InitMode, Member, ReadLevel, Settings, StoreError};
use quorate_raft_node::{Fault, Message};
use quorate_raft_sim::real::{Computer, Network, lock};
use serde::{Deserialize, Serialize};

use super::Setup;
use crate::site::{Site, TIMEOUT, crash, tune};
use crate::wall_clock::Ahead;

/// The only seed of all members.
pub(super) const NAME: &str = "cluster:7000";

/// The response to a command is the whole list.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct History(pub(crate) Vec<u64>);

impl App for History {
    type Command = u64;
    type Response = Vec<u64>;

    fn apply(&mut self, command: u64) -> Result<Vec<u64>, StoreError> {
        self.0.push(command);
        Ok(self.0.clone())
    }
}

/// The ports of a site, with a [`NAME`] that resolves to the listed computers.
#[derive(Default)]
pub(super) struct Dns {
    pub(super) site: Site,
    pub(super) listed: Mutex<BTreeSet<NodeId>>,
    /// Rotates the address that a call to the name reaches.
    turn: Mutex<usize>,
}

impl Dns {
    fn lookup(&self, address: &str) -> Vec<String> {
        let listed = lock(&self.listed);
        if address != NAME || listed.is_empty() {
            return vec![address.to_owned()];
        }
        let addresses = listed.iter().map(|id| self.site.addresses.of(*id));
        addresses.collect()
    }
}

impl Calls for Dns {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        let mut found = self.lookup(address);
        let mut turn = lock(&self.turn);
        *turn += 1;
        let address = found.swap_remove(*turn % found.len());
        Box::pin(async move { self.site.ports.call(&address, request).await })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
        Box::pin(async move { self.lookup(address) })
    }
}

pub(super) async fn main(computer: Computer, network: Network<Message>, setup: Arc<Setup>) {
    let end = match start(&computer, &network, &setup).await {
        Ok(member) => {
            setup.check(&computer, |record| {
                record.attach(&computer, &member);
                record.observe()
            });
            computer.spawn(watch(computer.clone(), member.clone(), Arc::clone(&setup)));
            computer.spawn(write(computer.clone(), member.clone(), Arc::clone(&setup)));
            let end = member.run_until(std::future::pending::<()>()).await;
            end.expect_err("nobody shuts it down")
        }
        Err(error) => error,
    };
    let is_refused = matches!(end, Error::Removed | Error::Fault(Fault::Rejected(_)));
    if !is_refused {
        return crash(&computer, &end);
    }
    computer.note(|| format!("exits: {end}"));
    setup.check(&computer, |record| {
        record.exits.insert(computer.id(), end.to_string());
        Ok(())
    });
    // A supervisor restarts it after a back-off.
    computer.sleep(Duration::from_secs(2)).await;
    computer.exit();
}

async fn start(
    computer: &Computer,
    network: &Network<Message>,
    setup: &Setup,
) -> Result<Member<History>, Error> {
    let site = &setup.dns.site;
    let address = site.addresses.of(computer.id());
    let mut settings = Settings::new(computer.id(), "/data", &address);
    settings.init = InitMode::Manual;
    settings.join = vec![NAME.to_owned()];
    settings.replaces_itself = true;
    settings.read_replica = lock(&setup.replicas).configured.contains(&computer.id());
    settings.insecure_admin = true;
    settings.timeout = TIMEOUT;
    let seed = setup.seed;
    settings.tune(move |options| tune(options, seed));
    let transport = site.addresses.listen(computer, network, [].into());
    let lead = Arc::clone(setup.clock(computer.id()));
    let world = World {
        env: Arc::new(Ahead(computer.env(), lead)),
        calls: setup.dns.clone(),
        ..site.world(computer)
    };
    let serve = |answerer| site.ports.serve_at(address, computer.clone(), answerer);
    world.start_serving(settings, transport, None, serve).await
}

/// Tells the record which commands the volume has.
async fn watch(computer: Computer, member: Member<History>, setup: Arc<Setup>) {
    loop {
        let read = member.read(ReadLevel::Local, |history, at| {
            (history.0.clone(), at.applied)
        });
        let read = read.await;
        computer.sleep(Duration::from_millis(150)).await;
        setup.check(&computer, |record| {
            record.observe()?;
            lock(&setup.replicas).check(&member.status().raft.membership)?;
            if let Ok((commands, applied)) = read
                && member.status().raft.durable >= applied
            {
                record.note_durable(computer.id(), commands);
            }
            Ok(())
        });
    }
}

/// The first write begins at once, so that it meets a cluster with one voter.
async fn write(computer: Computer, member: Member<History>, setup: Arc<Setup>) {
    loop {
        let write = lock(&setup.record).begin_write();
        if let Ok(state) = member.write(write.command).await {
            computer.note(|| format!("command {} is acknowledged", write.command));
            computer.count("a command is acknowledged");
            if (member.status().raft.membership).is_read_replica(computer.id()) {
                computer.count("a read replica forwards a write");
            }
            setup.check(&computer, |record| {
                record.acknowledge(&write, &state, &member.status())
            });
        }
        let pause = computer.up_to(Duration::from_secs(2));
        computer.sleep(pause).await;
    }
}
