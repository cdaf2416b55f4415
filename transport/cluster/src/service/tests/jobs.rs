//! Releases of leases that have a job.

use super::super::{Answer, Command, Job, Operation, Outcome, Service};
use super::{Harness, of_job, put_under};

const TTL_MS: u64 = 1_000;

fn renew(token: u64) -> Operation {
    let name = "l".into();
    Operation::Renew {
        name,
        token,
        ttl_ms: TTL_MS,
    }
}

fn release(token: u64) -> Operation {
    let name = "l".into();
    Operation::Release { name, token }
}

impl Harness {
    /// Ann's job runs with token 1, and Bob waits.
    fn with_job() -> Self {
        let mut harness = Self::new();
        harness.token("l", "ann", TTL_MS);
        let queue = Operation::Queue {
            name: "l".into(),
            owner: "bob".into(),
            ttl_ms: TTL_MS,
        };
        harness.apply(Some("bob"), queue);
        assert!(harness.succeeds(of_job(true, renew(1))));
        harness
    }

    /// Also checks that a snapshot has the whole state.
    fn succeeds(&mut self, operation: Operation) -> bool {
        let outcome = self.run(operation);
        let restored = Service::restore_small(&self.service.snapshot()).unwrap();
        assert_eq!(restored, self.service);
        assert_eq!(restored.digest(), self.service.digest());
        outcome.revision().is_some()
    }

    fn grant(&self) -> (u64, Option<Job>) {
        let held = self.service.lease("l").unwrap();
        (held.token, held.job)
    }
}

#[test]
fn a_release_ends_the_renewals_and_waits_until_the_job_has_stopped() {
    for last in [release(1), renew(1)] {
        let mut harness = Harness::with_job();
        for _repeated in 0..2 {
            assert!(harness.succeeds(release(1)));
            assert_eq!(harness.run(of_job(true, renew(1))), Outcome::Lost);
            assert_eq!(harness.run(renew(1)), Outcome::Lost);
            assert_eq!(harness.grant(), (1, Some(Job::Released)));
        }
        assert!(harness.succeeds(put_under("a", "last", "l", 1)));
        let is_release = last == release(1);
        assert_eq!(harness.succeeds(of_job(false, last)), is_release);
        assert_eq!(harness.grant(), (2, None));
        assert!(!harness.succeeds(put_under("a", "late", "l", 1)));
    }
}

#[test]
fn a_released_job_that_stays_silent_keeps_the_lease_until_it_expires() {
    let mut harness = Harness::with_job();
    harness.run(release(1));
    harness.now_ms = TTL_MS - 1;
    assert!(!harness.succeeds(of_job(true, renew(1))));
    assert_eq!(harness.grant(), (1, Some(Job::Released)));
    harness.now_ms = TTL_MS;
    assert!(harness.succeeds(renew(2)));
    assert_eq!(harness.grant(), (2, None));
}

#[test]
fn other_releases_are_immediate() {
    let own = [of_job(false, release(1))];
    let after_the_job = [of_job(false, renew(1)), release(1)];
    for operations in [&own[..], &after_the_job] {
        let mut harness = Harness::with_job();
        for operation in operations {
            assert!(harness.succeeds(operation.clone()));
        }
        assert_eq!(harness.grant(), (2, None));
        assert!(harness.succeeds(release(2)));
        assert_eq!(harness.service.lease("l"), None);
    }
}

#[test]
fn late_requests_of_a_job_do_not_touch_the_next_grant() {
    let mut harness = Harness::with_job();
    harness.run(of_job(false, release(1)));
    harness.run(of_job(true, renew(1)));
    assert_eq!(harness.grant(), (2, None));
    harness.run(of_job(true, renew(2)));
    for late in [
        release(1),
        of_job(false, release(1)),
        of_job(false, renew(1)),
    ] {
        harness.run(late);
        assert_eq!(harness.grant(), (2, Some(Job::Running)));
    }
}

#[test]
fn the_digest_covers_the_jobs() {
    let digests = [Operation::Tick, release(1), of_job(false, renew(1))].map(|operation| {
        let mut harness = Harness::with_job();
        harness.run(operation);
        harness.service.digest()
    });
    assert_eq!(std::collections::BTreeSet::from(digests).len(), 3);
}

#[test]
fn a_retry_is_replayed_whether_or_not_it_tells_of_its_job() {
    let mut harness = Harness::new();
    harness.token("l", "ann", TTL_MS);
    harness.apply_as(Command::encode, Some("k"), renew(1));
    let retry = harness.apply(Some("k"), of_job(true, renew(1)));
    assert!(matches!(retry, Answer::Replayed(_)), "{retry:?}");
}
