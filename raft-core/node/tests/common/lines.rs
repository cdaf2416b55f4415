//! A small state on disk.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_raft_node::{
    Batch, DurableStateMachine, Index, Pace, Position, Rest, StoreError, Term,
};

/// All commands, in a file that each batch replaces. A second file is there because copies may have
/// several.
pub(crate) struct Lines {
    file: PathBuf,
    at: Position,
    pub(crate) lines: Vec<String>,
    /// The number of commands that any state has applied.
    applied: Arc<AtomicUsize>,
}

impl Lines {
    pub(crate) fn open(directory: &Path, applied: Arc<AtomicUsize>) -> Result<Self, StoreError> {
        let file = directory.join("lines");
        let content = fs::read_to_string(&file).unwrap_or_else(|_| "0 0".to_owned());
        let mut lines = content.lines().map(ToOwned::to_owned);
        let at = lines.next().unwrap_or_default();
        let (term, index) = at.split_once(' ').ok_or("no position")?;
        let at = Position {
            term: Term(term.parse()?),
            index: Index(index.parse()?),
        };
        if at != Position::ZERO {
            assert_eq!(fs::read_to_string(directory.join("name"))?, "lines");
        }
        fs::write(directory.join("name"), "lines")?;
        Ok(Self {
            file,
            at,
            lines: lines.collect(),
            applied,
        })
    }

    fn content(&self) -> String {
        let term = self.at.term.0;
        let index = self.at.index.0;
        format!("{term} {index}\n{}", self.lines.join("\n"))
    }
}

impl DurableStateMachine for Lines {
    type Response = usize;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(self.at)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<usize>, StoreError> {
        let mut responses = Vec::new();
        for (_, command) in batch.commands() {
            self.lines.push(String::from_utf8(command.to_vec())?);
            responses.push(self.lines.len());
        }
        self.applied.fetch_add(responses.len(), Ordering::Relaxed);
        self.at = batch.last();
        let new = self.file.with_extension("new");
        fs::write(&new, self.content())?;
        fs::rename(&new, &self.file)?;
        Ok(responses)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        Ok(fs::File::open(&self.file)?.sync_all()?)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let content = self.content();
        let place = directory.join("lines");
        fs::write(directory.join("name"), "lines")?;
        Ok(Rest::new(move |pace: &Pace| {
            fs::write(place, &content)?;
            Ok(pace.wrote(content.len() as u64)?)
        }))
    }
}
