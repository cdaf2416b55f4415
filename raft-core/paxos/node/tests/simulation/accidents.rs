//! One computer sometimes starts its node on a wiped or restored directory. That node must not
//! vote.
//!
//! An accident happens only if the docs promise that it is noticed. Afterwards the computer returns
//! to its real directory, as if the right volume were mounted again. So the rest of the run also
//! checks that the accident has harmed nobody.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use quorate_clocks::Incarnation;
use quorate_paxos::{Body, Message};
use quorate_paxos_node::NodeId;
use quorate_raft_log::files::Mode;
use quorate_raft_sim::real::{Computer, lock};
use quorate_transport::Transmit;

use super::member::{DIRECTORY, Member};

pub(super) const FILES: [&str; 3] = ["registers.redb", "disk", "commits"];

/// What the accidents of a run need to know. It survives crashes.
#[derive(Default)]
pub(super) struct Accidents {
    victim: Option<NodeId>,
    count: u64,
    /// The successful starts of the victim on its real directory.
    starts: u64,
    backup: Option<Backup>,
    /// The incarnation of the victim that each peer remembers.
    remembered: BTreeMap<NodeId, Incarnation>,
}

struct Backup {
    files: [Vec<u8>; 3],
    starts: u64,
}

impl Accidents {
    pub(super) fn of(victim: Option<NodeId>) -> Self {
        Self {
            victim,
            ..Self::default()
        }
    }

    pub(super) fn note_start(&mut self, id: NodeId) {
        self.starts += u64::from(self.victim == Some(id));
    }
}

impl Backup {
    /// The last number before the checksum of the file `disk`.
    fn incarnation(&self) -> Incarnation {
        let numbers = self.files[1].as_chunks().0;
        Incarnation(u64::from_le_bytes(numbers[numbers.len() - 2]))
    }
}

/// Checks a message that a node sends, and notes what its sender remembers of the victim.
pub(super) fn watch(member: &Member, message: &Message, is_accident: bool) {
    let computer = &member.computer;
    let id = member.computer.id();
    let shared = &mut *lock(&member.shared);
    let Accidents {
        victim, remembered, ..
    } = &mut shared.accidents;
    if let Body::Introduction(introduction) = &message.body
        && !is_accident
    {
        let known = introduction.known.iter();
        let known = known.filter(|known| Some(known.node) == *victim);
        remembered.extend(known.map(|known| (id, known.life)));
    }
    if matches!(message.body, Body::Accepted) && !message.key.is_empty() {
        shared.voters.insert(id);
    }
    if is_vote(message) && shared.damaged == Some(id) && shared.is_noticed {
        computer.fail(format!("amnesia: {id} votes after it has found damage"));
    }
    // With the founders as voters, only seats begin a new epoch.
    let has_seats = message.ballot.epoch > 1;
    if is_vote(message) && (is_accident || *victim == Some(id)) {
        if is_accident {
            computer.fail(format!("amnesia: {id} votes on a disk that has gone back"));
        } else if !has_seats
            && !shared.changes_members
            && remembered.len() < shared.founders.len() / 2
        {
            computer.fail(format!(
                "admission: {id} votes before a majority knows its disk"
            ));
        }
    }
}

/// Among five founders, the victim's first introductions reach only one peer. So its disk is known,
/// but not to a majority.
pub(super) fn loses(member: &Member, transmit: &Transmit<Message>) -> bool {
    let computer = &member.computer;
    let id = member.computer.id();
    let shared = lock(&member.shared);
    let is_victim = shared.founders.len() == 5 && shared.accidents.victim == Some(id);
    let is_early = computer.true_now().as_nanos() < 3_000_000_000;
    let is_introduction = matches!(transmit.message.body, Body::Introduction(_));
    is_victim && is_early && is_introduction && transmit.to.0 != id.0 % 5 + 1
}

/// Whether a message is a part of a decision. Probes have no incarnation.
const fn is_vote(message: &Message) -> bool {
    let is_answer = matches!(
        message.body,
        Body::Promise(_) | Body::Accepted | Body::Answer(_) | Body::Listed(_) | Body::Forgotten
    );
    is_answer && message.ballot.life.0 > 0
}

/// Whether to stop the node. The victim stops often, because accidents happen between two starts.
pub(super) fn is_due(member: &Member) -> bool {
    let computer = &member.computer;
    let is_victim = lock(&member.shared).accidents.victim == Some(computer.id());
    is_victim && computer.may_act() && computer.below(6) == 0
}

/// Call this while the real directory is free. May take a backup, or prepare a directory for an
/// accident.
pub(super) fn prepare(member: &Member) -> Option<PathBuf> {
    let computer = &member.computer;
    let mut shared = lock(&member.shared);
    let peers = shared.founders.len() - 1;
    let changes_members = shared.changes_members;
    let accidents = &mut shared.accidents;
    if accidents.victim != Some(computer.id()) || accidents.starts == 0 || !computer.may_act() {
        return None;
    }
    let read = |name: &str| computer.disk().bytes(&Path::new(DIRECTORY).join(name));
    let starts = accidents.starts;
    let backup = accidents.backup.get_or_insert_with(|| Backup {
        files: FILES.map(read),
        starts,
    });
    let incarnations = || accidents.remembered.values();
    let is_known = !changes_members && peers > 0 && incarnations().count() == peers;
    let calendar = computer.env().wall().as_millis();
    let is_newer = |incarnation: &Incarnation| {
        backup.incarnation() < *incarnation && incarnation.0 <= calendar
    };
    let (path, files) = match computer.below(7) {
        0 if is_known => ("a node starts on an empty directory", Vec::new()),
        1 if is_known => (
            "a node starts on a database alone",
            vec![backup.files[0].clone()],
        ),
        2..=4 if backup.starts < starts => {
            let files = vec![backup.files[0].clone(), read("disk"), read("commits")];
            ("a node starts on an older database", files)
        }
        5 | 6 if is_known && incarnations().all(is_newer) => {
            ("a node starts on an older directory", backup.files.to_vec())
        }
        _ => return None,
    };
    accidents.count += 1;
    let directory = PathBuf::from(format!("/data/accident-{}", accidents.count));
    drop(shared);
    fill(computer, &directory, &files).ok()?;
    computer.count(path);
    Some(directory)
}

fn fill(computer: &Computer, directory: &Path, contents: &[Vec<u8>]) -> io::Result<()> {
    let env = computer.env();
    env.files().establish(directory)?;
    for (name, bytes) in FILES.iter().zip(contents) {
        let file = env.files().open(&directory.join(name), Mode::Create)?;
        file.write_all_at(bytes, 0)?;
    }
    Ok(())
}
