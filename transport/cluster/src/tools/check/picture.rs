//! Draws a history and its verdict as an HTML page.

use std::fmt::{self, Write};
use std::io::{self, Read};
use std::path::Path;

use quorate_consistency::{Labels, Linearizability, Model, Picture};

use super::decide::Undecided;
use super::describe::Describe;
use super::explain::Explained;
use super::load::Loaded;
use super::name::Name;

#[derive(Debug, thiserror::Error)]
#[error("cannot write the picture to {path}: {source}")]
pub(super) struct PictureError {
    path: String,
    source: io::Error,
}

/// Labels with the same words as the text report. Holds the function that names an object.
struct Names<N>(N);

impl<M, N> Labels<M> for Names<N>
where
    M: Model<Input: Describe, Output: Describe>,
    N: Fn(&M::Key) -> Name,
{
    fn object(&self, key: &M::Key, to: &mut dyn Write) -> fmt::Result {
        write!(to, "{}", self.0(key))
    }

    fn input(&self, input: &M::Input, to: &mut dyn Write) -> fmt::Result {
        to.write_str(&input.describe())
    }

    fn output(&self, output: &M::Output, to: &mut dyn Write) -> fmt::Result {
        to.write_str(&output.describe())
    }
}

pub(super) fn write<M>(
    to: &Path,
    of: &Path,
    model: &M,
    name: impl Fn(&M::Key) -> Name,
    loaded: &Loaded<M::Input, M::Output>,
    decided: Result<&Linearizability<M::Key, M::Output>, &Undecided>,
    explained: Option<&Explained>,
) -> Result<(), PictureError>
where
    M: Model<Input: Describe, Output: Describe>,
{
    let history = &loaded.history;
    let picture = match decided {
        Ok(verdict) => Picture::new(model, history, verdict),
        Err(undecided) => Picture::undecided(model, history, undecided),
    };
    let title = of.display().to_string();
    let mut text = String::new();
    let mut writers = Vec::new();
    if let Some(explained) = explained {
        text = explained.text.join("\n");
        writers.extend(explained.causes.iter().filter_map(|cause| cause.writer));
    }
    if let Some(note) = &loaded.note {
        text = format!("{text}\nnote: {note}").trim_start().to_owned();
    }
    let picture = picture
        .title(&title)
        .times(loaded.times())
        .faults(&loaded.ignored.faults)
        .numbers(&loaded.origins.numbers);
    replace(to, &picture.report(&text, &writers).to_html(&Names(name)))
}

/// Whether a file is no page by its name or content. After `--html *.jsonl`, it is a history.
pub(super) fn holds_other_data(path: &Path) -> bool {
    let mut first = [0];
    path.is_file()
        && path.extension().is_none_or(|it| it != "html")
        && std::fs::File::open(path).is_ok_and(|mut file| file.read_exact(&mut first).is_ok())
        && first != *b"<"
}

/// Replaces a file atomically, so that no reader sees a part of it.
pub(super) fn replace(path: &Path, text: &str) -> Result<(), PictureError> {
    replace_file(path, text).map_err(|source| PictureError {
        path: path.display().to_string(),
        source,
    })
}

fn replace_file(path: &Path, text: &str) -> io::Result<()> {
    let Some(name) = path.file_name() else {
        return Err(io::Error::new(
            io::ErrorKind::InvalidInput,
            "the path has no file name",
        ));
    };
    let mut beside = name.to_owned();
    beside.push(format!(".{}.unfinished", std::process::id()));
    let beside = path.with_file_name(beside);
    let written = std::fs::write(&beside, text).and_then(|()| std::fs::rename(&beside, path));
    if written.is_err() {
        // The file may not exist.
        let _ = std::fs::remove_file(&beside);
    }
    written
}
