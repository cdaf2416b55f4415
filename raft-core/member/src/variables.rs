//! The environment variables `QUORATE_*`, for this crate and for the service `quorate`.
//!
//! An ignored variable can bootstrap a second cluster (split brain) or leave a port open, so a
//! misspelt name is an error. But the prefix is shared with Kubernetes, other commands and the
//! user's program. So a name counts as misspelt only if it is close to the name of a setting that
//! has no value.

use std::ffi::{OsStr, OsString};

use quorate_raft_node::small::SmallMap;
use quorate_tcp::secrets::has_secret;

const PREFIX: &str = "QUORATE_";

/// Two spellings of one variable.
const FOUNDERS: [&str; 2] = ["QUORATE_FOUNDERS", "QUORATE_FOUNDER"];

/// Endings that users add to a name, or leave out.
const ENDINGS: [&str; 8] = [
    "FILE", "PATH", "DIR", "ADDR", "ADDRESS", "URL", "LIST", "MS",
];

/// A variable that a program lacks, and that would be unsafe to ignore.
#[derive(Clone, Copy, Debug)]
pub struct Unsupported {
    /// The name, with its prefix.
    pub name: &'static str,
    /// A sentence that says what to do instead.
    pub advice: &'static str,
}

/// The variables of a process that are not empty. It has no `Debug`, because some are secrets.
pub struct Variables(SmallMap<String, OsString>);

impl Variables {
    /// Reads the environment of this process.
    pub fn from_env() -> Self {
        Self::new(std::env::vars_os())
    }

    pub(crate) fn new(variables: impl IntoIterator<Item = (OsString, OsString)>) -> Self {
        let set = variables.into_iter().filter(|(_, value)| !value.is_empty());
        let named = set.map(|(name, value)| (name.to_string_lossy().into_owned(), value));
        Self(named.collect())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&OsStr> {
        self.0.get(name).map(OsString::as_os_str)
    }

    /// The value without the white space around it. `None` if nothing remains.
    pub fn text(&self, name: &str) -> Option<String> {
        let value = self.get(name)?.to_string_lossy().trim().to_owned();
        Some(value).filter(|value| !value.is_empty())
    }

    /// The items of a list, which commas or white space separate.
    pub fn list(&self, name: &str) -> Vec<String> {
        let text = self.text(name).unwrap_or_default().replace(',', " ");
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// The spelling of the variable for the initial members that is in use. Fails if both are set,
    /// and differ in more than their separators.
    pub fn name_of_founders(&self) -> Result<&'static str, String> {
        let [plural, singular] = FOUNDERS;
        match FOUNDERS.map(|name| self.list(name)) {
            [_, of_singular] if of_singular.is_empty() => Ok(plural),
            [of_plural, of_singular] if of_plural.is_empty() || of_plural == of_singular => {
                Ok(singular)
            }
            _ => Err(format!(
                "{plural} and {singular} are the same setting, but their values differ. Remove one"
            )),
        }
    }

    /// Fails if a variable is `unsupported`, or is a misspelling of one of `wanted`. These are the
    /// variables that the program reads, without those that its command line overrides.
    pub fn check_names(&self, wanted: &[&str], unsupported: &[Unsupported]) -> Result<(), String> {
        self.check(wanted, unsupported, mistakes)
    }

    /// Like [`check_names`](Self::check_names), but a name with another ending is no misspelling.
    /// This is for commands that run in scripts, whose own variables have such names.
    pub fn check_typos(&self, wanted: &[&str]) -> Result<(), String> {
        self.check(wanted, &[], typos)
    }

    /// The names that begin like ours, and are neither `known` nor set by Kubernetes.
    pub fn unknown(&self, known: &[&str]) -> Vec<&str> {
        let names = self.0.keys().map(String::as_str);
        let ours = names.filter(|name| name.to_ascii_uppercase().starts_with("QUOR"));
        Vec::from_iter(ours.filter(|name| !is_known(name, known)))
    }

    fn check(
        &self,
        wanted: &[&str],
        unsupported: &[Unsupported],
        distance: fn(&str, &str) -> Option<usize>,
    ) -> Result<(), String> {
        let is_set = |name: &str| {
            if FOUNDERS.contains(&name) {
                FOUNDERS.iter().any(|name| self.text(name).is_some())
            } else {
                self.text(name).is_some()
            }
        };
        let names = self.0.keys().map(String::as_str);
        for name in names.filter(|name| is_set(name)) {
            if is_known(name, wanted) {
                continue;
            }
            let lacking = unsupported.iter().find(|it| it.name == name);
            let unset = wanted.iter().filter(|wanted| !is_set(wanted));
            let close = unset.filter_map(|wanted| Some((distance(name, wanted)?, wanted)));
            if let (None, Some((_, meant))) = (lacking, close.min()) {
                return Err(format!(
                    "unknown environment variable {name}. Did you mean {meant}? \
                     If it has another purpose, give it another name"
                ));
            }
            let is_close = |it: &&Unsupported| typos(name, it.name).is_some();
            if let Some(lacking) = lacking.or_else(|| unsupported.iter().find(is_close)) {
                return Err(format!(
                    "this program does not support the environment variable {name}. {}",
                    lacking.advice
                ));
            }
        }
        Ok(())
    }

    /// Fails if one of these variables has a key or a password, which later errors would quote.
    pub(crate) fn check_secrets<'a>(
        &self,
        mut names: impl Iterator<Item = &'a str>,
    ) -> Result<(), String> {
        match names.find(|name| self.text(name).is_some_and(|text| has_secret(&text))) {
            Some(name) => Err(format!("{name} {NO_SECRETS}")),
            None => Ok(()),
        }
    }
}

/// Continues a sentence that begins with the name of a variable or an option.
pub const NO_SECRETS: &str = "seems to contain a key, a token or a password, so its value is not \
    shown. For a file, give the path of an existing file. An address cannot have credentials";

fn is_known(name: &str, known: &[&str]) -> bool {
    known.contains(&name) || FOUNDERS.contains(&name) || is_of_kubernetes(name)
}

/// For a Service `quorate-http`, Kubernetes sets `QUORATE_HTTP_SERVICE_HOST`, `QUORATE_HTTP_PORT`
/// and more. No setting has one of these words in its name.
fn is_of_kubernetes(name: &str) -> bool {
    name.split('_')
        .any(|word| word == "SERVICE" || word == "PORT")
}

/// How far `name` is from `meant`, if a user could write one for the other.
fn mistakes(name: &str, meant: &str) -> Option<usize> {
    fn stem(name: &str) -> &str {
        let parts = name.rsplit_once('_');
        let parts = parts.filter(|(_, ending)| ENDINGS.contains(ending));
        parts.map_or(name, |(stem, _)| stem)
    }
    typos(name, meant).or_else(|| Some(typos(stem(name), stem(meant))? + 1))
}

/// The number of typing errors in `name`, if it is small for the length of `meant`. Case and
/// punctuation do not count.
fn typos(name: &str, meant: &str) -> Option<usize> {
    let letters = |name: &str| {
        let letters = name.bytes().filter(u8::is_ascii_alphanumeric);
        Vec::from_iter(letters.map(|letter| letter.to_ascii_uppercase()))
    };
    let limit = match letters(meant.trim_start_matches(PREFIX)).len() {
        // QUORATE_IP is no misspelt QUORATE_ID.
        0..4 => 0,
        4..10 => 1,
        _ => 2,
    };
    let name = letters(name);
    let meant = letters(meant);
    (0..=limit).find(|&edits| is_within(&name, &meant, edits))
}

/// Whether at most `edits` insertions, deletions, replacements or swaps turn one into the other.
fn is_within(one: &[u8], other: &[u8], edits: usize) -> bool {
    let common = one.iter().zip(other).take_while(|(a, b)| a == b).count();
    let one = &one[common..];
    let other = &other[common..];
    if one.is_empty() || other.is_empty() || edits == 0 {
        return one.len() + other.len() <= edits;
    }
    let after = |skipped: usize, skipped_other: usize| {
        is_within(&one[skipped..], &other[skipped_other..], edits - 1)
    };
    let is_swap = one.get(1) == other.first() && other.get(1) == one.first();
    after(1, 0) || after(0, 1) || after(1, 1) || is_swap && after(2, 2)
}
