//! Fencing: a lease never has two holders at once, and a former holder cannot write.

use std::collections::BTreeSet;

use super::example::late_write;
use super::{Verdict, grouped};
use crate::tools::demo::plan::Phase;
use crate::tools::demo::record::{GuardedWrite, Op, Pause, StaleWrite, Succession};

pub(super) fn judge(ops: &[Op], pauses: &[Pause], guarded: &[GuardedWrite]) -> Verdict {
    let mut wrong = Vec::new();
    let mut example = None;
    for pause in pauses {
        let Pause {
            old_token,
            new_token,
            ..
        } = *pause;
        if pause.stale_write == StaleWrite::Accepted {
            wrong.push(format!(
                "a write with the old token {old_token} was accepted after a write with token \
                 {new_token} ({})",
                pause.phase.name()
            ));
        }
        if new_token <= old_token {
            wrong.push(format!(
                "token {new_token} was granted after token {old_token}, but is not larger ({})",
                pause.phase.name()
            ));
        }
        if pause.overlapped {
            wrong.push(format!(
                "token {new_token} was granted before the lease with token {old_token} ended ({})",
                pause.phase.name()
            ));
        }
    }
    // The tokens of the writes to a key must never decrease.
    let mut ordered: Vec<_> = guarded.iter().collect();
    ordered.sort_by_key(|write| (&write.key, write.revision));
    for pair in ordered.windows(2) {
        if let [earlier, later] = pair
            && later.key == earlier.key
            && later.token < earlier.token
        {
            example.get_or_insert_with(|| late_write(ops, earlier, later));
            wrong.push(format!(
                "{}: revision {} has token {}, but the earlier revision {} has token {}",
                later.key, later.revision, later.token, earlier.revision, earlier.token
            ));
        }
    }
    let count = |such: &dyn Fn(&Pause) -> bool| pauses.iter().filter(|pause| such(pause)).count();
    let refused = count(&|pause| pause.stale_write == StaleWrite::Refused);
    let by_key = count(&|pause| {
        pause.stale_write == StaleWrite::Refused && pause.succession == Succession::OtherLease
    });
    let by_lease = refused - by_key;
    let accepted = count(&|pause| pause.stale_write == StaleWrite::Accepted);
    let phases: BTreeSet<_> = pauses.iter().map(|pause| pause.phase).collect();
    let evidence = format!(
        "{} lease holders were paused until their lease ended, in {} of {} phases; {} late writes \
         were refused, {by_lease} because the lease was granted again and {by_key} because the \
         key had seen a newer token; {} were accepted; {} writes under a lease",
        grouped(pauses.len()),
        phases.len(),
        Phase::ALL.len(),
        grouped(refused),
        grouped(accepted),
        grouped(guarded.len())
    );
    Verdict::new("fencing", evidence, by_key > 0 && by_lease > 0, wrong)
        .count("pauses", pauses.len())
        .count("phases", phases.len())
        .count("refused", refused)
        .count("refused_by_lease", by_lease)
        .count("refused_by_key", by_key)
        .count("let_through", accepted)
        .count("guarded_writes", guarded.len())
        .example(example)
}

#[cfg(test)]
mod tests {
    use super::super::Judgement;
    use super::*;

    fn pause(stale_write: StaleWrite) -> Pause {
        Pause {
            phase: Phase::Healthy,
            succession: Succession::Holding,
            old_token: 1,
            new_token: 2,
            stale_write,
            overlapped: false,
        }
    }

    /// One pause of either kind.
    fn pauses(stale_write: StaleWrite) -> [Pause; 2] {
        let by_key = Pause {
            succession: Succession::OtherLease,
            ..pause(StaleWrite::Refused)
        };
        [by_key, pause(stale_write)]
    }

    #[test]
    fn a_stale_write_must_be_refused() {
        let judged = |stale_write| judge(&[], &pauses(stale_write), &[]).judgement;
        assert_eq!(judged(StaleWrite::Refused), Judgement::Kept);
        assert_eq!(judged(StaleWrite::Accepted), Judgement::Broken);
        assert_eq!(judged(StaleWrite::Unanswered), Judgement::NotTested);
        assert_eq!(judge(&[], &[], &[]).judgement, Judgement::NotTested);
    }

    #[test]
    fn either_way_to_refuse_must_be_put_to_the_test() {
        for one in pauses(StaleWrite::Refused) {
            assert_eq!(judge(&[], &[one], &[]).judgement, Judgement::NotTested);
        }
    }

    #[test]
    fn tokens_rise_and_leases_do_not_overlap() {
        let same = Pause {
            new_token: 1,
            ..pause(StaleWrite::Refused)
        };
        assert_eq!(judge(&[], &[same], &[]).judgement, Judgement::Broken);
        let overlapped = Pause {
            overlapped: true,
            ..pause(StaleWrite::Refused)
        };
        assert_eq!(judge(&[], &[overlapped], &[]).judgement, Judgement::Broken);
    }

    #[test]
    fn tokens_do_not_go_back_in_the_order_of_a_keys_writes() {
        let write = |key: &str, token, revision| GuardedWrite {
            key: key.into(),
            token,
            revision,
        };
        let pauses = pauses(StaleWrite::Refused);
        let good = [
            write("a", 1, 10),
            write("a", 2, 12),
            write("a", 2, 13),
            write("b", 1, 14),
        ];
        assert_eq!(judge(&[], &pauses, &good).judgement, Judgement::Kept);
        let bad = [write("a", 1, 14), write("a", 2, 12), write("a", 2, 13)];
        assert_eq!(judge(&[], &pauses, &bad).judgement, Judgement::Broken);
    }
}
