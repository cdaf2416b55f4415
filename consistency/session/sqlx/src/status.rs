//! What a server tells an ordinary role about its log, and what follows for a session.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_session::session::Position;
use sqlx::{AssertSqlSafe, Executor, PgConnection, Row};

use crate::epoch::{Epoch, UNRECORDED};

/// sqlx sends these settings when it connects. A pooler opens its own connections, and applies the
/// settings of its clients with `SET`, or drops them. PgBouncer can be configured to send
/// `DateStyle` itself, but not `extra_float_digits`.
const IS_DIRECT: &str = "(select bool_and(source = 'client') from pg_settings \
    where name in ('DateStyle', 'extra_float_digits'))";

/// Why a primary cannot vouch for a position.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Loss {
    Certain,
    Possible,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Status {
    pub(crate) standby: bool,
    /// A standby can name its previous timeline for minutes after it has followed a failover.
    pub(crate) epoch: Epoch,
    /// How far a standby has replayed the log, or a primary has written it.
    pub(crate) position: u64,
    /// When the server started, in microseconds. Tells servers apart.
    pub(crate) started: u64,
    /// A primary has at most this much of the log of earlier epochs. Exact after a promotion.
    pub(crate) inherited: u64,
    /// Whether the server was a streaming standby at any time since its start.
    pub(crate) streamed: bool,
    /// The timeline of the last checkpoint, which a standby calls a restartpoint.
    pub(crate) checkpoint_timeline: u64,
    /// The server's time, in seconds since 1970.
    pub(crate) clock: u64,
    /// By how many seconds the server's clock is ahead of [`own_clock`].
    pub(crate) clock_lead: i64,
    /// Whether a standby is connected to a source of the log.
    pub(crate) receiving: bool,
    /// Whether a standby was told to pause its replay.
    pub(crate) paused: bool,
    /// Whether the connection ends with its server, because no pooler is between them.
    pub(crate) direct: bool,
}

impl Status {
    /// Takes one round trip, and prepares no statement. A known `direct` saves the server work.
    pub(crate) async fn ask(on: &mut PgConnection, direct: Option<bool>) -> sqlx::Result<Self> {
        let direct = direct.map_or_else(|| IS_DIRECT.into(), |known| known.to_string());
        let query = include_str!("status.sql").replace("{direct}", &direct);
        let row = on.fetch_one(AssertSqlSafe(query)).await?;
        let number = |name| row.try_get(name).map(i64::cast_unsigned);
        let standby: bool = row.try_get("standby")?;
        // When one of its processes crashes, a server recovers without a new start time.
        let run = (!standby).then_some(number("started")? ^ number("replayed")?);
        Ok(Self {
            standby,
            epoch: Epoch::new(number("database")?, run, number("timeline")?),
            position: number("position")?,
            started: number("started")?,
            inherited: number("inherited")?,
            streamed: row.try_get("streamed")?,
            checkpoint_timeline: number("checkpoint_timeline")?,
            clock: number("clock")?,
            clock_lead: number("clock")?.wrapping_sub(own_clock()).cast_signed(),
            receiving: row.try_get("receiving")?,
            paused: row.try_get("paused")?,
            direct: row.try_get("direct")?,
        })
    }

    /// Whether this server is the primary of `epoch`, or a standby that names its timeline.
    pub(crate) fn is_in(&self, epoch: Epoch) -> bool {
        self.epoch == epoch || self.epoch == epoch.without_run()
    }

    pub(crate) fn is_on_timeline_of(&self, epoch: Epoch) -> bool {
        self.epoch.without_run() == epoch.without_run()
    }

    pub(crate) fn end(&self) -> Position {
        self.epoch.at(self.position)
    }

    /// Returns the index at which this primary has `seen`. `followed` says that the server is known
    /// to have replayed the epoch of `seen`, if its own timeline has the next number.
    pub(crate) fn place(&self, seen: Position, followed: bool) -> Result<u64, Loss> {
        if seen == self.epoch.at(UNRECORDED) {
            return Ok(self.position);
        }
        let epoch = Epoch(seen.epoch);
        if seen.index == UNRECORDED || ![0, self.epoch.database()].contains(&epoch.database()) {
            return Err(Loss::Possible);
        }
        let (end, is_ancestor) = match self.epoch.timeline().checked_sub(epoch.timeline()) {
            Some(0) if epoch == self.epoch || epoch == epoch.without_run() => (self.position, true),
            // A restart, unless two standbys were promoted and chose the same number.
            Some(0) => (self.inherited, !self.streamed),
            // Timeline 2 comes from timeline 1, but timeline 3 can come from either of them.
            Some(1) if followed || epoch.timeline() == 1 => (self.inherited, self.streamed),
            _ => (self.inherited, false),
        };
        if seen.index > end {
            return Err(Loss::Certain);
        }
        is_ancestor.then_some(seen.index).ok_or(Loss::Possible)
    }
}

/// The wall clock of this process, in seconds since 1970.
#[allow(clippy::disallowed_methods, reason = "a driver reads the clock")]
pub(crate) fn own_clock() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
    since_1970.unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Status {
        /// A primary that was promoted at `inherited`.
        pub(crate) fn for_test(epoch: Epoch, inherited: u64, position: u64) -> Self {
            Self {
                standby: false,
                epoch,
                position,
                started: epoch.0,
                inherited,
                streamed: true,
                checkpoint_timeline: epoch.timeline(),
                clock: 0,
                clock_lead: 0,
                receiving: false,
                paused: false,
                direct: true,
            }
        }
    }

    #[test]
    fn the_format_of_an_epoch_stays() {
        assert_eq!(Epoch::new(16_777_214, Some(4), 7).0, 0x0000_0200_0005_0007);
        assert_eq!(Epoch::new(1, None, 7).0, 0x0000_0200_0000_0007);
    }

    #[test]
    fn a_primary_accepts_only_positions_of_its_own_history() {
        let now = Epoch::new(1, Some(9), 3);
        let earlier = |timeline| Epoch::new(1, Some(8), timeline);
        let lost = "Err(Certain)";
        let possibly = "Err(Possible)";
        for (seen, streamed, followed, expected) in [
            (now.at(200), true, false, "Ok(200)"),
            (now.at(201), true, false, lost),
            (now.at(UNRECORDED), true, false, "Ok(200)"),
            (Epoch(3).at(150), true, false, "Ok(150)"),
            (earlier(3).at(100), false, false, "Ok(100)"),
            (earlier(3).at(101), false, false, lost),
            (earlier(3).at(100), true, false, possibly),
            (earlier(3).at(UNRECORDED), false, false, possibly),
            (earlier(2).at(100), true, true, "Ok(100)"),
            (earlier(2).at(101), true, true, lost),
            (earlier(2).at(100), true, false, possibly),
            (earlier(2).at(100), false, true, possibly),
            (earlier(1).at(100), true, true, possibly),
            (earlier(4).at(100), true, false, possibly),
            (Epoch::new(2, Some(9), 3).at(1), false, false, possibly),
        ] {
            let primary = Status {
                streamed,
                ..Status::for_test(now, 100, 200)
            };
            let found = format!("{:?}", primary.place(seen, followed));
            assert_eq!(found, expected, "{seen}, {streamed}, {followed}");
        }
    }
}
