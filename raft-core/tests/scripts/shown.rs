//! What the output of the other library shows about its nodes.

use std::collections::BTreeMap;

use super::script::Command;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Field {
    Role,
    Term,
    Leader,
    Commit,
    /// The last entry that this member has acknowledged to the leader.
    Match(u64),
}

/// Values by node and field, spelled as in a script.
type Values<'a> = BTreeMap<(u64, Field), &'a str>;

/// Follows the expected output of a script, command by command.
#[derive(Default)]
pub(crate) struct Shown<'a> {
    is_quiet: bool,
    /// The last value of each field since the output was turned on.
    known: Values<'a>,
    /// The values in the output of the current command.
    fresh: Values<'a>,
}

impl<'a> Shown<'a> {
    /// The values that hold after a command.
    pub(crate) fn after(&mut self, command: &'a Command) -> Result<Values<'a>, String> {
        if command.name == "log-level" {
            self.is_quiet = command.words == ["none"];
        }
        if self.is_quiet || command.pair("log-level") == Some("none") {
            self.known.clear();
        }
        // The output for a single node has no heading.
        let mut node = command.id(0).unwrap_or_default();
        for line in command.expected.lines() {
            let words = line.split([' ', ':', ';', ',', '=', '[', ']']);
            let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
            self.read(&words, &mut node)
                .ok_or_else(|| format!("cannot read the line {line:?}"))?;
        }
        let mut values = std::mem::take(&mut self.fresh);
        // `stabilize` prints every change of its nodes, so their other values have stayed.
        if command.name == "stabilize" {
            let ids = command.ids()?;
            let known = self.known.iter();
            values.extend(known.filter(|((id, _), _)| ids.is_empty() || ids.contains(id)));
        }
        Ok(values)
    }

    /// Reads a line under the heading of `node`. `None` if it is malformed.
    fn read(&mut self, words: &[&'a str], node: &mut u64) -> Option<()> {
        match *words {
            [">", id, ..] => *node = id.parse().ok()?,
            ["Lead" | "State", ..] => {
                self.set(*node, Field::Leader, value_of("Lead", words)?);
                self.set(*node, Field::Role, value_of("State", words)?);
            }
            ["HardState", ..] => {
                self.set(*node, Field::Term, value_of("Term", words)?);
                self.set(*node, Field::Commit, value_of("Commit", words)?);
            }
            [peer, _, "match", index, ..] => {
                let field = Field::Match(peer.parse().ok()?);
                self.fresh.insert((*node, field), index);
            }
            ["INFO", "newRaft", id, ..] | ["DEBUG" | "INFO" | "WARN", id, ..] => {
                // Other log lines name no node.
                if let Ok(id) = id.parse() {
                    self.read_log(id, words)?;
                }
            }
            _ => {}
        }
        Some(())
    }

    fn read_log(&mut self, id: u64, words: &[&'a str]) -> Option<()> {
        if let Some(role) = value_of("became", words) {
            let role = match role {
                "follower" => "StateFollower",
                "pre-candidate" => "StatePreCandidate",
                "candidate" => "StateCandidate",
                "leader" => "StateLeader",
                _ => return None,
            };
            self.set(id, Field::Role, role);
            // The leader may have changed too, which only the next `Ready` shows.
            self.known.remove(&(id, Field::Leader));
            self.fresh.remove(&(id, Field::Leader));
        }
        for (at, three) in words.windows(3).enumerate() {
            match (at, three) {
                // Other terms are those of entries and messages.
                (1, [_, "term", term]) | (_, ["at", "term", term]) => {
                    self.set(id, Field::Term, term);
                }
                (_, [_, "commit", index]) => self.set(id, Field::Commit, index),
                // The rest of the line describes a follower.
                (_, [_, "match", _]) => break,
                _ => {}
            }
        }
        Some(())
    }

    fn set(&mut self, id: u64, field: Field, value: &'a str) {
        self.known.insert((id, field), value);
        self.fresh.insert((id, field), value);
    }
}

fn value_of<'a>(key: &str, words: &[&'a str]) -> Option<&'a str> {
    words.windows(2).find(|two| two[0] == key).map(|two| two[1])
}
