//! Learns the members of the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::watch;

use crate::client::{Client, Route};

const INTERVAL: Duration = Duration::from_secs(10);
/// The cluster may start together with the client. So the interval begins short, and
/// doubles up to [`INTERVAL`].
const FIRST_INTERVAL: Duration = Duration::from_millis(200);

impl Client {
    /// Returns a task to spawn, which asks for the members every 10 s. This client and its later
    /// clones then also use the members that [`new`](Self::new) does not name. The task ends with
    /// the last of these clients.
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// let mut client = Client::new(["127.0.0.1:8101"], std::time::Duration::from_secs(2));
    /// tokio::spawn(client.learn_members());
    /// ```
    pub fn learn_members(&mut self) -> impl Future<Output = ()> + Send + use<> {
        let (learned, receiver) = watch::channel(BTreeMap::new());
        self.learned = Some(receiver);
        self.discovers_nodes = true;
        let mut client = self.clone();
        client.patience = None;
        async move {
            let mut interval = FIRST_INTERVAL;
            while learned.receiver_count() > 1 {
                client.update(&learned).await;
                client.env.sleep(interval).await;
                interval = INTERVAL.min(interval * 2);
            }
        }
    }

    async fn update(&mut self, learned: &watch::Sender<BTreeMap<String, bool>>) {
        let Some(answer) = self.members(Route::Leader).await.ok() else {
            return;
        };
        // A node without a leader may have missed changes.
        if answer.leader.is_none() {
            return self.leave_node();
        }
        let members = answer.members.iter();
        let members = Vec::from_iter(members.filter_map(|it| self.only_for(it.http.as_ref()?)));
        learned.send_modify(|nodes| {
            for (node, is_member) in nodes {
                *is_member = members.iter().any(|it| it.nodes[0] == *node);
            }
        });
        for mut member in members {
            let is_new = !learned.borrow().contains_key(&member.nodes[0]);
            member.token = None;
            member.token_file = None;
            // An address behind a firewall would cost a timeout in each failover.
            if is_new && member.text("/healthz", 0).await.ok().is_some() {
                learned.send_modify(|nodes| _ = nodes.insert(member.nodes.remove(0), true));
            }
        }
    }
}
