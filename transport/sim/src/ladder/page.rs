//! Draws a ladder as an HTML page.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt::{self, Write};

use quorate_clocks::internal::html::{Escaped, Head};

use super::Ladder;
use super::drawing::{COLOURS, Drawing, colour};

/// Rows whose box is not ticked fade. This needs no script.
const PAGE: &str = "\
:root{color-scheme:light dark}\
body{margin:0;background:#fff;color:#1a2233;font:15px/1.5 system-ui,sans-serif;min-width:max-content}\
header{padding:1.6rem 2rem .6rem;position:sticky;left:0;max-width:min(70rem,94vw);box-sizing:border-box}\
h1{font-size:1.5rem;line-height:1.25;margin:0 0 .6rem;overflow-wrap:anywhere}\
.what{margin:0 0 .9rem;padding:.6rem .9rem;border-left:4px solid #d1361c;background:#fdeeea;font-weight:600;\
overflow-wrap:anywhere}\
.again{margin:0 0 .8rem}.again code{font:13px ui-monospace,monospace;background:#eef1f6;padding:.25rem .6rem;\
border-radius:.3rem;user-select:all;overflow-wrap:anywhere}\
.keys{display:flex;flex-wrap:wrap;gap:.35rem .5rem;margin:.4rem 0;padding:0;list-style:none;font-size:.86rem}\
.keys label{display:inline-flex;align-items:center;gap:.35rem;padding:.1rem .6rem .1rem .4rem;border:1px solid #b4bfd1;\
border-radius:1rem;cursor:pointer}\
.keys input{accent-color:var(--c,#6b7890);margin:0}\
.how{color:#6b7890;font-size:.86rem;margin:.3rem 0}\
.heads{position:sticky;top:0;z-index:1;border-bottom:1px solid #b4bfd1}\
details{padding:1rem 2rem 2rem}summary{cursor:pointer}pre{font:12px/1.4 ui-monospace,monospace}\
@media(prefers-color-scheme:dark){body{background:#12161e;color:#e6eaf2}.what{background:#3a1d18;border-color:#ff7a5c}\
.again code{background:#1b212c}.keys label,.heads{border-color:#465269}.how{color:#8d9ab3}}";

impl Ladder {
    /// Draws the ladder as an HTML page, in which you can hide kinds of messages. The page also
    /// contains the ladder as text.
    pub fn to_html(&self) -> String {
        let mut out = String::new();
        // Writing to a string cannot fail.
        let _ = self.write_page(&mut out);
        out
    }

    fn write_page(&self, out: &mut String) -> fmt::Result {
        let title = match self.title.as_str() {
            "" => "A run",
            title => title,
        };
        let mut style = String::from(PAGE);
        for kind in 0..=COLOURS {
            write!(
                style,
                "li.k{kind}{{--c:var(--c{kind})}}body:has(#k{kind}:not(:checked)) \
                 .row.k{kind}{{opacity:.13}}"
            )?;
        }
        style.push_str("body:has(#quiet:not(:checked)) .row.quiet{opacity:.13}");
        let head = Head(title, &style);
        let title = Escaped(title);
        writeln!(out, "{head}<header>\n<h1>{title}</h1>")?;
        if !self.verdict.is_empty() {
            writeln!(out, "<p class=\"what\">{}</p>", Escaped(&self.verdict))?;
        }
        if !self.command.is_empty() {
            writeln!(
                out,
                "<p class=\"again\">Run it again: <code>{}</code></p>",
                Escaped(&self.command)
            )?;
        }
        self.write_keys(out)?;
        out.write_str(
            "<p class=\"how\">Time runs down, with one row per event. A node's line is solid \
             while it runs, dashed while it is paused and dotted while it is down. It is wide and \
             yellow while the state of the node is written in capitals. A cross is a lost \
             message, a triangle is a fault of a disk or a clock.</p>\n</header>\n",
        )?;
        let drawing = Drawing::new(self);
        drawing.write_heads(out)?;
        drawing.write(false, out)?;
        let text = self.to_string();
        write!(
            out,
            "<details><summary>As text</summary><pre>{}</pre></details>\n</body>\n</html>\n",
            Escaped(&text)
        )
    }

    /// Writes a box to tick for each kind of message.
    fn write_keys(&self, out: &mut String) -> fmt::Result {
        out.write_str("<ul class=\"keys\">")?;
        let mut key = |id: &str, name: &str| {
            write!(
                out,
                "<li class=\"ladder {id}\" style=\"background:none\"><label><input \
                 type=\"checkbox\" id=\"{id}\" checked/>{}</label></li>",
                Escaped(name)
            )
        };
        for (kind, name) in self.kinds.iter().enumerate().take(COLOURS) {
            key(&format!("k{}", colour(kind)), name)?;
        }
        if self.kinds.len() > COLOURS {
            key(&format!("k{COLOURS}"), "other messages")?;
        }
        key("quiet", "timers, disks and faults")?;
        out.write_str("</ul>\n")
    }
}
