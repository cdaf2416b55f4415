//! The HTML page around the drawings.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write};

use quorate_clocks::internal::html::{Escaped, Head};

use super::figure::Figure;
use super::objects::{Evidence, Finding, Object, objects};
use super::text::label;
use super::{Labels, Picture, Status};
use crate::{Model, Verdict};

/// The maximum number of objects that are drawn.
const MAX_OBJECTS: usize = 12;

const STYLE: &str = "\
:root{color-scheme:light dark;--ink:#1c2330;--paper:#fff;--faint:#d5dae3;--bar:#dbe4f3;--line:#7f8ea8;\
--bad:#ffd0c2;--badline:#c22d00;--maybe:#fff3c9;--maybeline:#a07a00;--order:#0b63c5}\
@media(prefers-color-scheme:dark){:root{--ink:#e4e8ef;--paper:#14181f;--faint:#333b48;--bar:#2b384e;\
--line:#8796b0;--bad:#5c2314;--badline:#ff8a66;--maybe:#473a10;--maybeline:#e0b63e;--order:#6db1ff}}\
body{margin:1.5rem;background:var(--paper);color:var(--ink);font:14px/1.5 system-ui,sans-serif}\
h1{font-size:1.3rem;overflow-wrap:anywhere}h2{font-size:1.05rem;margin-top:2rem;overflow-wrap:anywhere}\
.verdict{font-weight:600}.figure{display:flex}.scroll{overflow-x:auto;flex:1}\
svg{flex:none;font:11px ui-monospace,monospace}svg text{fill:var(--ink)}.names text{text-anchor:end}\
.lane,path.tick{stroke:var(--faint)}text.tick,.cut text,text.order{text-anchor:middle}\
.cut rect{fill:var(--faint);opacity:.45}.body{fill:var(--bar);stroke:var(--line)}\
.fault path{stroke:var(--maybeline);stroke-width:1.5;stroke-dasharray:5 3}\
.failed .body{fill:url(#hatch)}.kept .body{fill:var(--bad);stroke:var(--badline);stroke-width:1.5}\
.blocked .body{fill:var(--bad);stroke:var(--badline);stroke-width:2.5}\
.perhaps .body{fill:var(--maybe);stroke:var(--maybeline);stroke-dasharray:4 2}\
.failed text{paint-order:stroke;stroke:var(--paper);stroke-width:4px;stroke-linejoin:round}\
pre{white-space:pre-wrap;overflow-wrap:anywhere;margin:0}.cross{stroke:var(--badline);stroke-width:2.5;fill:none}\
.bar:hover .body,.bar:focus .body,.over .body{stroke:var(--ink);stroke-width:2.5}\
polyline.order{fill:none;stroke:var(--order);stroke-width:1.2;stroke-dasharray:2 3}\
circle.order{fill:var(--order)}svg text.order{fill:var(--paper);font-size:9px}\
table{border-collapse:collapse}td,th{padding:.1rem .6rem;text-align:left;border-bottom:1px solid var(--faint)}\
tr.kept,tr.blocked{background:var(--bad)}.key svg{vertical-align:middle;margin:0 .4rem 0 1.2rem}";

/// Scrolls to the first blocked operation, and highlights what overlaps the operation under the
/// pointer.
const SCRIPT: &str = "\
document.querySelectorAll('.scroll').forEach(s=>{const k=s.querySelector('.blocked');\
if(k)s.scrollLeft+=k.getBoundingClientRect().right-s.getBoundingClientRect().right+80});\
document.querySelectorAll('svg').forEach(s=>{const b=[...s.querySelectorAll('g.bar')];\
const t=(g,k)=>+g.dataset[k];b.forEach(g=>{const m=on=>b.forEach(o=>o!==g&&o.classList.toggle('over',\
on&&t(o,'from')<=t(g,'to')&&t(g,'from')<=t(o,'to')));\
['mouseenter','focus'].forEach(e=>g.addEventListener(e,()=>m(true)));\
['mouseleave','blur'].forEach(e=>g.addEventListener(e,()=>m(false)))})})";

pub(super) fn write<M: Model>(
    picture: &Picture<'_, M>,
    labels: &impl Labels<M>,
    out: &mut impl Write,
) -> fmt::Result {
    let head = Head(picture.title, STYLE);
    let title = Escaped(picture.title);
    writeln!(out, "{head}<h1>{title}</h1>")?;
    let objects = objects(picture);
    write_verdict(picture, labels, &objects, out)?;
    // The report of a violation stands below its drawing.
    if !objects
        .iter()
        .any(|object| matches!(object.finding, Finding::Violated(..)))
    {
        for line in picture.report.lines() {
            writeln!(out, "<p>{}</p>", Escaped(line))?;
        }
    }
    out.write_str(
        "<svg display=\"block\" width=\"0\" height=\"0\" aria-hidden=\"true\"><defs><pattern \
         id=\"hatch\" width=\"6\" height=\"6\" patternUnits=\"userSpaceOnUse\"><path d=\"M0 6L6 \
         0\" stroke=\"#8888\"/></pattern></defs></svg>\n",
    )?;
    for object in objects.iter().take(MAX_OBJECTS) {
        write_object(picture, labels, object, out)?;
    }
    let others = objects.len().saturating_sub(MAX_OBJECTS);
    if others > 0 {
        writeln!(out, "<p>{others} more objects are not drawn.</p>")?;
    }
    write!(out, "<script>{SCRIPT}</script>\n</body>\n</html>\n")
}

fn write_verdict<M: Model>(
    picture: &Picture<'_, M>,
    labels: &impl Labels<M>,
    objects: &[Object<'_, M>],
    out: &mut impl Write,
) -> fmt::Result {
    let operations = distinct((0..picture.history.len()).map(|at| picture.number(at)));
    out.write_str("<p class=\"verdict\">")?;
    match picture.status {
        Status::Verdict(Verdict::Holds(_)) => out.write_str(
            "The history is linearizable. The numbers show an order that explains every answer.",
        )?,
        Status::Verdict(Verdict::Violated(violation)) => {
            let key = names(&violation.keys(picture.model, picture.history), labels);
            write!(
                out,
                "The history is not linearizable on {}: {}.",
                Escaped(&key),
                violation.summary()
            )?;
        }
        Status::Verdict(Verdict::Unknown(reason)) => write_reason(reason, out)?,
        Status::Undecided(reason) => write_reason(reason, out)?,
    }
    writeln!(
        out,
        "</p>\n<p>{}, {}.</p>",
        counted(operations, "operation"),
        counted(objects.iter().map(|it| it.keys.len()).sum(), "object")
    )?;
    let has_core = objects.iter().any(|object| match &object.finding {
        Finding::Violated(_, evidence) => evidence.has_core,
        _ => false,
    });
    out.write_str("<p class=\"key\">")?;
    for (class, meaning) in LEGEND.iter().skip(if has_core { 0 } else { 2 }) {
        let end = if *class == "open" { "" } else { "z" };
        write!(
            out,
            "<svg width=\"22\" height=\"14\" class=\"{class}\"><path class=\"body\" d=\"M21 \
             1H1V13H21{end}\"/></svg>{meaning}"
        )?;
    }
    out.write_str("</p>\n")
}

/// The classes of bars and their meanings. Only a core that is drawn has the first two.
const LEGEND: [(&str, &str); 5] = [
    ("kept", "part of the contradiction"),
    ("perhaps", "the contradiction remains with or without it"),
    ("answered", "answered"),
    ("failed", "hatched: failed, had no effect"),
    ("open", "open end: no answer"),
];

fn names<M: Model>(keys: &BTreeSet<M::Key>, labels: &impl Labels<M>) -> String {
    let name = |key| label(|to| labels.object(key, to));
    Vec::from_iter(keys.iter().map(name)).join(" and ")
}

fn counted(number: usize, what: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    alloc::format!("{number} {what}{plural}")
}

fn write_reason(reason: &dyn fmt::Display, out: &mut impl Write) -> fmt::Result {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = write!(text, "{reason}");
    write!(
        out,
        "It is not known whether the history is linearizable: {}.",
        Escaped(&text)
    )
}

fn write_object<M: Model>(
    picture: &Picture<'_, M>,
    labels: &impl Labels<M>,
    object: &Object<'_, M>,
    out: &mut impl Write,
) -> fmt::Result {
    let key = names(&object.keys, labels);
    let bars = object.bars(picture, labels, true);
    let verdict = match object.finding {
        Finding::Violated(..) => "not linearizable",
        Finding::Ordered(_) => "linearizable",
        Finding::Undecided => "not decided",
    };
    writeln!(out, "<h2>{}: {verdict}</h2>", Escaped(&key))?;
    let figure = Figure::new(&bars, picture.faults, picture.times);
    let all = distinct(object.operations.iter().map(|at| picture.number(*at)));
    if let Finding::Violated(_, evidence) = &object.finding {
        let proof = object.bars(picture, labels, false);
        let drawn = distinct(proof.bars.iter().map(|bar| bar.number));
        write_caption(evidence, drawn, all, out)?;
        Figure::new(&proof, picture.faults, picture.times).write(out)?;
        for line in picture.report.lines() {
            writeln!(out, "<pre>{}</pre>", Escaped(line))?;
        }
        if bars.is_proof {
            return figure.write_table(out);
        }
        out.write_str("<h3>With the operations around it</h3>\n")?;
    }
    let drawn = distinct(bars.bars.iter().map(|bar| bar.number));
    let left_out = all - drawn;
    if left_out > 0 {
        writeln!(
            out,
            "<p>{drawn} of {all} operations are drawn; {left_out} are left out.</p>"
        )?;
    }
    figure.write(out)?;
    figure.write_table(out)
}

/// Says how to read the first drawing of a violation, which has `drawn` of `all` operations.
fn write_caption(
    evidence: &Evidence,
    drawn: usize,
    all: usize,
    out: &mut impl Write,
) -> fmt::Result {
    write!(
        out,
        "<p>The drawing shows {drawn} of {}, not to scale. The one with a cross cannot be placed.",
        counted(all, "operation")
    )?;
    if !evidence.has_core {
        out.write_str(" Beside it are the last changes before it, and those that overlap it.")?;
    }
    if !evidence.order.is_empty() {
        out.write_str(" The numbers show an order that leads up to it.")?;
    }
    if evidence.skipped > 0 {
        let skipped = counted(evidence.skipped, "other change");
        write!(out, " Not drawn: {skipped} in this span of time.")?;
    }
    out.write_str("</p>\n")
}

fn distinct(numbers: impl Iterator<Item = usize>) -> usize {
    BTreeSet::from_iter(numbers).len()
}
