//! One task of a host asks all other hosts whether they read bundles, for all its groups.

use bytes::Bytes;
use quorate_raft_node::NodeId;
use quorate_tcp::CallError;

use super::table::Table;
use crate::format::{Readers, Rounds, reads_bundles, refuse_old_release};
use crate::start::peers::CARD_TIMEOUT;
use crate::{Error, Stored};

impl<A: Stored> Table<A> {
    fn rounds<'a>(&'a self, readers: &'a Readers) -> Rounds<'a> {
        Rounds {
            readers,
            link: &self.link,
            settings: &self.settings,
            version: A::VERSION,
        }
    }

    pub(super) fn tell_about_bundles(&self) -> Result<Bytes, CallError> {
        self.rounds(&self.programs.readers()).answer()
    }

    /// Asks the hosts of the settings and of all copies, whenever a group wants to know. Never
    /// returns.
    pub(super) async fn ask_about_bundles(&self) {
        let hosts = || async {
            let mut hosts = self.hosts_of(self.all()).await;
            hosts.extend(self.settings.founders.clone());
            hosts.into_iter().map(|(id, at)| (Some(id), at)).collect()
        };
        self.rounds(&self.programs.readers()).serve(hosts).await;
    }

    /// Whether a new group on `hosts` has the switch in its first state. If not, its leader can
    /// write it later. Fails if the state of a backup `has_bundles`, and a host cannot read them.
    pub(super) async fn begins_with_bundles(
        &self,
        hosts: &[NodeId],
        has_bundles: bool,
    ) -> Result<bool, Error> {
        if !has_bundles {
            let readers = self.programs.readers();
            let env = &self.link.env;
            // A silent host must not use up the time of the creation.
            let agreed = env.timeout(self.link.timeout / 8, readers.agree(&**env, hosts));
            return Ok(!readers.is_hindered() && agreed.await.unwrap_or(false));
        }
        for &host in &hosts[1..] {
            let address = self.address_of(host)?;
            // If the host is silent now, the leader asks it before it adds it.
            if let Ok(false) = reads_bundles(&self.link, address, CARD_TIMEOUT).await {
                return Err(Error::Refused(refuse_old_release(address)));
            }
        }
        Ok(true)
    }
}
