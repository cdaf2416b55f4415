//! The address book of a transport: the one place in a driver that chooses the address of a peer.
//!
//! Logs and snapshots hold old addresses, and all groups of a host share one connection to a peer.
//! So only the peer itself can replace an address that answers. All others are candidates, which
//! are tried in turn while the peer is silent.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};

/// Maximum number of addresses of one peer.
const MAX_CANDIDATES: usize = 6;

/// Each round through the candidates gives an address more time, up to this factor. A handshake can
/// take longer than an election timeout.
const MAX_SLOWDOWN: usize = 4;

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
    Answer,
}

pub(crate) struct AddressBook {
    peers: BTreeMap<NodeId, Entry>,
    /// How long an address may be silent.
    patience: Duration,
}

#[derive(Default)]
struct Entry {
    current: String,
    /// By source, and then the newest first.
    candidates: Vec<(Source, String)>,
    /// The first and the last sign that `current` is silent.
    silence: Option<(Instant, Instant)>,
    /// The number of addresses that were given up since the last answer.
    failures: usize,
}

impl AddressBook {
    pub(crate) fn new(election_timeout: Duration) -> Self {
        Self {
            peers: BTreeMap::new(),
            patience: election_timeout.saturating_mul(2),
        }
    }

    /// Returns the address to connect to, if it changes.
    pub(crate) fn note(&mut self, peer: NodeId, clue: Clue<'_>, now: Instant) -> Option<&str> {
        let entry = match clue {
            Clue::Address(_, "") => return None,
            Clue::Address(..) => self.peers.entry(peer).or_default(),
            Clue::Silence | Clue::Answer => self.peers.get_mut(&peer)?,
        };
        let next = match clue {
            Clue::Address(source, address) => entry.offer(source, address),
            Clue::Silence => entry.wait(self.patience, now),
            Clue::Answer => {
                (entry.silence, entry.failures) = (None, 0);
                None
            }
        };
        entry.current = next.filter(|next| *next != entry.current)?;
        entry.silence = None;
        Some(&entry.current)
    }

    pub(crate) fn forget(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }
}

impl Entry {
    /// Adds a candidate, and returns it if it must be tried at once.
    fn offer(&mut self, source: Source, address: &str) -> Option<String> {
        let is_known = |(rank, known): &(Source, String)| known == address && *rank <= source;
        if self.candidates.iter().any(is_known) {
            // A peer repeats its address even if only another one works from here.
            let has_returned = source == Source::Peer && self.failures > self.candidates.len();
            self.failures *= usize::from(!has_returned);
            return has_returned.then(|| address.to_owned());
        }
        self.candidates.retain(|(_, known)| known != address);
        for (rank, _) in self.candidates.iter_mut().filter(|it| it.0 == source) {
            *rank = Source::Hearsay;
        }
        self.candidates.insert(0, (source, address.to_owned()));
        self.candidates.sort_by_key(|(rank, _)| *rank);
        self.candidates.truncate(MAX_CANDIDATES);
        let is_free = self.current.is_empty() || self.failures > 0;
        if source == Source::Peer {
            self.failures = 0;
        }
        (source == Source::Peer || is_free).then(|| address.to_owned())
    }

    /// Returns the next candidate if the current address has been silent for too long.
    fn wait(&mut self, patience: Duration, now: Instant) -> Option<String> {
        let goes_on = self.silence.filter(|(_, last)| now.since(*last) < patience);
        let since = goes_on.map_or(now, |(since, _)| since);
        self.silence = Some((since, now));
        let slowdown = MAX_SLOWDOWN.min(1 + self.failures / self.candidates.len());
        if now.since(since) < patience.saturating_mul(slowdown as u32) {
            return None;
        }
        (self.silence, self.failures) = (None, self.failures + 1);
        let all = self.candidates.iter().map(|(_, address)| address);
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
        assert_eq!(book.silent_for(9), ["set"]);
        assert_eq!(book.note(Clue::Address(Hearsay, "new")).unwrap(), "new");
    }

    #[test]
    fn short_silences_do_not_add_up() {
        let mut book = Book::with(&[(Peer, "told"), (Hearsay, "logged")]);
        assert!(book.silent_for(2).is_empty());
        book.note(Clue::Answer);
        assert!(book.silent_for(2).is_empty());
        book.1 += 60;
        assert!(book.silent_for(2).is_empty());
    }

    #[test]
    fn a_peer_that_returns_is_dialled_at_once() {
        let mut book = Book::with(&[(Peer, "told"), (Hearsay, "logged")]);
        assert_eq!(book.silent_for(11), ["logged", "told", "logged"]);
        assert_eq!(book.note(Clue::Address(Peer, "told")).unwrap(), "told");
    }

    #[test]
    fn a_told_address_that_does_not_work_from_here_gives_way() {
        let mut book = Book::with(&[(Peer, "private"), (Settings, "public")]);
        assert_eq!(book.silent_for(3), ["public"]);
        assert_eq!(book.note(Clue::Address(Peer, "private")), None);
    }
}
