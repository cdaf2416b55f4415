//! Where the revisions and fencing tokens of a restored cluster continue.

use std::time::SystemTime;

use quorate_raft::seam::continue_after;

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

#[cfg(test)]
mod tests {
    use std::time::Duration;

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
