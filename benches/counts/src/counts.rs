//! Runs paths under valgrind, and compares their counts.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::process::Command;
use std::{env, fs};

/// Runs each path inside the functions that delimit a count for valgrind.
pub(crate) struct Paths;

impl Paths {
    /// Counts `times` calls, after as many that warm up caches and buffers.
    pub(crate) fn count<R>(&mut self, name: &str, times: u64, mut call: impl FnMut() -> R) {
        let mut run = || {
            for _ in 0..times {
                std::hint::black_box(call());
            }
        };
        run();
        let allocations = allocation_counter::measure(&mut run).count_total;
        counted_by_valgrind(&mut run);
        dumped_by_valgrind();
        println!("{name}\t{times}\t{allocations}");
    }
}

/// Valgrind counts from the start to the end of this function.
#[inline(never)]
fn counted_by_valgrind(run: &mut dyn FnMut()) {
    run();
}

/// Valgrind writes a file with what it has counted, and starts again from zero.
#[inline(never)]
fn dumped_by_valgrind() {
    std::hint::black_box(());
}

/// What one call costs.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Count {
    instructions: f64,
    allocations: f64,
}

/// The counts of all paths by their names.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Counts(BTreeMap<String, Count>);

impl Counts {
    /// Executes this program under valgrind, with `variable` set.
    pub(crate) fn by_valgrind(variable: &str) -> Result<Self, Box<dyn Error>> {
        let directory = tempfile::tempdir()?;
        let files = directory.path().join("callgrind");
        let output = Command::new("valgrind")
            .arg("--tool=callgrind")
            .arg("--toggle-collect=*counted_by_valgrind*")
            .arg("--dump-before=*dumped_by_valgrind*")
            .arg(format!("--callgrind-out-file={}", files.display()))
            .arg(env::current_exe()?)
            .env(variable, "1")
            .output()
            .map_err(|error| {
                format!(
                    "cannot start valgrind: {error}. Install it, for example with `apt-get \
                     install valgrind`"
                )
            })?;
        if !output.status.success() {
            let said = String::from_utf8_lossy(&output.stderr);
            return Err(format!("valgrind ended with {}:\n{said}", output.status).into());
        }
        let mut counts = BTreeMap::new();
        for (number, line) in (1..).zip(String::from_utf8(output.stdout)?.lines()) {
            let dump = fs::read_to_string(directory.path().join(format!("callgrind.{number}")))?;
            let total = dump
                .lines()
                .find_map(|line| line.strip_prefix("totals: "))
                .ok_or("valgrind's file has no totals")?;
            let [name, times, allocations] = fields(line)?;
            let times: f64 = times.parse()?;
            let count = Count {
                instructions: total.parse::<f64>()? / times,
                allocations: allocations.parse::<f64>()? / times,
            };
            if counts.insert(name.to_owned(), count).is_some() {
                return Err(format!("two paths are called {name:?}").into());
            }
        }
        Ok(Self(counts))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Box<dyn Error>> {
        let paths = text.lines().filter(|line| !line.starts_with('#'));
        let counts = paths.map(|line| {
            let [instructions, allocations, name] = fields(line)?;
            let count = Count {
                instructions: instructions.trim().parse()?,
                allocations: allocations.trim().parse()?,
            };
            Ok((name.to_owned(), count))
        });
        counts.collect::<Result<_, _>>().map(Self)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// The paths that differ from the baseline, sorted by name.
    pub(crate) fn differences(&self, accepted: &Self) -> Vec<Difference> {
        let mut differences = Vec::new();
        for (name, accepted) in &accepted.0 {
            match self.0.get(name) {
                Some(count) => differences.extend(count.difference(accepted, name)),
                None => differences.push(Difference {
                    what: format!("{name}: in counts.txt, but not counted"),
                    is_worse: true,
                }),
            }
        }
        let new = self.0.keys().filter(|name| !accepted.0.contains_key(*name));
        differences.extend(new.map(|name| Difference {
            what: format!("{name}: not in counts.txt"),
            is_worse: true,
        }));
        differences
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "# Instructions and allocations of one call. Written by `cargo run --profile bench -p \
             quorate-counts -- --accept`."
        )?;
        for (name, count) in &self.0 {
            let Count {
                instructions,
                allocations,
            } = count;
            writeln!(f, "{instructions:12.1}\t{allocations:8.2}\t{name}")?;
        }
        Ok(())
    }
}

impl Count {
    fn difference(&self, accepted: &Self, name: &str) -> Option<Difference> {
        // On a short path, one extra instruction exceeds the tolerance. That is intended, since the
        // counts have no noise.
        let instructions = self.instructions / accepted.instructions - 1.0;
        let allocations = self.allocations - accepted.allocations;
        let allocations_changed = allocations.abs() > 0.03 * accepted.allocations.max(1.0);
        if instructions.abs() <= 0.03 && !allocations_changed {
            return None;
        }
        let what = format!(
            "{name}: {:.1} instructions instead of {:.1} ({:+.1} %), {:.2} allocations instead of \
             {:.2}",
            self.instructions,
            accepted.instructions,
            100.0 * instructions,
            self.allocations,
            accepted.allocations
        );
        let is_worse = instructions > 0.03 || allocations_changed && allocations > 0.0;
        Some(Difference { what, is_worse })
    }
}

/// A path whose cost differs from the baseline.
pub(crate) struct Difference {
    what: String,
    pub(crate) is_worse: bool,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.is_worse { "WORSE " } else { "better" };
        write!(f, "{mark} {}", self.what)
    }
}

fn fields<const N: usize>(line: &str) -> Result<[&str; N], String> {
    let fields: Vec<_> = line.split('\t').collect();
    let found = fields.len();
    fields
        .try_into()
        .map_err(|_| format!("{line:?} has {found} fields instead of {N}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn differences(counted: &str, accepted: &str) -> Vec<(bool, String)> {
        let [counted, accepted] = [counted, accepted].map(|text| Counts::parse(text).unwrap());
        let differences = counted.differences(&accepted);
        let told = differences
            .iter()
            .map(|one| (one.is_worse, one.to_string()));
        told.collect()
    }

    #[test]
    fn counts_survive_as_text() {
        let counts = Counts::parse("# a comment\n 12.5\t 0.25\tclocks: tick").unwrap();
        assert_eq!(Counts::parse(&counts.to_string()).unwrap(), counts);
        assert_eq!(counts.len(), 1);
        assert!(Counts::parse("12.5 0.25 clocks: tick").is_err());
    }

    #[test]
    fn three_percent_are_allowed_in_both_directions() {
        assert_eq!(differences("102\t1\ta", "100\t1\ta"), []);
        assert_eq!(differences("98\t1\ta", "100\t1\ta"), []);
        let worse = "WORSE  a: 104.0 instructions instead of 100.0 (+4.0 %), 1.00 allocations \
                     instead of 1.00";
        assert_eq!(
            differences("104\t1\ta", "100\t1\ta"),
            [(true, worse.into())]
        );
        assert!(!differences("90\t1\ta", "100\t1\ta")[0].0);
    }

    #[test]
    fn another_allocation_is_worse_whatever_it_costs() {
        assert!(differences("100\t1\ta", "100\t0\ta")[0].0);
        assert!(differences("80\t1\ta", "100\t0\ta")[0].0);
        assert!(!differences("100\t0\ta", "100\t1\ta")[0].0);
    }

    #[test]
    fn paths_neither_come_nor_go_unnoticed() {
        assert!(
            differences("100\t0\tb", "100\t0\ta")
                .iter()
                .all(|one| one.0)
        );
        assert_eq!(differences("100\t0\tb", "100\t0\ta").len(), 2);
    }
}
