//! The owner of a log, on a disk that crashes and is damaged.

use quorate_clocks::NodeId;
use quorate_raft_core::{DiskId, DiskRecord, DiskState, Index, Membership};

use super::{TestDisk, entries, open};
use crate::format::segment_name;
use crate::{ClaimError, OpenError, owner};

fn voters(ids: impl IntoIterator<Item = u64>) -> Membership {
    Membership::of_voters(ids.into_iter().map(NodeId)).unwrap()
}

#[test]
fn the_first_claim_fixes_the_owner_and_the_founders() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let founders = voters(1..=3);
    let grown = voters(1..=5);
    // `founders` does not claim the log.
    assert_eq!(log.founders(NodeId(9), &grown).unwrap(), grown);
    assert_eq!(log.claim(NodeId(1), &founders).unwrap(), founders);
    for _ in 0..2 {
        let other = log.claim(NodeId(2), &founders).unwrap_err().to_string();
        assert!(
            other.contains("belongs to n1, but n2 was started"),
            "{other}"
        );
        let edited = log.claim(NodeId(1), &grown).unwrap_err().to_string();
        let start = "n1 was started with other initial members (voters n1 n2 n3 n4 n5) than ";
        assert!(edited.starts_with(start), "{edited}");
        assert!(edited.contains("has (voters n1 n2 n3)"), "{edited}");
        // Without founders, `claim` returns the stored ones.
        let nobody = Membership::default();
        assert_eq!(log.claim(NodeId(1), &nobody).unwrap(), founders);
        drop(log);
        log = open(&disk).unwrap().0;
    }
}

#[test]
fn a_member_that_joined_never_has_founders() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let nobody = Membership::default();
    assert_eq!(log.claim(NodeId(4), &nobody).unwrap(), nobody);
    drop(log);
    let (mut log, _) = open(&disk).unwrap();
    assert_eq!(log.claim(NodeId(4), &nobody).unwrap(), nobody);
    let refused = log.claim(NodeId(4), &voters(1..=4)).unwrap_err();
    assert!(refused.to_string().contains("has (none)"));
}

#[test]
fn the_record_of_the_disk_has_the_founders_if_the_owner_is_lost() {
    let founders = voters(1..=2);
    let nobody = Membership::default();
    for (id, since, own) in [(1, 0, &founders), (3, 7, &nobody), (2, 7, &nobody)] {
        let disk = TestDisk::default();
        let id = NodeId(id);
        let (mut log, _) = open(&disk).unwrap();
        let mut record = DiskRecord::new(DiskId(1));
        record.state = DiskState::Admitted {
            since: Index(since),
        };
        record.founders = founders.clone();
        log.remember(&record).unwrap();
        log.claim(id, own).unwrap();
        disk.remove(owner::FILE.name).unwrap();

        let (mut log, _) = open(&disk).unwrap();
        for asked in [voters([id.0]), voters(1..=3)] {
            let refused = log.claim(id, &asked).unwrap_err();
            assert!(matches!(refused, ClaimError::OtherFounders { found, .. } if found == *own));
        }
        // A founder that was seated late has these founders, too.
        assert_eq!(log.founders(id, &founders).is_ok(), founders.contains(id));
        assert_eq!(log.claim(id, &nobody).unwrap(), *own);
    }
}

#[test]
fn a_first_start_that_crashed_can_be_repeated() {
    let mine = voters(1..=3);
    let others = voters(1..=5);
    let start = |disk: &TestDisk| -> Option<()> {
        open(disk).ok()?.0.claim(NodeId(1), &mine).ok().map(drop)
    };
    let healthy = TestDisk::default();
    start(&healthy).unwrap();
    let operations = healthy.operations();
    for at in 0..=operations {
        for seed in 0..16 {
            let disk = TestDisk::default();
            disk.fail_after(at);
            let claimed = start(&disk).is_some();
            assert_eq!(claimed, at == operations);
            let (mut log, _) = open(&disk.crash(seed)).unwrap();
            // If the first claim was not durable, the next one can name other founders.
            let found = log.claim(NodeId(1), &others);
            assert!(found.is_err() || !claimed, "operation {at}, seed {seed}");
            assert!(found.is_ok() || log.claim(NodeId(1), &mine).is_ok());
        }
    }
}

#[test]
fn a_log_without_an_owner_file_can_be_claimed() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.write(&entries(1, 1..=5)).unwrap();
    log.sync().unwrap();
    drop(log);
    let (mut log, _) = open(&disk).unwrap();
    log.claim(NodeId(1), &voters(1..=3)).unwrap();
    drop(log);
    let (log, opened) = open(&disk).unwrap();
    assert_eq!(opened.recovered.last, Index(5));
    assert!(matches!(
        log.founders(NodeId(2), &voters(1..=3)),
        Err(ClaimError::OtherMember { .. })
    ));
}

#[test]
fn a_damaged_owner_file_and_missing_segments_are_errors() {
    let disk = TestDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    log.claim(NodeId(1), &voters(1..=3)).unwrap();
    log.write(&entries(1, 1..=5)).unwrap();
    log.sync().unwrap();
    drop(log);
    for at in 0..disk.bytes(owner::FILE.name).len() {
        let flipped = disk.copy();
        flipped.damage(owner::FILE.name, |bytes| bytes[at] ^= 4);
        let cut = disk.copy();
        cut.damage(owner::FILE.name, |bytes| bytes.truncate(at));
        for disk in [flipped, cut] {
            match open(&disk).unwrap_err() {
                OpenError::Corrupt { intact, .. } => assert_eq!(intact, Index(5)),
                other => panic!("{at}: {other}"),
            }
        }
    }
    disk.remove(&segment_name(1)).unwrap();
    assert!(
        open(&disk)
            .unwrap_err()
            .to_string()
            .contains("has the file end, but")
    );
    disk.remove("end").unwrap();
    let gone = open(&disk).unwrap_err().to_string();
    assert!(
        gone.contains("has the file owner, but no segments"),
        "{gone}"
    );
}
