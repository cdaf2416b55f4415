//! The calls with which a driver gives a member its identity, and keeps it durable.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use quorate_clocks::Instant;

use super::introduce::Purpose;
use super::peers::Peers;
use super::starts::Starts;
use super::{AdmissionState, DiskRecord, Identity, Summarized};
use crate::membership::Records;
use crate::uncompared::Uncompared;
use crate::{Cause, Index, Raft, Rejection};

/// # Detecting lost disks and split brain
impl Raft {
    /// Lets the members recognise this member's disk and cluster. Call it directly after each
    /// start.
    ///
    /// Save each record of [`Event::Remember`] and confirm it with
    /// [`remembered`](Self::remembered). If [`Event::Rejected`] comes, stop this member.
    ///
    /// Without this call, nobody notices that two clusters have the same members, or that a member
    /// has lost its disk.
    ///
    /// [`Event::Remember`]: crate::Event::Remember
    /// [`Event::Rejected`]: crate::Event::Rejected
    pub fn identify(&mut self, identity: Identity, now: Instant) {
        self.advance(now);
        let Identity {
            mut record,
            address,
            client_address,
        } = identity;
        let me = self.config.id;
        let founders = &self.config.founders;
        // `==` ignores the seats, so a charter stays.
        let differ = !founders.members().is_empty() && record.founders != *founders;
        // A disk keeps the initial members of the cluster that it has adopted.
        let is_fixed = record.cluster().is_some() && !record.founders.members().is_empty();
        if differ && !is_fixed {
            record.founders = founders.with_records(Records::default());
        }
        // Until the log has a membership, the configured initial members would decide about
        // quorums.
        let is_unsafe = differ && is_fixed && self.membership_index() == Index::ZERO;
        let rejection = is_unsafe.then(|| Rejection::OtherFounders {
            peer: me,
            ours: founders.clone(),
            theirs: record.founders.clone(),
        });
        let random = self.random.next_u64() ^ self.salt(&record);
        let has_restarted = record.starts.is_some();
        if !has_restarted {
            record.starts = Some(Starts::new(record.disk, random));
        }
        self.lost = record.lost.unwrap_or_default();
        self.admission = Summarized::new(AdmissionState {
            record,
            address,
            client_address,
            newest: 0,
            durable: 0,
            waits_since: Uncompared(self.now),
            promised: 1,
            adoption: 0,
            owed: BTreeSet::new(),
            peers: Peers::new(self.now, random),
            vote: None,
            backed_since: None,
            started: self.now,
            has_restarted,
            rejected: None,
            has_news: false,
            stands: false,
            spared_until: Instant::ORIGIN,
            verdicts: Vec::new(),
            superseded: None,
            recovery: None,
            state_ahead: crate::Position::ZERO,
        });
        if let Some(rejection) = rejection {
            self.reject(rejection);
        }
        self.remember();
        self.report_own_copy();
        self.notice_healing();
        self.adopt_committed();
        self.continue_founding();
    }

    /// Confirms that the record with this number, or a later one, is durable.
    pub fn remembered(&mut self, number: u64, now: Instant) {
        self.advance(now);
        self.close_proposals();
        let Some(own) = self.admission.as_mut() else {
            return;
        };
        if number > own.durable {
            own.waits_since.0 = self.now;
        }
        own.durable = own.durable.max(number.min(own.newest));
        let is_alone = self.config.founders.members() == [self.config.id];
        let has_adopted = (1..=own.durable).contains(&own.adoption);
        if has_adopted {
            own.adoption = 0;
        }
        let stands = has_adopted && (own.stands || is_alone);
        if own.durable >= own.promised {
            let mut owed = core::mem::take(&mut own.owed);
            if own.durable == own.newest {
                owed.extend(self.unaware_of_start());
            }
            for to in owed {
                let asks = self.peer(to).is_some_and(|peer| self.must_ask(peer));
                self.introduce(to, if asks { Purpose::Ask } else { Purpose::Tell });
            }
        }
        if stands {
            self.stand_for_election(Cause::Asked);
        }
        self.report_role();
    }

    /// Whether this member votes and acknowledges entries. Always true without an [`Identity`].
    pub fn is_admitted(&self) -> bool {
        self.admission.as_ref().is_none_or(|own| own.is_admitted())
    }

    /// The record of this member's disk, with what it has learned since the start.
    pub fn disk_record(&self) -> Option<&DiskRecord> {
        self.admission.as_ref().map(|own| &own.record)
    }
}
