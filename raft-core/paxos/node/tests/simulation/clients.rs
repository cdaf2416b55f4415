//! Clients read, write and delete keys and cells, and record what they see.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::{CellError, CellStore as _, Entry, Swap, Swapped, WriteId};
use quorate_clocks::Instant;
use quorate_paxos_node::{
    Bytes, Cell, Changed, Expected, Failed, Node, NodeId, PaxosCells, Read, Version,
};
use quorate_raft_log::files::{Fate, Operation};
use quorate_raft_sim::real::{Computer, lock};

use super::accidents;
use super::history::{History, Write};
use super::member::Member;

pub(super) const KEYS: [&str; 2] = ["first key", "second key"];
pub(super) const CELLS: [&str; 4] = ["a", "b", "c", CONTESTED];
/// Only [`Client::contest`] writes this cell.
const CONTESTED: &str = "contested";

/// The clients of all computers act at the same moments, and mostly on the same key.
const BEAT_NANOS: u64 = 350_000_000;

pub(super) async fn run(member: Arc<Member>) {
    let computer = &member.computer;
    while !computer.is_calm() {
        let now = computer.true_now().as_nanos();
        let jitter = [1, 1, 5, 300][computer.below(4) as usize];
        let pause = Duration::from_nanos(BEAT_NANOS - now % BEAT_NANOS);
        computer
            .sleep(pause + computer.up_to(Duration::from_millis(jitter)))
            .await;
        for _ in 0..[0, 0, 1, 1, 1, 1, 2, 3][computer.below(8) as usize] {
            if let Some(node) = member.node().filter(|_| computer.may_act()) {
                let client = Client {
                    member: Arc::clone(&member),
                    node,
                };
                member.spawn_user(client.act(now / BEAT_NANOS / 2));
            }
        }
        let (beat, loser, winner) = lock(&member.shared).contest;
        if now / BEAT_NANOS == beat
            && let Some(node) = member.node().filter(|_| computer.may_act())
        {
            let member = Arc::clone(&member);
            Arc::clone(&member).spawn_user(Client { member, node }.contest(loser, winner));
        }
        if accidents::is_due(&member) {
            member.stop_node();
        }
        match computer.below(40) {
            _ if !computer.may_act() => {}
            0 => computer.doom(Operation::Sync, Fate::Fails),
            1 => computer.fill_disk(0),
            2..=4 => {
                computer.sleep(draw_patience(computer) / 10).await;
                member.stop_node();
            }
            _ => {}
        }
    }
}

/// From less than a round trip to long enough for retries.
fn draw_patience(computer: &Computer) -> Duration {
    let most = [3, 100, 2_000, 2_000][computer.below(4) as usize];
    computer.up_to(Duration::from_millis(most))
}

pub(super) struct Client {
    pub(super) member: Arc<Member>,
    pub(super) node: Node,
}

impl Client {
    async fn act(self, topic: u64) {
        let computer = &self.member.computer;
        let topic = (topic + u64::from(computer.below(4) == 0)) as usize;
        let key = KEYS[topic / 2 % KEYS.len()].into();
        let cell = CELLS[topic / 2 % (CELLS.len() - 1)].into();
        let keep = [None, None, Some(0), Some(500), Some(2_000)][computer.below(5) as usize];
        let operation = async {
            match (topic.is_multiple_of(3), computer.below(8)) {
                (true, 0) => drop(
                    self.load(&key, Read::Settled, draw_patience(computer))
                        .await,
                ),
                (true, 1..=2) => drop(self.load(&key, Read::Newest, draw_patience(computer)).await),
                (true, _) => self.change_some(key).await,
                (false, 0..=1) => drop(self.load_cell(&cell).await),
                (false, _) => self.swap_cell(cell, keep).await,
            }
        };
        if computer.below(8) > 0 {
            operation.await;
        } else if computer
            .timeout(draw_patience(computer), operation)
            .await
            .is_none()
        {
            computer.count("a future is dropped");
        }
    }

    /// Two writes of a cell get the same version: one that only its own node accepts before it
    /// stops, and one that is chosen.
    async fn contest(self, loser: NodeId, winner: NodeId) {
        let computer = &self.member.computer;
        // Between two beats, no other operation raises the round.
        let step = Duration::from_nanos(BEAT_NANOS / 5);
        let since_beat = Duration::from_nanos(computer.true_now().as_nanos() % BEAT_NANOS);
        computer.sleep((3 * step).saturating_sub(since_beat)).await;
        if computer.id() == loser {
            *lock(&self.member.rival) = Some(winner);
            computer
                .timeout(step / 2, self.swap_cell(CONTESTED.into(), Some(0)))
                .await;
            self.member.stop_node();
        } else if computer.id() == winner {
            computer.sleep(step).await;
            self.swap_cell(CONTESTED.into(), None).await;
        }
    }

    /// Tells the history of a result. The results of a process that has died do not count.
    fn record(&self, record: impl FnOnce(&mut History, Instant)) {
        let computer = &self.member.computer;
        if !computer.is_dead() {
            record(&mut lock(&self.member.shared).history, computer.true_now());
        }
    }

    pub(super) async fn load(
        &self,
        key: &Bytes,
        read: Read,
        within: Duration,
    ) -> Result<Option<Cell>, Failed> {
        let began = self.member.computer.true_now();
        let found = self.node.load(key.clone(), read, within).await?;
        self.record(|history, now| history.found(key, found.as_ref(), began, now));
        Ok(found)
    }

    pub(super) async fn load_cell(&self, key: &Bytes) -> Result<Option<Cell>, CellError> {
        let began = self.member.computer.true_now();
        let seen = PaxosCells::new(self.node.clone()).load(key).await?;
        let found = seen.entry.map(cell_of);
        self.record(|history, now| history.found(key, found.as_ref(), began, now));
        Ok(found)
    }

    /// A write that expects what a client has seen last. Some values are large enough to let the
    /// file grow.
    pub(super) fn draw_write(&self, key: Bytes) -> Write {
        let padding = if self.member.computer.below(30) == 0 {
            12_000
        } else {
            0
        };
        let history = &mut lock(&self.member.shared).history;
        Write {
            expected: history.as_seen(&key),
            value: Some(history.new_value(padding)),
            key,
        }
    }

    async fn change_some(&self, key: Bytes) {
        let computer = &self.member.computer;
        let mut write = self.draw_write(key);
        write.expected = [
            Expected::Any,
            Expected::Missing,
            write.expected,
            write.expected,
        ][computer.below(4) as usize];
        write.value.take_if(|_| computer.below(4) == 0);
        if let Err(Failed::Unknown { .. }) = self.change(&write, draw_patience(computer)).await
            && let Some(client) = self.later().await
            && let Ok(found) = client
                .load(&write.key, Read::Settled, Duration::from_secs(5))
                .await
        {
            computer.count("a settled read ends a write");
            let found = found.map(|cell| cell.value);
            if let Some(value) = write.value.filter(|value| found.as_ref() != Some(value)) {
                self.record(|history, now| history.settled_without(value, now));
            }
        }
    }

    pub(super) async fn change(&self, write: &Write, within: Duration) -> Result<Changed, Failed> {
        let computer = &self.member.computer;
        let Write {
            key,
            expected,
            value,
        } = write.clone();
        let began = computer.true_now();
        let call = lock(&self.member.shared).history.call(write, began);
        let changed = match value {
            Some(value) => self.node.swap(key, expected, value, within).await,
            None => self.node.delete(key, expected, within).await,
        };
        computer.note(|| format!("{write:?}: {changed:?}"));
        computer.count(match &changed {
            Ok(Changed::Applied(_)) => "a write is applied",
            Ok(Changed::Differs(_)) => "a write finds another version",
            Err(Failed::Unknown { .. }) => "a write has an unknown outcome",
            Err(Failed::NotDone { .. }) => "a write is not done",
            Err(Failed::Refused(_) | Failed::Stopped) => "a write is refused",
            Err(error) => panic!("a write fails: {error}"),
        });
        self.record(|history, now| match &changed {
            Ok(Changed::Applied(version)) => history.applied(call, write, *version, now),
            Ok(Changed::Differs(found)) => {
                assert!(!expected.fits(found.as_ref().map(|cell| cell.version)));
                history.not_done(call, now);
                history.found(&write.key, found.as_ref(), began, now);
            }
            Err(Failed::Unknown { .. }) => {}
            Err(_) => history.not_done(call, now),
        });
        changed
    }

    /// After an unknown outcome, sends the same swap again.
    async fn swap_cell(&self, key: Bytes, keep_millis: Option<u64>) {
        let computer = &self.member.computer;
        let write = self.draw_write(key);
        let swap = Swap {
            key: write.key.clone(),
            expected: match write.expected {
                Expected::Version(version) => Some(quorate_cells::Version(version.0.into())),
                Expected::Missing | Expected::Any => None,
            },
            write: WriteId(computer.below(u64::MAX).into()),
            value: write.value.clone().unwrap_or_default(),
            keep: keep_millis.map(Duration::from_millis),
        };
        let first = computer.true_now();
        if !self.attempt(&write, &swap, first, false).await
            && let Some(client) = self.later().await
        {
            computer.count("a swap of a cell is sent again");
            client.attempt(&write, &swap, first, true).await;
        }
    }

    /// After a pause, a client of the node that is open then.
    async fn later(&self) -> Option<Self> {
        let member = Arc::clone(&self.member);
        member.computer.sleep(draw_patience(&member.computer)).await;
        member.node().map(|node| Self { member, node })
    }

    /// Returns whether the outcome is known.
    async fn attempt(&self, write: &Write, swap: &Swap, first: Instant, is_retry: bool) -> bool {
        let computer = &self.member.computer;
        let began = computer.true_now();
        let call = {
            let history = &mut lock(&self.member.shared).history;
            if let Some(keep) = swap.keep {
                history.may_expire(write, first, keep);
            }
            history.call(write, began)
        };
        let swapped = PaxosCells::new(self.node.clone()).swap(swap).await;
        computer.note(|| format!("{swap:?}: {swapped:?}"));
        let is_known = !matches!(swapped, Err(CellError::Unknown(_)));
        self.record(|history, now| match swapped {
            // Either attempt may have written the cell.
            Ok(Swapped::Done { version, .. }) if is_retry => {
                let cell = cell_of(Entry {
                    version,
                    value: swap.value.clone(),
                });
                history.found(&write.key, Some(&cell), began, now);
            }
            Ok(Swapped::Done { version, .. }) => {
                history.applied(call, write, version_of(version), now)
            }
            Ok(Swapped::Conflict(seen)) => {
                let found = seen.expect("the node has read the cell").entry.map(cell_of);
                assert!(!write.expected.fits(found.as_ref().map(|cell| cell.version)));
                history.not_done(call, now);
                history.found(&write.key, found.as_ref(), began, now);
            }
            Err(_) if is_known => history.not_done(call, now),
            Err(_) => {}
        });
        is_known
    }
}

fn version_of(version: quorate_cells::Version) -> Version {
    Version(version.0.try_into().expect("the version of a register"))
}

fn cell_of(Entry { version, value }: Entry) -> Cell {
    let version = version_of(version);
    Cell { version, value }
}
