//! States on disk: copies with subfolders, the check of `Stored`, syncs and damage.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};

use quorate_raft::{GroupId, Groups, Handles, Note, Rest, check_stored_with};

use super::*;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Mistake {
    #[default]
    None,
    SharedDirectory,
    ResponseWithPath,
    KeepsOldNotes,
    NotesSortedAsText,
    NotesSortedByLowByte,
    NeverSyncs,
    SavesEachCommand,
    SavesNotesFirst,
    CopiesLate,
    CopiesWithoutNotes,
    CopiesOnlyWhatIsSynced,
    LinksFileThatChanges,
    #[cfg(unix)]
    SymbolicLink,
    TooDeep,
    /// No mistake: a commit waits until the slow part of the last copy is done.
    WaitsForCopy,
    /// No mistake: a copy is done only when this many entries have followed it.
    CopyLasts(u64),
    /// A state that began as a copy cannot be copied.
    CopiesOnce,
    /// A copy opens only in a directory with the name of a check or of a member's state.
    OpensNoBackup,
}

/// Counts the syncs of all states of a test.
#[derive(Default)]
struct Syncs(Mutex<u64>);

type Content = (Vec<u64>, BTreeMap<u64, Vec<u8>>);

/// A list of numbers that only a sync saves. It needs an empty folder, and a file that its copies
/// share.
struct Nested {
    directory: PathBuf,
    content: Content,
    mistake: Mistake,
    handles: Handles,
    /// Disconnects when the slow part of the last copy is done.
    copying: Option<mpsc::Receiver<()>>,
    applied: Arc<AtomicU64>,
}

const FILE: &str = "tables/0/numbers";
const SHARED: &str = "tables/shared";
const EMPTY: &str = "journals";
const IS_COPY: &str = "is-copy";

fn save(directory: &Path, content: &Content) -> Result<(), StoreError> {
    Ok(fs::write(
        directory.join(FILE),
        rmp_serde::to_vec(content)?,
    )?)
}

fn load(directory: &Path) -> Result<Content, StoreError> {
    Ok(rmp_serde::from_slice(&fs::read(directory.join(FILE))?)?)
}

fn create_folders(directory: &Path) -> std::io::Result<()> {
    fs::create_dir_all(directory.join("tables/0"))?;
    fs::create_dir(directory.join(EMPTY))
}

impl App for Nested {
    type Command = u64;
    type Response = u64;

    fn apply(&mut self, number: u64) -> Result<u64, StoreError> {
        self.content.0.push(number);
        self.applied.fetch_add(1, SeqCst);
        match self.mistake {
            Mistake::SavesEachCommand => save(&self.directory, &self.content)?,
            Mistake::ResponseWithPath => return Ok(self.directory.as_os_str().len() as u64),
            _ => {}
        }
        Ok(self.content.0.iter().sum())
    }
}

impl Stored for Nested {
    fn open_with(mut directory: &Path, handles: &Handles) -> Result<Self, StoreError> {
        let mistake = handles.get::<Mistake>().copied().unwrap_or_default();
        if mistake == Mistake::SharedDirectory {
            directory = directory.parent().unwrap();
        }
        if mistake == Mistake::OpensNoBackup && directory.iter().any(|it| it == "unfinished-copies")
        {
            Err("it is in another place")?;
        }
        if !directory.join("tables").exists() {
            create_folders(directory)?;
            fs::write(directory.join(SHARED), "shared")?;
            save(directory, &Content::default())?;
        }
        assert_eq!(fs::read_dir(directory.join(EMPTY))?.count(), 0);
        assert_eq!(fs::read(directory.join(SHARED))?, b"shared");
        Ok(Self {
            directory: directory.to_owned(),
            content: load(directory)?,
            mistake,
            handles: handles.clone(),
            copying: None,
            applied: Arc::default(),
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut notes = Vec::from_iter(self.content.1.clone());
        match self.mistake {
            Mistake::NotesSortedAsText => notes.sort_by_key(|(number, _)| number.to_string()),
            Mistake::NotesSortedByLowByte => notes.sort_by_key(|(number, _)| number.to_le_bytes()),
            _ => {}
        }
        Ok(notes.into_iter().map(|(_, bytes)| bytes).collect())
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        if let Some(copying) = self.copying.take() {
            copying.recv().unwrap_err();
        }
        let notes = &mut self.content.1;
        if note.number == 0 && self.mistake != Mistake::KeepsOldNotes {
            notes.clear();
        }
        notes.insert(note.number, note.bytes.to_vec());
        if note.must_sync && self.mistake != Mistake::NeverSyncs {
            if let Ok(Syncs(count)) = self.handles.get() {
                *count.lock().unwrap() += 1;
            }
            save(&self.directory, &self.content)?;
        } else if self.mistake == Mistake::SavesNotesFirst {
            save(&self.directory, &(load(&self.directory)?.0, notes.clone()))?;
        }
        Ok(())
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let own = self.directory.clone();
        let copy = directory.to_owned();
        let mut content = self.content.clone();
        create_folders(&copy)?;
        fs::write(copy.join(IS_COPY), "")?;
        fs::hard_link(own.join(SHARED), copy.join(SHARED))?;
        match self.mistake {
            Mistake::CopiesLate => return Ok(Rest::new(move |_| save(&copy, &load(&own)?))),
            Mistake::WaitsForCopy => {
                let (running, copying) = mpsc::channel();
                self.copying = Some(copying);
                return Ok(Rest::new(move |_| {
                    let _running = running;
                    save(&copy, &content)
                }));
            }
            Mistake::CopyLasts(entries) => {
                let applied = Arc::clone(&self.applied);
                let goal = applied.load(SeqCst) + entries;
                return Ok(Rest::new(move |pace| {
                    while applied.load(SeqCst) < goal {
                        pace.wrote(1)?;
                        std::thread::sleep(Duration::from_millis(10));
                    }
                    save(&copy, &content)
                }));
            }
            Mistake::CopiesWithoutNotes => content.1.clear(),
            Mistake::CopiesOnlyWhatIsSynced => content = load(&own)?,
            Mistake::LinksFileThatChanges => {
                save(&own, &content)?;
                fs::hard_link(own.join(FILE), copy.join(FILE))?;
                return Ok(Rest::none());
            }
            #[cfg(unix)]
            Mistake::SymbolicLink => std::os::unix::fs::symlink(own.join(FILE), copy.join("l"))?,
            Mistake::TooDeep => fs::create_dir_all(copy.join("d/".repeat(9)))?,
            Mistake::CopiesOnce
                if own.join(IS_COPY).exists() && copy.iter().any(|it| it == "n2") =>
            {
                Err("it is a copy")?
            }
            _ => {}
        }
        Ok(Rest::new(move |_| save(&copy, &content)))
    }
}

async fn check(mistake: Mistake) -> Result<(), String> {
    let handles = Handles::default().with(mistake);
    let view = |nested: &Nested| nested.content.0.clone();
    let checked = check_stored_with(|number| number, view, handles).await;
    checked.map_err(|error| error.to_string())
}

#[tokio::test]
async fn a_state_with_subfolders_and_hard_links_passes_the_check() {
    check(Mistake::None).await.unwrap();
    check(Mistake::WaitsForCopy).await.unwrap();
}

#[tokio::test]
async fn the_check_names_the_rule_that_a_state_breaks() {
    for (mistake, rule, detail) in [
        (Mistake::SharedDirectory, "directory", "notes of 320 trans"),
        (Mistake::ResponseWithPath, "determinism", "0..1 has another"),
        (Mistake::KeepsOldNotes, "notes", "place 10 does not"),
        (Mistake::NotesSortedAsText, "notes", "place 2 does not"),
        (Mistake::NotesSortedByLowByte, "notes", "place 1 does not"),
        (Mistake::NeverSyncs, "sync", "kept 0 of 280"),
        (Mistake::SavesEachCommand, "transaction", "the content is"),
        (Mistake::SavesNotesFirst, "transaction", "the content is"),
        (Mistake::CopiesLate, "copy", "notes of 320 trans"),
        (Mistake::CopiesWithoutNotes, "copy", "notes of 0 trans"),
        (Mistake::CopiesOnlyWhatIsSynced, "copy", "notes of 300"),
        (Mistake::LinksFileThatChanges, "copy", "notes of 320"),
        #[cfg(unix)]
        (Mistake::SymbolicLink, "copy", "is a symbolic link"),
        (Mistake::TooDeep, "copy", "more than 8 levels"),
        (Mistake::CopiesOnce, "backup", "it is a copy"),
        (Mistake::OpensNoBackup, "restore", "in another place"),
    ] {
        let why = check(mistake).await.unwrap_err();
        let is_named = why.starts_with(&format!("{rule}: ")) && why.contains(detail);
        assert!(is_named, "{mistake:?}: {why}");
    }
}

#[tokio::test]
async fn a_check_that_can_find_nothing_fails() {
    let blind = quorate_raft::check_stored(|number| number, |_: &Nested| ()).await;
    assert!(
        blind
            .unwrap_err()
            .to_string()
            .contains("nothing was tested")
    );
    let in_memory = quorate_raft::check_stored(Command::Add, |it: &Counter| it.0).await;
    assert!(in_memory.unwrap_err().to_string().contains("in memory"));
}

async fn numbers(member: &Member<Nested>) -> Vec<u64> {
    let read = member.read(ReadLevel::Linearizable, |it, _| it.content.0.clone());
    read.await.unwrap()
}

#[tokio::test]
async fn a_group_with_subfolders_reaches_another_host() {
    let cluster = Cluster::of(2);
    let mut hosts = Vec::new();
    for id in [1, 2] {
        hosts.push(Groups::<Nested>::open(cluster.settings(id)).await.unwrap());
    }
    let own = tempfile::tempdir().unwrap();
    let mut first = Nested::open_with(own.path(), &Handles::default()).unwrap();
    first.apply(7).unwrap();
    let ids = [1, 2].map(NodeId);
    hosts[0].create(GroupId(1), &ids, first).await.unwrap();
    assert_eq!(numbers(&hosts[1].get(GroupId(1)).unwrap()).await, [7]);
}

/// The next snapshot removes the copy, maybe before the leader has asked all members for their
/// versions.
#[tokio::test]
async fn a_copy_arrives_although_a_snapshot_is_due_when_it_is_done() {
    let cluster = Cluster::of(1);
    let start = async |id, join| {
        let mut settings = cluster.settings(id);
        settings.join = join;
        settings.handles = Handles::default().with(Mistake::CopyLasts(100));
        settings.tune(|options| {
            options.snapshot_every = 20;
            options.keep_entries = 0;
        });
        Member::<Nested>::start(settings).await.unwrap()
    };
    let alone = start(1, Vec::new()).await;
    alone.ready().await.unwrap();
    stop(&alone).await;
    let first = start(1, vec![cluster.address(2)]).await;
    while first.status().raft.start.index.0 == 0 {
        first.write(1).await.unwrap();
    }
    let second = start(2, vec![first.address()]).await;
    let joins = async {
        while second.status().counters.snapshots_restored == 0 {
            first.write(1).await.unwrap();
        }
    };
    soon("a received copy", joins).await;
    assert_eq!(first.status().counters.snapshots_failed, 0);
    assert_eq!(numbers(&second).await, numbers(&first).await);
}

/// Closing a [`Nested`] loses all that was not synced, as a crash does.
#[tokio::test]
async fn the_log_keeps_what_a_state_has_not_synced() {
    for (sync_every_bytes, syncs) in [(0, 50..u64::MAX), (usize::MAX, 1..10)] {
        let cluster = Cluster::of(1);
        let mut settings = cluster.settings(1);
        settings.sync_every_bytes = sync_every_bytes;
        settings.handles = Handles::default().with(Syncs::default());
        settings.tune(|options| {
            options.snapshot_every = 20;
            options.keep_entries = 0;
        });
        let member = Member::<Nested>::start(settings.clone()).await.unwrap();
        for number in 0..50 {
            member.write(number).await.unwrap();
        }
        let is_shortened = member.wait_for(|status| status.raft.start.index.0 > 0);
        soon("a shorter log", is_shortened).await.unwrap();
        let count = *settings.handles.get::<Syncs>().unwrap().0.lock().unwrap();
        assert!(syncs.contains(&count), "{count}");
        stop(&member).await;
        let member = Member::start(settings).await.unwrap();
        assert_eq!(numbers(&member).await, Vec::from_iter(0..50));
    }
}

#[tokio::test]
async fn the_advice_for_a_damaged_state_works() {
    let cluster = Cluster::of(3);
    let members = cluster.found::<Nested>().await;
    members[2].write(7).await.unwrap();
    for member in &members {
        member.ready().await.unwrap();
    }
    stop(&members[2]).await;
    let mut settings = cluster.settings(3);
    settings.replaces_itself = true;
    let mut states = fs::read_dir(settings.data.join("states")).unwrap();
    fs::write(states.next().unwrap().unwrap().path().join(FILE), "rot").unwrap();
    drop(states);
    let error = Member::<Nested>::start(settings.clone()).await.unwrap_err();
    let advice = "it must join again without its state and its log";
    assert!(error.to_string().contains(advice), "{error}");
    fs::remove_dir_all(&settings.data).unwrap();
    let member = Member::start(settings).await.unwrap();
    assert_eq!(numbers(&member).await, [7]);
}
