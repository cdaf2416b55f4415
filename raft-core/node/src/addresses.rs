//! The address book of a transport: the one place in a driver that chooses the address of a peer.
//!
//! Logs and snapshots hold old addresses, and all groups of a host share one connection to a peer.
//! So only the peer itself can replace an address that answers. All others are candidates, which
//! are tried in turn while the peer is silent.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};

/// Maximum number of addresses of one peer.
const MAX_CANDIDATES: usize = 6;

/// Each round through the candidates gives an address more time, up to this factor. A handshake can
/// take longer than an election timeout.
const MAX_SLOWDOWN: usize = 4;

/// From the second round on, the best candidate gets at least this time. A transport may try
/// addresses of its own, but only after attempts that have timed out.
const TIME_FOR_BEST: Duration = Duration::from_secs(8);

/// Where an address comes from, the most reliable source first.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Source {
    /// The greeting of a member.
    Peer,
    Settings,
    /// A membership, or any other node.
    Hearsay,
}

/// What a driver has learned about a peer.
#[derive(Clone, Copy)]
pub(crate) enum Clue<'a> {
    Address(Source, &'a str),
    /// A message was refused, or a greeting awaits its answer.
    Silence,
    /// The transport has a connection, perhaps to another process with that id.
    Connection,
    ReadReply,
}

pub(crate) struct AddressBook {
    peers: BTreeMap<NodeId, Entry>,
    /// How long an address may be silent.
    patience: Duration,
}

#[derive(Default)]
struct Entry {
    current: String,
    dialled_at: Instant,
    /// When the peer last told its address.
    told_at: Instant,
    /// By source, and then the newest first.
    candidates: Vec<Candidate>,
    /// Set while `current` is silent.
    silence: Option<Silence>,
    /// The number of addresses that were given up since the last answer.
    failures: usize,
}

/// An address at which a peer may answer.
struct Candidate {
    source: Source,
    address: String,
}

/// The first and the last sign that an address is silent.
#[derive(Clone, Copy)]
struct Silence {
    since: Instant,
    last: Instant,
}

impl AddressBook {
    pub(crate) fn new(election_timeout: Duration) -> Self {
        Self {
            peers: BTreeMap::new(),
            patience: election_timeout.saturating_mul(2),
        }
    }

    /// Returns the address to connect to, if it changes or has been silent.
    pub(crate) fn note(&mut self, peer: NodeId, clue: Clue<'_>, now: Instant) -> Option<&str> {
        let entry = match clue {
            Clue::Address(_, "") => return None,
            Clue::Address(..) => self.peers.entry(peer).or_default(),
            _ => self.peers.get_mut(&peer)?,
        };
        let next = match clue {
            Clue::Address(source, address) => {
                let has_returned = source == Source::Peer && entry.hear(self.patience, now);
                let is_next = entry.offer(source, address) || has_returned;
                (is_next && address != entry.current).then(|| address.to_owned())
            }
            Clue::Silence => entry.wait(self.patience, now),
            Clue::Connection => {
                entry.silence = None;
                None
            }
            Clue::ReadReply => {
                entry.silence = None;
                entry.failures = 0;
                None
            }
        };
        entry.current = next?;
        entry.dialled_at = now;
        entry.silence = None;
        Some(&entry.current)
    }

    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }
}

impl Entry {
    /// Notes a greeting, and returns whether to go back to its address. Not every greeting may do
    /// that: a peer keeps telling its address even if only another one works from here.
    fn hear(&mut self, patience: Duration, now: Instant) -> bool {
        let was_away = now.since(mem::replace(&mut self.told_at, now)) >= patience;
        let is_astray = self.silence.is_none() && now.since(self.dialled_at) >= patience;
        (was_away || is_astray) && mem::take(&mut self.failures) > 0
    }

    /// Adds a candidate, and returns whether it must be tried at once.
    fn offer(&mut self, source: Source, address: &str) -> bool {
        let is_known = |it: &Candidate| it.address == address && it.source <= source;
        if self.candidates.iter().any(is_known) {
            return false;
        }
        self.candidates.retain(|it| it.address != address);
        for older in self.candidates.iter_mut().filter(|it| it.source == source) {
            older.source = Source::Hearsay;
        }
        let candidate = Candidate {
            source,
            address: address.to_owned(),
        };
        self.candidates.insert(0, candidate);
        self.candidates.sort_by_key(|it| it.source);
        self.candidates.truncate(MAX_CANDIDATES);
        let is_free = self.current.is_empty() || self.failures > 0;
        if source == Source::Peer {
            self.failures = 0;
        }
        source == Source::Peer || is_free
    }

    /// Returns the next candidate if the current address has been silent for too long.
    fn wait(&mut self, patience: Duration, now: Instant) -> Option<String> {
        let goes_on = self.silence.filter(|it| now.since(it.last) < patience);
        let since = goes_on.map_or(now, |it| it.since);
        self.silence = Some(Silence { since, last: now });
        let slowdown = MAX_SLOWDOWN.min(1 + self.failures / self.candidates.len());
        let mut limit = patience.saturating_mul(slowdown as u32);
        if slowdown > 1 && self.candidates[0].address == self.current {
            limit = limit.max(TIME_FOR_BEST);
        }
        if now.since(since) < limit {
            return None;
        }
        self.silence = None;
        self.failures += 1;
        let all = self.candidates.iter().map(|it| &it.address);
        let later = all.clone().skip_while(|it| **it != self.current).skip(1);
        later.chain(all).next().cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::Source::{Hearsay, Peer, Settings};
    use super::*;

    struct Book(AddressBook, u64);

    impl Book {
        fn with(addresses: &[(Source, &str)]) -> Self {
            let mut book = Self(AddressBook::new(Duration::from_secs(1)), 0);
            for (source, address) in addresses {
                book.note(Clue::Address(*source, address));
            }
            book
        }

        fn note(&mut self, clue: Clue<'_>) -> Option<String> {
            let now = Instant::from_millis(self.1 * 1_000);
            self.0.note(NodeId(1), clue, now).map(str::to_owned)
        }

        /// The addresses that are dialled during a silence.
        fn silent_for(&mut self, seconds: u64) -> Vec<String> {
            let second = |_| {
                self.1 += 1;
                self.note(Clue::Silence)
            };
            (0..seconds).filter_map(second).collect()
        }
    }

    #[test]
    fn only_the_peer_replaces_an_address_that_answers() {
        let mut book = Book::with(&[]);
        assert_eq!(book.note(Clue::Address(Hearsay, "a")).unwrap(), "a");
        assert_eq!(book.note(Clue::Address(Hearsay, "b")), None);
        assert_eq!(book.note(Clue::Address(Settings, "c")), None);
        assert_eq!(book.note(Clue::Address(Peer, "b")).unwrap(), "b");
        assert_eq!(book.note(Clue::Address(Hearsay, "a")), None);
        assert_eq!(book.note(Clue::Address(Peer, "")), None);
    }

    #[test]
    fn a_silent_peer_is_tried_at_each_candidate_ever_more_slowly() {
        let mut book = Book::with(&[(Peer, "told"), (Hearsay, "logged"), (Settings, "set")]);
        assert_eq!(book.silent_for(9), ["set", "logged", "told"]);
        assert!(book.silent_for(8).is_empty());
        assert_eq!(book.silent_for(6), ["set", "logged"]);
        assert_eq!(book.note(Clue::Address(Hearsay, "new")).unwrap(), "new");
    }

    #[test]
    fn short_silences_do_not_add_up() {
        let mut book = Book::with(&[(Peer, "told"), (Hearsay, "logged")]);
        assert!(book.silent_for(2).is_empty());
        book.note(Clue::ReadReply);
        assert!(book.silent_for(2).is_empty());
        book.1 += 60;
        assert!(book.silent_for(2).is_empty());
    }

    #[test]
    fn a_peer_that_returns_is_dialled_at_once() {
        let mut book = Book::with(&[(Peer, "told"), (Hearsay, "logged")]);
        assert_eq!(book.silent_for(3), ["logged"]);
        assert_eq!(book.note(Clue::Address(Peer, "told")).unwrap(), "told");
    }

    #[test]
    fn a_told_address_that_does_not_work_from_here_gives_way() {
        let mut book = Book::with(&[(Peer, "private"), (Settings, "public")]);
        let mut dialled = Vec::new();
        for _ in 0..5 {
            dialled.extend(book.silent_for(1));
            assert_eq!(book.note(Clue::Address(Peer, "private")), None);
        }
        assert_eq!(dialled, ["public"]);
    }

    #[test]
    fn another_process_at_an_old_address_does_not_keep_the_connection() {
        let mut book = Book::with(&[(Peer, "told"), (Hearsay, "old")]);
        let mut dialled = Vec::new();
        for _ in 0..8 {
            book.1 += 1;
            let clue = dialled.first().map_or(Clue::Silence, |_| Clue::Connection);
            dialled.extend(book.note(clue));
            dialled.extend(book.note(Clue::Address(Peer, "told")));
        }
        assert_eq!(dialled, ["old", "told"]);
    }

    /// The program may have removed the peer from its transport.
    #[test]
    fn the_only_address_is_dialled_again() {
        assert_eq!(Book::with(&[(Peer, "told")]).silent_for(3), ["told"]);
    }
}
