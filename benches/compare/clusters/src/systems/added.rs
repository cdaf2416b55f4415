//! The programs of `--system`.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::str::FromStr;
use std::time::Duration;

use anyhow::{Context, Error, Result, anyhow, ensure};
use quorate_compare_system::harness::ABILITIES_FLAG;
use quorate_measure::Role;
use tokio::process::Command;
use tokio::time::timeout;

use super::System;

const ADVICE: &str = "the program must call `quorate_compare_system::main`, as \
                      benches/compare/clusters/README.md describes";

#[derive(Clone)]
pub struct Added {
    pub name: String,
    program: PathBuf,
}

impl FromStr for Added {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let (name, program) = text.split_once('=').unwrap_or_default();
        ensure!(
            !name.trim().is_empty() && !program.is_empty(),
            "expected a name and a program, such as mine=target/release/my-system"
        );
        Ok(Self {
            name: name.to_owned(),
            program: program.into(),
        })
    }
}

impl Added {
    pub async fn system(&self) -> Result<System> {
        let output = ask_for_abilities(&self.program).await?;
        // The program may log before it calls the library.
        let mut lines = output.stdout.rsplit(|&byte| byte == b'\n');
        let abilities = lines.find_map(|line| serde_json::from_slice(line).ok());
        let abilities = abilities.with_context(|| {
            let program = self.program.display();
            format!("`{program} {ABILITIES_FLAG}` printed no abilities; {ADVICE}")
        })?;
        Ok(System {
            name: self.name.clone(),
            role: Role::Rival,
            kind: None,
            program: self.program.clone(),
            abilities,
            has_default_timeouts: false,
        })
    }
}

pub async fn ask_for_abilities(program: &Path) -> Result<Output> {
    let mut command = Command::new(program);
    command.arg(ABILITIES_FLAG).stdin(Stdio::null());
    let program = program.display();
    timeout(Duration::from_secs(10), command.kill_on_drop(true).output())
        .await
        .map_err(|_| anyhow!("`{program} {ABILITIES_FLAG}` did not end within 10 s; {ADVICE}"))?
        .with_context(|| format!("cannot start {program}"))
}
