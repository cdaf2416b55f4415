//! Backups, restores and first states.

use std::fs;
use std::path::{Path, PathBuf};

use quorate_raft::seam::BackupCheck;
use quorate_raft::{GroupId, Groups, Note, Rest};

use super::slips::fails_with;
use super::*;

/// Adds a number, which is also the command's number.
#[derive(Default, Deserialize, Serialize)]
struct InMemory<const VERSION: u32 = 1>(u64);

impl<const VERSION: u32> App for InMemory<VERSION> {
    type Command = u64;
    type Response = u64;
    const VERSION: u32 = VERSION;

    fn since(_: &u64) -> u32 {
        1
    }

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.0 += more;
        Ok(self.0)
    }

    fn number(more: &u64) -> Option<(u64, u64)> {
        (*more > 0).then_some((1, *more))
    }
}

/// The same on disk. Its copy has a further file with as many bytes as the sum, and fails at 13.
struct OnDisk {
    file: PathBuf,
    sum: InMemory,
    notes: Vec<Vec<u8>>,
}

fn padding(bytes: u64) -> Vec<u8> {
    (0..bytes).map(|at| (at % 251) as u8).collect()
}

impl App for OnDisk {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, more: u64) -> Result<u64, StoreError> {
        self.sum.apply(more)
    }

    fn number(more: &u64) -> Option<(u64, u64)> {
        <InMemory>::number(more)
    }
}

impl Stored for OnDisk {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let padded = fs::read(directory.join("padding")).unwrap_or_default();
        assert!(padded == padding(padded.len() as u64));
        let file = directory.join("sum");
        let saved = fs::read(&file).map(|bytes| rmp_serde::from_slice(&bytes));
        let (sum, notes) = saved.ok().transpose()?.unwrap_or_default();
        Ok(Self { file, sum, notes })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        Ok(self.notes.clone())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.notes.truncate(note.number as usize);
        self.notes.push(note.bytes.to_vec());
        let bytes = rmp_serde::to_vec(&(&self.sum, &self.notes))?;
        Ok(fs::write(&self.file, bytes)?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        fs::copy(&self.file, directory.join("sum"))?;
        let file = directory.join("padding");
        let sum = self.sum.0;
        Ok(Rest::new(move |_| match sum {
            13 => Err("the disk is full".into()),
            _ => Ok(fs::write(file, padding(sum))?),
        }))
    }
}

trait Sum: Stored<Command = u64, Response = u64> {}

impl<A: Stored<Command = u64, Response = u64>> Sum for A {}

impl Cluster {
    fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn restoring(&self, id: u64, name: &str) -> Settings {
        let mut settings = self.settings(id);
        settings.restore = Some(self.file(name));
        settings.replaces_itself = true;
        settings
    }

    async fn restore<A: Sum>(&self, id: u64, name: &str) -> Member<A> {
        Member::start(self.restoring(id, name)).await.unwrap()
    }

    async fn restore_all<A: Sum>(&self, name: &str) -> Vec<Member<A>> {
        let mut members = Vec::new();
        for id in 1..=self.founders {
            members.push(self.restore(id, name).await);
        }
        all_vote(&members).await;
        members
    }

    /// Saves another cluster after one command.
    async fn save<A: Sum>(&self, name: &str, more: u64) {
        let own = tempfile::tempdir().unwrap();
        let member = Member::for_test(A::open(own.path()).unwrap()).await;
        member.write(more).await.unwrap();
        member.backup(self.file(name)).await.unwrap();
    }

    async fn lose<A: Sum>(&self, member: &Member<A>) {
        stop(member).await;
        fs::remove_dir_all(self.settings(member.id().0).data).unwrap();
    }
}

async fn all_vote<A: Sum>(members: &[Member<A>]) {
    for member in members {
        member.ready().await.unwrap();
    }
    let knows_all = |member: &Member<A>| {
        let known = member.status().raft.membership;
        !known.is_joint() && members.iter().all(|it| known.is_voter(it.id()))
    };
    until("all vote", || members.iter().all(knows_all)).await;
}

async fn token<A: Sum>(members: &[Member<A>]) -> u64 {
    let (sender, mut tokens) = tokio::sync::mpsc::unbounded_channel();
    for member in members {
        let sender = sender.clone();
        member.while_leading(move |_, token| {
            let _ = sender.send(token);
            std::future::pending()
        });
    }
    soon("a token", tokens.recv()).await.unwrap()
}

async fn end<A: Sum>(member: &Member<A>) -> Result<(), Error> {
    soon("an end", member.run_until(std::future::pending::<()>())).await
}

#[track_caller]
fn assert_fails<T: Debug>(result: Result<T, Error>, expected: &str) {
    let why = result.unwrap_err().to_string();
    assert!(why.contains(expected), "{why}");
}

async fn a_restore_is_a_new_cluster<A: Sum>() {
    const LARGE: u64 = 1_100_000;
    let cluster = Cluster::of(3);
    let mut members = cluster.found::<A>().await;
    let client = cluster.client::<A>();
    let follower = (leader(&members).await + 1) % 3;
    client.write(LARGE).await.unwrap();
    let backup = members[follower]
        .backup(cluster.file("backup"))
        .await
        .unwrap();
    client.write(2 * LARGE).await.unwrap();
    for _ in 0..2 {
        let old_token = token(&members).await;
        let old_id = members[0].status().raft.cluster;
        for member in &members {
            cluster.lose(member).await;
        }
        members = cluster.restore_all("backup").await;
        for member in &members {
            assert_eq!(member.write(LARGE).await.unwrap(), LARGE, "a repetition");
            assert_eq!(member.write(0).await.unwrap(), LARGE);
            assert_ne!(member.status().raft.cluster, old_id);
            assert!(member.status().snapshot > backup.index);
        }
        assert!(token(&members).await > old_token);
    }
}

#[tokio::test]
async fn a_restore_in_memory_is_a_new_cluster_with_the_old_numbers() {
    a_restore_is_a_new_cluster::<InMemory>().await;
}

#[tokio::test]
async fn a_restore_on_disk_is_a_new_cluster_with_the_old_numbers() {
    a_restore_is_a_new_cluster::<OnDisk>().await;
}

#[tokio::test]
async fn a_restored_cluster_outlives_lost_disks_with_and_without_the_setting() {
    let cluster = Cluster::of(3);
    cluster.save::<OnDisk>("backup", 5).await;
    let mut members = cluster.restore_all::<OnDisk>("backup").await;
    members[0].write(6).await.unwrap();

    // The first founder loses its disk, and returns before the others.
    cluster.lose(&members[0]).await;
    stop(&members[1]).await;
    stop(&members[2]).await;
    members[0] = cluster.restore(1, "backup").await;
    members[1] = cluster.restore(2, "backup").await;
    members[2] = cluster.start(3).await;
    assert_fails(end(&members[0]).await, "Start this member again");
    members[0] = cluster.restore(1, "missing").await;
    assert_eq!(members[0].write(0).await.unwrap(), 11);
    all_vote(&members).await;

    cluster.lose(&members[1]).await;
    let mut settings = cluster.settings(2);
    settings.replaces_itself = true;
    members[1] = Member::start(settings).await.unwrap();
    assert_eq!(members[1].write(0).await.unwrap(), 11);
}

#[tokio::test]
async fn founders_wait_until_all_have_the_same_file() {
    let cluster = Cluster::of(3);
    cluster.save::<OnDisk>("wrong", 4).await;
    fs::create_dir(cluster.file("1")).unwrap();
    cluster.save::<OnDisk>("1/snapshot-of-monday", 5).await;
    let mut settings = cluster.restoring(1, "wrong");
    settings.timeout = ELECTION_TIMEOUT;
    let second = cluster.restore::<OnDisk>(2, "1/snapshot-of-monday").await;
    assert_fails(
        end(&cluster.start::<OnDisk>(3).await).await,
        "the same `restore`",
    );
    let third = cluster.restore(3, "1/snapshot-of-monday").await;
    let first = Member::<OnDisk>::start(settings).await.unwrap();
    eventually("the reason", async || {
        let why = first.ready().await.unwrap_err().to_string();
        why.contains("the same first state or file").then_some(())
    })
    .await;
    stop(&first).await;
    assert_fails(
        Member::<OnDisk>::start(cluster.settings(1)).await,
        "never bootstrapped",
    );
    let first = eventually("the port", async || {
        Member::start(cluster.restoring(1, "1/snapshot-of-monday"))
            .await
            .ok()
    });
    for member in &[first.await, second, third] {
        assert_eq!(member.write(0).await.unwrap(), 5);
    }
}

#[tokio::test]
async fn the_first_founder_neither_writes_nor_upgrades_alone() {
    let cluster = Cluster::of(2);
    cluster.save::<InMemory>("backup", 5).await;
    // It agrees to the restore, but gets no vote at this address.
    let mut astray = cluster.restoring(2, "backup");
    astray.advertise = Some(cluster.address(3));
    let second = Member::<InMemory>::start(astray).await.unwrap();
    let first = cluster.restore::<InMemory<2>>(1, "backup").await;
    first.ready().await.unwrap();
    let hasty = first.with_timeout(ELECTION_TIMEOUT);
    assert_fails(hasty.write(6).await, "until 2 members vote");
    stop(&second).await;
    let second = cluster.restore::<InMemory>(2, "backup").await;
    assert_eq!(second.write(7).await.unwrap(), 12);

    // A cluster may shrink.
    first.change(None, Some(second.id())).await.unwrap();
    assert_eq!(first.write(8).await.unwrap(), 20);
}

#[tokio::test]
async fn an_upgrade_waits_for_a_founder_that_has_not_joined() {
    let cluster = Cluster::of(3);
    cluster.save::<InMemory>("backup", 5).await;
    let third = cluster.restore::<InMemory>(3, "backup").await;
    let first = cluster.restore::<InMemory<2>>(1, "backup").await;
    eventually("the consent of the third", async || {
        let why = first.with_timeout(Duration::ZERO).ready().await.err()?;
        let rest = format!("waits for {} to start", cluster.address(2));
        why.to_string().contains(&rest).then_some(())
    })
    .await;
    stop(&third).await;
    let members = [first, cluster.restore(2, "backup").await];
    token(&members).await;
    members[0].write(6).await.unwrap();
    let third = cluster.restore::<InMemory>(3, "backup").await;
    assert_eq!(third.write(0).await.unwrap(), 11);
}

#[tokio::test]
async fn a_survivor_is_saved_and_must_go_before_the_restore() {
    let cluster = Cluster::of(2);
    let old = cluster.found::<InMemory>().await;
    old[1].write(5).await.unwrap();
    cluster.lose(&old[0]).await;
    let backup = old[1].backup_stale(cluster.file("backup")).await.unwrap();
    assert!(!backup.is_current);
    stop(&old[1]).await;

    let survivor = cluster
        .start::<InMemory>(2)
        .await
        .with_timeout(ELECTION_TIMEOUT);
    assert_fails(survivor.backup(cluster.file("backup")).await, "not done");
    assert_fails(
        survivor.backup_stale(cluster.file("backup")).await,
        "applied nothing",
    );

    let first = cluster.restore::<InMemory>(1, "backup").await;
    cluster.lose(&survivor).await;
    let second = cluster.restore::<InMemory>(2, "backup").await;
    assert_fails(end(&first).await, "is gone. Start it again");
    let _first = cluster.restore::<InMemory>(1, "backup").await;
    assert_eq!(second.write(0).await.unwrap(), 5);
}

#[tokio::test]
async fn the_backup_of_a_cluster_that_went_back_keeps_the_old_one() {
    let cluster = Cluster::of(1);
    let empty = Member::for_test(InMemory::<1>(0)).await;
    let member = cluster.start::<InMemory>(1).await;
    let file = cluster.file("backup");
    for _ in 0..20 {
        member.write(0).await.unwrap();
    }
    let kept = format!(
        "backup.index-{}",
        member.backup(&file).await.unwrap().index.0
    );
    let good = fs::read(&file).unwrap();
    empty.backup(&file).await.unwrap();
    assert_ne!(fs::read(&file).unwrap(), good);
    assert_eq!(fs::read(cluster.file(&kept)).unwrap(), good);
}

#[tokio::test]
async fn a_failed_or_older_backup_keeps_the_file() {
    let cluster = Cluster::of(1);
    let other = Member::for_test(InMemory::<1>(0)).await;
    let member = cluster.start::<OnDisk>(1).await;
    let file = cluster.file("backup");
    for _ in 0..20 {
        member.write(0).await.unwrap();
    }
    member.backup(&file).await.unwrap();
    let good = fs::read(&file).unwrap();
    assert_refused(member.backup(cluster.file("1")).await, "no regular file");
    assert_refused(other.backup_stale(&file).await, "Name another file");
    member.write(13).await.unwrap();
    assert_fails(member.backup(&file).await, "the disk is full");
    assert_eq!(fs::read(&file).unwrap(), good);
    let count = |name| fs::read_dir(cluster.file(name)).unwrap().count();
    assert_eq!((count(""), count("1/unfinished-copies")), (2, 0));
    #[cfg(unix)]
    assert_eq!(
        std::os::unix::fs::MetadataExt::mode(&file.metadata().unwrap()) & 0o077,
        0
    );
}

#[tokio::test]
async fn a_backup_replaces_only_a_backup_or_an_empty_file() {
    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    settings.insecure_admin = true;
    let member = Member::<OnDisk>::start(settings).await.unwrap();
    let admin = quorate_raft::Admin::new(cluster.client_settings()).unwrap();
    member.write(5).await.unwrap();
    let segment = format!("segment-{:020}.log", 1);
    let downloaded = admin.backup(cluster.file("1").join(&segment)).await;
    assert_refused(downloaded, "Name another file");
    for name in [&segment, "owner", "disk", "end", "lock"] {
        let file = cluster.file("1").join(name);
        assert_refused(member.backup(&file).await, "Name another file");
        assert_refused(member.backup_stale(&file).await, "Name another file");
        assert!(!fs::read(file).unwrap().starts_with(b"QRTBACK"));
    }
    for old in [&[][..], &ON_DISK[..3], &ON_DISK[..200]] {
        fs::write(cluster.file("backup"), old).unwrap();
        member.backup(cluster.file("backup")).await.unwrap();
    }
}

/// A state can have more files than a process may open.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_backup_opens_one_file_at_a_time() {
    let cluster = Cluster::of(1);
    let mut settings = cluster.settings(1);
    settings.insecure_admin = true;
    let member = Member::<OnDisk>::start(settings).await.unwrap();
    member.write(5).await.unwrap();
    let admin = quorate_raft::Admin::new(cluster.client_settings()).unwrap();
    let mut download = admin.download().await.unwrap();
    let mut most = 0;
    while download.chunk().await.unwrap().is_some() {
        let copies = cluster.file("1/unfinished-copies").canonicalize().unwrap();
        let open = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let open = open.filter_map(|it| it.path().read_link().ok());
        most = most.max(open.filter(|it| it.starts_with(&copies)).count());
    }
    assert_eq!(most, 1);
}

/// Each has the command 5. They never change. The last two have states in format 2.
const IN_MEMORY: &[u8] = include_bytes!("../format-1/memory.backup");
const ON_DISK: &[u8] = include_bytes!("../format-1/stored.backup");
const IN_MEMORY_2: &[u8] = include_bytes!("../format-1/memory-2.backup");
const ON_DISK_2: &[u8] = include_bytes!("../format-1/stored-2.backup");

/// Changes a backup, and corrects its checksum.
fn edited(backup: &[u8], old: &[u8], new: &[u8]) -> Vec<u8> {
    let mut bytes = backup[..backup.len() - 4].to_vec();
    let at = bytes.windows(old.len()).position(|it| it == old).unwrap();
    bytes[at..][..new.len()].copy_from_slice(new);
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

#[tokio::test]
async fn a_member_that_has_lost_all_but_the_restored_snapshot_says_so() {
    let cluster = Cluster::of(2);
    cluster.save::<InMemory>("backup", 5).await;
    for member in cluster.restore_all::<InMemory>("backup").await {
        stop(&member).await;
    }
    let mut settings = cluster.settings(2);
    settings.timeout = Duration::from_millis(300);
    // The first entry after the snapshot has the address of the first member.
    let segment = settings.data.join(format!("segment-{:020}.log", 1));
    let mut bytes = fs::read(&segment).unwrap();
    let address = cluster.address(1);
    let mut windows = bytes.windows(address.len());
    let at = windows.position(|it| it == address.as_bytes()).unwrap();
    bytes[at] ^= 1;
    fs::write(segment, bytes).unwrap();
    let start = || Member::<InMemory>::start(settings.clone());
    stop(&start().await.unwrap()).await;
    fs::remove_file(settings.data.join("disk")).unwrap();

    let second = start().await.unwrap();
    let raft = second.status().raft;
    assert_eq!((raft.last, raft.membership.cluster()), (raft.start, None));
    fails_with("has lost its file `disk`", async || second.ready().await).await;
}

#[test]
fn every_cut_or_changed_backup_is_refused() {
    let is_good = |bytes: &[u8]| {
        let mut check = BackupCheck::default();
        bytes.chunks(7).for_each(|chunk| check.add(chunk));
        check.finish().is_ok()
    };
    assert!(is_good(ON_DISK) && !is_good(&ON_DISK.repeat(2)));
    for at in 0..ON_DISK.len() {
        let mut changed = ON_DISK.to_vec();
        changed[at] ^= 1;
        assert!(!is_good(&changed) && !is_good(&ON_DISK[..at]), "{at}");
    }
}

#[tokio::test]
async fn an_unusable_file_is_refused_with_its_reason() {
    let cluster = Cluster::of(1);
    cluster.save::<InMemory<2>>("newer", 5).await;
    for (bytes, expected) in [
        (Vec::new(), "not a backup of quorate-raft"),
        (br#"{"backup":{"version":1"#.to_vec(), "`quorate restore`"),
        (ON_DISK[..200].to_vec(), "incomplete or damaged"),
        (IN_MEMORY.to_vec(), "`Member::found_from`"),
        (fs::read(cluster.file("newer")).unwrap(), "it has version 2"),
        (edited(ON_DISK, b"\n\x01", b"\n\x03"), "it has format 3"),
        (edited(ON_DISK, b"padding", b"../"), "incomplete or damaged"),
        (edited(ON_DISK, b"sum", b"sql"), "finds a state at index 0"),
        (
            edited(ON_DISK, b"_at\xcf", b"_at\xcf\x01"),
            "Correct the clock",
        ),
    ] {
        fs::write(cluster.file("backup"), bytes).unwrap();
        let mut settings = cluster.restoring(1, "backup");
        settings.listen = "127.0.0.1:0".into();
        assert_fails(Member::<OnDisk>::start(settings).await, expected);
    }
}

#[tokio::test]
async fn a_member_that_holds_an_earlier_version_neither_restores_nor_joins() {
    let cluster = Cluster::of(1);
    let running = Member::for_test(InMemory::<2>(0)).await;
    running.backup(cluster.file("backup")).await.unwrap();
    let start = |mut settings: Settings| {
        settings.hold_version = Some(1);
        Member::<InMemory<2>>::start(settings)
    };
    let restored = start(cluster.restoring(1, "backup")).await;
    assert_fails(restored, "QUORATE_HOLD_VERSION");
    let mut settings = cluster.settings(2);
    settings.join = vec![running.address()];
    let joining = start(settings).await.unwrap();
    assert_fails(end(&joining).await, "QUORATE_HOLD_VERSION");
}

/// Restores a fixture, whatever the calendar says.
async fn check_fixture<A: Sum>(
    bytes: &[u8],
    start: impl AsyncFn(Settings) -> Result<Member<A>, Error>,
) {
    let cluster = Cluster::of(1);
    fs::write(cluster.file("backup"), bytes).unwrap();
    let mut settings = cluster.restoring(1, "backup");
    settings.restore_after = Some(1 << 60);
    for _ in 0..2 {
        let member = start(settings.clone()).await.unwrap();
        assert_eq!(member.write(5).await.unwrap(), 5, "a repetition");
        assert_eq!(member.write(0).await.unwrap(), 5);
        assert!(token(std::slice::from_ref(&member)).await > 1 << 60);
        stop(&member).await;
    }
}

#[tokio::test]
async fn backups_in_format_1_are_restored_and_converted() {
    let convert = |old: &InMemory, new: &mut OnDisk| new.apply(old.0).map(drop);
    let converted = async |settings| Member::found_from(settings, convert).await;
    tokio::join!(
        check_fixture::<InMemory>(IN_MEMORY, Member::start),
        check_fixture::<OnDisk>(ON_DISK, Member::start),
        check_fixture::<InMemory>(IN_MEMORY_2, Member::start),
        check_fixture::<OnDisk>(ON_DISK_2, Member::start),
        check_fixture(IN_MEMORY, converted),
        check_fixture(ON_DISK, converted),
    );
}

#[tokio::test]
async fn all_members_get_the_first_state_of_the_lowest_founder() {
    let cluster = Cluster::of(3);
    let mut members = Vec::new();
    for id in [3, 1, 2] {
        let found = Member::found(cluster.settings(id), InMemory::<1>(id));
        members.push(found.await.unwrap());
    }
    all_vote(&members).await;
    stop(&members[1]).await;
    members[1] = Member::found(cluster.settings(1), InMemory(9))
        .await
        .unwrap();
    for member in &members {
        assert_eq!(member.write(0).await.unwrap(), 1);
    }
}

#[test]
fn the_member_of_a_test_serves_clients_and_leaves_no_files() {
    let own = tempfile::tempdir().unwrap();
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let file = runtime.enable_all().build().unwrap().block_on(async {
        let mut first = OnDisk::open(own.path()).unwrap();
        first.sum.0 = 40;
        let member = Member::for_test(first).await;
        let client = Client::<OnDisk>::new(ClientSettings::new([member.address()]));
        assert_eq!(client.unwrap().write(2).await.unwrap(), 42);
        member.read(ReadLevel::Local, |it, _| it.file.clone()).await
    });
    let data = file.unwrap().ancestors().nth(3).unwrap().to_owned();
    if cfg!(windows) {
        // A deleted file can keep its name until it is closed, which leaves the empty folder.
        let is_empty = || fs::read_dir(&data).into_iter().flatten().count() == 0;
        quorate_test_kit::block_until("the removal of all files", is_empty);
    } else {
        assert!(!data.exists());
    }
}

#[tokio::test]
async fn members_found_and_join_on_port_0() {
    let cluster = Cluster::of(1);
    let [mut first, mut second] = [1, 2].map(|id| cluster.settings(id));
    first.listen = "127.0.0.1:0".into();
    second.listen = "127.0.0.1:0".into();
    first.founders.insert(first.id, first.listen.clone());
    let alone = Member::<InMemory>::start(first.clone()).await.unwrap();
    let first = let_grow(alone, first).await;
    second.join = vec![first.address()];
    all_vote(&[first, Member::start(second).await.unwrap()]).await;
}

#[tokio::test(start_paused = true)]
async fn the_member_of_a_test_starts_with_paused_time() {
    let member = Member::for_test(InMemory::<1>(40)).await;
    assert_eq!(member.status().raft.role, Role::Leader);
}

#[tokio::test]
async fn the_backup_of_a_group_is_restored_only_in_a_member() {
    let cluster = Cluster::of(1);
    let hosts = Cluster::of(1);
    let refused = Groups::<InMemory>::open(hosts.restoring(1, "backup")).await;
    assert_fails(refused, "restores no backup");
    let settings = Settings::new(NodeId(1), hosts.file("1"), "127.0.0.1:0");
    let host = Groups::<InMemory>::open(settings).await.unwrap();
    let group = host.create(GroupId(7), &[NodeId(1)], InMemory(5)).await;
    group.unwrap().backup(cluster.file("backup")).await.unwrap();
    let member = cluster.restore::<InMemory>(1, "backup").await;
    assert_eq!(member.write(0).await.unwrap(), 5);
}

#[tokio::test]
async fn a_state_on_disk_is_saved_although_no_log_has_its_commands() {
    let cluster = Cluster::of(2);
    let old = cluster.found::<OnDisk>().await;
    old[0].write(5).await.unwrap();
    stop(&old[0]).await;
    cluster.lose(&old[1]).await;
    let mut settings = cluster.settings(1);
    fs::write(settings.data.join(format!("segment-{:020}.log", 1)), "rot").unwrap();
    settings.insecure_admin = true;
    let survivor = Member::<OnDisk>::start(settings).await.unwrap();
    let admin = quorate_raft::Admin::new(cluster.client_settings()).unwrap();
    let download = admin.download_stale().await.unwrap();
    download.save(&cluster.file("backup")).await.unwrap();
    cluster.lose(&survivor).await;
    let new = cluster.restore_all::<OnDisk>("backup").await;
    assert_eq!(new[0].write(0).await.unwrap(), 5);
}
