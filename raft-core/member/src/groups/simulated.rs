//! A host of groups in the simulator.

use std::sync::Arc;

use quorate_raft_node::{Host, HostOptions, Parcel, Transport};

use super::{Groups, Table, route, work};
use crate::calls::{self, Answerer, Link};
use crate::start::World;
use crate::{Error, Settings, Stored};

/// [`Groups::open`] without sockets and threads. Pass the calls that arrive to the function.
pub fn open_groups<A: Stored>(
    settings: &Settings,
    world: World,
    transport: impl Transport<Message = Parcel> + Send + 'static,
) -> Result<(Groups<A>, Answerer), Error> {
    let mut options = HostOptions::new(settings.id);
    options.groups.seed = world.env.files().random();
    settings.fill_host(&mut options, A::VERSION)?;
    options.log = world.log;
    let of_groups = options.groups.clone();
    let host = Host::open_in(Arc::clone(&world.env), &settings.data, options, transport);
    let host = host.map_err(Error::of_start)?;
    let link = Link {
        env: Arc::clone(&world.env),
        calls: world.calls,
        group: None,
        timeout: settings.timeout,
    };
    let table = Table::open(host, link, settings, of_groups)?;
    let groups = Groups::spawn(Arc::clone(&table), work);
    let answerer: Answerer = Arc::new(move |origin, bytes| {
        let table = Arc::clone(&table);
        Box::pin(calls::answer(origin, bytes, |call| route(table, call)))
    });
    Ok((groups, answerer))
}
