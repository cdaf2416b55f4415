//! One table of scenes for a `Member` and for `Groups`, with real processes under writes. The
//! commands are those of the guide to groups.

mod program;
mod shards;
mod site;

use std::process::Command;

use quorate_test_kit::{block_for, block_until};

use self::site::{GUIDE, Kind, STATUS, Site, Writer};
use super::guides::commands;

macro_rules! on_both {
    ($($scene:ident),*) => {$(
        mod $scene {
            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "slow"]
            async fn on_a_member() {
                super::$scene(super::Site::new(super::Kind::Member)).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "slow"]
            async fn on_groups() {
                super::$scene(super::Site::new(super::Kind::Groups)).await;
            }
        }
    )*};
}

on_both!(
    a_restore_migrates_and_keeps_the_numbers,
    a_full_disk_ends_the_program_and_loses_nothing,
    a_lost_disk_is_replaced,
    a_lost_majority_is_recovered
);

async fn assert_each_write_ran_once(site: &Site, writer: Writer) {
    writer.progress();
    let client = site.client("1,2");
    let last = writer.stop(&client).await;
    assert_eq!(client.read(0).await.unwrap().count, last);
}

async fn a_restore_migrates_and_keeps_the_numbers(mut site: Site) {
    let writer = Writer::start(site.client("1,2"));
    let before = writer.progress();
    site.follow(1, "quorate backup");
    writer.progress();
    let after = writer.stop(&site.client("1,2")).await;
    site.release = "2";
    if site.kind == Kind::Member {
        (1..=3).for_each(|id| site.lose(id));
        (1..=3).for_each(|id| site.start(id));
        site.init("--from shard.backup");
    } else {
        (1..=3).for_each(|id| site.start(id));
        site.follow(1, "--data");
        (1..=3).for_each(|id| drop(site.follow(id, "DELETE http://127.0.0.1:8900/groups/1")));
    }
    site.await_health();
    let client = site.client("3,2");
    let migrated = async || client.read(0).await.ok().filter(|it| it.migrations > 0);
    let restored = quorate_test_kit::eventually("the migration", migrated).await;
    assert!((before..after).contains(&restored.count), "{restored:?}");
    client.write(restored.count).await.unwrap();
    let next = client.write(restored.count + 1).await.unwrap();
    assert_eq!((next.count, next.migrations), (restored.count + 1, 1));
}

async fn a_full_disk_ends_the_program_and_loses_nothing(mut site: Site) {
    let writer = Writer::start(site.client("1,2"));
    for id in 1..=3 {
        writer.progress();
        let machine = site.machines[id - 1].as_mut().unwrap();
        let pid = machine.child().id().to_string();
        let limit = Command::new("prlimit")
            .args(["--fsize=1", "--pid", &pid])
            .status();
        assert!(limit.unwrap().success());
        let mut lines = std::iter::from_fn(|| machine.line());
        let end = lines.find(|it| it.starts_with("ended:")).unwrap();
        assert!(end.contains("File too large"), "{end}");
        assert_eq!(machine.wait().code(), Some(1));
        site.start(id);
    }
    site.await_health();
    assert_each_write_ran_once(&site, writer).await;
}

async fn a_lost_disk_is_replaced(mut site: Site) {
    let writer = Writer::start(site.client("1,2"));
    writer.progress();
    site.lose(1);
    let printed = site.await_status(4, "node 1 is silent");
    assert!(printed.contains("Failure tolerance: 0"), "{printed}");
    writer.progress();
    site.start(1);
    if site.kind == Kind::Groups {
        site.follow(1, "--retry 9");
    } else {
        site.await_health();
    }
    // The writes now need the new disk.
    site.machines[2] = None;
    assert_each_write_ran_once(&site, writer).await;
}

async fn a_lost_majority_is_recovered(mut site: Site) {
    let writer = Writer::start(site.client("1,2"));
    let before = writer.progress();
    // After this, the survivor has those writes.
    site.follow(1, "quorate backup");
    site.lose(2);
    site.lose(3);
    site.await_status(1, "no leader is known");
    let terminal = site.terminal(1);
    let [ask] = commands(GUIDE, "members recover").try_into().unwrap();
    let plan = block_for("a plan", || {
        let printed = String::from_utf8(terminal.output(&ask).stdout).unwrap();
        printed.contains("--lost 2,3").then_some(printed)
    });
    let recover = plan.lines().last().unwrap();
    block_until("a recovery", || terminal.output(recover).status.success());
    site.start(2);
    site.start(3);
    if site.kind == Kind::Groups {
        site.follow(1, "members add");
        let printed = site.await_status(1, "group 2: no leader is known");
        assert!(
            printed.contains("Groups: 2, without a leader: 1"),
            "{printed}"
        );
    }
    let of_one = &commands(GUIDE, STATUS)[1];
    block_until("a healthy cluster", || {
        let output = terminal.output(of_one);
        output.status.success() && output.stdout.starts_with(b"Failure tolerance: 1")
    });
    writer.progress();
    let client = site.client("1,2");
    let last = writer.stop(&client).await;
    let count = client.read(0).await.unwrap().count;
    assert!((before + 5..=last).contains(&count), "{count} of {last}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_rollout_stops_a_bad_release_at_its_first_host() {
    let mut site = Site::new(Kind::Groups);
    let writer = Writer::start(site.client("1,2"));
    writer.progress();
    let steps = commands(GUIDE, "systemctl restart");
    // The probe of a bad release fails at once, so its retries would only take time.
    let hasty = Vec::from_iter(steps.iter().map(|it| it.replace("--retry 60", "--retry 1")));
    for release in ["other state", "other commands"] {
        site.await_health();
        site.release = release;
        let failure = site.roll_out(1, &hasty).unwrap_err();
        assert!(failure.starts_with("curl"), "{failure}");
        assert!(failure.contains("cannot start. g1: "), "{failure}");
        writer.progress();
        // The next host would not be stopped either.
        let failure = site.roll_out(2, &steps).unwrap_err();
        assert!(failure.starts_with("quorate status"), "{failure}");
        site.release = "1";
        site.roll_out(1, &steps[1..]).unwrap();
    }
    site.release = "2";
    for id in 1..=3 {
        site.roll_out(id, &steps).unwrap();
    }
    assert_each_write_ran_once(&site, writer).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn an_operator_moves_leaders_and_drains_a_host() {
    let site = Site::new(Kind::Groups);
    assert!(
        site.await_health()
            .contains("Groups: 2, without a leader: 0")
    );
    assert!(site.follow(1, "members transfer").contains("leads"));
    let [drain, undrain] = commands(GUIDE, "-X PUT http://127.0.0.1:8900/drain")
        .try_into()
        .unwrap();
    assert_eq!(site.terminal(2).run(&drain), "[]\n");
    let printed = site.await_status(0, "drained");
    let row = printed.lines().find(|it| it.contains("drained")).unwrap();
    assert_eq!(row.split_whitespace().collect::<Vec<_>>()[2..4], ["2", "0"]);
    site.terminal(2).run(&undrain);
    assert!(!site.await_health().contains("drained"));

    let terminal = site.terminal(1);
    let json = terminal.exits_with(0, "quorate status --json --raft 10.0.0.3:7000");
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["verdict"]["failure_tolerance"], 1);
    for (command, advice) in [
        ("members --raft 10.0.0.1:7000", "Name one with `--group`"),
        (
            "members --raft 10.0.0.1:7000 --group 9 --timeout 2",
            "has no copy of it",
        ),
        ("status --group 1", "--group needs --raft"),
        (
            "init --nodes 3 --raft 10.0.0.1:7000 --group 1",
            "only your program",
        ),
    ] {
        let output = terminal.output(&format!("quorate {command}"));
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && said.contains(advice), "{said}");
    }
}
