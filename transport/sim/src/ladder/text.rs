//! Draws a ladder as text.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::Instant;

use super::{Ladder, Mark};

/// The distance between lanes in columns.
const PITCH: usize = 12;
/// The number of columns before the first lane.
const LEFT: usize = 16;

/// The lanes of a row, one letter per column.
struct Line(Vec<char>);

impl Line {
    const fn column(lane: usize) -> usize {
        lane * PITCH + 1
    }

    fn put(&mut self, lane: usize, letter: char) {
        self.0[Self::column(lane)] = letter;
    }

    /// Draws a message, as far as it came.
    fn arrow(&mut self, from: usize, to: usize, end: End) {
        self.put(from, 'o');
        let start = Self::column(from);
        let stop = Self::column(to);
        if from == to {
            return;
        }
        let right = start < stop;
        // A lost message ends half-way to the next lane.
        let half = |column: usize, forth: bool| {
            if forth {
                column + PITCH / 2
            } else {
                column - PITCH / 2
            }
        };
        let (last, letter) = match end {
            End::Arrives if right => (stop - 1, '>'),
            End::Arrives => (stop + 1, '<'),
            End::Missed => (half(stop, !right), 'x'),
            End::Lost => (half(start, right), 'x'),
        };
        for cell in &mut self.0[start.min(last)..=start.max(last)] {
            if *cell == ' ' {
                *cell = '-';
            }
        }
        self.0[last] = letter;
    }
}

#[derive(Clone, Copy)]
enum End {
    Arrives,
    /// Lost when it should have arrived.
    Missed,
    /// Lost when it was sent.
    Lost,
}

impl fmt::Display for Ladder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.title.is_empty() {
            writeln!(f, "{}", self.title)?;
        }
        let width = self.lanes.len() * PITCH;
        let names: Vec<String> = self.lanes.iter().map(|lane| lane.id.to_string()).collect();
        let has_clocks = self.has_clocks();
        let own = |clock: Option<Instant>| match (has_clocks, clock) {
            (false, _) => String::new(),
            (true, None) => format!("{:>15}", ""),
            (true, Some(clock)) => format!("{:>15}", clock.to_string()),
        };
        let mut head = format!("{:>13}", "time");
        if has_clocks {
            head.push_str(&format!("{:>15}", "own clock"));
        }
        head.push_str("  ");
        for name in &names {
            head.push_str(&format!("{name:<PITCH$}"));
        }
        writeln!(f, "{}", head.trim_end())?;
        let mut letters: Vec<char> = self.lanes.iter().map(letter).collect();
        if self.is_cut || self.lanes.iter().any(|lane| !lane.state.is_empty()) {
            let mut line = blank(width, &letters);
            for (at, lane) in self.lanes.iter().enumerate() {
                let state = lane.state.chars().take(PITCH - 3);
                for (offset, char) in state.enumerate() {
                    line.0[Line::column(at) + 2 + offset] = char;
                }
            }
            let time = format!("{:>13}{}", "before", own(None));
            write_line(f, &time, &line, "")?;
        }
        for row in &self.rows {
            let mut line = blank(width, &letters);
            for mark in &row.marks {
                match mark {
                    Mark::Arrow {
                        from, to, arrives, ..
                    } => {
                        let end = if *arrives { End::Arrives } else { End::Missed };
                        line.arrow(*from, *to, end);
                    }
                    Mark::Stub { from, to, .. } => line.arrow(*from, *to, End::Lost),
                    Mark::Point(lane) => line.put(*lane, '*'),
                    Mark::Fault(lane) => line.put(*lane, '!'),
                    Mark::Up(lane) | Mark::Awake(lane) => {
                        letters[*lane] = '|';
                        line.put(*lane, '^');
                    }
                    Mark::Down(lane) => {
                        letters[*lane] = ':';
                        line.put(*lane, 'X');
                    }
                    Mark::Asleep(lane) => {
                        letters[*lane] = 'z';
                        line.put(*lane, 'z');
                    }
                    Mark::Became(..) => {}
                    Mark::Across => {
                        for at in &mut line.0 {
                            if *at == ' ' {
                                *at = '~';
                            }
                        }
                    }
                }
            }
            let time = format!("{:>13}{}", row.at.to_string(), own(row.clock));
            write_line(f, &time, &line, &row.words.join("; "))?;
        }
        if self.verdict.is_empty() {
            return Ok(());
        }
        writeln!(f, "{:>LEFT$}{}", "", self.verdict)
    }
}

fn letter(lane: &super::Lane) -> char {
    match (lane.up, lane.paused) {
        (false, _) => ':',
        (true, true) => 'z',
        (true, false) => '|',
    }
}

fn blank(width: usize, letters: &[char]) -> Line {
    let mut line = Line(vec![' '; width]);
    for (lane, letter) in letters.iter().enumerate() {
        line.put(lane, *letter);
    }
    line
}

fn write_line(f: &mut fmt::Formatter<'_>, time: &str, line: &Line, words: &str) -> fmt::Result {
    let line: String = line.0.iter().collect();
    let whole = format!("{time}  {line}{words}");
    writeln!(f, "{}", whole.trim_end())
}
