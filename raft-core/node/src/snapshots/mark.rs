//! The results of comparisons, in three files beside the folder of the snapshots. Each has one
//! line.
//!
//! | file | line |
//! |---|---|
//! | `diverged` | `index=` and the index at which the state was found to differ |
//! | `tie` | `digests=` or `states=`, and the index of the comparison that had no quorum |
//! | `unverified` | `self` if this state awaits a comparison, and `ID:DISK` for each member that this former copy must warn |

use std::io;
use std::path::Path;

use quorate_clocks::NodeId;
use quorate_raft_core::{DiskId, Index};
use quorate_raft_log::files::Mode;

use super::{Folder, about};
use crate::health::{Compared, Doubts, Seat};

pub(super) const MARK: &str = "diverged";
pub(super) const TIE: &str = "tie";
pub(super) const DOUBTS: &str = "unverified";
const MAX_BYTES: u64 = 64 << 10;

impl Folder {
    /// A damaged file is still a mark, at the first index.
    pub(crate) fn read_mark(&self) -> io::Result<Option<Index>> {
        let line = self.read_line(MARK)?;
        Ok(line.map(|line| index_after("index=", &line)))
    }

    pub(super) fn write_mark(&self, mark: Option<Index>) -> io::Result<()> {
        self.write_line(MARK, mark.map(|Index(index)| format!("index={index}\n")))
    }

    /// A damaged file is still a tie, at the first index.
    pub(crate) fn read_tie(&self) -> io::Result<Option<Compared>> {
        Ok(self.read_line(TIE)?.map(|line| {
            if line.starts_with("states=") {
                Compared::States(index_after("states=", &line))
            } else {
                Compared::Digests(index_after("digests=", &line))
            }
        }))
    }

    pub(super) fn write_tie(&self, tie: Option<Compared>) -> io::Result<()> {
        let line = tie.map(|tie| match tie {
            Compared::Digests(Index(index)) => format!("digests={index}\n"),
            Compared::States(Index(index)) => format!("states={index}\n"),
        });
        self.write_line(TIE, line)
    }

    /// A damaged file puts this member's state in doubt.
    pub(crate) fn read_doubts(&self) -> io::Result<Doubts> {
        let mut doubts = Doubts::default();
        for word in self.read_line(DOUBTS)?.iter().flat_map(|it| it.split(' ')) {
            match seat_in(word) {
                Some(seat) => _ = doubts.absent.insert(seat),
                None => doubts.is_own = true,
            }
        }
        Ok(doubts)
    }

    pub(super) fn write_doubts(&self, doubts: &Doubts) -> io::Result<()> {
        let mut words = Vec::from_iter(doubts.is_own.then(|| "self".to_owned()));
        words.extend(doubts.absent.iter().map(|(NodeId(id), disk)| match disk {
            Some(DiskId(disk)) => format!("{id}:{disk:x}"),
            None => format!("{id}:"),
        }));
        self.write_line(DOUBTS, (!words.is_empty()).then(|| words.join(" ") + "\n"))
    }

    fn read_line(&self, name: &str) -> io::Result<Option<String>> {
        let path = self.path().with_file_name(name);
        let file = match self.files().open(&path, Mode::Read) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(about(&path))?,
        };
        let mut bytes = vec![0; file.size()?.min(MAX_BYTES) as usize];
        file.read_to_check(&mut bytes, 0).map_err(about(&path))?;
        Ok(Some(String::from_utf8_lossy(&bytes).trim().to_owned()))
    }

    /// Saves or removes a file durably.
    fn write_line(&self, name: &str, line: Option<String>) -> io::Result<()> {
        let path = self.path().with_file_name(name);
        let directory = path.parent().unwrap_or_else(|| Path::new("."));
        // A group gets its directory with its first file.
        self.files().establish(directory)?;
        let written = match line {
            Some(line) => {
                let temporary = format!("{name}.new");
                (self.files()).replace(directory, &temporary, name, line.as_bytes())
            }
            None => (self.remove(&path)).and_then(|()| self.files().sync_directory(directory)),
        };
        written.map_err(about(&path))
    }
}

fn seat_in(word: &str) -> Option<Seat> {
    let (id, disk) = word.split_once(':')?;
    let disk = (!disk.is_empty()).then(|| u128::from_str_radix(disk, 16).map(DiskId));
    Some((NodeId(id.parse().ok()?), disk.transpose().ok()?))
}

fn index_after(prefix: &str, line: &str) -> Index {
    let index = line.strip_prefix(prefix).and_then(|it| it.parse().ok());
    Index(index.unwrap_or(1).max(1))
}

#[cfg(test)]
mod tests {
    use quorate_raft_log::files::{Fate, Simulated};

    use super::*;
    use crate::snapshots::crashes::folder_on;

    #[test]
    fn doubts_have_their_released_form() {
        let disk = Simulated::new(0);
        let folder = folder_on(disk.start(|_, _| Fate::Succeeds));
        let path = Path::new("/node/unverified");
        let absent = [(NodeId(2), Some(DiskId(0xab))), (NodeId(10), None)];
        for (is_own, fixture) in [(true, "self 2:ab 10:\n"), (false, "2:ab 10:\n")] {
            let absent = absent.into();
            let doubts = Doubts { is_own, absent };
            folder.write_doubts(&doubts).unwrap();
            assert_eq!(disk.bytes(path), fixture.as_bytes());
            assert_eq!(folder.read_doubts().unwrap(), doubts);
        }
        disk.damage(path, Vec::clear);
        assert!(folder.read_doubts().unwrap().is_own);
        folder.write_doubts(&Doubts::default()).unwrap();
        assert_eq!(folder.read_doubts().unwrap(), Doubts::default());
    }

    #[test]
    fn a_tie_has_its_released_form() {
        let disk = Simulated::new(0);
        let folder = folder_on(disk.start(|_, _| Fate::Succeeds));
        let path = Path::new("/node/tie");
        for (tie, fixture) in [
            (Compared::Digests(Index(7)), "digests=7\n"),
            (Compared::States(Index(8)), "states=8\n"),
        ] {
            folder.write_tie(Some(tie)).unwrap();
            assert_eq!(disk.bytes(path), fixture.as_bytes());
            assert_eq!(folder.read_tie().unwrap(), Some(tie));
        }
        disk.damage(path, Vec::clear);
        assert!(folder.read_tie().unwrap().is_some());
        folder.write_tie(None).unwrap();
        assert_eq!(folder.read_tie().unwrap(), None);
    }
}
