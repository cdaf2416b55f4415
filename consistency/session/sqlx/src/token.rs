//! The text of a token: the positions of a session, and the time at which they last changed.
//!
//! The time is an entry for another shard, which version 0.1.1 parses and ignores. That version
//! can change the positions and pass the old time on, so the entry has a digest of them.

use quorate_session::session::{Op, Position, Session, Token, WriteOrder};

use crate::Guarantees;
use crate::epoch::DOUBT;

/// PostgreSQL has one log.
pub(crate) const SHARD: u64 = 0;
/// The epoch of its entry is the time in seconds since 1970, and the index is the digest.
const TIME_SHARD: u64 = 1;

/// A genuine token has about 45 bytes, and 30 more for each further epoch.
const MAX_BYTES: usize = 512;

/// What the tokens of a request say together.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    /// Has no entry for the time.
    pub(crate) session: Session,
    /// In seconds since 1970. `None` if a token does not tell it.
    pub(crate) changed_at: Option<u64>,
}

impl Received {
    /// An empty text is no token. An invalid one counts as a possible loss.
    pub(crate) fn parse(guarantees: Guarantees, texts: &[impl AsRef<str>]) -> Self {
        let mut session = new_session(guarantees, Token::new());
        let mut times = Vec::new();
        for text in texts.iter().map(AsRef::as_ref).filter(|it| !it.is_empty()) {
            match split(text) {
                Some((token, time)) if session.merge(&token).is_ok() => times.push(time),
                _ => require(&mut session, DOUBT),
            }
        }
        let times: Option<Vec<u64>> = times.into_iter().collect();
        let changed_at = times.and_then(|times| times.into_iter().max());
        Self {
            session,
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
        Received::parse(Guarantees::READ_YOUR_WRITES, texts)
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
