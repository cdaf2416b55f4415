//! The files that the demo writes.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use super::history::{self, Record};
use super::picture::Picture;
use super::processes::Cluster;
use super::report::Report;
use super::timeline::Timeline;
use crate::cli::{DemoArgs, PictureArgs};

#[derive(Debug, thiserror::Error)]
#[error("cannot write {}: {source}", path.display())]
pub(super) struct OutputError {
    path: PathBuf,
    source: io::Error,
}

/// The files that the options name. They are created before the run, so that a wrong path fails at
/// once.
pub(super) struct Outputs {
    json: Option<(PathBuf, File)>,
    history: Option<(PathBuf, File)>,
    html: Option<(PathBuf, File)>,
    svg: Option<(PathBuf, File)>,
}

impl Outputs {
    pub(super) fn create(args: &DemoArgs, pictures: &PictureArgs) -> Result<Self, OutputError> {
        let create = |path: &Option<PathBuf>| {
            let create = |path: &PathBuf| match File::create(path) {
                Ok(file) => Ok((path.clone(), file)),
                Err(source) => Err(unwritable(path, source)),
            };
            path.as_ref().map(create).transpose()
        };
        Ok(Self {
            json: create(&args.json)?,
            history: create(&args.history)?,
            html: create(&pictures.html)?,
            svg: create(&pictures.svg)?,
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
                let path = kept.join("history.jsonl");
                let file = File::create(&path).map_err(|source| unwritable(&path, source))?;
                history = Some((path, file));
            }
            report.nodes_directory = kept;
        }
        if let Some((path, file)) = history {
            let mut out = BufWriter::new(file);
            history::write(records, &mut out)
                .and_then(|()| out.flush())
                .map_err(|source| unwritable(&path, source))?;
            report.history = Some(path);
        }
        let picture = Picture::new(report, timeline);
        let html = self.html.map(|file| (file, picture.to_html()));
        let svg = self.svg.map(|file| (file, picture.to_svg()));
        for ((path, mut file), text) in [html, svg].into_iter().flatten() {
            file.write_all(text.as_bytes())
                .map_err(|source| unwritable(&path, source))?;
            report.pictures.push(path);
        }
        if let Some((path, file)) = self.json {
            let mut out = BufWriter::new(file);
            serde_json::to_writer_pretty(&mut out, report)
                .map_err(io::Error::from)
                .and_then(|()| writeln!(out))
                .and_then(|()| out.flush())
                .map_err(|source| unwritable(&path, source))?;
        }
        Ok(())
    }
}

fn unwritable(path: &Path, source: io::Error) -> OutputError {
    OutputError {
        path: path.to_owned(),
        source,
    }
}
