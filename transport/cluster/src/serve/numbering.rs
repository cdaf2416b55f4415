//! Where the fencing tokens of a new cluster start, and where the revisions and fencing tokens of a
//! restored cluster continue.

use std::time::{Duration, SystemTime};

use quorate_raft::seam::continue_after;
use quorate_raft_node::env::Env;
use quorate_raft_node::{ReadAt, ReadLevel, Term};

use super::Replica;
use super::app::App;
use crate::service::Operation;

/// The largest start. It leaves 7 × 10¹² numbers below 2⁵³, up to which JavaScript reads them
/// exactly.
pub(crate) const MAX_START: u64 = 9_000_000_000_000_000;

#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub(crate) enum NumberingError {
    #[error(
        "the revisions and fencing tokens of the backup reach {newest}, but those of the new \
         cluster would continue after {start}. They continue at the wall clock's time in \
         microseconds. Correct the clock of this machine, or add --after N with a number above all \
         that the old cluster has given out, also after the backup"
    )]
    Behind { newest: u64, start: u64 },
    #[error(
        "the revisions and fencing tokens would continue after {start}; the limit is {MAX_START}. \
         Correct the clock of this machine"
    )]
    TooLarge { start: u64 },
}

/// The number after which the new cluster continues. `newest` is the largest one in the backup, and
/// `after` the option `--after`.
pub(crate) fn start(
    newest: u64,
    now: SystemTime,
    after: Option<u64>,
) -> Result<u64, NumberingError> {
    let time = now.duration_since(SystemTime::UNIX_EPOCH);
    let micros = u64::try_from(time.unwrap_or_default().as_micros()).unwrap_or(u64::MAX);
    let start = continue_after(newest, micros, after)
        .map_err(|start| NumberingError::Behind { newest, start })?;
    if start > MAX_START {
        return Err(NumberingError::TooLarge { start });
    }
    Ok(start)
}

pub(super) fn wall_clock(env: &dyn Env) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_nanos(env.wall().as_nanos())
}

/// Why a leader must not propose a write yet.
pub(super) enum Unstarted {
    /// No quorum has confirmed this leader.
    Unconfirmed,
    Clock(NumberingError),
}

impl App {
    /// Starts the fencing tokens of a blank state above the wall clock, so that they exceed those
    /// of a cluster that was lost whole. Any other state goes on counting.
    ///
    /// Every leader awaits this before its first write. So no grant precedes the floor in the log,
    /// whichever leader fails. No data precedes it either, or the next leader would take the
    /// cluster for an existing one.
    pub(super) async fn start_tokens(&self, term: Term) -> Result<(), Unstarted> {
        let started = self.tokens_started.get_or_try_init(|| async {
            // A node that has just started may not have applied its log, so a quorum must confirm
            // a blank state. Other states need no quorum.
            for level in [ReadLevel::Local, ReadLevel::Linearizable] {
                let view = |replica: &Replica, _: ReadAt| replica.service().is_blank();
                let is_blank = self.node.read(level, view).await;
                if !is_blank.map_err(|_| Unstarted::Unconfirmed)? {
                    return Ok(());
                }
            }
            let floor = start(0, wall_clock(&*self.env), None).map_err(Unstarted::Clock)?;
            let raise = Operation::RaiseTokens { next: floor + 1 };
            let raised = self.propose(term, raise, None).await;
            raised.map(drop).map_err(|_| Unstarted::Unconfirmed)
        });
        started.await.copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_800_000_000_000_000;

    fn at(micros: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_micros(micros)
    }

    #[test]
    fn the_numbers_continue_at_the_clock_whatever_the_backup_has() {
        for newest in [0, 10, 3_000_000_000_010, NOW - 1, NOW] {
            assert_eq!(start(newest, at(NOW), None), Ok(NOW));
        }
    }

    #[test]
    fn a_clock_behind_the_backup_needs_a_floor() {
        let newest = NOW + 5;
        for after in [None, Some(7), Some(NOW + 4)] {
            let error = start(newest, at(NOW), after).unwrap_err();
            assert!(error.to_string().contains("--after N"), "{error}");
        }
        let before_1970 = SystemTime::UNIX_EPOCH - Duration::from_secs(1);
        assert!(start(1, before_1970, None).is_err());
        assert_eq!(start(newest, at(NOW), Some(NOW + 9)), Ok(NOW + 9));
    }

    #[test]
    fn a_floor_never_lowers_the_start() {
        assert_eq!(start(10, at(NOW), Some(20)), Ok(NOW));
    }

    #[test]
    fn the_numbers_stay_exact_in_javascript() {
        const { assert!(MAX_START + 1_000_000_000_000 < 1 << 53) };
        let late = MAX_START + 1;
        let error = NumberingError::TooLarge { start: late };
        assert_eq!(start(10, at(late), None), Err(error));
    }
}
