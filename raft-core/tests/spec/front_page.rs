//! The program of the front page, unchanged, on a network that the test can cut.

use std::cell::Cell;

use quorate_raft_core::{NodeId, Rejection};
use quorate_test_kit::{bound, seeds};

thread_local! {
    /// This member neither sends nor receives.
    static CUT: Cell<Option<NodeId>> = const { Cell::new(None) };
    static SEED: Cell<u64> = const { Cell::new(0) };
    static TRUSTS_ANY_DISK: Cell<bool> = const { Cell::new(false) };
}

/// The crate as the program sees it: its `Raft` is seeded, and loses the messages of a cut link.
mod cuttable {
    use std::ops::{Deref, DerefMut};

    pub(super) use quorate_raft_core::*;

    use super::{CUT, SEED, TRUSTS_ANY_DISK};

    pub(super) struct Raft(quorate_raft_core::Raft);

    impl Raft {
        pub(super) fn start(
            config: Config,
            recovered: Recovered,
            identity: impl Into<Identity>,
            now: Instant,
        ) -> Result<Self, StartError> {
            let identity = if TRUSTS_ANY_DISK.get() {
                Identity::trusting_any_disk()
            } else {
                identity.into()
            };
            let seed = SEED.replace(SEED.get() + 1);
            quorate_raft_core::Raft::new(config, recovered, identity, seed, now).map(Self)
        }

        pub(super) fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
            if CUT
                .get()
                .is_none_or(|cut| cut != from && cut != self.config().id)
            {
                self.0.handle_message(from, message, now);
            }
        }
    }

    impl Deref for Raft {
        type Target = quorate_raft_core::Raft;

        fn deref(&self) -> &Self::Target {
            &self.0
        }
    }

    impl DerefMut for Raft {
        fn deref_mut(&mut self) -> &mut Self::Target {
            &mut self.0
        }
    }
}

mod program {
    use super::{CUT, cuttable as quorate_raft_core};

    include!("front_page/program.in");

    pub(super) type States = Result<[Vec<u8>; 3], Box<dyn std::error::Error>>;

    /// Two members commit `b`. One of them loses its disk, and the other is cut off. Each step
    /// restarts all members. Returns the states without the wiped member, and then with all.
    pub(super) fn lose_a_disk(behind: usize) -> [States; 2] {
        let wiped = (behind + 1) % 3;
        let holder = (behind + 2) % 3;
        let mut disks = IDS.map(|_| Disk::default());
        let run_without = |disks: &mut [Disk; 3], cut: Option<usize>, command| {
            CUT.set(cut.map(|at| IDS[at]));
            run(disks, command)
        };
        assert_eq!(run_without(&mut disks, None, "a").unwrap(), [b"a"; 3]);
        assert_eq!(
            run_without(&mut disks, Some(behind), "b").unwrap()[holder],
            b"ab"
        );
        disks[wiped] = Disk::default();
        // The wiped member may be rejected here already.
        let _ = run_without(&mut disks, Some(holder), "c");
        [
            run_without(&mut disks, Some(wiped), "d"),
            run_without(&mut disks, None, "e"),
        ]
    }

    /// Otherwise that member and one lost disk would be an empty majority.
    #[test]
    fn nothing_is_committed_before_every_member_has_run() {
        let mut disks = IDS.map(|_| Disk::default());
        CUT.set(Some(IDS[2]));
        assert_eq!(run(&mut disks, "a").unwrap(), [b""; 3]);
        CUT.set(None);
        assert_eq!(run(&mut disks, "b").unwrap(), [b"b"; 3]);
    }

    #[test]
    fn the_program_is_that_of_the_front_page() {
        let block = concat!("```rust\n", include_str!("front_page/program.in"), "```");
        assert!(include_str!("../../README.md").contains(block));
        main().unwrap();
    }
}

#[test]
fn a_lost_disk_loses_no_command_and_its_member_is_rejected() {
    for seed in seeds(0..bound(3, 60)) {
        SEED.set(seed << 32);
        let behind = (seed % 3) as usize;
        let [without_wiped, with_all] = program::lose_a_disk(behind);
        assert_eq!(without_wiped.unwrap()[behind], b"abd", "seed {seed}");
        let rejection = with_all.unwrap_err().downcast::<Rejection>().unwrap();
        assert!(
            matches!(*rejection, Rejection::OtherDisk { .. }),
            "{rejection}"
        );
    }
}

/// Shows that the scene above is one that loses data.
#[test]
fn members_that_trust_any_disk_lose_the_command() {
    TRUSTS_ANY_DISK.set(true);
    let [without_wiped, _] = program::lose_a_disk(0);
    assert_eq!(without_wiped.unwrap()[0], b"acd");
}
