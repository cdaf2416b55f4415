//! The feature `metrics`: reports sums over the groups of a host. Series for each group would
//! overwhelm a recorder.

use std::mem;
use std::ops::Range;

use metrics::{counter, gauge, labels};
use quorate_clocks::NodeId;

use crate::NodeStatus;
use crate::health::Evidence;
use crate::metrics::{COUNTERS, FREE_BYTES, GAUGES, RecorderPanics, VerdictGauges};

/// The groups in one step, so that a sweep delays no heartbeat.
const AT_ONCE: usize = 512;

/// Adds up the groups in several steps.
#[derive(Default)]
pub(super) struct Sweep {
    next_slot: usize,
    sums: Sums,
    /// The counters of the last sweep.
    reported: [u64; COUNTERS.len()],
    panics: RecorderPanics,
}

#[derive(Default)]
struct Sums {
    groups: u64,
    without_leader: u64,
    verdict: VerdictGauges,
    gauges: [u64; GAUGES.len()],
    counters: [u64; COUNTERS.len()],
}

impl Sweep {
    /// The groups of the next step.
    pub(super) fn next_slots(&mut self, slots: usize) -> Range<usize> {
        let end = slots.min(self.next_slot + AT_ONCE);
        mem::replace(&mut self.next_slot, end)..end
    }

    pub(super) fn add(&mut self, group: &NodeStatus) {
        let sums = &mut self.sums;
        sums.groups += 1;
        sums.verdict.add(group, Evidence::of);
        sums.without_leader += u64::from(group.raft.leader.is_none());
        for (sum, (_, _, value)) in sums.gauges.iter_mut().zip(GAUGES) {
            *sum += value(group);
        }
        for (sum, (_, _, value)) in sums.counters.iter_mut().zip(COUNTERS) {
            *sum += value(group);
        }
    }

    pub(super) fn report_if_complete(
        &mut self,
        host: NodeId,
        slots: usize,
        free_bytes: Option<u64>,
    ) {
        if self.next_slot < slots {
            return;
        }
        self.next_slot = 0;
        let sums = mem::take(&mut self.sums);
        let reported = mem::replace(&mut self.reported, sums.counters);
        self.panics
            .catch(|| sums.report(host, &reported, free_bytes));
    }
}

impl Sums {
    fn report(&self, host: NodeId, reported: &[u64], free_bytes: Option<u64>) {
        let labels = labels!("node" => host.0.to_string());
        let set = |name: &'static str, help: &'static str, value: u64| {
            gauge!(description: help, name, &labels).set(value as f64);
        };
        set(
            "quorate_groups",
            "Groups that run on this host.",
            self.groups,
        );
        let help = "Groups on this host that know no leader.";
        set("quorate_groups_without_leader", help, self.without_leader);
        let help = "1 if a leader is known, otherwise 0.";
        set(
            "quorate_has_leader",
            help,
            u64::from(self.without_leader == 0),
        );
        for ((name, help, _), sum) in GAUGES.into_iter().zip(self.gauges) {
            set(name, help, sum);
        }
        if let Some(bytes) = free_bytes {
            let (name, help, _) = FREE_BYTES;
            set(name, help, bytes);
        }
        for (name, help, value) in self.verdict.samples() {
            set(name, help, value);
        }
        for (at, (name, help, _)) in COUNTERS.into_iter().enumerate() {
            // A sum shrinks when a group stops.
            let new = self.counters[at].saturating_sub(reported[at]);
            counter!(description: help, name, &labels).increment(new);
        }
    }
}
