//! Turns the recorded events into rows.

use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::{Instant, NodeId};

use super::story::{Loss, Moment, Story, Told};
use super::{Ladder, Lane, Mark, Row};
use crate::trace::Happening;

/// Longer messages are cut.
const LABEL_CHARS: usize = 100;

impl Ladder {
    pub(crate) fn of<M: core::fmt::Debug>(
        ids: Vec<NodeId>,
        story: &Story<M>,
        label: impl Fn(&M) -> String,
    ) -> Self {
        let lane = |id: &NodeId| {
            let before = story.before.get(id).cloned().unwrap_or_default();
            Lane {
                id: *id,
                up: before.up,
                paused: before.paused,
                state: before.state,
            }
        };
        let lanes = ids.iter().map(lane).collect();
        let mut builder = Builder {
            ids,
            rows: Vec::new(),
            sent: BTreeMap::new(),
            kinds: Vec::new(),
            label: &label,
        };
        for told in &story.moments {
            builder.moment(told);
            if let (Some(clock), Some(row)) = (told.clock, builder.rows.last_mut()) {
                row.clock = Some(clock);
            }
        }
        Self {
            title: String::new(),
            verdict: String::new(),
            command: String::new(),
            lanes,
            rows: builder.rows,
            kinds: builder.kinds,
            is_cut: false,
        }
    }
}

struct Builder<'a, M> {
    ids: Vec<NodeId>,
    rows: Vec<Row>,
    /// The row in which each message was sent, and when.
    sent: BTreeMap<MessageId, (usize, Instant)>,
    kinds: Vec<String>,
    label: &'a dyn Fn(&M) -> String,
}

#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct MessageId {
    from: NodeId,
    to: NodeId,
    number: u64,
}

impl<M: core::fmt::Debug> Builder<'_, M> {
    fn lane(&self, id: NodeId) -> Option<usize> {
        self.ids.iter().position(|lane| *lane == id)
    }

    fn row(&mut self, at: Instant, step: u64, words: String, mark: Option<Mark>) {
        self.rows.push(Row {
            at,
            clock: None,
            step,
            marks: mark.into_iter().collect(),
            words: vec![words],
        });
    }

    /// Adds something to the last row, because it followed from the same event.
    fn add(&mut self, at: Instant, step: u64, words: Option<String>, mark: Option<Mark>) {
        // The event itself may be too old to be recorded.
        if self.rows.is_empty() {
            self.rows.push(Row {
                at,
                step,
                ..Row::default()
            });
        }
        if let Some(row) = self.rows.last_mut() {
            row.words.extend(words);
            row.marks.extend(mark);
        }
    }

    fn moment(&mut self, told: &Told<M>) {
        let at = told.at;
        let step = told.step;
        match &told.moment {
            Moment::Happened(happening) => {
                let on = |id: &NodeId| self.lane(*id);
                let mark = match happening {
                    Happening::Started(id, _) => on(id).map(Mark::Up),
                    Happening::Crashed(id, _) | Happening::Left(id) => on(id).map(Mark::Down),
                    Happening::Paused(id) => on(id).map(Mark::Asleep),
                    Happening::Resumed(id) => on(id).map(Mark::Awake),
                    Happening::Cut(_) | Happening::Mended => Some(Mark::Across),
                    Happening::Timeout(id)
                    | Happening::Written(id, _)
                    | Happening::Unreachable(id, _)
                    | Happening::Called(id) => on(id).map(Mark::Point),
                    Happening::Delivered { to, .. } => on(to).map(Mark::Point),
                    Happening::Harmed(id, ..)
                    | Happening::SyncFailed(id)
                    | Happening::DiskFull(id, _)
                    | Happening::ClockSet(id, _)
                    | Happening::ClockFrozen(id, _)
                    | Happening::Joined(id) => on(id).map(Mark::Fault),
                };
                self.row(at, step, happening.to_string(), mark);
            }
            Moment::Sent { from, to, number } => {
                // Messages are sent in the last row. Create one if that event is too old to be
                // recorded.
                self.add(at, step, None, None);
                let row = self.rows.len() - 1;
                let id = MessageId {
                    from: *from,
                    to: *to,
                    number: *number,
                };
                self.sent.insert(id, (row, at));
            }
            Moment::Delivered {
                from,
                to,
                number,
                copy,
                message,
            } => {
                let what = self.short(message);
                let (arrow, since) = self.arrow(*from, *to, *number, at, true, &what);
                let again = if *copy > 0 { ", duplicate" } else { "" };
                let words = format!("{to} <- {from} {what}{since}{again}");
                self.row(at, step, words, arrow);
            }
            Moment::Missed {
                from,
                to,
                number,
                why,
                message,
            } => {
                let what = self.short(message);
                let why = reason(*why, *to);
                let (arrow, since) = self.arrow(*from, *to, *number, at, false, &what);
                let words = format!("{from} -> {to} {what} lost: {why}{since}");
                self.row(at, step, words, arrow);
            }
            Moment::Lost {
                from,
                to,
                why,
                message,
            } => {
                let what = self.short(message);
                let why = reason(*why, *to);
                let ends = self.lane(*from).zip(self.lane(*to));
                let kind = self.kind(&what);
                let mark = ends.map(|(from, to)| Mark::Stub { from, to, kind });
                let words = format!("{from} -> {to} {what} lost: {why}");
                self.add(at, step, Some(words), mark);
            }
            Moment::Noted(words) => self.add(at, step, Some(words.clone()), None),
            Moment::Became(id, state) => {
                let mark = self.lane(*id).map(|lane| Mark::Became(lane, state.clone()));
                self.add(at, step, Some(format!("{id}: {state}")), mark);
            }
        }
    }

    /// The kind of a message: the index of its first word in `kinds`.
    fn kind(&mut self, what: &str) -> usize {
        let is_end = |char: char| !char.is_alphanumeric() && char != '-' && char != '_';
        let word = what.split(is_end).find(|word| !word.is_empty());
        let word = word.unwrap_or_default();
        // A number is a value and not a kind.
        let word = if word.starts_with(|char: char| char.is_ascii_digit()) {
            "message"
        } else {
            word
        };
        let known = self.kinds.iter().position(|kind| kind == word);
        known.unwrap_or_else(|| {
            self.kinds.push(word.to_owned());
            self.kinds.len() - 1
        })
    }

    fn arrow(
        &mut self,
        from: NodeId,
        to: NodeId,
        number: u64,
        at: Instant,
        arrives: bool,
        what: &str,
    ) -> (Option<Mark>, String) {
        let sent = self.sent.get(&MessageId { from, to, number }).copied();
        let since = match sent {
            Some((_, then)) => format!(", sent {} earlier", millis(at.since(then))),
            None => ", sent before the first row".to_owned(),
        };
        let kind = self.kind(what);
        let ends = self.lane(from).zip(self.lane(to));
        let arrow = ends.map(|(from, to)| Mark::Arrow {
            from,
            to,
            kind,
            sent: sent.map(|(row, _)| row),
            arrives,
        });
        (arrow, since)
    }

    fn short(&self, message: &M) -> String {
        let mut text = (self.label)(message);
        if let Some((end, _)) = text.char_indices().nth(LABEL_CHARS) {
            text.truncate(end);
            text.push_str("...");
        }
        text
    }
}

fn millis(span: Duration) -> String {
    format!("{:.3} ms", span.as_secs_f64() * 1e3)
}

fn reason(why: Loss, to: NodeId) -> String {
    match why {
        Loss::Chance => "by chance".to_owned(),
        Loss::Burst => "in a burst".to_owned(),
        Loss::Queue => "the queue is full".to_owned(),
        Loss::Corrupt => "its bytes are damaged".to_owned(),
        Loss::Astray => format!("misdelivered to {to}"),
        Loss::Cut => "the link is cut".to_owned(),
        Loss::Down => format!("{to} is down"),
    }
}
