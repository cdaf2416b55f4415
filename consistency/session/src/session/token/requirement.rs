//! What a replica must have applied before an operation.

use core::fmt;

use super::Token;
use super::service::Unlisted;
use super::watermarks::SeenByEpoch;
use crate::session::{Guarantees, Op, Position};

/// The positions that a replica must have applied before it runs an operation of a session.
/// Returned by [`Session::requirement`](crate::session::Session::requirement).
///
/// Use it to choose a replica, or to say in an error what was missing. To decide whether a replica
/// may serve the session, call [`admit`](crate::session::Session::admit).
///
/// ```
/// use quorate_session::session::{Op, Position, Session};
///
/// let mut session = Session::default();
/// session.observe_write(0, 17);
/// session.observe_read(0, Position::new(1, 4));
/// let required = session.requirement(Op::Read, 0);
/// assert!(required.positions().eq([Position::new(0, 17), Position::new(1, 4)]));
/// assert_eq!(required.to_string(), "index 17 of epoch 0 and index 4 of epoch 1");
/// assert!(session.requirement(Op::Read, 1).is_nothing());
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Requirement<'a> {
    required: Required<'a>,
    op: Op,
    guarantees: Guarantees,
    coarse: bool,
}

#[derive(Clone, Copy, Debug)]
enum Required<'a> {
    Nothing,
    Watermarks(&'a SeenByEpoch),
    Unknown,
}

impl Token {
    pub(in crate::session) fn requirement(
        &self,
        service: u64,
        shard: u64,
        op: Op,
        guarantees: Guarantees,
    ) -> Requirement<'_> {
        let service = self.services.get(&service);
        let (required, coarse) = match service {
            None if self.others_unknown => (Required::Unknown, true),
            None => (Required::Nothing, false),
            Some(service) => match (service.shards.get(&shard), &service.unlisted) {
                (Some(seen), _) => (Required::Watermarks(seen), false),
                (None, Unlisted::AtMost(bound)) => (Required::Watermarks(bound), !bound.is_empty()),
                (None, Unlisted::Unknown) => (Required::Unknown, true),
            },
        };
        let (by_reads, by_writes) = op.guarantees();
        let is_promised = guarantees.contains(by_reads) || guarantees.contains(by_writes);
        Requirement {
            required: if is_promised {
                required
            } else {
                Required::Nothing
            },
            op,
            guarantees,
            coarse: coarse && is_promised,
        }
    }
}

impl<'a> Requirement<'a> {
    /// Whether any replica meets the requirement.
    pub fn is_nothing(self) -> bool {
        match self.required {
            Required::Nothing => true,
            Required::Watermarks(_) => self.positions().next().is_none(),
            Required::Unknown => false,
        }
    }

    /// Whether the token no longer knows what the session saw, because it was [shrunk](Token::fit)
    /// too far. Only a replica that is certain to be current meets the requirement.
    pub const fn is_anything(self) -> bool {
        matches!(self.required, Required::Unknown)
    }

    /// Whether this may be more than the session saw, because the shard lost its own entry when the
    /// token was [shrunk](Token::fit).
    pub const fn is_coarse(self) -> bool {
        self.coarse
    }

    /// The positions that the replica must have applied: one for each epoch that the session has
    /// seen. Usually that is one.
    pub fn positions(self) -> impl Iterator<Item = Position> + 'a {
        let seen = match self.required {
            Required::Watermarks(seen) => Some(seen),
            Required::Nothing | Required::Unknown => None,
        };
        seen.into_iter()
            .flat_map(move |seen| seen.required(self.op, self.guarantees))
    }
}

impl fmt::Display for Requirement<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_anything() {
            return f.write_str("every acknowledged write, because the token was shrunk too far");
        }
        if self.is_nothing() {
            return f.write_str("nothing");
        }
        for (at, position) in self.positions().enumerate() {
            let and = if at == 0 { "" } else { " and " };
            write!(f, "{and}{position}")?;
        }
        Ok(())
    }
}
