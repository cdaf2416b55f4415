//! What each replicated state has held, and so which node may be declared diverged.
//!
//! A state reports its content after each change, and when it is loaded. Its *flaw* is a part of
//! that content. So a flaw spreads with snapshots and backups, and ends if the log is replayed.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::internal::mix;
use quorate_raft::{Index, Membership, NodeId, Status};
use quorate_raft_sim::real::Computer;

use crate::limits::Limit;
use crate::{Applied, Site};

/// The flaw of a state that was never corrupted, and stems from no such state.
pub const SOUND: u64 = 0;

/// Tells the checks about the state in one process.
#[derive(Clone)]
pub struct Observer {
    pub(crate) site: Site,
    pub(crate) computer: Computer,
}

impl Observer {
    /// Call it when the state is loaded, and after each change. The order of `commands` is free.
    pub fn report(&self, commands: impl Iterator<Item = Applied>, flaw: u64) {
        if self.computer.is_dead() {
            return;
        }
        let commands = Commands::of(commands);
        let state = &mut *self.site.state();
        if let Some(machine) = state.machines.get_mut(&self.computer.id()) {
            let past = &mut machine.volume.past;
            state.states.note(machine.setup.id, past, commands, flaw);
        }
    }
}

/// Stands for all commands of a state.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
struct Commands {
    /// The entry of the last one.
    last: Index,
    count: u64,
    hash: u64,
}

impl Commands {
    fn of(commands: impl Iterator<Item = Applied>) -> Self {
        commands.fold(Self::default(), |all, it| Self {
            last: all.last.max(it.at.entry),
            count: all.count + 1,
            hash: all.hash ^ mix(it.at.index.0 << 48 ^ it.at.entry.0 << 32 ^ it.command),
        })
    }
}

/// What the states on one volume have held.
#[derive(Clone, Default)]
pub(crate) struct Past {
    /// By the entry of the last command. A state can be corrupted between two entries.
    held: BTreeMap<Index, BTreeSet<(Commands, u64)>>,
    /// The commands in the last report.
    reported: Commands,
    /// The flaw in the last report.
    pub(crate) flaw: u64,
    /// The last mark that has passed the check.
    accepted: Option<Index>,
    /// Whether the file of the mark was damaged, which changes its index.
    pub(crate) has_damaged_mark: bool,
}

/// What the states of all nodes have held.
#[derive(Default)]
pub(crate) struct States {
    /// The nodes that have had these commands, with their flaws.
    holders: BTreeMap<Commands, BTreeSet<(NodeId, u64)>>,
    /// The lowest entry of a command that has followed these commands on any volume.
    next: BTreeMap<Commands, Index>,
    /// Whether any state has had a flaw.
    pub(crate) has_flaws: bool,
    /// Each with the end of the longest log in which it was the newest one.
    memberships: Vec<(Membership, Index)>,
}

impl States {
    fn note(&mut self, id: NodeId, past: &mut Past, commands: Commands, flaw: u64) {
        let earlier = past.held.range(..commands.last).next_back();
        for (earlier, _) in earlier.into_iter().flat_map(|(_, held)| held) {
            let next = self.next.entry(*earlier).or_insert(commands.last);
            *next = commands.last.min(*next);
        }
        let held = past.held.entry(commands.last).or_default();
        // The members compare no state within a bundle, so such a state must not explain a mark.
        let before = std::mem::replace(&mut past.reported, commands);
        if before.last == commands.last && before.count + 1 == commands.count {
            held.remove(&(before, flaw));
        }
        held.insert((commands, flaw));
        past.flaw = flaw;
        self.holders.entry(commands).or_default().insert((id, flaw));
        self.has_flaws |= flaw != SOUND;
    }

    pub(crate) fn note_membership(&mut self, raft: &Status) {
        let mut known = self.memberships.iter_mut();
        match known.find(|(it, _)| *it == raft.membership) {
            Some((_, end)) => *end = raft.last.index.max(*end),
            None => (self.memberships).push((raft.membership.clone(), raft.last.index)),
        }
    }

    /// Fails unless the state of the node `id` was wrong at the index of its `mark`. Returns the
    /// limit that explains the mark of a sound state.
    ///
    /// Logs `may_fork` only after an older copy has taken part unrecognised.
    pub(crate) fn check_mark(
        &self,
        id: NodeId,
        members: &Membership,
        past: &mut Past,
        mark: Index,
        may_fork: bool,
    ) -> Result<Option<Limit>, String> {
        // A mark outlasts the state that has earned it, so it is checked only once.
        let earlier = past.accepted.replace(mark);
        if earlier.is_some_and(|it| it == mark || past.has_damaged_mark) {
            return Ok(None);
        }
        let held = past.held.range(..=mark).next_back();
        let held = || held.into_iter().flat_map(|(_, it)| it.iter().copied());
        if held().any(|(commands, flaw)| self.is_wrong(commands, flaw)) {
            Ok(None)
        } else if held().any(|(commands, flaw)| self.is_outvoted(commands, flaw, mark)) {
            Ok(Some(Limit::WrongQuorum))
        } else if may_fork && held().any(|(it, _)| !self.is_usual(it, id, members, mark)) {
            Ok(Some(Limit::UnseenCopy))
        } else {
            Err(format!("its state was sound at {mark}"))
        }
    }

    /// A flaw that all nodes share, as after a restore, makes no difference.
    fn is_wrong(&self, commands: Commands, flaw: u64) -> bool {
        let mut holders = self.holders[&commands].iter();
        flaw != SOUND && holders.any(|(_, other)| *other != flaw)
    }

    /// Whether the nodes with one flaw, other than `own`, were a quorum at or after the entry `at`.
    fn is_outvoted(&self, commands: Commands, own: u64, at: Index) -> bool {
        let holders = &self.holders[&commands];
        let mut flaws = holders.iter().map(|(_, it)| *it).filter(|it| *it != own);
        flaws.any(|flaw| {
            let mut later = self.memberships.iter().filter(|(_, end)| *end >= at);
            later.any(|(members, _)| members.is_quorum(|id| holders.contains(&(id, flaw))))
        })
    }

    /// Whether a quorum without the node `own` has had just these commands at the entry `at`.
    fn is_usual(&self, commands: Commands, own: NodeId, members: &Membership, at: Index) -> bool {
        let holders = &self.holders[&commands];
        self.next.get(&commands).is_none_or(|next| *next > at)
            && members.is_quorum(|id| id != own && holders.iter().any(|(it, _)| *it == id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The commands of a state, as their indexes and numbers, and its flaw.
    type Report<'a> = (&'a [(u64, u64)], u64);

    const FIRST: &[(u64, u64)] = &[(2, 1)];
    const BOTH: &[(u64, u64)] = &[(2, 1), (6, 2)];
    const FORKED: &[(u64, u64)] = &[(2, 1), (6, 3)];
    const RIGHT: &[Report<'_>] = &[(FIRST, SOUND), (BOTH, SOUND)];

    /// Checks a mark of the first of three voters, which have given these reports.
    fn check(nodes: [&[Report<'_>]; 3], mark: u64, may_fork: bool) -> Result<Option<Limit>, ()> {
        let ids = [1, 2, 3].map(NodeId);
        let members = Membership::of_voters(ids).unwrap();
        let mut states = States::default();
        states.memberships.push((members.clone(), Index(8)));
        let mut pasts = ids.map(|_| Past::default());
        for ((id, past), reports) in ids.into_iter().zip(&mut pasts).zip(nodes) {
            for (commands, flaw) in reports {
                let commands = commands.iter().map(|&(index, command)| Applied {
                    at: crate::Place::alone(Index(index)),
                    command,
                });
                states.note(id, past, Commands::of(commands), *flaw);
            }
        }
        let checked = states.check_mark(ids[0], &members, &mut pasts[0], Index(mark), may_fork);
        checked.map_err(drop)
    }

    #[test]
    fn a_flaw_explains_a_mark_only_of_its_own_state_and_while_it_lasts() {
        let wrong: &[Report<'_>] = &[(FIRST, SOUND), (BOTH, 7)];
        assert_eq!(check([wrong, RIGHT, RIGHT], 8, false), Ok(None));
        assert_eq!(check([wrong, RIGHT, RIGHT], 4, false), Err(()));
        assert_eq!(check([RIGHT, wrong, RIGHT], 8, false), Err(()));
        assert_eq!(check([wrong, wrong, wrong], 8, false), Err(()));
        let replayed: &[Report<'_>] = &[(FIRST, 7), (FIRST, SOUND), (BOTH, SOUND)];
        assert_eq!(check([replayed, RIGHT, RIGHT], 4, false), Ok(None));
        assert_eq!(check([replayed, RIGHT, RIGHT], 8, false), Err(()));
    }

    #[test]
    fn only_a_quorum_with_one_flaw_outvotes_a_sound_state() {
        let outvoted = check([RIGHT, &[(BOTH, 7)], &[(BOTH, 7)]], 8, false);
        assert_eq!(outvoted, Ok(Some(Limit::WrongQuorum)));
        assert_eq!(
            check([RIGHT, &[(BOTH, 7)], &[(BOTH, 8)]], 8, false),
            Err(())
        );
        // The membership has ended before this entry.
        assert_eq!(
            check([RIGHT, &[(BOTH, 7)], &[(BOTH, 7)]], 9, false),
            Err(())
        );
    }

    #[test]
    fn an_unrecognised_copy_explains_a_mark_only_if_the_commands_differ() {
        let unseen = Ok(Some(Limit::UnseenCopy));
        let forked: &[Report<'_>] = &[(FIRST, SOUND), (FORKED, SOUND)];
        assert_eq!(check([forked, RIGHT, RIGHT], 8, true), unseen);
        assert_eq!(check([&RIGHT[..1], RIGHT, RIGHT], 8, true), unseen);
        assert_eq!(check([forked, RIGHT, RIGHT], 8, false), Err(()));
        assert_eq!(check([forked, RIGHT, RIGHT], 4, true), Err(()));
        assert_eq!(check([RIGHT, RIGHT, RIGHT], 8, true), Err(()));
    }
}
