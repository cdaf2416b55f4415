//! Draws a ladder as SVG.

use alloc::format;
use alloc::string::String;
use core::fmt::{self, Write};

use quorate_clocks::internal::html::Escaped;

use super::{Ladder, Lane, Mark, Row};

/// Distances in pixels: between lanes, to the first row, and between rows.
const PITCH: usize = 132;
const TOP: usize = 72;
const ROW: usize = 22;
/// The width of a letter in pixels.
const LETTER: usize = 7;
/// The number of message kinds with their own colour. All others share one.
pub(super) const COLOURS: usize = 8;

pub(super) const STYLE: &str = "\
.ladder{--ink:#1a2233;--soft:#6b7890;--paper:#fff;--faint:#eef1f6;--line:#b4bfd1;--bad:#d1361c;--lead:#ffc53d;\
--state:#e9eef8;--c0:#2563eb;--c1:#0f8a5f;--c2:#a435c4;--c3:#c2620a;--c4:#0a8ea0;--c5:#c0266d;--c6:#5a6b12;--c7:#4b4ddb;\
--c8:#6b7890;background:var(--paper);font:12px ui-monospace,SFMono-Regular,Menlo,monospace;display:block}\
@media(prefers-color-scheme:dark){.ladder{--ink:#e6eaf2;--soft:#8d9ab3;--paper:#12161e;--faint:#1b212c;--line:#465269;\
--bad:#ff7a5c;--lead:#b98a1c;--state:#263145;--c0:#7aa7ff;--c1:#4fd1a1;--c2:#d78bf0;--c3:#f5a95a;--c4:#54cfe0;--c5:#f583b6;\
--c6:#b9c75a;--c7:#a3a5ff;--c8:#8d9ab3}}\
.ladder text{fill:var(--ink)}.ladder .time,.ladder .own,.ladder .then{fill:var(--soft)}.ladder .time,.ladder .own{text-anchor:end}\
.ladder .name{text-anchor:middle;font-weight:700;font-size:14px}\
.ladder .hit{fill:transparent}.ladder .odd{fill:var(--faint)}.ladder .row:hover .hit{fill:var(--lead);opacity:.22}\
.ladder .row:hover .arrow,.ladder .row:hover .lost{stroke-width:3}\
.ladder .up{stroke:var(--line);stroke-width:3}.ladder .leads{stroke:var(--lead);stroke-width:9;stroke-linecap:round}\
.ladder .down{stroke:var(--bad);stroke-width:1.5;stroke-dasharray:1 6;stroke-linecap:round}\
.ladder .paused{stroke:var(--line);stroke-width:3;stroke-dasharray:3 6}\
.ladder .arrow{stroke:var(--c);stroke-width:1.6;fill:none}.ladder .head,.ladder .from{fill:var(--c)}\
.ladder .lost{stroke:var(--c);stroke-width:1.6;fill:none;stroke-dasharray:5 4}\
.ladder .cross{stroke:var(--bad);stroke-width:2.6;fill:none;stroke-linecap:round}\
.ladder .across{stroke:var(--bad);stroke-width:1.5;stroke-dasharray:8 5}\
.ladder .point{fill:var(--ink)}.ladder .fault{fill:var(--bad)}.ladder .state rect{fill:var(--state);stroke:var(--line);fill-opacity:.93}\
.ladder .state.strong rect{fill:var(--lead);stroke:none}.ladder .state.strong text{font-weight:700}\
.ladder .verdict{fill:var(--bad);font-weight:700}\
.ladder .k0{--c:var(--c0)}.ladder .k1{--c:var(--c1)}.ladder .k2{--c:var(--c2)}.ladder .k3{--c:var(--c3)}\
.ladder .k4{--c:var(--c4)}.ladder .k5{--c:var(--c5)}.ladder .k6{--c:var(--c6)}.ladder .k7{--c:var(--c7)}.ladder .k8{--c:var(--c8)}";

/// The layout of a ladder.
pub(super) struct Drawing<'a> {
    ladder: &'a Ladder,
    has_clocks: bool,
    /// The position of the first lane.
    left: usize,
    /// The position of the text.
    words: usize,
    width: usize,
}

impl Ladder {
    /// Draws the ladder as a complete SVG file.
    pub fn to_svg(&self) -> String {
        let mut out = String::new();
        // Writing to a string cannot fail.
        let _ = Drawing::new(self).write(true, &mut out);
        out
    }
}

impl<'a> Drawing<'a> {
    pub(super) fn new(ladder: &'a Ladder) -> Self {
        let has_clocks = ladder.has_clocks();
        let left = if has_clocks { 290 } else { 170 };
        let words = left + ladder.lanes.len() * PITCH;
        let letters = |row: &Row| row.words.iter().map(|word| word.chars().count() + 2).sum();
        let longest: usize = ladder.rows.iter().map(letters).max().unwrap_or_default();
        let longest = longest.max(ladder.verdict.chars().count());
        Self {
            ladder,
            has_clocks,
            left,
            words,
            width: words + longest * LETTER + 30,
        }
    }

    /// Writes the drawing. `has_names` puts the names of the nodes above their lanes.
    pub(super) fn write(&self, has_names: bool, out: &mut String) -> fmt::Result {
        let Self {
            ladder,
            words,
            width,
            ..
        } = self;
        let verdict = usize::from(!ladder.verdict.is_empty());
        let bottom = y(ladder.rows.len());
        let height = bottom + verdict * ROW + 10;
        writeln!(
            out,
            "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"ladder\" width=\"{width}\" \
             height=\"{height}\" viewBox=\"0 0 {width} {height}\" role=\"img\" \
             aria-label=\"Messages between nodes over time\">\n\
             <style>{STYLE}</style>"
        )?;
        if has_names {
            self.write_names(out)?;
        }
        for at in (1..ladder.rows.len()).step_by(2) {
            let top = y(at) - ROW / 2;
            writeln!(
                out,
                "<rect class=\"odd\" x=\"0\" y=\"{top}\" width=\"{width}\" height=\"{ROW}\"/>"
            )?;
        }
        for (at, lane) in ladder.lanes.iter().enumerate() {
            self.write_lane(at, lane, bottom, out)?;
        }
        for (at, row) in ladder.rows.iter().enumerate() {
            self.write_row(at, row, out)?;
        }
        if verdict > 0 {
            let y = bottom + 4;
            let verdict = Escaped(&ladder.verdict);
            writeln!(
                out,
                "<text class=\"verdict\" x=\"{words}\" y=\"{y}\">{verdict}</text>"
            )?;
        }
        out.write_str("</svg>\n")
    }

    /// Writes a header with the names of the nodes, which stays visible when the page scrolls.
    pub(super) fn write_heads(&self, out: &mut String) -> fmt::Result {
        let width = self.width;
        writeln!(
            out,
            "<svg class=\"ladder heads\" width=\"{width}\" height=\"30\" viewBox=\"0 0 {width} \
             30\" aria-hidden=\"true\">"
        )?;
        self.write_names(out)?;
        out.write_str("</svg>\n")
    }

    fn write_names(&self, out: &mut String) -> fmt::Result {
        let left = self.left - 40;
        writeln!(
            out,
            "<text class=\"time\" x=\"{}\" y=\"20\">time</text>",
            if self.has_clocks { left - 110 } else { left }
        )?;
        if self.has_clocks {
            writeln!(
                out,
                "<text class=\"own\" x=\"{left}\" y=\"20\">own clock</text>"
            )?;
        }
        for (at, lane) in self.ladder.lanes.iter().enumerate() {
            writeln!(
                out,
                "<text class=\"name\" x=\"{}\" y=\"20\">{}</text>",
                self.x(at),
                lane.id
            )?;
        }
        Ok(())
    }

    /// Writes a row as one group, so that all of it is highlighted together.
    fn write_row(&self, at: usize, row: &Row, out: &mut String) -> fmt::Result {
        let y = y(at);
        let baseline = y + 4;
        let width = self.width;
        let kind = row.marks.iter().find_map(|mark| match mark {
            Mark::Arrow { kind, .. } | Mark::Stub { kind, .. } => Some(*kind),
            _ => None,
        });
        let class = kind.map_or_else(|| "quiet".into(), |kind| format!("k{}", colour(kind)));
        writeln!(
            out,
            "<g class=\"row {class}\"><rect class=\"hit\" x=\"0\" y=\"{}\" width=\"{width}\" \
             height=\"{ROW}\"/>",
            y - ROW / 2
        )?;
        let left = self.left - 40;
        let time = if self.has_clocks { left - 110 } else { left };
        write!(
            out,
            "<text class=\"time\" x=\"{time}\" y=\"{baseline}\">{}</text>",
            row.at
        )?;
        if let Some(clock) = row.clock.filter(|_| self.has_clocks) {
            write!(
                out,
                "<text class=\"own\" x=\"{left}\" y=\"{baseline}\">{clock}</text>"
            )?;
        }
        write!(out, "<text x=\"{}\" y=\"{baseline}\">", self.words)?;
        for (number, words) in row.words.iter().enumerate() {
            match number {
                0 => write!(out, "{}", Escaped(words))?,
                _ => write!(out, "<tspan class=\"then\">; {}</tspan>", Escaped(words))?,
            }
        }
        out.write_str("</text>\n")?;
        for mark in &row.marks {
            self.write_mark(mark, y, out)?;
        }
        out.write_str("</g>\n")
    }

    /// Writes a lane. The style of the line shows the state of the node.
    fn write_lane(&self, at: usize, lane: &Lane, bottom: usize, out: &mut String) -> fmt::Result {
        let x = self.x(at);
        let mut how = LineStyle {
            up: lane.up,
            paused: lane.paused,
            leads: is_strong(&lane.state),
        };
        let mut from = 28;
        let piece = |LineStyle { up, paused, leads }, from: usize, to: usize, out: &mut String| {
            let class = match (up, paused) {
                (false, _) => "down",
                (true, true) => "paused",
                (true, false) => "up",
            };
            if up && leads {
                writeln!(out, "<path class=\"leads\" d=\"M{x} {from}V{to}\"/>")?;
            }
            writeln!(out, "<path class=\"{class}\" d=\"M{x} {from}V{to}\"/>")
        };
        for (row, mark) in self.marks() {
            let next = match mark {
                Mark::Up(lane) if *lane == at => LineStyle {
                    up: true,
                    ..LineStyle::DOWN
                },
                Mark::Down(lane) if *lane == at => LineStyle::DOWN,
                Mark::Asleep(lane) if *lane == at => LineStyle {
                    paused: true,
                    ..how
                },
                Mark::Awake(lane) if *lane == at => LineStyle {
                    paused: false,
                    ..how
                },
                Mark::Became(lane, state) if *lane == at => LineStyle {
                    leads: is_strong(state),
                    ..how
                },
                _ => continue,
            };
            if next != how {
                piece(how, from, y(row), out)?;
                how = next;
                from = y(row);
            }
        }
        piece(how, from, bottom, out)?;
        if !lane.state.is_empty() {
            write_state(x, 40, &lane.state, out)?;
        }
        Ok(())
    }

    fn marks(&self) -> impl Iterator<Item = (usize, &Mark)> {
        let rows = self.ladder.rows.iter().enumerate();
        rows.flat_map(|(at, row)| row.marks.iter().map(move |mark| (at, mark)))
    }

    fn write_mark(&self, mark: &Mark, to_y: usize, out: &mut String) -> fmt::Result {
        match mark {
            Mark::Arrow {
                from,
                to,
                kind,
                sent,
                arrives,
            } => {
                // A message sent before the first row comes from above.
                let from_y = sent.map_or(TOP - 14, y);
                let from_x = self.x(*from);
                let to_x = self.x(*to);
                let colour = colour(*kind);
                if *arrives {
                    write_arrow((from_x, from_y), (to_x, to_y), colour, out)
                } else {
                    write_lost((from_x, from_y), (near(to_x, from_x), to_y), colour, out)
                }
            }
            Mark::Stub { from, to, kind } => {
                let x = self.x(*from);
                let end = near(x, usize::midpoint(x, self.x(*to)));
                write_lost((x, to_y), (end, to_y), colour(*kind), out)
            }
            Mark::Point(lane) => write_point(self.x(*lane), to_y, "3", out),
            Mark::Fault(lane) => {
                let x = self.x(*lane);
                let top = to_y - 6;
                let bottom = to_y + 5;
                let left = x - 6;
                let right = x + 6;
                writeln!(
                    out,
                    "<path class=\"fault\" d=\"M{left} {bottom}L{x} {top}L{right} {bottom}Z\"/>"
                )
            }
            Mark::Down(lane) => write_cross(self.x(*lane), to_y, out),
            Mark::Up(lane) | Mark::Awake(lane) => write_point(self.x(*lane), to_y, "5", out),
            Mark::Asleep(_) => Ok(()),
            Mark::Became(lane, state) => write_state(self.x(*lane), to_y, state, out),
            Mark::Across => {
                let from = self.left - PITCH / 5;
                let to = self.words - PITCH / 8;
                writeln!(out, "<path class=\"across\" d=\"M{from} {to_y}H{to}\"/>")
            }
        }
    }

    const fn x(&self, lane: usize) -> usize {
        self.left + lane * PITCH
    }
}

/// The state that a piece of a node's line shows.
#[derive(Clone, Copy, PartialEq)]
struct LineStyle {
    up: bool,
    paused: bool,
    leads: bool,
}

impl LineStyle {
    const DOWN: Self = Self {
        up: false,
        paused: false,
        leads: false,
    };
}

const fn y(row: usize) -> usize {
    TOP + row * ROW
}

/// The colour number of a kind of message.
pub(super) fn colour(kind: usize) -> usize {
    kind.min(COLOURS)
}

/// A state in capital letters is highlighted.
fn is_strong(state: &str) -> bool {
    let word = state.split(' ').next().unwrap_or_default();
    word.len() > 1 && word.chars().all(|char| char.is_ascii_uppercase())
}

/// A position next to `end`, on the side of `other`.
const fn near(end: usize, other: usize) -> usize {
    if other < end {
        end - PITCH / 5
    } else {
        end + PITCH / 5
    }
}

type Point = (usize, usize);

/// An arrow. Its head is horizontal, because the lines are rarely steep.
fn write_arrow(from: Point, to: Point, colour: usize, out: &mut String) -> fmt::Result {
    let (from_x, from_y) = from;
    let (to_x, to_y) = to;
    let (tip, tail) = if from_x < to_x {
        (to_x - 5, to_x - 14)
    } else {
        (to_x + 5, to_x + 14)
    };
    let top = to_y - 4;
    let bottom = to_y + 4;
    writeln!(
        out,
        "<g class=\"k{colour}\"><circle class=\"from\" cx=\"{from_x}\" cy=\"{from_y}\" r=\"2.5\"/>\
         <path class=\"arrow\" d=\"M{from_x} {from_y}L{tail} {to_y}\"/>\
         <path class=\"head\" d=\"M{tail} {top}L{tip} {to_y}L{tail} {bottom}Z\"/></g>"
    )
}

fn write_lost(from: Point, to: Point, colour: usize, out: &mut String) -> fmt::Result {
    let (from_x, from_y) = from;
    let (to_x, to_y) = to;
    writeln!(
        out,
        "<g class=\"k{colour}\"><path class=\"lost\" d=\"M{from_x} {from_y}L{to_x} {to_y}\"/></g>"
    )?;
    write_cross(to_x, to_y, out)
}

fn write_point(x: usize, y: usize, radius: &str, out: &mut String) -> fmt::Result {
    writeln!(
        out,
        "<circle class=\"point\" cx=\"{x}\" cy=\"{y}\" r=\"{radius}\"/>"
    )
}

fn write_cross(x: usize, y: usize, out: &mut String) -> fmt::Result {
    let left = x - 4;
    let right = x + 4;
    let top = y - 4;
    let bottom = y + 4;
    writeln!(
        out,
        "<path class=\"cross\" d=\"M{left} {top}L{right} {bottom}M{left} {bottom}L{right} {top}\"/>"
    )
}

fn write_state(x: usize, y: usize, state: &str, out: &mut String) -> fmt::Result {
    let width = state.chars().count() * LETTER + 12;
    let strong = if is_strong(state) { " strong" } else { "" };
    writeln!(
        out,
        "<g class=\"state{strong}\"><rect x=\"{}\" y=\"{}\" width=\"{width}\" height=\"18\" \
         rx=\"9\"/><text x=\"{}\" y=\"{}\">{}</text></g>",
        x + 8,
        y - 9,
        x + 14,
        y + 4,
        Escaped(state)
    )
}
