//! The text of a token: the positions of a session, and the time at which they last changed.
//!
//! The time is an entry for another shard. In a token that 0.1.1 has passed on, the positions can
//! be newer than the time, so the entry has a digest of them.
//!
//! An entry has two marks, for reads and for writes. [`UNRECORDED`] in both marks is a successful
//! write, whose loss must be reported. In one mark it only sends the next read to the primary, and
//! the other mark keeps the recorded position. Tokens of 0.1.1 and 0.1.2 have both marks set for a
//! write, so those writes keep their reports.

use quorate_session::session::{Op, Position, Session, Token, WriteOrder};

use crate::Guarantees;
use crate::epoch::{DOUBT, Epoch, UNRECORDED};

/// PostgreSQL has one log.
pub(crate) const SHARD: u64 = 0;
/// The epoch of its entry is the time in seconds since 1970, and the index is the digest.
const TIME_SHARD: u64 = 1;

/// A genuine token has about 45 bytes, and 30 more for each further epoch.
const MAX_BYTES: usize = 512;

/// What the tokens of a request say together.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    /// Has no entry for the time, and no mark for `unknown`.
    pub(crate) session: Session,
    /// The epoch of an unknown position that needs no report.
    pub(crate) unknown: Option<Epoch>,
    /// In seconds since 1970. `None` if a token does not tell it.
    pub(crate) changed_at: Option<u64>,
}

impl Received {
    /// An empty text is no token. An invalid one counts as a possible loss if those are reported,
    /// and otherwise as an unknown position.
    pub(crate) fn parse(
        guarantees: Guarantees,
        reports_possible_losses: bool,
        texts: &[impl AsRef<str>],
    ) -> Self {
        let mut session = new_session(guarantees, Token::new());
        let mut times = Vec::new();
        let mut unknown = None;
        for text in texts.iter().map(AsRef::as_ref).filter(|it| !it.is_empty()) {
            // Unmarked before the merge, in which the marks of two tokens could add up to a write.
            match split(text).map(|(token, time)| (unmark(token), time)) {
                Some(((token, epoch), time)) if session.merge(&token).is_ok() => {
                    unknown = unknown.or(epoch);
                    times.push(time);
                }
                _ if reports_possible_losses => require(&mut session, DOUBT),
                _ => unknown = Some(Epoch(DOUBT.epoch)),
            }
        }
        let times: Option<Vec<u64>> = times.into_iter().collect();
        let changed_at = times.and_then(|times| times.into_iter().max());
        Self {
            session,
            unknown,
            changed_at,
        }
    }
}

/// The text for the positions in `token`.
pub(crate) fn text(token: &Token, changed_at: Option<u64>) -> String {
    let mut session = new_session(Guarantees::READ_YOUR_WRITES, token.clone());
    if let Some(time) = changed_at.filter(|_| !token.is_empty()) {
        session.observe_write(TIME_SHARD, Position::new(time, digest(token)));
    }
    session.token().to_string()
}

/// Makes each guarantee of the session depend on `position`.
pub(crate) fn require(session: &mut Session, position: Position) {
    session.observe_read(SHARD, position);
    session.observe_write(SHARD, position);
}

/// Adds an unknown position that needs no report. No standby can serve the session afterwards.
pub(crate) fn mark(session: &mut Session, unknown: Epoch) {
    if let Some(recorded) = index_in(session.token(), Guarantees::READS, unknown) {
        require(session, unknown.at(recorded));
    }
    // Sets the mark on which the reads of this session depend.
    if session.guarantees().contains(Guarantees::READ_YOUR_WRITES) {
        session.observe_write(SHARD, unknown.at(UNRECORDED));
    } else {
        session.observe_read(SHARD, unknown.at(UNRECORDED));
    }
}

/// Undoes [`mark`].
fn unmark(token: Token) -> (Token, Option<Epoch>) {
    let mut session = new_session(Guarantees::READS, token.clone());
    let entries = Vec::from_iter(session.requirement(Op::Read, SHARD).positions());
    let mut unknown = None;
    for entry in entries.iter().filter(|entry| entry.index == UNRECORDED) {
        let epoch = Epoch(entry.epoch);
        let read = index_in(&token, Guarantees::MONOTONIC_READS, epoch);
        let written = index_in(&token, Guarantees::READ_YOUR_WRITES, epoch);
        if read != written {
            unknown = Some(epoch);
            session.forget(SHARD, entry.epoch);
            if let Some(recorded) = read.min(written) {
                require(&mut session, epoch.at(recorded));
            }
        }
    }
    (session.into_token(), unknown)
}

/// The index in `epoch` that a read with these guarantees needs.
fn index_in(token: &Token, guarantees: Guarantees, epoch: Epoch) -> Option<u64> {
    let session = new_session(guarantees, token.clone());
    let mut needed = session.requirement(Op::Read, SHARD).positions();
    Some(needed.find(|it| it.epoch == epoch.0)?.index)
}

/// Returns the positions of a valid token, and their time.
fn split(text: &str) -> Option<(Token, Option<u64>)> {
    let token = (text.len() <= MAX_BYTES).then(|| text.parse::<Token>())?;
    let token = token.ok().filter(|token| !token.is_coarsened())?;
    let mut session = new_session(Guarantees::READ_YOUR_WRITES, token);
    let entries = Vec::from_iter(session.requirement(Op::Read, TIME_SHARD).positions());
    for entry in &entries {
        session.forget(TIME_SHARD, entry.epoch);
    }
    let token = session.into_token();
    let digest = digest(&token);
    let times = entries.iter().filter(|entry| entry.index == digest);
    let time = times.map(|entry| entry.epoch).max();
    Some((token, time))
}

fn new_session(guarantees: Guarantees, token: Token) -> Session {
    let session = Session::new(guarantees, WriteOrder::Everywhere);
    session
        .expect("one log supports all guarantees")
        .with_token(token)
}

/// FNV-1a with 32 bits.
fn digest(token: &Token) -> u64 {
    let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    token.to_bytes().into_iter().fold(0x811c_9dc5, step).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: &str = include_str!("../tests/format-0.1.1/token.txt").trim_ascii_end();
    const NEW: &str = include_str!("../tests/format-0.1.2/token.txt").trim_ascii_end();
    const TIME: u64 = 1_798_700_000;

    fn parse(texts: &[&str]) -> Received {
        Received::parse(Guarantees::READ_YOUR_WRITES, true, texts)
    }

    #[test]
    fn the_time_is_an_addition_to_the_format_of_0_1_1() {
        let old = parse(&[OLD]);
        assert_eq!(text(old.session.token(), Some(TIME)), NEW);
        assert_eq!(text(old.session.token(), old.changed_at), OLD);
        let new = parse(&[NEW]);
        assert_eq!(new.session.token(), old.session.token());
        assert_eq!(new.changed_at, Some(TIME));
        assert_eq!(parse(&[NEW, OLD]).changed_at, None);
    }

    #[test]
    fn an_unknown_position_keeps_the_recorded_one_and_stops_reads_on_standbys() {
        let epoch = Epoch(7);
        for guarantees in [
            Guarantees::READ_YOUR_WRITES,
            Guarantees::MONOTONIC_READS,
            Guarantees::CAUSAL,
        ] {
            for (before, unknown) in [
                (None, Some(epoch)),
                (Some(epoch.at(100)), Some(epoch)),
                (Some(Epoch(6).at(UNRECORDED)), Some(epoch)),
                (Some(epoch.at(UNRECORDED)), None),
            ] {
                let mut plain = new_session(guarantees, Token::new());
                before.into_iter().for_each(|it| require(&mut plain, it));
                let mut marked = plain.clone();
                mark(&mut marked, epoch);
                // This index alone sends a read to the primary.
                let needed = index_in(marked.token(), guarantees, epoch);
                assert_eq!(needed, Some(UNRECORDED));
                let received = parse(&[&text(marked.token(), Some(TIME))]);
                assert_eq!(received.session.token(), plain.token());
                assert_eq!(received.unknown, unknown);
                assert_eq!(received.changed_at, Some(TIME));
            }
        }
    }

    #[test]
    fn a_write_by_0_1_1_does_not_inherit_the_time() {
        let mut session = new_session(Guarantees::READ_YOUR_WRITES, NEW.parse().unwrap());
        let needed = Vec::from_iter(session.requirement(Op::Read, SHARD).positions());
        let [Position { epoch, index }] = needed[..] else {
            panic!("{needed:?}")
        };
        require(&mut session, Position::new(epoch, index + 8));
        assert_eq!(parse(&[&session.token().to_string()]).changed_at, None);
    }
}
