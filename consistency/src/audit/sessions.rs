//! Checks session guarantees by the revisions that each session saw.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::fmt;

use crate::Guarantee;

/// One access of one session to one key.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct SessionAccess<K> {
    /// Identifies the operation in a violation.
    pub operation: usize,
    pub session: u64,
    pub key: K,
    pub access: Access,
    /// When the operation was called, in nanoseconds of one monotonic clock.
    pub call: u64,
    /// When the operation returned, on the same clock.
    pub ret: u64,
}

/// What a session did, and at which revision. Each write of a key gives it a higher revision.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum Access {
    /// The session read the write of this revision. 0 if the key had never been written.
    Read { revision: u64 },
    /// The session read, but the store did not return the revision. It was at most this one.
    ///
    /// A key without a value is read like this if all its deletes are known.
    ReadAtMost { revision: u64 },
    /// The session wrote this revision.
    Write { revision: u64 },
}

impl Access {
    const fn revision(self) -> u64 {
        let (Self::Read { revision } | Self::ReadAtMost { revision } | Self::Write { revision }) =
            self;
        revision
    }
}

/// Two accesses of a session that violate a guarantee.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct SessionViolation<K> {
    pub guarantee: Guarantee,
    /// The access with the higher revision.
    pub earlier: SessionAccess<K>,
    /// The access that went back to a lower revision.
    pub later: SessionAccess<K>,
}

impl<K: fmt::Debug> fmt::Display for SessionViolation<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "session {} broke {} on {:?}: operation {} had revision {}, but the later operation \
             {} has revision {}",
            self.later.session,
            self.guarantee,
            self.later.key,
            self.earlier.operation,
            self.earlier.access.revision(),
            self.later.operation,
            self.later.access.revision(),
        )
    }
}

impl<K: fmt::Debug> core::error::Error for SessionViolation<K> {}

/// Checks that no session goes back to an older revision of a key, in `O(n log n)`.
///
/// It compares the accesses of one session to one key. Monotonic writes and writes follow reads
/// also concern other sessions and other keys. To check those, use
/// [`diagnose`](crate::isolation::diagnose), as [shown below](#across-keys-and-sessions).
///
/// An access is compared with those that had returned when it was called, also at the same time.
/// If neither takes any time, their order in the slice decides. So a sequential client needs no
/// exact clock.
///
/// # Errors
///
/// Returns the earliest access that violates a guarantee, by call time, with the earlier access of
/// the highest revision.
///
/// ```
/// use quorate_consistency::{Access, Guarantee, SessionAccess, check_sessions_per_key};
///
/// let at = |operation, access, call| SessionAccess {
///     operation, session: 1, key: "colour", access, call, ret: call + 5,
/// };
/// let accesses = [
///     at(0, Access::Write { revision: 7 }, 0),
///     at(1, Access::Read { revision: 9 }, 10), // another client's write: correct
///     at(2, Access::Read { revision: 7 }, 20), // the session's own write, but older than the last read
/// ];
/// let violation = check_sessions_per_key(&accesses).unwrap_err();
/// assert_eq!(violation.guarantee, Guarantee::MonotonicReads);
/// assert_eq!((violation.earlier.operation, violation.later.operation), (1, 2));
/// ```
///
/// # Across keys and sessions
///
/// A store that orders writes only [within a shard](crate::session::WriteOrder::WithinShard) may
/// show an album without its photo, or an answer without its question. The accesses do not say
/// which keys share a shard, so this function accepts both histories. `diagnose` rejects them:
///
/// ```
/// use quorate_consistency::isolation::{Options, Promise, diagnose};
/// use quorate_consistency::{
///     Access, Action, Operation, Seen, SessionAccess, check_sessions_per_key,
/// };
///
/// let writes = Access::Write { revision: 1 };
/// let sees = Access::Read { revision: 1 };
/// let misses = Access::Read { revision: 0 };
/// let breaks_monotonic_writes = vec![
///     (1, writes, "photo"), (1, writes, "album"),
///     (2, sees, "album"), (2, misses, "photo"),
/// ];
/// let breaks_writes_follow_reads = vec![
///     (1, writes, "question"),
///     (2, sees, "question"), (2, writes, "answer"),
///     (3, sees, "answer"), (3, misses, "question"),
/// ];
/// for steps in [breaks_monotonic_writes, breaks_writes_follow_reads] {
///     let mut accesses = Vec::new();
///     let mut history = Vec::new();
///     for (operation, (session, access, key)) in steps.into_iter().enumerate() {
///         let call = 10 * operation as u64;
///         accesses.push(SessionAccess { operation, session, key, access, call, ret: call + 5 });
///
///         // For `diagnose`, each session is a process, and each access a transaction.
///         let key = key.into();
///         let (action, seen) = if access == writes {
///             (Action::Write { key, value: "1".into() }, Seen::Done)
///         } else {
///             (Action::Read { key }, Seen::Value((access == sees).then(|| "1".into())))
///         };
///         history.push(Operation::ok(session, vec![action], vec![seen], call, call + 5));
///     }
///     assert!(check_sessions_per_key(&accesses).is_ok());
///     let diagnosis = diagnose(&history.into(), &Options::default())?;
///     assert!(diagnosis.verdict(Promise::CAUSAL).violation().is_some());
/// }
/// # Ok::<(), quorate_consistency::isolation::Unusable>(())
/// ```
pub fn check_sessions_per_key<K: Clone + Ord>(
    accesses: &[SessionAccess<K>],
) -> Result<(), SessionViolation<K>> {
    let mut lanes = BTreeMap::<_, Vec<_>>::new();
    for (position, access) in accesses.iter().enumerate() {
        let lane = lanes.entry((access.session, &access.key)).or_default();
        lane.push((position, access));
    }
    let mut first: Option<(usize, SessionViolation<K>)> = None;
    for mut lane in lanes.into_values() {
        let mut by_return = lane.clone();
        by_return.sort_by_key(|&(position, access)| (access.ret, access.call, position));
        lane.sort_by_key(|&(position, access)| (access.call, access.ret, position));
        let mut returned = by_return.into_iter().peekable();
        // The accesses with the highest revision that was read and written.
        let mut read: Option<&SessionAccess<K>> = None;
        let mut written: Option<&SessionAccess<K>> = None;
        for (position, later) in lane {
            while let Some((_, earlier)) = returned.next_if(|(before, earlier)| {
                (earlier.ret, earlier.call, *before) < (later.call, later.ret, position)
            }) {
                let highest = match earlier.access {
                    Access::Read { .. } => &mut read,
                    Access::Write { .. } => &mut written,
                    Access::ReadAtMost { .. } => continue,
                };
                if highest
                    .is_none_or(|highest| highest.access.revision() < earlier.access.revision())
                {
                    *highest = Some(earlier);
                }
            }
            let guarantees = match later.access {
                Access::Write { .. } => [
                    (Guarantee::MonotonicWrites, written),
                    (Guarantee::WritesFollowReads, read),
                ],
                Access::Read { .. } | Access::ReadAtMost { .. } => [
                    (Guarantee::ReadYourWrites, written),
                    (Guarantee::MonotonicReads, read),
                ],
            };
            let broken = guarantees.into_iter().find_map(|(guarantee, earlier)| {
                let earlier = earlier?;
                (later.access.revision() < earlier.access.revision())
                    .then_some((guarantee, earlier))
            });
            if let Some((guarantee, earlier)) = broken {
                if first.as_ref().is_none_or(|(at, first)| {
                    (later.call, later.ret, position) < (first.later.call, first.later.ret, *at)
                }) {
                    first = Some((
                        position,
                        SessionViolation {
                            guarantee,
                            earlier: earlier.clone(),
                            later: later.clone(),
                        },
                    ));
                }
                break;
            }
        }
    }
    match first {
        Some((_, violation)) => Err(violation),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;
    use alloc::vec;
    use proptest::prelude::*;
    use quorate_test_kit::scaled;

    fn at(
        operation: usize,
        session: u64,
        access: Access,
        call: u64,
        ret: u64,
    ) -> SessionAccess<u8> {
        SessionAccess {
            operation,
            session,
            key: 0,
            access,
            call,
            ret,
        }
    }

    fn broken(accesses: &[SessionAccess<u8>]) -> Option<(Guarantee, usize, usize)> {
        let violation = check_sessions_per_key(accesses).err()?;
        Some((
            violation.guarantee,
            violation.earlier.operation,
            violation.later.operation,
        ))
    }

    #[test]
    fn each_violated_guarantee_is_found() {
        use Access::*;
        let old = 3;
        let new = 8;
        for (earlier, later, guarantee) in [
            (
                Write { revision: new },
                Read { revision: old },
                Guarantee::ReadYourWrites,
            ),
            (
                Write { revision: new },
                ReadAtMost { revision: 0 },
                Guarantee::ReadYourWrites,
            ),
            (
                Read { revision: new },
                Read { revision: old },
                Guarantee::MonotonicReads,
            ),
            (
                Write { revision: new },
                Write { revision: old },
                Guarantee::MonotonicWrites,
            ),
            (
                Read { revision: new },
                Write { revision: old },
                Guarantee::WritesFollowReads,
            ),
        ] {
            let run = vec![at(0, 1, earlier, 0, 5), at(1, 1, later, 5, 9)];
            assert_eq!(broken(&run), Some((guarantee, 0, 1)));
            // Overlapping operations and other sessions are not compared.
            assert_eq!(
                broken(&[at(0, 1, earlier, 0, 6), at(1, 1, later, 5, 9)]),
                None
            );
            assert_eq!(
                broken(&[at(0, 1, earlier, 0, 5), at(1, 2, later, 6, 9)]),
                None
            );
            assert!(
                check_sessions_per_key(&run)
                    .unwrap_err()
                    .to_string()
                    .contains("session 1 broke")
            );
        }
    }

    #[test]
    fn read_at_most_does_not_restrict_later_accesses() {
        let run = [
            at(0, 1, Access::ReadAtMost { revision: 9 }, 0, 1),
            at(1, 1, Access::Read { revision: 4 }, 2, 3),
        ];
        assert_eq!(broken(&run), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(scaled(500)))]

        #[test]
        fn agrees_with_comparing_all_pairs(
            run in prop::collection::vec((0..2_u64, 0..4_u64, any::<bool>(), 0..12_u64, 0..3_u64), 0..9),
        ) {
            let run: Vec<_> = run
                .into_iter()
                .enumerate()
                .map(|(operation, (session, revision, write, call, length))| {
                    let access = if write {
                        Access::Write { revision }
                    } else {
                        Access::Read { revision }
                    };
                    at(operation, session, access, call, call + length)
                })
                .collect();
            let breaks = |a: &SessionAccess<u8>, b: &SessionAccess<u8>| {
                a.session == b.session
                    && (a.ret, a.call, a.operation) < (b.call, b.ret, b.operation)
                    && b.access.revision() < a.access.revision()
            };
            let expected = run
                .iter()
                .filter(|b| run.iter().any(|a| a.operation != b.operation && breaks(a, b)))
                .min_by_key(|b| (b.call, b.ret, b.operation))
                .map(|b| b.operation);
            let found = check_sessions_per_key(&run).err();
            prop_assert_eq!(found.as_ref().map(|violation| violation.later.operation), expected);
            if let Some(violation) = found {
                prop_assert!(breaks(&violation.earlier, &violation.later));
            }
        }
    }
}
