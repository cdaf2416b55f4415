//! The random operator on `Member` and `Groups`. That on the service is among the service's tests.

mod groups;
mod member;
mod releases;
mod running;
mod state;

use quorate_swarm::{Passed, Product, Release, Script, run, run_script, sweep};
use quorate_test_kit::bound;

use groups::Hosts;
use member::{Members, ON_LEASE};
use state::{InMemory, OnDisk};

#[test]
fn members_in_memory_survive_their_operator() {
    sweep::<Members<InMemory>>(0..bound(4, 200));
}

#[test]
fn members_on_disk_survive_their_operator() {
    sweep::<Members<OnDisk>>(1_000..1_000 + bound(4, 200));
}

#[test]
fn groups_survive_their_operator() {
    sweep::<Hosts>(2_000..2_000 + bound(2, 200));
}

#[test]
fn clients_read_on_leases() {
    let has_lease_read = |passed: Passed| passed.report.never(&[ON_LEASE]).is_empty();
    assert!((0..20).any(|seed| run::<Members<InMemory>>(seed).is_ok_and(has_lease_read)));
    assert!((0..20).any(|seed| run::<Hosts>(seed).is_ok_and(has_lease_read)));
}

#[test]
fn runs_have_bundles() {
    let path = "a write is in a bundle, or after one";
    let has_bundles = |passed: Passed| passed.report.never(&[path]).is_empty();
    for run in [
        run::<Members<InMemory>>,
        run::<Members<OnDisk>>,
        run::<Hosts>,
    ] {
        assert!((0..20).any(|seed| run(seed).is_ok_and(has_bundles)));
    }
}

#[test]
fn the_recovery_of_a_group_finds_hosts_that_have_moved() {
    let ran = run_script::<Hosts>(0, Script::MovedSurvivors);
    let passed = ran.unwrap_or_else(|it| panic!("{}\n{}", it.story, it.what));
    assert_eq!(passed.report.never(&["a cluster is recovered"]), [""; 0]);
}

#[test]
fn the_empty_copy_of_an_invited_host_replaces_its_lost_twin() {
    for seed in 0..bound(1, 20) {
        let ran = run_script::<Hosts>(seed, Script::InvitedTwins);
        let passed = ran.unwrap_or_else(|it| panic!("{}\n{}", it.story, it.what));
        let never = passed.report.never(&["a twin with a copy is lost"]);
        assert_eq!(never, [""; 0], "seed {seed}");
    }
}

fn assert_reaches<P: Product>(script: Script, path: &'static str) {
    for seed in 0..bound(1, 6) {
        let ran = run_script::<P>(seed, script);
        let passed = ran.unwrap_or_else(|it| panic!("{script:?}: {}\n{}", it.story, it.what));
        let never = passed.report.never(&[path]);
        assert_eq!(never, [""; 0], "{script:?}, seed {seed}: {}", passed.report);
    }
}

#[test]
fn scripts_reach_their_situations() {
    for (script, path) in [
        (Script::MissingSecondVoter, "a sole voter asks for another"),
        (Script::SlowWallClock, "a wall clock is corrected"),
        (Script::HangingFounder, "an init gives up"),
        (Script::InterruptedRestore, "a restore is interrupted"),
        (Script::EmptyLearner, "a cluster is recovered"),
        (Script::RemovedWhileEmpty, "an empty learner is removed"),
        (Script::UnknownSurvivor, "a seed leads to the longest log"),
        (Script::TwoEmptyVolumes, "a cluster is recovered"),
        (Script::SoleMemberGrows, "a sole initial member gets seeds"),
        (Script::LastSoundVoter, "the last sound voter is to go"),
        (Script::ThinLinks, "thin links cause no election"),
        (Script::CopyFromBeforeRecovery, "a cluster is recovered"),
        (Script::ForgottenVoter, "a node finds itself unlisted"),
        (Script::WrongSoleVoter, "a sound replica is marked"),
    ] {
        assert_reaches::<Members<InMemory>>(script, path);
    }
}

#[test]
fn a_verdict_rests_on_evidence() {
    for (script, path) in [
        (Script::LaggingVoter, "a lagging voter does not count"),
        (Script::LittleSpace, "a crowded disk does not count"),
        (Script::NoInodes, "a crowded disk does not count"),
        (Script::WrongAddress, "a wrong address needs attention"),
    ] {
        assert_reaches::<Members<InMemory>>(script, path);
    }
}

#[test]
fn a_canary_with_a_new_field_in_its_commands_stops_no_old_member() {
    let script = Script::Canary(Release::NewCommandField);
    assert_reaches::<Members<InMemory>>(script, "a canary is rolled back");
    assert_reaches::<Members<OnDisk>>(script, "a canary is rolled back");
}

#[test]
fn a_canary_with_a_new_field_in_its_responses_is_not_diverged() {
    let script = Script::Canary(Release::NewResponseField);
    assert_reaches::<Members<InMemory>>(script, "a canary is rolled back");
    assert_reaches::<Members<OnDisk>>(script, "a canary is rolled back");
}

#[test]
fn a_rollback_refuses_a_snapshot_with_a_renamed_field() {
    let script = Script::Canary(Release::RenamedField);
    assert_reaches::<Members<InMemory>>(script, "a renamed field is refused");
}

/// This is the documented limit of `init`. It also shows that the checks span clusters.
#[test]
fn an_init_that_omits_a_hidden_survivor_creates_a_second_cluster() {
    let failed = run_script::<Members<InMemory>>(0, Script::InitOmitsSurvivor)
        .err()
        .unwrap();
    assert!(
        failed.what.contains("beside the data of m2"),
        "{}",
        failed.what
    );
}

#[test]
fn a_seed_repeats_its_run() {
    let [first, second] = [1, 1].map(|seed| run::<Members<OnDisk>>(seed).ok().unwrap().report);
    assert_eq!(first, second);
}
