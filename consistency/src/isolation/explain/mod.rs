//! Describes an anomaly in words.

mod cast;
mod witness;

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use self::cast::Cast;
pub(super) use self::cast::{name_of, text};
use self::witness::{Assumed, At, Witnesses, written};
use super::{Anomaly, Because, Edge, Misread, Proof};
use crate::{Outcome, Transactions};

/// No further case of a proof is told after this number of lines.
const MAX_LINES: usize = 24;
/// The maximum number of edges told of one cycle.
const MAX_EDGES: usize = 16;

impl Proof {
    pub(super) fn transactions(&self) -> Vec<usize> {
        let mut all = BTreeSet::new();
        for part in self.parts() {
            match part {
                Self::Misread {
                    operation, misread, ..
                } => {
                    all.insert(*operation);
                    all.extend(match misread {
                        Misread::Aborted { writer } | Misread::Intermediate { writer } => {
                            Some(*writer)
                        }
                        Misread::Disordered { operation, .. } => Some(*operation),
                        _ => None,
                    });
                }
                Self::Cycle(cycle) => all.extend(cycle.iter().map(|edge| edge.from)),
                Self::Either { first, second, .. } => all.extend([*first, *second]),
            }
        }
        all.into_iter().collect()
    }
}

impl Anomaly {
    /// Returns the transactions of the anomaly by their index in the history, in ascending order.
    /// The explanation calls them T1, T2 and so on. Higher numbers are bystanders, such as a reader
    /// that saw the order of two writes.
    pub fn transactions(&self) -> Vec<usize> {
        self.proof.transactions()
    }

    /// Describes the anomaly in words: first what each transaction did, and then why that is
    /// impossible. Of a long proof, it tells the beginning and says how much is left out.
    pub fn explain(&self, history: &Transactions) -> String {
        self.explain_with_lines(history, &[])
    }

    /// Like [`explain`](Self::explain), and says where each transaction stands in its file. `lines`
    /// has a line for each transaction of the history.
    pub fn explain_with_lines(&self, history: &Transactions, lines: &[u64]) -> String {
        let mut story = Story {
            cast: Cast::new(history, self.transactions()),
            witnesses: Witnesses::new(history),
            assumed: Vec::new(),
            reasons: Vec::new(),
            untold: 0,
        };
        story.tell(&self.proof, "");
        story.show_commits(history);
        let mut text = story.cast.describe(lines);
        for reason in &story.reasons {
            text += "\n";
            text += reason;
        }
        match story.untold {
            0 => text + "\n",
            1 => text + "\n1 more case is left out. It ends in a contradiction, too.\n",
            cases => format!(
                "{text}\n{cases} more cases are left out. Each ends in a contradiction, too.\n"
            ),
        }
    }
}

/// Tells the reasons of a proof, and notes in the cast each action that a reason depends on.
struct Story<'a> {
    cast: Cast<'a>,
    witnesses: Witnesses<'a>,
    /// The orders of writes that the current case assumes.
    assumed: Vec<Assumed<'a>>,
    reasons: Vec<String>,
    /// The number of cases that are left out.
    untold: usize,
}

impl<'a> Story<'a> {
    fn say(&mut self, indent: &str, sentence: &str) {
        self.reasons.push(format!("{indent}{sentence}"));
    }

    /// Each call says a line before it calls itself, so [`MAX_LINES`] bounds the depth.
    fn tell(&mut self, proof: &'a Proof, indent: &str) {
        match proof {
            Proof::Misread {
                operation,
                action,
                misread,
            } => {
                let sentence = self.misread(*operation, *action, *misread);
                self.say(indent, &sentence);
            }
            Proof::Cycle(cycle) => self.cycle(cycle, indent),
            Proof::Either { .. } if self.reasons.len() >= MAX_LINES => {
                self.untold += proof.cases().count();
            }
            Proof::Either {
                key,
                first,
                second,
                proofs,
            } => {
                let [one, other] = [*first, *second].map(|at| self.cast.writes(at, key));
                let name = name_of(key);
                self.say(
                    indent,
                    &format!("Nobody saw whether {one} or {other} wrote {name} first."),
                );
                let mut cases = [(*first, *second, &proofs[0]), (*second, *first, &proofs[1])];
                cases.sort_by_key(|(.., proof)| proof.cases().count());
                for (number, (first, second, proof)) in cases.into_iter().enumerate() {
                    let name = self.cast.name(first);
                    self.assumed.push(Assumed { key, first, second });
                    // The longer case goes on without indentation, so that a chain of cases reads
                    // from top to bottom.
                    if number == 1 && matches!(proof, Proof::Either { .. }) {
                        self.say(indent, &format!("So it was {name}."));
                        self.tell(proof, indent);
                    } else {
                        self.say(indent, &format!("If it was {name}:"));
                        self.tell(proof, &format!("{indent}  "));
                    }
                    self.assumed.pop();
                }
            }
        }
    }

    fn misread(&mut self, reader: usize, read: usize, misread: Misread) -> String {
        let name = self.cast.read(reader, read);
        let Some(key) = self.cast.key(reader, read) else {
            return String::new();
        };
        let values = self.witnesses.seen(reader, read);
        match misread {
            Misread::Unwritten if values.is_empty() => {
                let key = name_of(key);
                format!("{name} found no value in {key}, but every register has an initial value.")
            }
            Misread::Unwritten => {
                let written = self.witnesses.writers(key);
                let unwritten = values.iter().find(|value| !written.contains_key(value));
                self.cast.mark(key, unwritten);
                let value =
                    unwritten.map_or_else(String::new, |value| format!(": {}", text(value)));
                format!("Nobody wrote what {name} read{value}.")
            }
            Misread::Duplicate => {
                let mut seen = BTreeSet::new();
                let twice = values.iter().find(|value| !seen.insert(*value));
                self.cast.mark(key, twice);
                let value = twice.map_or_else(String::new, |value| format!(": {}", text(value)));
                format!("{name} read a value twice that was written once{value}.")
            }
            Misread::MissesOwn => format!("{name} did not read what it had written itself."),
            Misread::SeesOwnLater => {
                self.cast.source(reader, key, values);
                format!("{name} read what it wrote only later.")
            }
            Misread::Aborted { writer } => {
                let writer = self.cast.source(writer, key, values);
                format!("{name} read what {writer} rolled back.")
            }
            Misread::Intermediate { writer } => {
                self.cast.writes(writer, key);
                let writer = self.cast.source(writer, key, values);
                format!("{name} read what {writer} was still changing.")
            }
            Misread::Disordered { operation, action } => {
                let skipped = At {
                    transaction: operation,
                    action,
                };
                if let Some(sentence) = self.skipped_append(&name, values, skipped) {
                    return sentence;
                }
                let other = self.cast.read(operation, action);
                let mut pairs = values.iter().zip(self.witnesses.seen(operation, action));
                let Some((own, theirs)) = pairs.find(|(own, theirs)| own != theirs) else {
                    return format!("{name} and {other} read the same list in different orders.");
                };
                self.cast.mark(key, [own, theirs]);
                format!(
                    "{name} and {other} read the same list in different orders: {name} has {} \
                     where {other} has {}.",
                    text(own),
                    text(theirs)
                )
            }
        }
    }

    /// Says that a list has the append after `skipped`, without `skipped` before it. Returns `None`
    /// if `skipped` is no append.
    fn skipped_append(&mut self, reader: &str, list: &[Bytes], skipped: At) -> Option<String> {
        let (key, earlier) = written(self.witnesses.action(skipped)?)?;
        let (next, later) = self.witnesses.next_write(skipped)?;
        self.cast.action(skipped.transaction, skipped.action);
        let writer = self.cast.action(skipped.transaction, next);
        let relation = if list.contains(earlier) {
            "before"
        } else {
            "without"
        };
        let key = name_of(key);
        let [earlier, later] = [earlier, later].map(text);
        let added = format!("{writer} added {earlier} to {key} before {later}");
        Some(format!(
            "{added}, but {reader} read {later} {relation} {earlier}."
        ))
    }

    fn cycle(&mut self, cycle: &[Edge], indent: &str) {
        let (told, untold) = cycle.split_at(cycle.len().min(MAX_EDGES));
        let mut notes = Vec::new();
        let sentences: Vec<_> = told
            .iter()
            .map(|edge| self.edge(*edge, &mut notes))
            .collect();
        notes.dedup();
        let lost_update = match *cycle {
            [one, other] => self
                .lost_update(one, other)
                .or_else(|| self.lost_update(other, one)),
            _ => None,
        };
        for note in &notes {
            self.say(indent, note);
        }
        if let Some(sentence) = lost_update {
            return self.say(indent, &sentence);
        }
        for sentence in &sentences {
            self.say(indent, sentence);
        }
        if let Some(next) = untold.first() {
            let [from, to] = [next.from, cycle[0].from].map(|at| self.cast.name(at));
            let steps = untold.len();
            self.say(
                indent,
                &format!("More such steps lead from {from} back to {to}; left out: {steps}."),
            );
        }
        self.say(
            indent,
            "So each of them came before itself, which is impossible.",
        );
    }

    /// One transaction changed a key after another one, without having seen its change.
    fn lost_update(&mut self, missed: Edge, written: Edge) -> Option<String> {
        let (Because::Missed(_, write), Because::Overwritten(same, _)) =
            (missed.because, written.because)
        else {
            return None;
        };
        let key = name_of(self.cast.key(missed.to, write)?);
        let late = self.cast.name(missed.from);
        let early = self.cast.name(missed.to);
        (write == same).then(|| {
            format!("{late} read {key} before {early} wrote it, and wrote {key} after {early}.")
        })
    }

    /// Returns the sentence for an edge. Adds to `notes` how the order of its writes is known.
    fn edge(&mut self, edge: Edge, notes: &mut Vec<String>) -> String {
        let from = self.cast.name(edge.from);
        let to = self.cast.name(edge.to);
        let key = match edge.because {
            Because::Session => return format!("The same process ran {from} before {to}."),
            Because::RealTime => return format!("{from} had returned before {to} was called."),
            Because::Read(action) => self.cast.key(edge.to, action),
            Because::Overwritten(action, _) | Because::Missed(action, _) => {
                self.cast.key(edge.from, action)
            }
        };
        let Some(key) = key else {
            return String::new();
        };
        let name = name_of(key);
        match edge.because {
            Because::Overwritten(first, later) => {
                self.cast.action(edge.from, first);
                self.cast.action(edge.to, later);
                let first = At {
                    transaction: edge.from,
                    action: first,
                };
                let later = At {
                    transaction: edge.to,
                    action: later,
                };
                notes.extend(self.order_of_writes(first, later));
                format!("{from} wrote {name} before {to} did.")
            }
            Because::Missed(read, write) => {
                self.cast.read(edge.from, read);
                self.cast.action(edge.to, write);
                let read = At {
                    transaction: edge.from,
                    action: read,
                };
                let write = At {
                    transaction: edge.to,
                    action: write,
                };
                notes.extend(self.age_of_read(read, write));
                format!("{from} read {name} before {to} wrote it.")
            }
            Because::Read(read) => {
                self.cast.read(edge.to, read);
                self.cast
                    .source(edge.from, key, self.witnesses.seen(edge.to, read));
                format!("{to} read {name} as {from} had written it.")
            }
            Because::Session | Because::RealTime => String::new(),
        }
    }

    /// Says how it is known that one write came before another, unless the current case assumes
    /// just that.
    fn order_of_writes(&mut self, first: At, later: At) -> Option<String> {
        let key = self.cast.key(first.transaction, first.action)?;
        let order = Assumed {
            key,
            first: first.transaction,
            second: later.transaction,
        };
        if self.assumed.contains(&order) {
            return None;
        }
        let Some(read) = self.witnesses.list_with(first, later) else {
            return self.chain(key, first.transaction, later.transaction);
        };
        let reader = self.cast.read(read.transaction, read.action);
        let first = self.cast.name(first.transaction);
        let later = self.cast.name(later.transaction);
        let key = name_of(key);
        Some(format!(
            "The read of {reader} shows that {first} wrote {key} before {later}."
        ))
    }

    /// Says how it is known that the value of a register was older than a write.
    fn age_of_read(&mut self, read: At, write: At) -> Option<String> {
        let key = self.cast.key(read.transaction, read.action)?;
        let source = self.witnesses.register_source(read)?;
        // The reads of both transactions say it all if they returned the same value.
        let replaced = self.witnesses.replaced(write.transaction, key);
        if let Some((_, same)) = replaced
            .into_iter()
            .find(|(of, _)| *of == source.transaction)
        {
            self.cast.read(write.transaction, same);
            return None;
        }
        self.cast.action(source.transaction, source.action);
        self.order_of_writes(source, write)
    }

    /// Lists the writers of a register from `first` to `last`. Each read the value of the one
    /// before, or is assumed to follow it.
    fn chain(&mut self, key: &'a Bytes, first: usize, last: usize) -> Option<String> {
        let links = self.witnesses.chain(key, first, last, &self.assumed)?;
        let mut names = alloc::vec![self.cast.writes(first, key)];
        for (number, &(writer, read)) in links.iter().enumerate() {
            if number < 2 || number + 2 >= links.len() {
                names.push(self.cast.writes(writer, key));
                if let Some(read) = read {
                    self.cast.read(writer, read);
                }
            } else if number == 2 {
                names.push(format!("{} more", links.len() - 4));
            }
        }
        let why = if links.iter().all(|(_, read)| read.is_some()) {
            "Each read the value of the one before"
        } else {
            "That follows from their reads and from this case"
        };
        let key = name_of(key);
        let names = names.join(", ");
        Some(format!(
            "The writers of {key} came in the order {names}. {why}."
        ))
    }

    /// Shows for each transaction without an answer a read that proves that it took effect.
    fn show_commits(&mut self, history: &Transactions) {
        for writer in self.cast.members() {
            let is_unknown = |at: usize| matches!(history.operations[at].output, Outcome::Unknown);
            if !is_unknown(writer) {
                continue;
            }
            let shown = self.cast.actions().into_iter();
            let Some((read, write)) = self.witnesses.reader_of(writer, shown) else {
                continue;
            };
            let reader = self.cast.read(read.transaction, read.action);
            let writer = self.cast.action(writer, write);
            let sentence = format!("{writer} took effect, because {reader} read its write.");
            self.reasons.insert(0, sentence);
        }
    }
}
