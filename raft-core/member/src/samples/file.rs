//! The file of samples. It only grows, so a diff shows what a version has added.
//!
//! ```text
//! version 1
//! command {"Deposit": {"to": "ann", "amount": 100}}
//! response {"balance": 100} hash 5d0c93a1e27b4f68
//! state {"accounts": {"ann": 100}}
//! ```
//!
//! A value in another encoding than is usual for its kind follows the word `plain` or `extended`.

use std::fmt::{self, Write as _};

use crate::codec::{Encoding, Parser, Tree};

pub(super) const HEADER: &str = "\
# Samples for `quorate_raft::check_upgrades`. Keep those of each released version as they are.
";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Command,
    /// The members compare this hash. It also sees what the bytes do not show, such as a `Some`.
    Response {
        hash: u64,
    },
    State,
}

#[derive(PartialEq)]
pub(super) struct Sample {
    pub(super) version: u32,
    pub(super) kind: Kind,
    pub(super) bytes: Vec<u8>,
}

impl Kind {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Command => "command",
            Self::Response { .. } => "response",
            Self::State => "state",
        }
    }

    const fn usual_encoding(self) -> Encoding {
        match self {
            Self::Command => Encoding::First,
            Self::Response { .. } | Self::State => Encoding::Second,
        }
    }
}

const fn word_of(encoding: Encoding) -> &'static str {
    match encoding {
        Encoding::First => "plain",
        Encoding::Second => "extended",
    }
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.kind.word())?;
        let encoding = Encoding::of(&self.bytes);
        if encoding != self.kind.usual_encoding() {
            write!(f, "{} ", word_of(encoding))?;
        }
        f.write_str(&Tree::of(&self.bytes).text(Some(0)))?;
        match self.kind {
            Kind::Response { hash } => write!(f, " hash {hash:016x}"),
            Kind::Command | Kind::State => Ok(()),
        }
    }
}

/// `last` is the last sample in `text`.
pub(super) fn append(text: &mut String, last: Option<&Sample>, new: &[&Sample]) {
    if !text.ends_with('\n') {
        text.push('\n');
    }
    let mut version = last.map(|it| it.version);
    for sample in new {
        if version.replace(sample.version) != Some(sample.version) {
            let _ = writeln!(text, "\nversion {}", sample.version);
        }
        let _ = writeln!(text, "{sample}");
    }
}

/// Returns the samples, whose versions never fall.
pub(super) fn parse(text: &str) -> Result<Vec<Sample>, String> {
    let mut parser = Parser { rest: text };
    samples(&mut parser).ok_or_else(|| {
        let before = &text[..text.len() - parser.rest.len()];
        let line = before.matches('\n').count() + 1;
        format!("cannot read line {line}. Restore the file from your repository")
    })
}

fn samples(parser: &mut Parser<'_>) -> Option<Vec<Sample>> {
    let mut samples = Vec::new();
    let mut version = None;
    while !parser.is_done() {
        let mut kind = match parser.word() {
            "version" => {
                let next = parser.word().parse().ok();
                version = Some(next.filter(|_| next >= version)?);
                continue;
            }
            "command" => Kind::Command,
            "response" => Kind::Response { hash: 0 },
            "state" => Kind::State,
            _ => return None,
        };
        let mut encodings = [Encoding::First, Encoding::Second].into_iter();
        let named = encodings.find(|it| parser.take(word_of(*it)));
        let bytes = parser.encoded(named.unwrap_or_else(|| kind.usual_encoding()))?;
        if let Kind::Response { hash } = &mut kind {
            let digits = parser.take("hash").then(|| parser.word())?;
            *hash = u64::from_str_radix(digits, 16).ok()?;
        }
        samples.push(Sample {
            version: version?,
            kind,
            bytes,
        });
    }
    Some(samples)
}
