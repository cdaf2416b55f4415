//! A cluster of one implementation that runs the steps of a schedule.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::SplitMix64;

use super::schedule::{MEMBERS, Step};

pub(super) const ELECTION_TIMEOUT_TICKS: u64 = 10;

/// After this many heartbeat intervals, the cluster is idle: leaders without a quorum have stepped
/// down, followers have given up leaders that are gone, and connected followers have the leader's
/// log.
const IDLE_TICKS: u64 = 3 * ELECTION_TIMEOUT_TICKS;

/// Term and command of an entry. The command is empty in the first entry of a leader.
pub(super) type Entry = (u64, String);

pub(super) const MEMBERSHIP_CHANGE: &str = "(membership change)";

/// A member, with its disk.
pub(super) trait Core {
    type Message: Clone;

    fn new(id: u64) -> Self;
    /// Lets a heartbeat interval pass. No election timeout expires.
    fn tick(&mut self);
    fn campaign(&mut self);
    fn propose(&mut self, command: &str);
    fn add_member(&mut self, id: u64);
    fn remove_member(&mut self, id: u64);
    fn receive(&mut self, from: u64, message: Self::Message);
    /// Completes all writes and applies all entries. Returns the messages to send, with their
    /// receivers.
    fn process(&mut self) -> Vec<(u64, Self::Message)>;
    /// Reports that a message was lost.
    fn lost(&mut self, to: u64, message: &Self::Message);
    /// Proposes a command and returns the messages for it, without writing it to disk.
    fn send_unwritten(&mut self, command: &str) -> Vec<(u64, Self::Message)>;
    fn restart_from_disk(&mut self);
    /// Compacts the entries that were applied.
    fn compact(&mut self);
    fn view(&self) -> View;
    /// Returns the entries that were applied since the last call, with their indexes.
    fn take_applied(&mut self) -> Vec<(u64, Entry)>;
}

/// The state of a member that both implementations must agree on while the cluster is idle.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct View {
    pub(super) leader: Option<u64>,
    pub(super) term: u64,
    pub(super) commit: u64,
    pub(super) uncommitted: Vec<Entry>,
    pub(super) voters: Vec<u64>,
}

pub(super) struct Cluster<C: Core> {
    members: BTreeMap<u64, C>,
    crashed: BTreeSet<u64>,
    /// Each link is between the lower and the higher id.
    cut_links: BTreeSet<(u64, u64)>,
    /// At most one, so that the others can still lose a member.
    removed: BTreeSet<u64>,
    /// Messages on their way, with sender and receiver.
    network: Vec<(u64, u64, C::Message)>,
    random: SplitMix64,
    last_command: u64,
    /// All entries that any member has applied, by index.
    pub(super) committed: BTreeMap<u64, Entry>,
}

impl<C: Core> Cluster<C> {
    /// The seed decides the order of messages and which are lost. The state of an idle cluster must
    /// not depend on it.
    pub(super) fn new(seed: u64) -> Self {
        Self {
            members: (1..=MEMBERS).map(|id| (id, C::new(id))).collect(),
            crashed: BTreeSet::new(),
            cut_links: BTreeSet::new(),
            removed: BTreeSet::new(),
            network: Vec::new(),
            random: SplitMix64::new(seed),
            last_command: 0,
            committed: BTreeMap::new(),
        }
    }

    /// Runs a step, and waits until the cluster is idle.
    pub(super) fn run(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Propose { commands, is_lossy } => {
                for _ in 0..*commands {
                    self.last_command += 1;
                    let command = format!("c{}", self.last_command);
                    for leader in self.leaders() {
                        self.member(leader).propose(&command);
                    }
                }
                self.deliver_all(*is_lossy)?;
            }
            Step::Campaign { member } => self.elect(*member)?,
            Step::CutLinks { links } => self.cut_links = links.iter().copied().collect(),
            Step::HealLinks => self.cut_links.clear(),
            Step::Crash { member } => drop(self.crashed.insert(*member)),
            Step::CrashLeaderBeforeWrite => {
                self.last_command += 1;
                let command = format!("c{}", self.last_command);
                for leader in self.leaders() {
                    let sent = self.member(leader).send_unwritten(&command);
                    self.send(leader, sent);
                    self.crashed.insert(leader);
                }
                self.deliver_all(false)?;
            }
            Step::Restart { member } => self.restart(*member),
            Step::Compact { member } => self.member(*member).compact(),
            Step::ChangeMembership { member } => self.change_membership(*member)?,
        }
        self.wait_until_idle()
    }

    /// Ends all faults, and checks that the cluster elects a leader and commits a command.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        self.restart_and_connect_all()?;
        for id in 1..=MEMBERS {
            if self.leaders().is_empty() && !self.removed.contains(&id) {
                self.elect(id)?;
            }
        }
        let commands = 1;
        let is_lossy = false;
        self.run(&Step::Propose { commands, is_lossy })?;
        let last = format!("c{}", self.last_command);
        let is_last = |entry: &Entry| entry.1 == last;
        if self.committed.values().next_back().is_some_and(is_last) {
            Ok(())
        } else {
            Err(format!(
                "{last} was not committed, although all members were connected"
            ))
        }
    }

    /// Returns the states of all members that are up and not removed.
    pub(super) fn views(&self) -> BTreeMap<u64, View> {
        let is_up = |(id, _): &(&u64, &C)| !self.crashed.contains(id) && !self.removed.contains(id);
        let members = self.members.iter().filter(is_up);
        members.map(|(&id, core)| (id, core.view())).collect()
    }

    fn member(&mut self, id: u64) -> &mut C {
        self.members.entry(id).or_insert_with(|| C::new(id))
    }

    fn leaders(&self) -> Vec<u64> {
        let views = self.views();
        let leads = |(id, view): (&u64, &View)| (view.leader == Some(*id)).then_some(*id);
        views.iter().filter_map(leads).collect()
    }

    fn restart(&mut self, id: u64) {
        if self.crashed.remove(&id) {
            self.member(id).restart_from_disk();
        }
    }

    /// Lets a member campaign until it leads, at most three times. A failed attempt can teach it a
    /// newer term.
    fn elect(&mut self, id: u64) -> Result<(), String> {
        for _ in 0..3 {
            if !self.views().contains_key(&id) || self.leaders().contains(&id) {
                break;
            }
            self.member(id).campaign();
            self.deliver_all(false)?;
            self.wait_until_idle()?;
        }
        Ok(())
    }

    fn restart_and_connect_all(&mut self) -> Result<(), String> {
        self.cut_links.clear();
        for id in 1..=MEMBERS {
            self.restart(id);
        }
        self.wait_until_idle()
    }

    /// Removes a member, or adds it again. Does nothing if there is no leader, the member leads, or
    /// another is removed.
    fn change_membership(&mut self, id: u64) -> Result<(), String> {
        self.restart_and_connect_all()?;
        let leaders = self.leaders();
        let is_removed = self.removed.contains(&id);
        let is_another_removed = !is_removed && !self.removed.is_empty();
        let &[leader] = &leaders[..] else {
            return Ok(());
        };
        if leader == id || is_another_removed {
            return Ok(());
        }
        if is_removed {
            self.member(leader).add_member(id);
            self.removed.remove(&id);
        } else {
            self.member(leader).remove_member(id);
        }
        self.deliver_all(false)?;
        self.wait_until_idle()?;
        if !is_removed {
            self.removed.insert(id);
        }
        Ok(())
    }

    fn wait_until_idle(&mut self) -> Result<(), String> {
        for _ in 0..IDLE_TICKS {
            for id in 1..=MEMBERS {
                if !self.crashed.contains(&id) {
                    self.member(id).tick();
                }
            }
            self.deliver_all(false)?;
        }
        Ok(())
    }

    fn send(&mut self, from: u64, messages: Vec<(u64, C::Message)>) {
        let messages = messages.into_iter();
        self.network
            .extend(messages.map(|(to, message)| (from, to, message)));
    }

    /// Delivers messages in random order.
    fn deliver_all(&mut self, is_lossy: bool) -> Result<(), String> {
        const MAX_MESSAGES: usize = 100_000;
        for _ in 0..MAX_MESSAGES {
            for id in 1..=MEMBERS {
                if !self.crashed.contains(&id) {
                    let sent = self.member(id).process();
                    self.send(id, sent);
                    self.check_applied(id)?;
                }
            }
            let count = self.network.len() as u64;
            if count == 0 {
                return Ok(());
            }
            let at = self.random.below(count) as usize;
            let (from, to, message) = self.network.swap_remove(at);
            let link = (from.min(to), from.max(to));
            let is_lost = is_lossy && self.random.below(4) == 0;
            let is_removed = self.removed.contains(&from) || self.removed.contains(&to);
            let is_cut = self.crashed.contains(&to) || self.cut_links.contains(&link);
            if is_cut || is_removed || is_lost {
                self.member(from).lost(to, &message);
                continue;
            }
            if is_lossy && self.random.below(8) == 0 {
                self.network.push((from, to, message.clone()));
            }
            self.member(to).receive(from, message);
        }
        Err(format!(
            "members still send messages after {MAX_MESSAGES} deliveries"
        ))
    }

    /// Checks state machine safety (Raft §5.4.3): all members apply the same entry at an index.
    fn check_applied(&mut self, id: u64) -> Result<(), String> {
        for (index, entry) in self.member(id).take_applied() {
            let known = self.committed.entry(index).or_insert_with(|| entry.clone());
            if *known != entry {
                return Err(format!(
                    "member {id} applied {entry:?} at index {index}, but another member applied \
                     {known:?} there"
                ));
            }
        }
        Ok(())
    }
}
