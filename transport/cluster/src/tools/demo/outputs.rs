//! The files that the demo writes.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use super::args::DemoArgs;
use super::history::{self, Record};
use super::picture::Picture;
use super::processes::Cluster;
use super::report::Report;
use super::timeline::Timeline;

#[derive(Debug, thiserror::Error)]
#[error("cannot write {}: {source}", path.display())]
pub(super) struct OutputError {
    path: PathBuf,
    source: io::Error,
}

struct Output {
    path: PathBuf,
    file: File,
}

impl Output {
    fn create(path: &Path) -> Result<Self, OutputError> {
        let path = path.to_owned();
        match File::create(&path) {
            Ok(file) => Ok(Self { path, file }),
            Err(source) => Err(OutputError { path, source }),
        }
    }

    /// Writes the whole file, and returns its path.
    fn write(
        self,
        content: impl FnOnce(&mut BufWriter<File>) -> io::Result<()>,
    ) -> Result<PathBuf, OutputError> {
        let path = self.path;
        let mut out = BufWriter::new(self.file);
        match content(&mut out).and_then(|()| out.flush()) {
            Ok(()) => Ok(path),
            Err(source) => Err(OutputError { path, source }),
        }
    }
}

/// The files that the options name. They are created before the run, so that a wrong path fails at
/// once.
pub(super) struct Outputs {
    json: Option<Output>,
    history: Option<Output>,
    html: Option<Output>,
    svg: Option<Output>,
}

impl Outputs {
    pub(super) fn create(args: &DemoArgs) -> Result<Self, OutputError> {
        let create = |path: &Option<PathBuf>| path.as_deref().map(Output::create).transpose();
        Ok(Self {
            json: create(&args.json)?,
            history: create(&args.history)?,
            html: create(&args.html)?,
            svg: create(&args.svg)?,
        })
    }

    /// Writes the files. If a promise was broken, also keeps the history, and the logs and data of
    /// the nodes.
    pub(super) fn write(
        self,
        report: &mut Report,
        records: &[Record],
        timeline: &Timeline,
        cluster: &mut Cluster,
    ) -> Result<(), OutputError> {
        let mut history = self.history;
        if report.is_bad() {
            let kept = cluster.keep();
            if let (None, Some(kept)) = (&history, &kept) {
                history = Some(Output::create(&kept.join("history.jsonl"))?);
            }
            report.nodes_directory = kept;
        }
        if let Some(file) = history {
            report.history = Some(file.write(|out| history::write(records, out))?);
        }
        let picture = Picture::new(report, timeline);
        let html = self.html.map(|file| (file, picture.to_html()));
        let svg = self.svg.map(|file| (file, picture.to_svg()));
        for (file, text) in [html, svg].into_iter().flatten() {
            let path = file.write(|out| out.write_all(text.as_bytes()))?;
            report.pictures.push(path);
        }
        // Last, because the report names the other files.
        if let Some(file) = self.json {
            file.write(|out| writeln!(out, "{}", serde_json::to_string_pretty(report)?))?;
        }
        Ok(())
    }
}
