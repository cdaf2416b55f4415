//! The files in `format-2/subfolders`, which never change.
//!
//! The sole member n1 began with a first state of 10,000. So its log has the list of a copy with
//! subfolders, in version 2. Its writer 1 has added 10. Then it saved `backup`, which has format 2.

use super::*;

/// Keeps its file in a subfolder. A copy also has an empty folder.
pub(super) struct InFolder {
    pub(super) inner: OnDisk,
    has_empty_folder: bool,
}

impl App for InFolder {
    type Command = Add;
    type Response = u64;

    fn apply(&mut self, add: Add) -> Result<u64, StoreError> {
        self.inner.apply(add)
    }

    fn number(add: &Add) -> Option<(u64, u64)> {
        OnDisk::number(add)
    }
}

impl Stored for InFolder {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        fs::create_dir_all(directory.join("tables/0"))?;
        Ok(Self {
            inner: OnDisk::open(&directory.join("tables/0"))?,
            has_empty_folder: directory.join("empty").is_dir(),
        })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        self.inner.notes()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.inner.commit(note)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        if self.has_empty_folder {
            fs::create_dir(directory.join("empty"))?;
        }
        fs::create_dir_all(directory.join("tables/0"))?;
        self.inner.copy(&directory.join("tables/0"))
    }
}

pub(super) const FIRST: Add = Add {
    more: 10,
    writer: Some(1),
};

/// Returns whether the state has the empty folder.
pub(super) async fn check(settings: Settings) -> bool {
    let member = Member::<InFolder>::start(settings).await.unwrap();
    assert_eq!(member.write(FIRST).await.unwrap(), 10_010, "a repetition");
    let view = |it: &InFolder, _| (it.inner.state.sum, it.has_empty_folder);
    let (sum, has_empty_folder) = member.read(ReadLevel::Linearizable, view).await.unwrap();
    assert_eq!(sum, 10_010);
    soon("a shutdown", member.shutdown()).await.unwrap();
    has_empty_folder
}

/// The repository cannot hold the empty folder of the state.
#[tokio::test]
async fn a_member_whose_log_lists_subfolders_keeps_its_state() {
    let directory = copy_of("format-2/subfolders");
    for _ in 0..2 {
        check(settings(directory.path())).await;
    }
}

#[tokio::test]
async fn a_backup_with_subfolders_is_restored() {
    let directory = copy_of("format-2/subfolders");
    let backup = directory.path().join("backup");
    assert!(fs::read(&backup).unwrap().starts_with(b"QRTBACK\n\x02\0"));
    let mut settings = settings(&directory.path().join("new"));
    settings.restore = Some(backup);
    settings.restore_after = Some(1 << 60);
    assert!(check(settings).await);
}

#[tokio::test]
async fn a_backup_writes_nothing_outside_of_its_folder() {
    let directory = copy_of("format-2/subfolders");
    let backup = directory.path().join("backup");
    let bytes = fs::read(&backup).unwrap();
    for (name, bad) in [
        ("tables/0/sum", "../../../sum"),
        ("tables/0/sum", "tables/../.."),
        ("tables/0/sum", "tables/1/sum"),
        ("empty/", "../../"),
    ] {
        let mut edited = bytes[..bytes.len() - 4].to_vec();
        let at = edited
            .windows(name.len())
            .position(|it| it == name.as_bytes());
        edited[at.unwrap()..][..bad.len()].copy_from_slice(bad.as_bytes());
        edited.extend(crc32fast::hash(&edited).to_le_bytes());
        fs::write(&backup, edited).unwrap();
        let mut settings = settings(&directory.path().join("new"));
        settings.restore = Some(backup.clone());
        let why = Member::<InFolder>::start(settings).await.unwrap_err();
        assert!(why.to_string().contains("damaged"), "{bad}: {why}");
    }
}
