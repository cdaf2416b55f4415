//! Runs the program of the front page through restarts, a cut link and a lost disk.

use std::cell::Cell;

include!("program.rs");

thread_local! {
    /// The node that is cut off from the others.
    static CUT: Cell<Option<NodeId>> = const { Cell::new(None) };
}

/// Takes the place of the crate in the program. Its machine loses the messages of a cut link.
mod quorate_paxos {
    use std::ops::{Deref, DerefMut};

    pub(super) use ::quorate_paxos::*;

    pub(super) struct Paxos(NodeId, ::quorate_paxos::Paxos);

    impl Paxos {
        pub(super) fn start(
            config: Config,
            data: Recovered,
            record: Option<DiskRecord>,
            now: Instant,
        ) -> Result<Self, StartError> {
            let id = config.id;
            ::quorate_paxos::Paxos::start(config, data, record, now).map(|paxos| Self(id, paxos))
        }

        pub(super) fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
            let cut = super::CUT.get();
            if cut.is_none_or(|cut| cut != from && cut != self.0) {
                self.1.handle_message(from, message, now);
            }
        }
    }

    impl Deref for Paxos {
        type Target = ::quorate_paxos::Paxos;

        fn deref(&self) -> &Self::Target {
            &self.1
        }
    }

    impl DerefMut for Paxos {
        fn deref_mut(&mut self) -> &mut Self::Target {
            &mut self.1
        }
    }
}

type Disks = [(Recovered, Option<DiskRecord>); 3];

/// Runs the program once. Returns whether it has created the key.
fn creates(disks: &mut Disks, key: &'static str, cut: Option<u64>) -> Result<bool, String> {
    CUT.set(cut.map(NodeId));
    match create(disks, key).map_err(|error| error.to_string())? {
        Outcome::Applied(_) => Ok(true),
        Outcome::Differs(Some(_)) => Ok(false),
        outcome => panic!("{outcome:?}"),
    }
}

/// Nodes 0 and 1 hold the key, and node 2 does not.
fn written_on_two() -> Disks {
    let mut disks = Disks::default();
    assert_eq!(creates(&mut disks, "first", None), Ok(true));
    assert_eq!(creates(&mut disks, "key", Some(2)), Ok(true));
    disks
}

fn assert_rejected(result: Result<bool, String>, id: u64) {
    let rejection = quorate_paxos::Rejection::LostDisk { id: NodeId(id) };
    assert_eq!(result, Err(rejection.to_string()));
}

#[test]
fn the_front_page_shows_this_program() {
    let block = format!("```rust\n{}```\n", include_str!("program.rs"));
    assert!(include_str!("../../README.md").contains(&block));
    main().unwrap();
}

#[test]
fn restarts_and_cut_links_lose_nothing_and_reject_nobody() {
    let mut disks = written_on_two();
    // More starts than a record lists.
    for cut in [Some(1), Some(2), None].into_iter().cycle().take(70) {
        assert_eq!(creates(&mut disks, "key", cut), Ok(false));
    }
    let alone = creates(&mut disks, "other", Some(0));
    assert_eq!(alone, Err("no quorum answers".into()));
    assert_eq!(creates(&mut disks, "other", Some(1)), Ok(true));
}

#[test]
fn a_lost_disk_beside_a_cut_link_loses_no_write() {
    let mut disks = written_on_two();
    disks[0] = Default::default();
    assert_rejected(creates(&mut disks, "key", Some(1)), 0);
    // A restart gives the new disk no second chance, also if it meets nobody.
    assert_rejected(creates(&mut disks, "key", Some(0)), 0);
}

#[test]
fn restored_data_without_its_record_is_a_lost_disk() {
    let mut disks = Disks::default();
    assert_eq!(creates(&mut disks, "first", None), Ok(true));
    let backup = disks[0].0.clone();
    assert_eq!(creates(&mut disks, "key", Some(2)), Ok(true));
    disks[0] = (backup, None);
    assert_rejected(creates(&mut disks, "key", Some(1)), 0);
}

#[test]
fn a_lost_disk_and_an_empty_one_do_not_bootstrap_a_second_cluster() {
    let mut disks = written_on_two();
    disks[0] = Default::default();
    disks[2] = Default::default();
    let result = creates(&mut disks, "key", Some(1));
    assert_eq!(result, Err("no quorum answers".into()));
}

#[test]
fn a_record_without_its_data_does_not_start() {
    let mut disks = written_on_two();
    disks[0].0 = Recovered::default();
    let missing = quorate_paxos::StartError::MissingData { id: NodeId(0) };
    let result = creates(&mut disks, "key", Some(1));
    assert_eq!(result, Err(missing.to_string()));
}
