//! The options that the quick and the full command share.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use clap::builder::PossibleValuesParser;

use crate::WORKSPACE;
use crate::programs::CLUSTERS_FILE;
use crate::sections::SECTIONS;

/// The options of a report.
#[derive(Debug, clap::Args)]
#[group(id = "report")]
pub struct Arguments {
    /// Run only these comparisons, separated by commas
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "NAMES",
        value_parser = PossibleValuesParser::new(SECTIONS.iter().map(|section| section.name))
    )]
    pub(crate) only: Vec<String>,
    /// Measure with fewer and shorter runs, mostly too few for intervals
    #[arg(long)]
    pub(crate) quick: bool,
    /// Add your system to the clusters; see benches/compare/clusters/README.md. Can be repeated
    #[arg(long, value_name = "NAME=PROGRAM", value_parser = system)]
    system: Vec<System>,
    /// Add another build of `quorate-compare-clusters` to the clusters
    #[arg(long, value_name = "FILE", value_parser = program)]
    baseline: Option<PathBuf>,
    /// Write `results.json`. The full comparison needs this option with --only, --from or --quick
    #[arg(long)]
    pub(crate) json: bool,
    /// Take the results from this `results.json`, and measure only the comparisons of `--only`
    /// again
    #[arg(long, value_name = "FILE")]
    pub(crate) from: Option<PathBuf>,
    /// Where to write the report. Default: target/comparison/overview, and target/comparison for
    /// the full comparison
    #[arg(long, value_name = "FOLDER")]
    pub(crate) folder: Option<PathBuf>,
    /// Measure nothing, save this `results.json` in benches/results, and update the pages
    #[arg(long, value_name = "FILE", exclusive = true)]
    pub(crate) publish: Option<PathBuf>,
    /// Like `--publish`, for the output of `quorate-compare-clusters --json`, with all rows or
    /// with `--rows failover`. Run it on the machine and the commit that have measured
    #[arg(long, value_name = "FILE", exclusive = true)]
    pub(crate) clusters: Option<PathBuf>,
    /// Measure nothing, and update the pages from benches/results
    #[arg(long, exclusive = true)]
    pub(crate) pages: bool,
}

#[derive(Clone, Debug)]
struct System {
    name: String,
    program: PathBuf,
}

impl Arguments {
    /// The arguments that add the user's systems to `quorate-compare-clusters`.
    pub(crate) fn added_systems(&self) -> Result<Vec<OsString>, String> {
        let option = |start: &str, program: &Path| {
            OsString::from_iter([start.as_ref(), program.as_os_str()])
        };
        let mut arguments = Vec::new();
        for (at, System { name, program }) in self.system.iter().enumerate() {
            if self.system[..at].iter().any(|other| other.name == *name) {
                return Err(format!("two systems are called {name:?}; rename one"));
            }
            arguments.push(option(&format!("--system={name}="), program));
        }
        arguments.extend(self.baseline.iter().map(|file| option("--baseline=", file)));
        Ok(arguments)
    }
}

fn system(text: &str) -> Result<System, String> {
    match text.split_once('=') {
        Some((name, file)) if !name.trim().is_empty() && !file.is_empty() => Ok(System {
            name: name.to_owned(),
            program: program(file)?,
        }),
        _ => Err("expected a name and a program, such as mine=target/release/node".to_owned()),
    }
}

/// The absolute path of a program. A bare name can also be in `PATH`.
fn program(text: &str) -> Result<PathBuf, String> {
    let mut file = std::path::absolute(text).map_err(|error| error.to_string())?;
    if !file.is_file() && !text.contains(std::path::is_separator) {
        let folders = std::env::var_os("PATH").unwrap_or_default();
        let mut installed = std::env::split_paths(&folders).map(|folder| folder.join(text));
        file = installed.find(|it| it.is_file()).unwrap_or(file);
    }
    let shown = file.display();
    if !file.is_file() {
        return Err(format!(
            "{shown} is not a file; build the program, or correct the path"
        ));
    }
    #[cfg(unix)]
    if file
        .metadata()
        .is_ok_and(|it| std::os::unix::fs::MetadataExt::mode(&it) & 0o111 == 0)
    {
        return Err(format!(
            "{shown} is not executable; use `chmod +x`, or correct the path"
        ));
    }
    let built = Path::new(WORKSPACE).join(CLUSTERS_FILE).canonicalize();
    if built.is_ok_and(|built| file.canonicalize().is_ok_and(|file| file == built)) {
        return Err(format!(
            "the build would replace {shown}; pass a copy of it"
        ));
    }
    Ok(file)
}
