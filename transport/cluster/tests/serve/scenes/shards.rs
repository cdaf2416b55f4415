use quorate_raft::{App, Client, GroupId};

/// `table` names the group of each shard, such as `1,2`. The result has a client for each shard.
pub(crate) fn shards<A: App>(hosts: &Client<A>, table: &str) -> Option<Vec<Client<A>>> {
    let client = |id: &str| Some(hosts.group(GroupId(id.trim().parse().ok()?)));
    table.split(',').map(client).collect()
}
