//! A string with puts and appends.
//!
//! An answer is split into the writes that made it. Then the string is a register that holds its
//! last write: an append that somebody saw is a compare-and-set, and any other write is a plain
//! one. Each write is a value of its own, so [`quick::register`] decides.

use alloc::vec;
use alloc::vec::Vec;

use super::{Quick, violated};
use crate::quick::{self, RegisterAction};
use crate::{StringsInput as In, StringsOutput as Out};

type Asked<'a> = super::Asked<'a, In, Out>;

/// The write before an operation, and the position of an answer that shows it.
#[derive(Clone, Copy)]
struct Link {
    before: Option<usize>,
    witness: usize,
}

/// The steps for each byte of an answer, after which it counts as ambiguous.
const STEPS_PER_BYTE: usize = 8;

pub(crate) fn strings(operations: &[Asked<'_>]) -> Quick {
    let mut splitter = Splitter::new(operations);
    let guessed = splitter.as_register(true);
    if matches!(guessed, Quick::Holds(_)) || !splitter.has_guessed {
        return guessed;
    }
    splitter.as_register(false)
}

/// Writes are named by their index in `operations`.
struct Splitter<'a> {
    operations: &'a [Asked<'a>],
    /// Sorted.
    pieces: Vec<Piece<'a>>,
    /// Sorted by return.
    puts: Vec<ReturnedPut>,
    /// For each write, where the last search in `pieces` for the bytes after it has ended.
    hints: Vec<usize>,
    /// For each write, its last place in a split.
    places: Vec<usize>,
    has_guessed: bool,
}

struct ReturnedPut {
    ret: u64,
    /// The last call of a put that has returned by `ret`.
    last_call: u64,
}

#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Piece<'a> {
    bytes: &'a [u8],
    call: u64,
    write: usize,
    /// The last earlier piece with which this one begins.
    prefix: Option<usize>,
}

impl<'a> Splitter<'a> {
    fn new(operations: &'a [Asked<'a>]) -> Self {
        let mut pieces = Vec::new();
        let mut puts = Vec::new();
        for (write, operation) in operations.iter().enumerate() {
            let call = operation.call;
            pieces.extend(written(operation).map(|bytes| Piece {
                bytes,
                call,
                write,
                prefix: None,
            }));
            if is_put(operation) {
                puts.extend(operation.ret.map(|ret| ReturnedPut {
                    ret,
                    last_call: call,
                }));
            }
        }
        pieces.sort_unstable();
        for at in 1..pieces.len() {
            let prefix =
                chain(&pieces, at).find(|&it| pieces[at].bytes.starts_with(pieces[it].bytes));
            pieces[at].prefix = prefix;
        }
        puts.sort_unstable_by_key(|put| (put.ret, put.last_call));
        for at in 1..puts.len() {
            puts[at].last_call = puts[at].last_call.max(puts[at - 1].last_call);
        }
        Self {
            operations,
            pieces,
            puts,
            hints: vec![0; operations.len()],
            places: vec![0; operations.len()],
            has_guessed: false,
        }
    }

    /// An answer with several splits gets the first one if `guesses`, and is ignored otherwise.
    fn as_register(&mut self, guesses: bool) -> Quick {
        let operations = self.operations;
        let mut links = vec![None; operations.len()];
        for (at, operation) in operations.iter().enumerate() {
            let found = match operation.action {
                (In::Get { .. }, Some(Out::Got { value })) => Some(&value[..]),
                (In::Append { value, .. }, Some(Out::Appended { value: Some(all) })) => {
                    all.strip_suffix(&value[..])
                }
                _ => continue,
            };
            let writes = match found.map_or((None, true), |found| self.split(found, at, &links)) {
                (None, true) => return violated([operation.position]),
                (Some(writes), is_sure) if is_sure || guesses => {
                    self.has_guessed |= !is_sure;
                    writes
                }
                _ => continue,
            };
            let mut before = None;
            for next in writes.into_iter().chain([at]) {
                let known = *links[next].get_or_insert(Link {
                    before,
                    witness: operation.position,
                });
                if known.before != before {
                    return violated([known.witness, operation.position]);
                }
                before = Some(next);
            }
        }
        let actions = operations.iter().enumerate().filter_map(|(at, operation)| {
            Some(operation.with(match (written(operation), links[at]) {
                (None, link) => RegisterAction::Read(link?.before),
                (_, Some(link)) if !is_put(operation) => RegisterAction::CompareAndSet {
                    expected: link.before,
                    value: at,
                    swapped: true,
                },
                _ => RegisterAction::Write(at),
            }))
        });
        quick::register(actions)
    }

    /// Finds writes that make these bytes, in an order that their times allow. Also returns whether
    /// there is certainly no other result.
    fn split(
        &mut self,
        found: &[u8],
        reader: usize,
        links: &[Option<Link>],
    ) -> (Option<Vec<usize>>, bool) {
        let read = &self.operations[reader];
        // Whatever returned before this time was overwritten before the read.
        let returned = self.puts.partition_point(|put| put.ret < read.call);
        let floor = self.puts[..returned].last().map(|put| put.last_call);
        let mut first = None;
        let mut writes = Vec::new();
        let mut steps = (found.len() + 100) * STEPS_PER_BYTE;
        let mut choices = vec![(0, None, found, floor.unwrap_or(0))];
        while let Some((place, write, rest, last_call)) = choices.pop() {
            writes.truncate(place);
            writes.extend(write);
            if let Some(write) = write {
                self.places[write] = place;
            }
            let has_base = write.is_some() || floor.is_none();
            if rest.is_empty() && has_base {
                if first.is_some() {
                    return (first, false);
                }
                first = Some(writes.clone());
            }
            let end = self.search(rest, write.unwrap_or(reader));
            let old = choices.len();
            for piece in chain(&self.pieces, end).map(|at| &self.pieces[at]) {
                steps -= 1;
                if steps == 0 {
                    return (first, false);
                }
                let next = &self.operations[piece.write];
                let may_follow = if is_put(next) {
                    write.is_none()
                } else {
                    has_base
                };
                let is_used = writes.get(self.places[piece.write]) == Some(&piece.write);
                let is_in_time =
                    Some(next.call) <= read.ret && next.ret.is_none_or(|ret| last_call <= ret);
                if may_follow
                    && is_in_time
                    && !is_used
                    && piece.write != reader
                    && let Some(rest) = rest.strip_prefix(piece.bytes)
                {
                    choices.push((
                        writes.len(),
                        Some(piece.write),
                        rest,
                        last_call.max(next.call),
                    ));
                }
            }
            // The best guess comes last: a write that other answers have here, then a recent one.
            choices[old..].sort_by_key(|choice| {
                choice.1.map(|next| {
                    let link = write.and(links[next]);
                    let fit = link.map_or(0, |link| if link.before == write { 1 } else { -1 });
                    (fit, self.operations[next].call)
                })
            });
        }
        (first, true)
    }

    /// The number of pieces that are not greater than the bytes after a write.
    fn search(&mut self, rest: &[u8], write: usize) -> usize {
        let is_before = |piece: &Piece<'_>| piece.bytes <= rest;
        let (before, after) = self.pieces.split_at(self.hints[write]);
        if !before.last().is_none_or(is_before) || after.first().is_some_and(is_before) {
            self.hints[write] = self.pieces.partition_point(is_before);
        }
        self.hints[write]
    }
}

/// The last piece before `end`, and all its prefixes. They include every prefix of the bytes that
/// would be sorted in at `end`.
fn chain(pieces: &[Piece<'_>], end: usize) -> impl Iterator<Item = usize> {
    core::iter::successors(end.checked_sub(1), |&at| pieces[at].prefix)
}

const fn is_put(operation: &Asked<'_>) -> bool {
    matches!(operation.action.0, In::Put { .. })
}

fn written<'a>(operation: &Asked<'a>) -> Option<&'a [u8]> {
    match operation.action.0 {
        In::Put { value, .. } => Some(value),
        In::Append { value, .. } if !value.is_empty() => Some(value),
        _ => None,
    }
}
