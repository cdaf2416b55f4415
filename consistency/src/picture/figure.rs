//! Draws the operations of one object, and writes them as a table.

use alloc::vec::Vec;
use core::fmt::{self, Write};

use quorate_clocks::internal::html::Escaped;

use super::axis::{Axis, Px, exact, length};
use super::bars::{Bar, Bars, End, Role};
use super::faults::Shown;
use super::lanes::{Lane, Spot, lanes};
use super::points::points;
use super::text::{COLUMN, Fitted, label};
use super::{Fault, Place, Times};

// Heights in pixels: the axis, a row, and the bar in it.
const TOP: u64 = 34;
const ROW: u64 = 32;
const BAR: u64 = 18;

pub(super) struct Figure<'a> {
    bars: &'a Bars,
    axis: Axis,
    points: Vec<Option<Place>>,
    spots: Vec<Spot>,
    lanes: Vec<Lane>,
    faults: Shown<'a>,
    unit: Times,
}

impl<'a> Figure<'a> {
    pub(super) fn new(bars: &'a Bars, faults: &'a [Fault], unit: Times) -> Self {
        let axis = Axis::new(bars);
        let points = points(&bars.bars, &axis);
        let (mut spots, mut lanes) = lanes(&bars.bars, &points, &axis);
        let (first, last) = axis.span();
        let faults = Shown::new(faults, first, last);
        // The faults get the first row.
        if !faults.is_empty() {
            spots.iter_mut().for_each(|spot| spot.row += 1);
            lanes.iter_mut().for_each(|lane| lane.first_row += 1);
        }
        Self {
            bars,
            axis,
            points,
            spots,
            lanes,
            faults,
            unit,
        }
    }

    pub(super) fn write(&self, out: &mut impl Write) -> fmt::Result {
        let rows = self.lanes.last().map_or(0, |it| it.first_row + it.rows);
        let height = TOP + rows as u64 * ROW + 6;
        out.write_str("<div class=\"figure\">\n")?;
        self.write_names(height, out)?;
        let width = Px(self.axis.xs().last().copied().unwrap_or(0));
        writeln!(
            out,
            "<div class=\"scroll\"><svg width=\"{width}\" height=\"{height}\" role=\"img\" \
             aria-label=\"Operations over time\">"
        )?;
        self.write_axis(height, out)?;
        self.write_faults(height, out)?;
        for (bar, spot) in self.bars.bars.iter().zip(&self.spots) {
            self.write_bar(bar, spot, out)?;
        }
        self.write_order(out)?;
        out.write_str("</svg></div>\n</div>\n")?;
        self.write_list_of_faults(out)
    }

    /// Writes a line for each fault, with as much of its name as fits before the next. The last
    /// earlier fault stands at the left edge.
    fn write_faults(&self, height: u64, out: &mut impl Write) -> fmt::Result {
        let earlier = self.faults.earlier.last().map(|fault| (Px(0), fault));
        let within = self.faults.within.iter();
        let within = within.map(|fault| (self.axis.x(self.axis.place(fault.time)), fault));
        let mut faults = earlier.into_iter().chain(within).peekable();
        while let Some((x, fault)) = faults.next() {
            let end = self.axis.x(Place::at(self.axis.len()));
            let next = faults.peek().map_or(end, |(x, _)| *x);
            let text = &label(|to| to.write_str(&fault.text));
            let room = next.0.saturating_sub(x.0 + 40) / COLUMN;
            writeln!(
                out,
                "<g class=\"fault\"><title>{}: {}</title><path d=\"M{x} {TOP}V{height}\"/><text \
                 x=\"{}\" y=\"{}\">{}</text></g>",
                exact(fault.time, self.unit),
                Escaped(text),
                Px(x.0 + 40),
                TOP + 17,
                Fitted { text, room }
            )?;
        }
        Ok(())
    }

    fn write_list_of_faults(&self, out: &mut impl Write) -> fmt::Result {
        for (heading, faults) in [
            ("The last faults before the drawing", &self.faults.earlier),
            ("Faults in the drawing", &self.faults.within),
        ] {
            if faults.is_empty() {
                continue;
            }
            writeln!(out, "<p>{heading}:</p><ul>")?;
            for fault in faults {
                let time = exact(fault.time, self.unit);
                let text = label(|to| to.write_str(&fault.text));
                writeln!(out, "<li>{time}: {}</li>", Escaped(&text))?;
            }
            out.write_str("</ul>\n")?;
        }
        match self.faults.left_out {
            0 => Ok(()),
            count => writeln!(
                out,
                "<p>Earlier faults in the drawing that are left out: {count}.</p>"
            ),
        }
    }

    /// Writes the names of the lanes, in a part of the drawing that does not scroll.
    fn write_names(&self, height: u64, out: &mut impl Write) -> fmt::Result {
        writeln!(
            out,
            "<svg class=\"names\" width=\"96\" height=\"{height}\" aria-hidden=\"true\">"
        )?;
        if !self.faults.is_empty() {
            writeln!(out, "<text x=\"90\" y=\"{}\">faults</text>", TOP + 19)?;
        }
        for lane in &self.lanes {
            let y = TOP + lane.first_row as u64 * ROW;
            let process = lane.process;
            writeln!(
                out,
                "<text x=\"90\" y=\"{}\">client {process}</text>",
                y + 19
            )?;
        }
        out.write_str("</svg>\n")
    }

    fn write_axis(&self, height: u64, out: &mut impl Write) -> fmt::Result {
        for lane in self.lanes.iter().filter(|lane| lane.first_row > 0) {
            let y = TOP + lane.first_row as u64 * ROW - 1;
            writeln!(out, "<path class=\"lane\" d=\"M0 {y}H99999\"/>")?;
        }
        for tick in self.axis.ticks(self.unit) {
            let x = self.axis.x(tick.place);
            let middle = x.max(Px(tick.time.chars().count() as u64 * COLUMN / 2));
            writeln!(
                out,
                "<path class=\"tick\" d=\"M{x} 22V{height}\"/><text class=\"tick\" x=\"{middle}\" \
                 y=\"16\">{}</text>",
                tick.time
            )?;
        }
        for cut in &self.axis.cuts {
            let from = self.axis.x(Place::at(cut.after));
            let to = self.axis.x(Place::at(cut.after + 1));
            let x = Px(from.0 + 60);
            let width = Px((to.0 - from.0).saturating_sub(120));
            let gap = length(cut.length, self.unit);
            write!(
                out,
                "<g class=\"cut\"><title>no operation begins or ends for {gap}"
            )?;
            if cut.left_out > 0 {
                write!(out, ", except {} that are not drawn", cut.left_out)?;
            }
            writeln!(
                out,
                "</title><rect x=\"{x}\" y=\"0\" width=\"{width}\" height=\"{height}\"/><text \
                 x=\"{}\" y=\"30\">{gap}</text></g>",
                Px(x.0 + width.0 / 2)
            )?;
        }
        Ok(())
    }

    fn write_bar(&self, bar: &Bar, spot: &Spot, out: &mut impl Write) -> fmt::Result {
        let from = self.axis.x(Place::at(spot.from));
        let to = self.axis.x(spot.to);
        // Keep operations without a duration visible.
        let width = Px((to.0.saturating_sub(from.0)).max(30));
        let y = TOP + spot.row as u64 * ROW + 4;
        let class = class(bar);
        write!(
            out,
            "<g class=\"{class}\" tabindex=\"0\" data-from=\"{}\" data-to=\"{}\"><title>",
            spot.from, spot.to
        )?;
        self.write_words(bar, out)?;
        write!(out, "</title>")?;
        match bar.end {
            End::Open => {
                let right = Px(from.0 + width.0);
                let top = y;
                let bottom = y + BAR;
                write!(
                    out,
                    "<path class=\"body\" d=\"M{right} {top}H{from}V{bottom}H{right}\"/>"
                )?;
            }
            End::Answered | End::Failed => write!(
                out,
                "<rect class=\"body\" x=\"{from}\" y=\"{y}\" width=\"{width}\" height=\"{BAR}\" \
                 rx=\"3\"/>"
            )?,
        }
        if bar.role == Role::Blocked {
            let x = Px(from.0 + 60);
            let top = y + 4;
            write!(
                out,
                "<path class=\"cross\" d=\"M{x} {top}l10 10m-10 0l10 -10\"/>"
            )?;
        }
        // An operation without a duration has its label beside it.
        let next = self.axis.x(Place::at(spot.room));
        let end = if to == from { next } else { to };
        let text = bar.label();
        let indent = bar.indent();
        let room = end.0.saturating_sub(from.0 + indent) / COLUMN;
        writeln!(
            out,
            "<text x=\"{}\" y=\"{}\">{}</text></g>",
            Px(from.0 + indent),
            y + 13,
            Fitted { text: &text, room }
        )
    }

    /// Writes the order of the verdict: a number on each bar, and a line through them.
    fn write_order(&self, out: &mut impl Write) -> fmt::Result {
        let bars = self.bars.bars.iter().zip(&self.spots).zip(&self.points);
        let placed =
            bars.filter_map(|((bar, spot), point)| Some((bar.place?, spot.row, (*point)?)));
        let mut placed: Vec<_> = placed.collect();
        placed.sort_unstable_by_key(|(place, ..)| *place);
        let center = |row: usize| TOP + row as u64 * ROW + 8 + BAR;
        if placed.len() > 1 {
            out.write_str("<polyline class=\"order\" points=\"")?;
            for (_, row, point) in &placed {
                write!(out, "{},{} ", self.axis.x(*point), center(*row))?;
            }
            out.write_str("\"/>\n")?;
        }
        for (place, row, point) in placed {
            let x = self.axis.x(point);
            let y = center(row);
            writeln!(
                out,
                "<circle class=\"order\" cx=\"{x}\" cy=\"{y}\" r=\"7\"/><text class=\"order\" \
                 x=\"{x}\" y=\"{}\">{}</text>",
                y + 3,
                place + 1
            )?;
        }
        Ok(())
    }

    /// Writes everything that is known of an operation, as a tooltip.
    fn write_words(&self, bar: &Bar, out: &mut impl Write) -> fmt::Result {
        let time = |time| exact(time, self.unit);
        write!(
            out,
            "#{} of client {}: {} → {}, ",
            bar.number,
            bar.process,
            Escaped(&bar.input),
            Escaped(&bar.output)
        )?;
        match bar.end {
            End::Open => write!(out, "from {} on", time(bar.call))?,
            End::Answered | End::Failed => {
                write!(out, "from {} to {}", time(bar.call), time(bar.ret))?;
            }
        }
        if let Some(place) = bar.place {
            write!(out, "; number {} in the order", place + 1)?;
        }
        write_role(bar, "; ", out)
    }

    /// Writes the operations as a table, for screen readers.
    pub(super) fn write_table(&self, out: &mut impl Write) -> fmt::Result {
        out.write_str(
            "<details><summary>As a table</summary>\n<table><tr><th>operation</th><th>client</th>\
             <th>input</th><th>output</th><th>from</th><th>to</th><th>order</th>\
             <th>verdict</th></tr>\n",
        )?;
        let time = |time| exact(time, self.unit);
        for bar in &self.bars.bars {
            write!(
                out,
                "<tr class=\"{}\"><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td>{}</td><td>",
                class(bar),
                bar.number,
                bar.process,
                Escaped(&bar.input),
                Escaped(&bar.output),
                time(bar.call)
            )?;
            if bar.end != End::Open {
                out.write_str(&time(bar.ret))?;
            }
            out.write_str("</td><td>")?;
            if let Some(place) = bar.place {
                write!(out, "{}", place + 1)?;
            }
            out.write_str("</td><td>")?;
            write_role(bar, "", out)?;
            out.write_str("</td></tr>\n")?;
        }
        out.write_str("</table></details>\n")
    }
}

fn write_role(bar: &Bar, separator: &str, out: &mut impl Write) -> fmt::Result {
    let role = match bar.role {
        Role::Blocked => "cannot be placed",
        Role::Kept => "part of the contradiction",
        Role::Perhaps => "the contradiction remains with or without it",
        Role::Around => return Ok(()),
    };
    write!(out, "{separator}{role}")?;
    if let Some(allowed) = &bar.allowed {
        write!(out, ": it could have answered {}", Escaped(allowed))?;
    }
    Ok(())
}

const fn class(bar: &Bar) -> &'static str {
    match (bar.role, bar.end) {
        (Role::Blocked, _) => "bar blocked",
        (Role::Kept, _) => "bar kept",
        (Role::Perhaps, End::Failed) | (Role::Around, End::Failed) => "bar failed",
        (Role::Perhaps, _) => "bar perhaps",
        (Role::Around, _) => "bar",
    }
}
