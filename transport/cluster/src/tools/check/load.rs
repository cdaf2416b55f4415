//! Reads a history from a file, in one of several formats.

use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use indicatif::{ProgressBar, ProgressBarIter, ProgressFinish};
use quorate_consistency::formats::{
    ElleFile, EventModel, Format, FormatError, Ignored, Marks, Notation, Origins, read_awdit_file,
    read_elle_packing, read_events_with_marks, read_plume_file,
};
use quorate_consistency::isolation::Packed;
use quorate_consistency::{
    FencedLease, History, JsonModel, Model, Operation, ReadHistoryError, ReadLimits, Times,
    linearizable, read_history_with_marks, read_transactions_packing,
};

use super::args::HistoryFormat;
use super::independent::Keyed;
use super::length;
use crate::terminal::progress_bar;

pub(super) struct Loaded<I, O> {
    pub(super) history: History<I, O>,
    pub(super) origins: Origins,
    pub(super) marks: Marks,
    /// Number of reads at weaker levels than linearizable, which are not in the history.
    pub(super) weaker: usize,
    /// What the file says beyond the history.
    pub(super) ignored: Ignored,
    pub(super) format: Format,
    /// Whether the format was detected, not given with `--format`.
    pub(super) is_guessed: bool,
    /// Tells the reader of a report how the history was interpreted.
    pub(super) note: Option<String>,
}

impl<I, O> Loaded<I, O> {
    /// Moves the keys into the inputs.
    pub(super) fn keyed(mut self) -> Loaded<Keyed<I>, O> {
        let keys = self.origins.keys.take().unwrap_or_default();
        let keyed = |(one, number): (Operation<I, O>, &usize)| Operation {
            process: one.process,
            input: (keys.get(*number).cloned(), one.input),
            output: one.output,
            call: one.call,
            ret: one.ret,
        };
        let operations = self.history.operations.into_iter();
        Loaded {
            history: operations.zip(&self.origins.numbers).map(keyed).collect(),
            origins: self.origins,
            marks: self.marks,
            weaker: self.weaker,
            ignored: self.ignored,
            format: self.format,
            is_guessed: self.is_guessed,
            note: self.note,
        }
    }

    pub(super) const fn times(&self) -> Times {
        match self.format {
            Format::Json => Times::Nanoseconds,
            _ => Times::Events,
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("cannot read the file: {0}")]
    Open(#[source] io::Error),
    #[error("{0}")]
    NoText(#[source] FormatError),
    #[error("{0}")]
    Json(#[source] ReadHistoryError),
    #[error("cannot read the file as {format}: {error}")]
    Events {
        format: String,
        #[source]
        error: FormatError,
    },
    #[error(
        "unknown format: expected JSON lines, events in EDN or JSON, a log of Jepsen, or a file \
         of AWDIT or Plume"
    )]
    NoFormat,
    #[error("the file holds transactions (its format looks like {0})")]
    Transactions(Format),
    #[error("{error}. {hint}")]
    Hinted {
        #[source]
        error: Box<Self>,
        hint: String,
    },
    #[error("--model lease needs a history in JSON lines, but the format of this file is {0}")]
    OnlyJson(Format),
    #[error("the file has more than {limit} records or events; check the history in parts")]
    TooMany { limit: usize },
    #[error("the file holds no operation")]
    Empty,
    #[error(
        "the file holds no operation to check: all {weaker} are reads at a weaker level than \
         linearizable"
    )]
    OnlyWeaker { weaker: usize },
}

/// The reads of a file that belong to the history. Only JSON lines give reads a level.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(super) enum Reads {
    Linearizable,
    /// Also reads at weaker levels, and reads of a set that repeat an element.
    All,
}

impl Reads {
    fn marks(self) -> Marks {
        let mut marks = Marks::default();
        marks.allows_repeats = self == Self::All;
        marks
    }
}

/// A file with a progress bar.
pub(super) type Source = ProgressBarIter<Box<dyn Read + Send>>;

/// Smaller files have no progress bar.
const BAR_FROM_BYTES: u64 = 64 << 20;

/// A progress bar for large files, if stderr is a terminal. It disappears at the end of the file.
fn reading_bar(len: u64) -> ProgressBar {
    match progress_bar(len, "{bar:30} {bytes}/{total_bytes} read, {elapsed}") {
        Some(bar) if len >= BAR_FROM_BYTES => bar.with_finish(ProgressFinish::AndClear),
        _ => ProgressBar::hidden(),
    }
}

pub(super) type Load<M> = Result<Loaded<<M as Model>::Input, <M as Model>::Output>, LoadError>;

/// Opens a file, and detects its format if it is not named.
pub(super) fn open(
    path: &Path,
    named: Option<HistoryFormat>,
) -> Result<(BufReader<Source>, Format), LoadError> {
    let (file, len) = super::source::open(path).map_err(LoadError::Open)?;
    let file = reading_bar(len).wrap_read(file);
    // A Jepsen log may have many other lines before its first event. The detection needs one.
    let mut reader = BufReader::with_capacity(1 << 16, file);
    let beginning = reader.fill_buf().map_err(LoadError::Open)?;
    let format = match named {
        Some(HistoryFormat::Json) => Format::Json,
        Some(HistoryFormat::JepsenLog) => Format::JepsenLog,
        Some(HistoryFormat::Edn) => Format::Edn,
        Some(HistoryFormat::Awdit) => Format::Awdit,
        Some(HistoryFormat::Plume) => Format::Plume,
        None => {
            if beginning.trim_ascii().is_empty() {
                return Err(LoadError::Empty);
            }
            match Format::guess(beginning) {
                Some(format) => format,
                None => return Err(unknown(reader)),
            }
        }
    };
    let limit = ReadLimits::default().records;
    if length::exceeds(path, format, limit).map_err(LoadError::Open)? {
        return Err(LoadError::TooMany { limit });
    }
    Ok((reader, format))
}

/// Reads a history in the named format, or detects the format.
///
/// Events that do not fit one object are read again as events of independent objects. This order
/// lets a single object hold pairs.
pub(super) fn read<M>(model: &M, path: &Path, named: Option<HistoryFormat>, reads: Reads) -> Load<M>
where
    M: EventModel + JsonModel<Input: Clone, Output: Clone>,
{
    let refused_at = |load: &Load<M>| match load {
        Err(LoadError::Events {
            error: FormatError::Meaningless { place, .. },
            ..
        }) => Some(*place),
        _ => None,
    };
    let one = read_with(model, path, named, reads, false);
    if one.as_ref().is_ok_and(|one| one.origins.has_keyed_cas) {
        return read_with(model, path, named, reads, true).or(one);
    }
    let Some(first) = refused_at(&one).filter(|_| !model.uses_key()) else {
        return one;
    };
    match read_with(model, path, named, reads, true) {
        Err(LoadError::Open(why)) => one.map_err(|error| LoadError::Hinted {
            error: Box::new(error),
            hint: format!("If the history has independent keys: {why}"),
        }),
        // The attempt that came further has the better error.
        many if refused_at(&many).is_some_and(|place| place <= first) => one,
        many => many,
    }
}

/// Reads a history of a lease, which has no events of Jepsen.
pub(super) fn read_lease(path: &Path, named: Option<HistoryFormat>) -> Load<FencedLease> {
    match open(path, named)? {
        (reader, Format::Json) => load_json(
            &FencedLease::new(),
            reader,
            named.is_none(),
            Reads::Linearizable,
        ),
        (_, format) => Err(LoadError::OnlyJson(format)),
    }
}

fn read_with<M>(
    model: &M,
    path: &Path,
    named: Option<HistoryFormat>,
    reads: Reads,
    has_keys: bool,
) -> Load<M>
where
    M: EventModel + JsonModel<Input: Clone, Output: Clone>,
{
    let (reader, format) = open(path, named)?;
    let notation = match format {
        Format::Json => return load_json(model, reader, named.is_none(), reads),
        Format::JepsenLog => Notation::Log,
        Format::Edn => Notation::Edn,
        transactions => return Err(LoadError::Transactions(transactions)),
    };
    let mut origins = Origins::default();
    let limits = ReadLimits::default();
    origins.keys = has_keys.then(Vec::new);
    let mut marks = reads.marks();
    let mut ignored = Ignored::default();
    let name = format.describe(reader.buffer());
    let history = read_events_with_marks(
        model,
        reader,
        notation,
        limits,
        &mut ignored,
        &mut origins,
        &mut marks,
    );
    let history = history.map_err(|error| LoadError::Events {
        format: name,
        error,
    })?;
    if history.is_empty() {
        return Err(LoadError::Empty);
    }
    Ok(Loaded {
        origins,
        marks,
        history,
        weaker: 0,
        ignored,
        format,
        is_guessed: named.is_none(),
        note: None,
    })
}

/// The error for a file of unknown format. Says so if the file is not text at all.
fn unknown(reader: impl BufRead) -> LoadError {
    match read_awdit_file(reader, ReadLimits::default()) {
        Err(error @ FormatError::Io { .. }) => LoadError::NoText(error),
        _ => LoadError::NoFormat,
    }
}

fn load_json<M>(model: &M, reader: BufReader<Source>, is_guessed: bool, reads: Reads) -> Load<M>
where
    M: JsonModel<Input: Clone, Output: Clone>,
{
    let mut origins = Origins::default();
    let mut marks = reads.marks();
    let records = read_history_with_marks::<M>(
        reader,
        ReadLimits::default(),
        &mut origins.lines,
        &mut marks,
    );
    let mut records = records.map_err(LoadError::Json)?;
    if reads == Reads::All {
        for record in &mut records {
            record.level = None;
        }
    }
    let (history, numbers) = linearizable(model, &records);
    // An empty history would pass every check. It is more likely a wrong file or a broken recorder.
    if records.is_empty() {
        return Err(LoadError::Empty);
    }
    let weaker = records.len() - history.len();
    if history.is_empty() {
        return Err(LoadError::OnlyWeaker { weaker });
    }
    origins.lines = numbers.iter().map(|at| origins.lines[*at]).collect();
    origins.numbers = numbers;
    Ok(Loaded {
        history,
        origins,
        marks,
        weaker,
        ignored: Ignored::default(),
        format: Format::Json,
        is_guessed,
        note: None,
    })
}

/// Reads transactions in the named format, or detects the format. JSON and EDN leave the actions in
/// `packed`.
pub(super) fn read_transactions(
    path: &Path,
    named: Option<HistoryFormat>,
    packed: &mut Packed,
) -> Result<(ElleFile, Format), LoadError> {
    let (reader, format) = open(path, named)?;
    let limits = ReadLimits::default();
    let name = format.describe(reader.buffer());
    let events = |error| LoadError::Events {
        format: name,
        error,
    };
    let file = match format {
        Format::Json => {
            read_transactions_packing(reader, limits, Some(packed)).map_err(LoadError::Json)
        }
        Format::Edn => {
            read_elle_packing(reader, Notation::Edn, limits, Some(packed)).map_err(events)
        }
        Format::JepsenLog => {
            read_elle_packing(reader, Notation::Log, limits, Some(packed)).map_err(events)
        }
        Format::Awdit => read_awdit_file(reader, limits).map_err(events),
        Format::Plume => read_plume_file(reader, limits).map_err(events),
        _ => Err(LoadError::NoFormat),
    }?;
    if file.transactions.is_empty() {
        return Err(LoadError::Empty);
    }
    Ok((file, format))
}
