//! The hosts, and the clients that check each answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_raft::{Error, Fault, GroupId, Groups, NodeId, Settings, seam};
use quorate_raft_node::Parcel;
use quorate_raft_sim::real::{Computer, Network, lock};

use super::HOSTS;
use super::range::{Command, Range, Response};
use crate::site::{Site, TIMEOUT, crash, extend, tune};

#[derive(Default)]
pub(super) struct Store {
    pub(super) site: Site,
    pub(super) replaces_itself: bool,
    pub(super) damaged: Mutex<Option<NodeId>>,
    /// The host in the newest process of each computer.
    pub(super) hosts: Mutex<BTreeMap<NodeId, Groups<Range>>>,
    /// The addresses in the settings of that process.
    pub(super) addresses: Mutex<BTreeMap<NodeId, BTreeMap<NodeId, String>>>,
    /// The keys that were written since this was cleared.
    pub(super) written: Mutex<BTreeSet<u64>>,
}

pub(super) async fn host(
    store: Arc<Store>,
    seed: u64,
    computer: Computer,
    network: Network<Parcel>,
) {
    let id = computer.id();
    let site = &store.site;
    let mut settings = Settings::new(id, "/data", site.addresses.of(id));
    settings.founders = site.addresses.table(HOSTS);
    settings.replaces_itself = store.replaces_itself;
    settings.timeout = TIMEOUT;
    settings.tune(move |options| {
        tune(options, seed);
        options.host_log_bytes = (seed % 3 == 1).then_some(3_000);
        options.host_memory_bytes = (seed % 5 == 1).then_some(300);
    });
    let transport = site
        .addresses
        .listen(&computer, &network, settings.founders.clone());
    let (groups, answerer) = match seam::open_groups(&settings, site.world(&computer), transport) {
        Ok(opened) => opened,
        // The version in this file has no checksum, so the operator must empty the directory.
        Err(error)
            if *lock(&store.damaged) == Some(id)
                && error.to_string().contains("tombstones: a newer version") =>
        {
            computer.note(|| error.to_string());
            quorate_raft_log::set_aside(Arc::clone(computer.env().files()), &settings.data)
                .unwrap();
            return computer.exit();
        }
        Err(error) => return crash(&computer, &error),
    };
    site.ports
        .serve_at(site.addresses.of(id), computer.clone(), answerer);
    lock(&store.addresses).insert(id, settings.founders);
    lock(&store.hosts).insert(id, groups.clone());
    while let Some((group, event)) = groups.next_event().await {
        computer.note(|| format!("event of {group}: {:?}", event.as_ref().map(drop)));
        let is_injected = computer.has_failed_io() || computer.was_full();
        match event {
            Ok(_) | Err(Error::Removed) => {}
            Err(Error::Start(_)) if *lock(&store.damaged) == Some(id) => {}
            // The group may know this host on its other volume.
            Err(Error::Start(_) | Error::Fault(Fault::Rejected(_)))
                if site.volumes(id) > 1 && !is_injected => {}
            Err(error) => return crash(&computer, &format!("{group}: {error}")),
        }
    }
}

/// Appends to one key for ever, and follows it to its child.
pub(super) async fn client(store: Arc<Store>, outside: Computer, mut group: GroupId, key: u64) {
    let connect = |group| {
        let mut addresses = Vec::from_iter(store.site.addresses.table(HOSTS).into_values());
        addresses.rotate_left(outside.below(HOSTS.len() as u64) as usize);
        seam::client::<Range>(addresses, store.site.ports.link(&outside, TIMEOUT)).group(group)
    };
    let mut client = connect(group);
    let mut longest = Vec::new();
    // The commands that may still appear in the value, once.
    let mut open = BTreeSet::new();
    for command in 0..u64::MAX {
        outside
            .sleep(outside.up_to(Duration::from_millis(1_500)))
            .await;
        let answer = client.write(Command::Append { key, command }).await;
        outside.note(|| format!("command {command} for key {key} in {group}: {answer:?}"));
        match answer {
            Ok(Response::Value(value)) => {
                open.insert(command);
                let known = longest.len();
                if let Err(what) = extend(&mut longest, &value) {
                    outside.fail(format!("lost: {what} in key {key}"));
                }
                if !longest[known..].iter().all(|new| open.remove(new)) || open.contains(&command) {
                    outside.fail(format!("not once: key {key} has {value:?} after {command}"));
                }
                lock(&store.written).insert(key);
            }
            Ok(Response::Wait) => {}
            Ok(Response::Moved(child)) => (group, client) = (child, connect(child)),
            Err(error) => {
                if matches!(error, Error::Unknown(_) | Error::ResponseLost(_)) {
                    open.insert(command);
                }
                client = connect(group);
            }
        }
    }
}
