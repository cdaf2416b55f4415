//! The systems that take part.

mod added;
mod built_in;
mod floor_state;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use quorate_compare_system::Abilities;
use quorate_measure::{Role, control_name};

use crate::Arguments;
pub use added::Added;
pub use built_in::{Kind, run_node};

const BASELINE: &str = "baseline";

#[derive(Clone)]
pub struct System {
    pub name: String,
    pub role: Role,
    /// `None` for a system of `--system`.
    pub kind: Option<Kind>,
    pub program: PathBuf,
    pub abilities: Abilities,
    pub has_default_timeouts: bool,
}

impl System {
    pub fn built_in(kind: Kind, program: PathBuf) -> Self {
        Self {
            name: kind.name().to_owned(),
            role: kind.role(),
            kind: Some(kind),
            program,
            abilities: kind.abilities(false),
            has_default_timeouts: false,
        }
    }

    /// A second instance. Its ratio to the first shows the noise.
    pub fn control(&self) -> Self {
        Self {
            name: control_name(&self.name),
            role: Role::Control,
            ..self.clone()
        }
    }

    pub fn with_default_timeouts(mut self) -> Self {
        if let Some(kind) = self.kind {
            self.abilities = kind.abilities(true);
        }
        self.has_default_timeouts = true;
        self
    }

    /// Such a system writes its state as it goes, so a short run includes that cost.
    pub fn has_state_on_disk(&self) -> bool {
        matches!(self.kind, Some(Kind::Sqlite | Kind::Hiqlite | Kind::Etcd))
    }
}

async fn check_baseline(program: &Path) -> Result<()> {
    let answer = added::ask_for_abilities(program).await?;
    ensure!(
        serde_json::from_slice::<Abilities>(&answer.stdout).is_ok(),
        "{} is not a build of quorate-compare-clusters 0.1.4 or later",
        program.display()
    );
    Ok(())
}

/// The systems that the arguments ask for. Each of Quorate's comes before its rivals.
pub async fn chosen(arguments: &Arguments) -> Result<Vec<System>> {
    let this = std::env::current_exe()?;
    let mut systems = Vec::new();
    for &kind in Kind::value_variants() {
        let is_named = arguments.only.contains(&kind);
        ensure!(
            kind.is_built() || !is_named,
            "this build lacks {}; build it without --no-default-features",
            kind.name()
        );
        if is_named || arguments.only.is_empty() && kind.is_built() {
            let program = match (kind, &arguments.quorate) {
                (Kind::Service, Some(program)) => program.clone(),
                (Kind::Service, None) => this.with_file_name("quorate"),
                _ => this.clone(),
            };
            systems.push(System::built_in(kind, program));
        }
    }
    if let Some(program) = &arguments.baseline {
        check_baseline(program)
            .await
            .context("cannot use --baseline")?;
        for system in systems.clone() {
            if matches!(system.kind, Some(Kind::Member | Kind::Sqlite | Kind::Node)) {
                systems.push(System {
                    name: BASELINE.to_owned(),
                    role: Role::Baseline,
                    program: program.clone(),
                    ..system
                });
            }
        }
    }
    for added in &arguments.added {
        let name = &added.name;
        let is_taken = |other: &System| other.name == *name || other.control().name == *name;
        ensure!(
            !systems.iter().any(is_taken),
            "two systems are called {name:?}; give --system another name"
        );
        let system = added.system().await;
        systems.push(system.with_context(|| format!("cannot use the system {name:?}"))?);
    }
    Ok(systems)
}
