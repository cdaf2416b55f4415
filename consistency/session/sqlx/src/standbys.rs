//! Chooses the standby for a read.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use quorate_session::session::{Op, Position};
use tokio::time::Instant;

use crate::PgReplicas;
use crate::epoch::Epoch;
use crate::events::{self, Miss};
use crate::server::{Link, Server, Trouble};
use crate::status::Status;

/// What a standby must have replayed.
#[derive(Clone, Copy)]
struct Need {
    /// `None` if any epoch will do.
    epoch: Option<Epoch>,
    /// The position of the session.
    own: u64,
    /// The position that the limit on lag demands.
    recent: u64,
    /// Whether the standby has had half of that limit to reach `recent`.
    is_recent_old: bool,
}

impl Need {
    fn index(self) -> u64 {
        self.own.max(self.recent)
    }
}

impl PgReplicas {
    /// Connects to the next standby that has all of `needed`. Otherwise says why the last one
    /// could not serve.
    pub(crate) async fn standby(&self, needed: &[Position]) -> Result<(Link, Epoch), Miss> {
        let turn = self.shared.turn.fetch_add(1, Relaxed);
        let turn = turn.checked_rem(self.standbys.len());
        let (last, first) = self.standbys.split_at(turn.ok_or(Miss::NoStandby)?);
        let need = self.need(needed).await.ok_or(Miss::Unconfirmed)?;
        let mut miss = Miss::NoStandby;
        for standby in first.iter().chain(last) {
            match self.try_standby(standby, need).await {
                Ok(found) => {
                    events::read(&standby.address, "caught_up");
                    return Ok(found);
                }
                Err(why) => miss = why,
            }
        }
        Err(miss)
    }

    /// `None` if only the primary can serve: it alone can compare epochs.
    async fn need(&self, needed: &[Position]) -> Option<Need> {
        let own = match needed {
            [] => None,
            [seen] => Some(*seen),
            _ => return None,
        };
        let mut need = Need {
            epoch: own.map(|seen| Epoch(seen.epoch)),
            own: own.map_or(0, |seen| seen.index),
            recent: 0,
            is_recent_old: false,
        };
        if let Some(max_lag) = self.max_lag {
            let now = Instant::now();
            let is_due = self.shared.samples.lock().is_due(max_lag);
            if is_due && let Some(primary) = self.probe_primary().await {
                self.shared.samples.lock().add(now, primary.end());
            }
            let (sampled_at, recent) = self.shared.samples.lock().oldest(now, max_lag)?;
            if *need.epoch.get_or_insert(Epoch(recent.epoch)) != Epoch(recent.epoch) {
                return None;
            }
            need.recent = recent.index;
            need.is_recent_old = sampled_at.elapsed() >= max_lag / 2;
        }
        Some(need)
    }

    async fn try_standby(&self, standby: &Arc<Server>, need: Need) -> Result<(Link, Epoch), Miss> {
        let is_enough = |old: &Status| self.confirmed(old, need.index()).is_some();
        let connect = standby.connect(Op::Read, is_enough);
        let connected = standby.attempt(self.timeout, connect).await;
        let (mut link, status) = connected.ok_or(Miss::Down)?;
        link.discard = !status.standby && standby.should_leave(status.epoch);
        let confirmed = self.confirm(&status, need).await;
        match confirmed {
            Err(Miss::Foreign) => standby.warn(Trouble::Foreign),
            _ if !status.receiving => standby.warn(Trouble::Disconnected),
            Err(Miss::Lagging) => standby.warn(Trouble::Lagging),
            _ if status.paused => standby.warn(Trouble::Paused),
            _ => {}
        }
        match confirmed? {
            epoch if need.epoch.is_none_or(|wanted| wanted == epoch) => Ok((link, epoch)),
            _ => Err(Miss::Unconfirmed),
        }
    }

    /// Returns the epoch whose log a standby has as far as needed.
    ///
    /// The standby alone cannot tell: after a failover, it can pass the position of a lost write
    /// while it still names the old timeline. So we ask the primary *after* the standby. If the
    /// primary is still in an epoch, the standby had replayed nothing of a later one.
    async fn confirm(&self, standby: &Status, need: Need) -> Result<Epoch, Miss> {
        self.shared.lineage.lock().see_checkpoint(standby);
        if !standby.standby || self.epoch().is_some_and(|epoch| !standby.is_in(epoch)) {
            return Err(Miss::Foreign);
        }
        if standby.position < need.recent {
            // After a pause, all samples are new, and a healthy standby can lack them.
            return Err(if need.is_recent_old {
                Miss::Lagging
            } else {
                Miss::Behind
            });
        }
        if standby.position < need.own {
            return Err(Miss::Behind);
        }
        if let Some(epoch) = self.confirmed(standby, need.index()) {
            return Ok(epoch);
        }
        let Some(primary) = self.probe_primary().await else {
            // A standby that receives a log may follow a new primary that we cannot reach.
            let epoch = self.epoch().or(need.epoch).unwrap_or(standby.epoch);
            let is_safe = standby.is_in(epoch) && (need.index() == 0 || !standby.receiving);
            return is_safe.then_some(epoch).ok_or(Miss::Unconfirmed);
        };
        if !standby.is_in(primary.epoch) || standby.position > primary.position {
            return Err(Miss::Foreign);
        }
        self.shared.lineage.lock().confirm(standby, primary.epoch);
        Ok(primary.epoch)
    }

    /// Like `confirm`, from earlier answers of the primary.
    fn confirmed(&self, standby: &Status, index: u64) -> Option<Epoch> {
        let epoch = self.epoch().filter(|&epoch| standby.is_in(epoch))?;
        let replayed = self.shared.lineage.lock().replayed(standby, epoch)?;
        (index <= replayed.min(standby.position)).then_some(epoch)
    }
}
